"""Writes YAML as kubectl does."""

from __future__ import annotations

from typing import Any, Final

import yaml

from steersman import goyaml


class _Dumper(getattr(yaml, "CSafeDumper", yaml.SafeDumper)):  # type: ignore[misc]
    """Writes YAML as Go does: multi-line strings as blocks, and double quotes for strings that look like other types."""

    def ignore_aliases(self, _data: Any) -> bool:
        return True


def _represent_string(dumper: Any, value: str) -> Any:
    style = None
    if "\n" in value:
        style = "|"
    elif (
        not isinstance(goyaml.plain(value), str) or dumper.resolve(yaml.ScalarNode, value, (True, False)) not in _TEXTS
    ):
        style = '"'
    return dumper.represent_scalar(_STRING, value, style=style)


_STRING: Final = "tag:yaml.org,2002:str"
# The tags of text. The second is for characters that are special only at a string's start.
_TEXTS: Final = (_STRING, "tag:yaml.org,2002:yaml")
_Dumper.add_representer(str, _represent_string)


def yaml_text(document: Any, *, sort_keys: bool = True) -> str:
    """The document as YAML."""
    return str(yaml.dump(document, Dumper=_Dumper, sort_keys=sort_keys, width=2**31 - 1, allow_unicode=True))
