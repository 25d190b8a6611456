"""Options that several `steer lab` commands share."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress

import click
from click.core import ParameterSource

from steersman_cli.framework.options import F
from steersman_cli.framework.units import FLOAT_SECONDS

DEFAULT = "lab"


def _current(context: click.Context, parameter: click.Parameter, name: str) -> str:
    """Return the default lab name, which is the cluster that `steer --cluster` names, or else the current one if it is a lab."""
    from lab import (  # noqa: PLC0415
        cluster,
        contexts,
    )
    from steersman.config import ConfigError  # noqa: PLC0415
    from steersman_cli.machine import invoker  # noqa: PLC0415

    assert parameter.name is not None
    if context.get_parameter_source(parameter.name) is ParameterSource.DEFAULT:
        if selected := getattr(context.obj, "cluster", ""):
            return str(
                selected
            )  # even if it is no lab, because another lab must not be stopped or deleted in its place
        with suppress(ConfigError):
            current = contexts.current(invoker.current())
            if current in cluster.names():
                return current
    return name


def _resumed(context: click.Context, _parameter: click.Parameter, name: str) -> str:
    """Return the name of the lab to start. Only --name creates a lab, because that takes over the name's configuration."""
    from lab import cluster  # noqa: PLC0415

    selected = str(getattr(context.obj, "cluster", ""))
    is_default = context.get_parameter_source("name") is ParameterSource.DEFAULT
    return selected if is_default and selected and selected in cluster.names() else name


lab_to_start = click.option("--name", default=DEFAULT, show_default=True, callback=_resumed, help="Name of the lab.")
which_lab = click.option(
    "--name",
    default=DEFAULT,
    callback=_current,
    help="Name of the lab.  [default: the one in --cluster, or the current cluster if it is a lab, or lab]",
)


def timeout_option(default_s: float, help_text: str) -> Callable[[F], F]:
    """Return a --timeout option. Its value is None if omitted, and the lab then scales the timeout to the machine's speed."""

    def given(context: click.Context, parameter: click.Parameter, value: float) -> float | None:
        assert parameter.name is not None
        return None if context.get_parameter_source(parameter.name) is ParameterSource.DEFAULT else value

    return click.option(
        "--timeout",
        type=FLOAT_SECONDS,
        default=default_s,
        callback=given,
        help=f"{help_text}  [default: {default_s:g}s, more on a slow machine]",
    )
