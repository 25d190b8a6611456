"""The fields of the Node conditions that programs read. A condition's message is for people.

Kubernetes' conditions have no room for fields, so these are in one annotation of the Node. The agent sends it with its
status, and only a write of the status can change it.

An older member updates the conditions, but not the annotation. Each entry therefore has the checksum of its condition's
message. Without a matching entry, a reader falls back to the message, as agents before 0.5.0 wrote it. Agents keep that
form, because older agents and members read it.
"""

from __future__ import annotations

import zlib
from abc import abstractmethod
from collections.abc import Mapping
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
        if condition is None or condition.status != "True":
            return None
        with suppress(KeyError, TypeError, RecursionError, msgspec.MsgspecError):
            entry = msgspec.json.decode(node.metadata.annotations[ANNOTATION])[cls.TYPE]
            if entry["checksum"] == _checksum(condition.message):
                return msgspec.convert(entry, cls)
        return cls.from_old_message(condition.message)

    @classmethod
    @abstractmethod
    def from_old_message(cls, message: str) -> Self | None:
        """Parse the message of an agent before 0.5.0. Each condition has its own form."""
        raise NotImplementedError


class PodNetworkProblem(ConditionFields, frozen=True):
    """The fault that the pod network's self-test found. A node has this condition only while it is True."""

    TYPE: ClassVar[str] = "PodNetworkProblem"

    cause: str
    fix: str

    @classmethod
    def from_old_message(cls, message: str) -> Self:
        cause, _, fix = message.partition("; ")
        return cls(cause, fix)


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
    return zlib.crc32(message.encode())
