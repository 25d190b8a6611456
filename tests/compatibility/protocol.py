"""gRPC: the services and messages of clients and agents, and those between members, which run in two versions during an
upgrade.
"""

from __future__ import annotations

import pkgutil
from collections.abc import Iterator
from importlib import import_module
from typing import Any

from google.protobuf.descriptor import Descriptor, FieldDescriptor, FileDescriptor

import steersman.v1

REMEDY = "keep the field or method with its number and type, mark it [deprecated = true], and add the new one beside it"
BETWEEN_MEMBERS = ("control.api.forwarding_pb2", "control.raft.transport_pb2", "control.sessions.relay_pb2")
TYPES = {
    number: name.removeprefix("TYPE_").lower()
    for name, number in vars(FieldDescriptor).items()
    if name.startswith("TYPE_")
}


def entries() -> dict[str, Any]:
    modules = [f"steersman.v1.{info.name}" for info in pkgutil.iter_modules(steersman.v1.__path__)]
    interface: dict[str, Any] = {}
    for name in (*(name for name in modules if name.endswith("_pb2")), *BETWEEN_MEMBERS):
        interface.update(_file(import_module(name).DESCRIPTOR))
    return interface


def _file(file: FileDescriptor) -> Iterator[tuple[str, str]]:
    for service in file.services_by_name.values():
        for method in service.methods:
            request = f"{'stream ' * method.client_streaming}{method.input_type.full_name}"
            yield (
                f"{service.full_name}/{method.name}",
                f"{request} -> {'stream ' * method.server_streaming}{method.output_type.full_name}",
            )
    for enum in file.enum_types_by_name.values():
        yield from ((f"{enum.full_name}.{value.name}", str(value.number)) for value in enum.values)
    for message in file.message_types_by_name.values():
        yield from _message(message)


def _message(message: Descriptor) -> Iterator[tuple[str, str]]:
    for field in message.fields:
        meant = field.message_type or field.enum_type
        kind = meant.full_name if meant is not None else TYPES[field.type]
        yield f"{message.full_name}.{field.name}", f"{field.number} {'repeated ' * field.is_repeated}{kind}"
    for enum in message.enum_types:
        yield from ((f"{enum.full_name}.{value.name}", str(value.number)) for value in enum.values)
    for inner in message.nested_types:
        yield from _message(inner)


def broken(old: str, new: str) -> str:
    """Describe any change as a break, because programs built with the old definition would misread messages."""
    return "" if old == new else f"it was {old} and is {new}"
