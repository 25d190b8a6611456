"""Refuses Compose files that expand to far more than was written: nested aliases, deep nesting, and huge port ranges.

docker-compose expands every alias and every port range, which can take minutes and gigabytes. So the files are checked
before it runs. Its result is checked too, because variables can also hold ranges. Some files are known only to
docker-compose, such as remote includes and paths from an .env file, so its memory is limited as well.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple

import yaml

from steersman import goyaml
from steersman.texts import read_text

VALUE_LIMIT: Final = 200_000  # keys and values of a file with its aliases written out; large projects have 10,000
TEXT_LIMIT: Final = 32 << 20  # total characters in those keys and values
PORT_LIMIT: Final = 12_000  # ports of one service; a Service with more does not fit into the store
PROJECT_PORT_LIMIT: Final = 50_000
MEMORY_LIMIT: Final = 1 << 30  # bytes for docker-compose

_TOO_DEEP: Final = f"nested too deeply: the limit is {goyaml.DEPTH_LIMIT} levels"
_RANGE: Final = re.compile(r"(?:^|:)(\d{1,5})-(\d{1,5})(?:/\w+)?$")  # the container's port range, which comes last


class _Size(NamedTuple):
    values: int
    characters: int
    levels: int


class _Source(NamedTuple):
    file: Path
    directory: Path  # the base of the file's relative paths
    whole: bool  # False for `extends`, which takes single services from the file


def check_files(files: Sequence[Path]) -> list[Path]:
    """Raise ValueError if one of a project's files, or a file that they include or extend, expands beyond the limits.

    Returns all these files. Other mistakes are left to docker-compose to report.
    """
    pending = [_Source(file, files[0].parent, whole=True) for file in files]
    seen: dict[tuple[str, str, bool], Path] = {}
    while pending:
        source = pending.pop()
        identity = os.path.realpath(source.file), os.path.realpath(source.directory), source.whole
        if identity in seen:
            continue
        seen[identity] = source.file
        try:
            for root in documents(source.file):
                _expanded_size(root, {})
                services = {key.value: value for node in _values(root, "services") for key, value in entries(node)}
                pending += _extended_files(services.values(), source.directory)
                if source.whole:
                    _check_ports({name: _port_count(service) for name, service in services.items()})
                    pending += _included(root, source.directory)
        except ValueError as error:
            raise ValueError(f"{source.file}: {error}") from None
    return list(seen.values())


def check_text(text: str, name: str) -> None:
    """Raise ValueError if the text of a Compose file is nested too deeply, or its aliases expand beyond the limits."""
    try:
        for root in _roots(text):
            _expanded_size(root, {})
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from None


def check_nesting(project: str) -> None:
    """Raise ValueError if the YAML of a merged project is nested too deeply."""
    try:
        list(_roots(project))
    except ValueError:
        raise ValueError(f"{_TOO_DEEP}. Look in the files of `include` and `extends`") from None


def limit_memory(pid: int) -> None:
    """Limit the memory of a docker-compose process, where the operating system can."""
    if sys.platform == "linux":
        import resource  # noqa: PLC0415 - Windows has no such module

        with suppress(OSError, ValueError):  # the process has exited, or its limit is lower already
            resource.prlimit(pid, resource.RLIMIT_DATA, (MEMORY_LIMIT, MEMORY_LIMIT))


def check_project(document: Mapping[str, Any]) -> None:
    """Raise ValueError if the resolved project publishes too many ports."""
    _check_ports({name: len(service.get("ports") or ()) for name, service in (document.get("services") or {}).items()})


def documents(file: Path) -> Iterator[Any]:
    """The YAML documents of a file, up to the first that cannot be read. Raises ValueError for deep nesting."""
    text = ""
    with suppress(OSError, ValueError):
        if file.is_file():
            text = read_text(file)
    return _roots(text)


def _roots(text: str) -> Iterator[Any]:
    try:
        loader = goyaml.Loader(text)
        while loader.check_node():
            yield loader.get_node()
    except (yaml.YAMLError, UnicodeError) as error:
        # libyaml reads ahead in a line, and may reach its own limit first.
        if isinstance(error, yaml.MarkedYAMLError) and error.problem_mark and "nesting depth" in str(error.problem):
            raise ValueError(f"line {error.problem_mark.line + 1}: {_TOO_DEEP}") from None


def _included(root: Any, directory: Path) -> Iterator[_Source]:
    """The files of `include`. An entry is a path, or a mapping with one or several paths."""
    for entry in (entry for include in _values(root, "include") for entry in _items(include)):
        files = _paths(_values(entry, "path") or [entry], directory)
        project_directory = _paths(_values(entry, "project_directory"), directory)
        for file in files:
            yield _Source(file, project_directory[0] if project_directory else files[0].parent, whole=True)


def _extended_files(services: Iterable[Any], directory: Path) -> Iterator[_Source]:
    for extends in (extends for service in services for extends in _values(service, "extends")):
        for file in _paths(_values(extends, "file"), directory):
            yield _Source(file, file.parent, whole=False)


def _paths(nodes: Iterable[Any], directory: Path) -> list[Path]:
    scalars = (item for node in nodes for item in _items(node) if isinstance(item, yaml.ScalarNode))
    return [directory / os.path.expandvars(scalar.value) for scalar in scalars if "\0" not in scalar.value]


def _items(node: Any) -> list[Any]:
    return node.value if isinstance(node, yaml.SequenceNode) else [node]


def _check_ports(counts: Mapping[str, int]) -> None:
    for name, count in counts.items():
        if count > PORT_LIMIT:
            raise ValueError(
                f"service {name} publishes {count} ports, but the limit is {PORT_LIMIT}: narrow the range, or use "
                "`network_mode: host`"
            )
    if (total := sum(counts.values())) > PROJECT_PORT_LIMIT:
        raise ValueError(f"the services publish {total} ports, but the limit is {PROJECT_PORT_LIMIT}")


def _expanded_size(node: Any, sizes: dict[int, _Size | None]) -> _Size:
    """Count the values, characters and levels of a YAML node with its aliases expanded. Raises ValueError."""
    if isinstance(node, yaml.ScalarNode):
        return _Size(1, len(node.value), 0)
    location = f"line {node.start_mark.line + 1}"
    if id(node) in sizes:
        if (known := sizes[id(node)]) is None:
            raise ValueError(f"{location}: recursive alias: this value contains itself")
        return known
    sizes[id(node)] = None
    children = node.value if isinstance(node, yaml.SequenceNode) else [part for pair in node.value for part in pair]
    parts = [_expanded_size(child, sizes) for child in children]
    values = 1 + sum(part.values for part in parts)
    characters = sum(part.characters for part in parts)
    levels = 1 + max((part.levels for part in parts), default=0)
    if levels > goyaml.DEPTH_LIMIT:
        raise ValueError(f"{location}: {_TOO_DEEP}")
    if values > VALUE_LIMIT or characters > TEXT_LIMIT:
        raise ValueError(
            f"{location}: with its aliases expanded, this has more than {VALUE_LIMIT} values or {TEXT_LIMIT >> 20} "
            "MiB: use fewer nested aliases"
        )
    size = sizes[id(node)] = _Size(values, characters, levels)
    return size


def entries(node: Any) -> Iterator[tuple[Any, Any]]:
    """The key and value nodes of a mapping, with those of merge keys (<<) first."""
    if not isinstance(node, yaml.MappingNode):
        return
    for key, value in sorted(node.value, key=lambda pair: pair[0].tag != goyaml.MERGE):
        if key.tag == goyaml.MERGE:
            for merged in reversed(value.value) if isinstance(value, yaml.SequenceNode) else (value,):
                yield from entries(merged)
        elif isinstance(key, yaml.ScalarNode):
            yield key, value


def _values(node: Any, key: str) -> list[Any]:
    """The value of a key as a list of one, or an empty list."""
    return [value for name, value in entries(node) if name.value == key][-1:]


def _port_count(service: Any) -> int:
    count = 0
    for ports in _values(service, "ports"):
        if not isinstance(ports, yaml.SequenceNode):
            continue
        for port in ports.value:
            span = _RANGE.search(port.value) if isinstance(port, yaml.ScalarNode) else None
            count += max(int(span[2]) - int(span[1]), 0) + 1 if span else 1
    return count
