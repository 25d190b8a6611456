"""The fields of the Node conditions that programs read. A condition's message is for people.

Kubernetes' conditions have no room for fields, so these are in one annotation of the Node. The agent sends it with its
status, and only a write of the status can change it.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Mapping
from contextlib import suppress
from typing import ClassVar, Final, Self

import msgspec

from steersman.document import Document
from steersman.types import Node

ANNOTATION: Final = "steersman.io/condition-fields"
REPORTED_AS: Final = "conditionFields"  # the annotation's key in a reported status, and in the Node of a Hello


class ConditionFields(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The fields of the condition `TYPE`."""

    TYPE: ClassVar[str]

    @classmethod
    def of(cls, node: Node) -> Self | None:
        """Return the fields, or None unless the condition is True and its fields are valid."""
        condition = node.condition(cls.TYPE)
        return cls.reported_by(node) if condition is not None and condition.status == "True" else None

    @classmethod
    def reported_by(cls, node: Node) -> Self | None:
        """Return the fields whatever the condition's status is, or None without the condition or valid fields."""
        if node.condition(cls.TYPE) is None:
            return None
        with suppress(KeyError, TypeError, RecursionError, msgspec.MsgspecError):
            return msgspec.convert(msgspec.json.decode(node.metadata.annotations[ANNOTATION])[cls.TYPE], cls)
        return None


class FailedPath(msgspec.Struct, frozen=True, rename="camel", omit_defaults=True):
    """The path to another node's pods. `largest_packet` is the size of the largest IP packet that passes.

    `cause` and `fix` are stored only if they differ from those of the condition.
    """

    node: str
    reachable: bool
    largest_packet: int
    cause: str = ""
    fix: str = ""


class PodNetworkProblem(ConditionFields, frozen=True):
    """The fault that the pod network's self-test found. A node without a finding does not have this condition.

    The status is False if the only finding is that large packets do not reach a node that is not Ready.

    Attributes:
        paths: the failed paths to other nodes, up to a limit.
        partial: whether the fault affects only these paths. Otherwise it affects all of the node's pods.
    """

    TYPE: ClassVar[str] = "PodNetworkProblem"

    cause: str
    fix: str
    paths: tuple[FailedPath, ...] = ()
    partial: bool = False

    @classmethod
    def affects_all_pods(cls, node: Node) -> bool:
        problem = cls.of(node)
        return problem is not None and not problem.partial

    @classmethod
    def for_other_nodes(cls, node: Node) -> list[Document]:
        """Return the condition as other agents get it: only its reason, and only if it affects all pods."""
        condition = node.condition(cls.TYPE)
        if condition is None or not cls.affects_all_pods(node):
            return []
        return [{"type": cls.TYPE, "status": "True", "reason": condition.reason}]

    @classmethod
    def path(cls, source: Node, destination: str) -> FailedPath | None:
        """Return the failed path that a node reports, with its cause and fix. Only a Ready node's report is current."""
        problem = cls.reported_by(source) if source.ready else None
        if problem is None:
            return None
        return next((path for path in problem.explained_paths() if path.node == destination), None)

    @classmethod
    def large_packets_lost_to(cls, name: str, nodes: Iterable[Node]) -> FailedPath | None:
        """Return another node's report that only small packets reach a node, which may be unable to report that itself."""
        paths = (cls.path(node, name) for node in nodes)
        return next((path for path in paths if path is not None and path.reachable), None)

    def explained_paths(self) -> list[FailedPath]:
        """Return the paths, each with its cause and fix."""
        return [
            path if path.cause else msgspec.structs.replace(path, cause=self.cause, fix=self.fix) for path in self.paths
        ]

    def faults(self) -> list[tuple[str, str]]:
        """Return each distinct cause with its fix."""
        of_paths = ((path.cause, path.fix) for path in self.explained_paths())
        return list(dict.fromkeys(((self.cause, self.fix), *of_paths)))


def annotation(messages: Mapping[ConditionFields, str]) -> str:
    """Return the annotation's value, given each condition's fields and message. It is empty without conditions."""
    entries = {
        fields.TYPE: {**msgspec.to_builtins(fields), "checksum": _checksum(message)}
        for fields, message in messages.items()
    }
    return msgspec.json.encode(entries).decode() if entries else ""


def stored(metadata: Document) -> str:
    """Return the annotation's value in a Node's metadata."""
    return (metadata.get("annotations") or {}).get(ANNOTATION, "")


def store(metadata: Document, value: str) -> None:
    """Set the annotation in a Node's metadata. An empty value removes it."""
    annotations = {**(metadata.pop("annotations", None) or {}), ANNOTATION: value}
    if not value:
        del annotations[ANNOTATION]
    if annotations:
        metadata["annotations"] = annotations


def _checksum(message: str) -> int:
    # Serves 0.9.0: it ignores an entry that lacks the checksum of its condition's message.
    return zlib.crc32(message.encode())
