"""What the commands of `steer image` share."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

import click

from steersman import config as configuration
from steersman_cli.framework.output import (
    print_line,
    print_outcome,
)
from steersman_cli.framework.session import Session
from steersman_cli.images import reach
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import ImageNameError, Reference, parse


class _ImageName(click.ParamType):  # type: ignore[type-arg]  # not generic in older releases of click
    name = "name"

    def convert(self, value: object, param: click.Parameter | None, ctx: click.Context | None) -> Reference:
        if isinstance(value, Reference):
            return value
        try:
            return parse(str(value))
        except ImageNameError as error:
            self.fail(str(error), param, ctx)


NAME = _ImageName()


def print_progress(text: str) -> None:
    print_line(text, err=True)


def cluster_of(session: Session) -> configuration.ClusterConfig:
    """The cluster's configuration. A namespace on the command line selects the images of that namespace."""
    cluster = session.registry_config()
    return replace(cluster, image_namespace=session.namespace if session.explicit_namespace else "")


def registry_of(session: Session) -> ClusterRegistry:
    return ClusterRegistry.of(cluster_of(session))


def parse_platforms(texts: Sequence[str]) -> list[Platform]:
    try:
        return list(dict.fromkeys(Platform.parse(text) for text in texts))
    except ValueError as error:
        raise click.BadParameter(str(error), param_hint="--platform") from None


def warn_if_hidden(registry: ClusterRegistry, names: Sequence[Reference]) -> None:
    for warning in reach.warnings(registry, names):
        print_progress(warning)


def print_result(names: Sequence[Reference], verb: str, output: str) -> None:
    lines = (f"image/{name.familiar} {verb}" for name in names)
    print_outcome(output, {"images": [name.familiar for name in names]}, *lines)
