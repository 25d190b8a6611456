"""Refuses Compose files that expand to far more than was written: nested aliases, and huge port ranges.

docker-compose writes every alias and every port of a range out, which can take minutes and gigabytes. So the files are
checked before it runs. Its result is checked too, because variables and included files can also hold ranges.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, Final

import yaml

from steersman import goyaml

VALUE_LIMIT: Final = 200_000  # keys and values of a file with its aliases written out; large projects have 10,000
TEXT_LIMIT: Final = 32 << 20  # characters in them
PORT_LIMIT: Final = 12_000  # ports of one service; a Service with more does not fit into the store
PROJECT_PORT_LIMIT: Final = 50_000

_RANGE: Final = re.compile(r"(?:^|:)(\d{1,5})-(\d{1,5})(?:/\w+)?$")  # the container's side, which comes last


def check_file(file: Path) -> None:
    """Raise ValueError if a file expands beyond the limits. Other mistakes are left to docker-compose to report."""
    try:
        loader = goyaml.Loader(file.read_text(encoding="utf-8-sig")) if file.is_file() else None
    except (OSError, ValueError, yaml.YAMLError):
        return
    while loader is not None:
        try:
            if not loader.check_node():
                return
            root = loader.get_node()
        except yaml.YAMLError:
            return
        _expanded_size(root, {})
        services = (pair for node in _values(root, "services") for pair in _pairs(node))
        _check_ports({name: _port_count(service) for name, service in services})


def check_project(document: Mapping[str, Any]) -> None:
    """Raise ValueError if the resolved project publishes too many ports."""
    _check_ports({name: len(service.get("ports") or ()) for name, service in (document.get("services") or {}).items()})


def _check_ports(counts: Mapping[str, int]) -> None:
    for name, count in counts.items():
        if count > PORT_LIMIT:
            raise ValueError(
                f"service {name} publishes {count} ports, but the limit is {PORT_LIMIT}: narrow the range, or use "
                "`network_mode: host`"
            )
    if (total := sum(counts.values())) > PROJECT_PORT_LIMIT:
        raise ValueError(f"the services publish {total} ports, but the limit is {PROJECT_PORT_LIMIT}")


def _expanded_size(node: Any, sizes: dict[int, tuple[int, int] | None]) -> tuple[int, int]:
    """The values and characters of a node with its aliases written out. Raises ValueError."""
    if isinstance(node, yaml.ScalarNode):
        return 1, len(node.value)
    where = f"line {node.start_mark.line + 1}"
    if id(node) in sizes:
        if (known := sizes[id(node)]) is None:
            raise ValueError(f"{where}: recursive alias: this value contains itself")
        return known
    sizes[id(node)] = None
    children = node.value if isinstance(node, yaml.SequenceNode) else [part for pair in node.value for part in pair]
    values, characters = 1, 0
    for child in children:
        more_values, more_characters = _expanded_size(child, sizes)
        values, characters = values + more_values, characters + more_characters
    if values > VALUE_LIMIT or characters > TEXT_LIMIT:
        raise ValueError(
            f"{where}: with its aliases expanded, this has more than {VALUE_LIMIT} values or {TEXT_LIMIT >> 20} "
            "MiB: use fewer nested aliases"
        )
    sizes[id(node)] = values, characters
    return values, characters


def _pairs(node: Any) -> Iterator[tuple[str, Any]]:
    """The keys and values of a mapping, with those of merge keys (<<) first."""
    if not isinstance(node, yaml.MappingNode):
        return
    for key, value in sorted(node.value, key=lambda pair: pair[0].tag != goyaml.MERGE):
        if key.tag == goyaml.MERGE:
            for merged in reversed(value.value) if isinstance(value, yaml.SequenceNode) else (value,):
                yield from _pairs(merged)
        elif isinstance(key, yaml.ScalarNode):
            yield key.value, value


def _values(node: Any, key: str) -> list[Any]:
    """The value of a key as a list of one, or an empty list."""
    return [value for name, value in _pairs(node) if name == key][-1:]


def _port_count(service: Any) -> int:
    count = 0
    for ports in _values(service, "ports"):
        for port in ports.value if isinstance(ports, yaml.SequenceNode) else ():
            span = _RANGE.search(port.value) if isinstance(port, yaml.ScalarNode) else None
            count += max(int(span[2]) - int(span[1]), 0) + 1 if span else 1
    return count
