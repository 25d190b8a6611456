"""gRPC: the services and messages that clients use."""

from __future__ import annotations

import pkgutil
from collections.abc import Iterator
from importlib import import_module
from typing import Any

from google.protobuf.descriptor import Descriptor, FieldDescriptor, FileDescriptor

import steersman.v1

REMEDY = "keep its number and type"
BETWEEN_MEMBERS_AND_AGENTS = "steersman.v1.node_pb2"
TYPES = {
    number: name.removeprefix("TYPE_").lower()
    for name, number in vars(FieldDescriptor).items()
    if name.startswith("TYPE_")
}


def entries() -> dict[str, Any]:
    modules = [f"steersman.v1.{info.name}" for info in pkgutil.iter_modules(steersman.v1.__path__)]
    interface: dict[str, Any] = {}
    for name in modules:
        if name.endswith("_pb2") and name != BETWEEN_MEMBERS_AND_AGENTS:
            interface.update(_file(import_module(name).DESCRIPTOR))
    return interface


def methods(file: FileDescriptor) -> Iterator[tuple[str, str]]:
    for service in file.services_by_name.values():
        for method in service.methods:
            request = f"{'stream ' * method.client_streaming}{method.input_type.full_name}"
            yield (
                f"{service.full_name}/{method.name}",
                f"{request} -> {'stream ' * method.server_streaming}{method.output_type.full_name}",
            )


def _file(file: FileDescriptor) -> Iterator[tuple[str, str]]:
    yield from methods(file)
    for enum in file.enum_types_by_name.values():
        yield from ((f"{enum.full_name}.{value.name}", str(value.number)) for value in enum.values)
    for message in file.message_types_by_name.values():
        yield from _message(message)


def _message(message: Descriptor) -> Iterator[tuple[str, str]]:
    for field in message.fields:
        yield f"{message.full_name}.{field.name}", f"{field.number} {type_of(field)}"
    for enum in message.enum_types:
        yield from ((f"{enum.full_name}.{value.name}", str(value.number)) for value in enum.values)
    for inner in message.nested_types:
        yield from _message(inner)


def type_of(field: FieldDescriptor) -> str:
    named = field.message_type or field.enum_type
    kind = named.full_name if named is not None else TYPES[field.type]
    return f"repeated {kind}" if field.is_repeated else kind


def broken(old: str, new: str) -> str:
    """Describe any change as a break, because programs built with the old definition would misread messages."""
    return "" if old == new else f"it was {old} and is {new}"
