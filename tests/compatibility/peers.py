"""The gRPC messages between our own programs. Users do not see them, but two versions exchange them during an upgrade.

Only the numbers and types of their fields matter, so names can change freely.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from importlib import import_module
from typing import Any

from google.protobuf.descriptor import Descriptor
from google.protobuf.descriptor_pb2 import DescriptorProto

from tests.compatibility import protocol

REMEDY = "give a new field a new number, and mark the number of a deleted field `reserved`"
MODULES = (
    protocol.BETWEEN_MEMBERS_AND_AGENTS,
    "steersman_control.api.forwarding_pb2",
    "steersman_control.raft.transport_pb2",
    "steersman_control.sessions.relay_pb2",
)
RESERVED = "reserved"


def entries() -> dict[str, Any]:
    interface: dict[str, Any] = {}
    for name in MODULES:
        file = import_module(name).DESCRIPTOR
        interface.update(protocol.methods(file))
        interface.update(_fields(file.message_types_by_name.values()))
    return interface


def _fields(messages: Iterable[Descriptor]) -> Iterator[tuple[str, str]]:
    for message in messages:
        for field in message.fields:
            yield f"{message.full_name}.{field.number}", protocol.type_of(field)
        definition = DescriptorProto()
        message.CopyToProto(definition)
        for numbers in definition.reserved_range:
            for number in range(numbers.start, numbers.end):
                yield f"{message.full_name}.{number}", RESERVED
        yield from _fields(message.nested_types)


def may_go(key: str, now: dict[str, Any]) -> bool:
    """Return whether an entry is a method, or belongs to a deleted message. No number can be misread then."""
    message = key.rpartition(".")[0]
    return "/" in key or not any(other.rpartition(".")[0] == message for other in now)


def broken(old: str, new: str) -> str:
    """Return why the previous release would misread a message, or ""."""
    return "" if new == RESERVED else f"it was {old} and is {new}"
