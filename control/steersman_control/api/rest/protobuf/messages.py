"""The known protobuf messages: their fields, and which message belongs to which kind."""

from __future__ import annotations

import importlib.resources
from collections.abc import Mapping
from dataclasses import dataclass
from functools import cache, lru_cache
from typing import Final

_PACKAGES: Final = {  # by API group; the default is the group's name without .k8s.io
    "": "core",
    "custom.metrics.k8s.io": "custom_metrics",
    "external.metrics.k8s.io": "external_metrics",
    "flowcontrol.apiserver.k8s.io": "flowcontrol",
    "rbac.authorization.k8s.io": "rbac",
}
_META_GROUPS: Final = ("", "meta.k8s.io")  # the groups of Status, PartialObjectMetadata and similar kinds


@dataclass(frozen=True, slots=True)
class Field:
    """A protobuf field. `name` is its JSON name, or "-" if it is inlined. `many` is "list", "map" or empty."""

    name: str
    type: str
    many: str = ""


Message = Mapping[int, Field]


@cache
def messages() -> Mapping[str, Message]:
    """Return the fields of every message by number, in the order of the numbers."""
    text = importlib.resources.files(__package__).joinpath("messages.txt").read_text()
    by_name: dict[str, Message] = {}
    for line in text.splitlines():
        if line.startswith("#"):
            continue
        name, _, rows = line.partition(":")
        fields = {}
        for row in filter(None, rows.strip().split(", ")):
            number, field, *many, kind = row.split(" ")
            fields[int(number)] = Field(field, kind, many[0] if many else "")
        by_name[name] = dict(sorted(fields.items()))
        if fields.get(1) == Field("metadata", "meta.v1.ObjectMeta"):
            by_name[f"{name}List"] = {1: Field("metadata", "meta.v1.ListMeta"), 2: Field("items", name, "list")}
    return by_name


@lru_cache(maxsize=1024)  # the arguments come from requests
def message_of(api_version: str, kind: str) -> str | None:
    """Return the name of a kind's message, or None if it has none."""
    group, _, version = api_version.rpartition("/")
    package = _PACKAGES.get(group, group.removesuffix(".k8s.io"))
    names = [f"{package}.{version}.{kind}"]
    if group in _META_GROUPS or kind == "DeleteOptions":  # every group has DeleteOptions
        names.append(f"meta.v1.{kind}")
    return next((name for name in names if name in messages()), None)


def knows(api_version: str, kind: str) -> bool:
    """Return whether objects of a kind can be encoded in protobuf."""
    return message_of(api_version, kind) is not None
