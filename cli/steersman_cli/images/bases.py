"""Decides which of a build's base images come from the cluster.

A stand-in is a substitute that the cluster stores under a public image's name. It does not hide the public image. It is
used only if the public registry cannot be resolved or reached, or if STEERSMAN_OFFLINE is set. Only the images that the
Dockerfile names are looked at, so other builds contact no registry here.

`steer image pull` replaces a stand-in with the public image.
"""

from __future__ import annotations

import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from steersman_cli.images import targets
from steersman_cli.images.dockerfile.parser import Stage
from steersman_cli.images.dockerfile.parser import parse as parse_dockerfile
from steersman_cli.images.dockerfile.request import Request
from steersman_cli.images.dockerfile.variables import Evaluator
from steersman_cli.machine.offline import offline
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.errors import RegistryError
from steersman_common.images.hosts import user_hosts
from steersman_common.images.manifests import Manifest
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import ImageNameError, Reference, parse
from steersman_common.images.remote import RemoteImage
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command


class StandIn(NamedTuple):
    """A base image for which the cluster has a stand-in.

    Attributes:
        used: the build takes the stand-in, not the public image.
        why: why the public registry could not be reached; empty when offline.
    """

    name: Reference
    used: bool
    why: str = ""

    def warn(self) -> None:
        """Tell the user if the stand-in replaces an image that could not be reached."""
        if self.why:
            text = f"Warning: using the cluster's stand-in for {self.name.familiar}, not the real image: {self.why}"
            print(text, file=sys.stderr)


def base_images(dockerfile: str, build_args: Mapping[str, str], platform: Platform | None = None) -> set[Reference]:
    """The images that a Dockerfile names. Raises ValueError."""
    evaluator = Evaluator(parse_dockerfile(dockerfile), build_args, platform or Platform.local())
    return set(_parsed(evaluator.images(evaluator.dockerfile.stages)))


def named_by(context: str, options: Sequence[str]) -> set[Reference] | None:
    """The base images of a build with buildah's `options`; None if they are unknown, as for a remote Dockerfile."""
    request = Request(context, options)
    with suppress(OSError, ValueError):
        if file := request.dockerfile:
            return base_images(
                file.read_text(encoding="utf-8-sig", errors="replace"), request.arguments, request.platform
            )
    return None


def check_platforms(registry: ClusterRegistry, evaluator: Evaluator, stages: Iterable[Stage]) -> None:
    """Refuse a base image in the cluster that lacks the platform of its stage. Raises ValueError, ApiError.

    Buildah would use the image anyway, and label the result with the requested platform.
    """
    for stage in stages:
        platform = evaluator.platform(stage)
        if platform == Platform.local() or evaluator.parent(stage):
            continue
        for name in in_cluster(registry, _parsed([evaluator.base(stage)]), warn=False):
            offered = targets.of_image(registry, name)
            if targets.lacking([platform], offered):
                raise ValueError(
                    f"line {stage.start.lines.start + 1}: the cluster has {name.familiar} only for "
                    f"{', '.join(map(str, offered))}: build it for {platform}, or run "
                    f"`{shell_command('steer image pull {} --platform {}', name.familiar, platform)}`"
                )


def in_cluster(registry: ClusterRegistry, names: Iterable[Reference], *, warn: bool = True) -> list[Reference]:
    """Return the base images that a build takes from the cluster. Raises ApiError."""
    available = []
    for name in sorted(names, key=str):
        with ignoring("NotFound"):
            registry.manifest(name)
            available.append(name)
    for stand_in in stand_ins(registry, available):
        if warn:
            stand_in.warn()
        if not stand_in.used:
            available.remove(stand_in.name)
    return available


def stand_ins(registry: ClusterRegistry, names: Iterable[Reference]) -> list[StandIn]:
    """Find the stand-ins among these images of the cluster, and decide whether to use each. Raises ApiError."""
    failures: dict[str, str] = {}  # errors by registry, so that each registry is asked only once
    decisions = []
    for name in names:
        if Manifest(*registry.manifest(name)).is_stand_in:
            if not offline() and name.domain not in failures:
                failures[name.domain] = _why_unreachable(name)
            failure = failures.get(name.domain, "")
            decisions.append(StandIn(name, offline() or bool(failure), failure))
    return decisions


def _why_unreachable(name: Reference) -> str:
    try:
        with RemoteImage.of(name, user_hosts(), impatient=True) as remote:
            remote.resolve(name.target)
    except RegistryError as error:
        if error.unreachable:
            return str(error)
    return ""


def _parsed(names: Iterable[str]) -> Iterator[Reference]:
    for name in names:
        with suppress(ImageNameError):
            yield parse(name)
