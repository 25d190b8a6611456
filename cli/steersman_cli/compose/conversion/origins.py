"""Where `steer` runs, and where the first files of each claim come from. Conversion decides that, and `up` acts on it."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path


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
