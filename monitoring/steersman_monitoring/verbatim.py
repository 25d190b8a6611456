"""Reads and writes the YAML of Prometheus and Alertmanager without changing a value.

Those programs choose a value's type by its field, so `04711234` is a password and `18:00` a time. PyYAML chooses by the
text, and would write 1282716 and 1080. Here an unquoted value that could be a number, a boolean or a date is read as
`Unquoted`, and written as it was. A string that looks like one is always quoted.
"""

from __future__ import annotations

import re
from typing import Any, Final

import yaml

TAG: Final = "!unquoted"
TYPED_TAGS: Final = tuple(f"tag:yaml.org,2002:{name}" for name in ("int", "float", "bool", "timestamp", "value"))
TYPED_ONLY_IN_GO: Final = re.compile(r"[yYnN]|[-+]?(?:[0-9.][0-9_.]*(?:[eE][-+]?[0-9]+)?|0[oOxXbB][0-9a-fA-F_]+)")


class Unquoted(str):
    """The text of a value that had no quotes."""

    __slots__ = ()


class _Resolver(yaml.resolver.Resolver):
    def resolve(self, kind: Any, value: Any, implicit: Any) -> str:
        tag: str = super().resolve(kind, value, implicit)
        is_unquoted = kind is yaml.ScalarNode and implicit[0]
        return TAG if is_unquoted and (tag in TYPED_TAGS or TYPED_ONLY_IN_GO.fullmatch(value)) else tag


class _Loader(_Resolver, yaml.SafeLoader):
    pass


class _Dumper(_Resolver, yaml.SafeDumper):
    pass


def _unquoted(_dumper: object, value: object) -> yaml.ScalarNode:
    return yaml.ScalarNode(TAG, str(value).lower() if isinstance(value, bool) else str(value))


_Loader.add_constructor(TAG, lambda _, node: Unquoted(node.value))
for _type in (Unquoted, bool, int):
    _Dumper.add_representer(_type, _unquoted)


def load(text: str) -> Any:
    """Raises yaml.YAMLError."""
    return yaml.load(text, _Loader)  # noqa: S506 - a SafeLoader


def dump(value: object) -> str:
    return yaml.dump(value, Dumper=_Dumper, sort_keys=False)
