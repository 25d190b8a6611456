"""What the nodes have of a Compose project's data before its claims exist: Docker's volumes, and directories.

`steer compose up` sends a `Survey` to a member, which asks every agent. All of it travels as JSON.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Collection
from contextlib import suppress
from typing import ClassVar, Final

import msgspec
from msgspec import Struct

from steersman.types import Node
from steersman_common.nodes.conditionfields import ConditionFields

VOLUME_NAME: Final = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,254}")  # Docker's rule, so a name is never a path
COPIED: Final = "compose.steersman.io/copied-"  # starts an annotation of a Node: one `Copy`
SURVEY_TIMEOUT_S: Final = 300.0  # a fingerprint lists every file of a volume


class Directory(Struct, frozen=True):
    """A path of one node."""

    node: str
    path: str


class Survey(Struct, frozen=True):
    """A question about the nodes. Only an administrator's `directories` are looked at.

    Attributes:
        namespace: where the project's claims are.
        new_services: the services whose Docker containers are searched for anonymous volumes.
        creates: make the `directories` that are missing.
    """

    namespace: str
    project: str
    volumes: tuple[str, ...] = ()
    directories: tuple[Directory, ...] = ()
    new_services: tuple[str, ...] = ()
    creates: bool = False


class Writer(Struct, frozen=True):
    """A container that is not a pod of this cluster, and mounts some data for writing.

    Attributes:
        name: Docker's name for it. Of other containers, only a `process` is known.
        is_running: if not, Docker will start it again by itself.
        restarts_after_stop: `docker stop` would keep it stopped only until the next boot.
        is_above: it mounts a directory that contains the data.
        project: its Compose project, whose files are in `project_directory`.
    """

    name: str | None = None
    process: str | None = None
    is_running: bool = True
    restarts_after_stop: bool = False
    is_above: bool = False
    image: str | None = None
    project: str | None = None
    project_directory: str | None = None


class VolumeFacts(Struct, frozen=True):
    """One of Docker's named volumes.

    Attributes:
        obstacle: why it cannot be copied, and what to do.
        fingerprint: changes with its files. It is taken only of a volume that has been copied.
    """

    path: str
    has_files: bool
    obstacle: str | None = None
    writers: tuple[Writer, ...] = ()
    fingerprint: str | None = None


class DirectoryFacts(Struct, frozen=True):
    """A directory of a node. `obstacle` says why it cannot be mounted."""

    exists: bool
    obstacle: str | None = None
    writers: tuple[Writer, ...] = ()


class AnonymousVolume(Struct, frozen=True):
    """An anonymous volume with files, which a Docker container of a service mounts at `target`."""

    name: str
    container: str
    service: str
    target: str


class NodeFacts(Struct, frozen=True):
    """An agent's answer. `volumes` has those that exist, by name. `directories` has all, by path."""

    volumes: dict[str, VolumeFacts] = {}
    directories: dict[str, DirectoryFacts] = {}
    anonymous: tuple[AnonymousVolume, ...] = ()


class DockerData(ConditionFields, frozen=True):
    """The names of Docker's volumes and Compose projects on a node, which tell what it has while it is down.

    A node without any reports nothing. If it `is_unknown`, the node has too many, or cannot read them.
    """

    TYPE: ClassVar[str] = "Ready"

    volumes: tuple[str, ...] = ()
    projects: tuple[str, ...] = ()
    is_unknown: bool = False

    def may_concern(self, project: str, volumes: Collection[str]) -> bool:
        return self.is_unknown or project in self.projects or any(name in self.volumes for name in volumes)


class Copy(Struct, frozen=True):
    """The record that a Docker volume was copied into a claim. It is on the Node, so it outlives the namespace."""

    node: str
    volume: str
    namespace: str
    claim: str
    fingerprint: str

    @property
    def annotation(self) -> str:
        return COPIED + hashlib.sha256(f"{self.namespace}/{self.volume}".encode()).hexdigest()[:16]

    def is_current(self, facts: VolumeFacts) -> bool:
        """Whether Docker's volume still has what was copied."""
        return facts.fingerprint == self.fingerprint


class Silence(Struct, frozen=True):
    """Why a node has not answered. Unless it `may_have_data`, its last report shows nothing of the project in Docker."""

    reason: str
    may_have_data: bool = True
    is_old: bool = False  # Serves 0.9.0: its agents do not know the question


class Findings(Struct, frozen=True):
    """The member's answer.

    A caller who may not read volumes learns only which of the named volumes and services have data in Docker, and
    whether a node that may have more was silent. Those are the last three fields.
    """

    is_administrator: bool = True
    nodes: dict[str, NodeFacts] = {}
    silent: dict[str, Silence] = {}
    copies: tuple[Copy, ...] = ()
    withheld_volumes: tuple[str, ...] = ()
    withheld_services: tuple[str, ...] = ()
    is_incomplete: bool = False

    def copy_of(self, node: str, volume: str, namespace: str) -> Copy | None:
        wanted = (node, volume, namespace)
        return next((copy for copy in self.copies if (copy.node, copy.volume, copy.namespace) == wanted), None)

    def is_used_up(self, node: str, volume: str, namespace: str) -> bool:
        """Whether a namespace has already had the files that a node's Docker volume has now."""
        copy = self.copy_of(node, volume, namespace)
        return copy is not None and copy.is_current(self.nodes[node].volumes[volume])


def copies_on(node: Node) -> list[Copy]:
    """Return the records in a Node's annotations."""
    copies = []
    for key, value in node.metadata.annotations.items():
        if key.startswith(COPIED):
            with suppress(msgspec.MsgspecError):
                copies.append(msgspec.json.decode(value, type=Copy))
    return [copy for copy in copies if copy.node == node.name]
