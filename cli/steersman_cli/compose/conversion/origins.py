"""Where `steer` runs, and where the first files of each claim come from. Conversion decides that, and `up` acts on it."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple


@dataclass(frozen=True, slots=True)
class Site:
    """How this machine relates to the cluster.

    Attributes:
        is_lab: the nodes run on this machine, and share its files and its address.
        node: the node that this machine is. It is None in a lab.
        nodes: the labels of each node, or None if they are unknown.
    """

    is_lab: bool = False
    node: str | None = None
    nodes: Mapping[str, Mapping[str, str]] | None = None


class HostPath(NamedTuple):
    """A path of the node that a container mounts, from the pod's `volume` of that name."""

    volume: str
    path: str
    is_writable: bool


@dataclass(frozen=True, slots=True)
class Current:
    """What a service's workload has of its node.

    Attributes:
        mounts: its hostPaths, by their path in the container.
        paths: all paths of the node that it names, also as devices.
        node: the node that it is tied to, or that has all its containers.
        directory: the project's directory on the machine that has started it.
    """

    mounts: Mapping[str, HostPath]
    paths: frozenset[str]
    node: str | None = None
    directory: str | None = None

    def node_of(self, paths: Iterable[str]) -> str | None:
        """Return the workload's node if it has one of these paths there already."""
        return None if self.paths.isdisjoint(paths) else self.node


@dataclass(frozen=True, slots=True)
class InPlace:
    """The claim is a directory of a node. With `create`, a missing directory is created before its first use."""

    node: str
    path: str
    create: bool = True


@dataclass(frozen=True, slots=True)
class LocalDirectory:
    """The claim is filled once from a directory of this machine, which may be missing or empty."""

    path: Path


@dataclass(frozen=True, slots=True)
class NamedVolume:
    """The claim holds the volume that Docker knows by this name. The project does not create an `external` one."""

    name: str
    external: bool = False


Origin = InPlace | LocalDirectory | NamedVolume
