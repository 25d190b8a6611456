"""Finds a project's files, their keys and its name as docker-compose does, without running it.

That saves most of the time of `ps`, and works although a variable or an `env_file` of the project is missing.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator, Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

import yaml

DEFAULT_FILE_NAMES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
CONTEXT_KEY: Final = "x-context"  # Uncloud's key for the project's cluster

_NAME_VARIABLE: Final = "COMPOSE_PROJECT_NAME"
# The variables that choose other files, which may have another name.
_ENV_FILE_VARIABLES: Final = ("COMPOSE_ENV_FILES", "COMPOSE_DISABLE_ENV_FILE")
_FILE_VARIABLES: Final = ("COMPOSE_FILE", *_ENV_FILE_VARIABLES)
_FILE_KEYS: Final = ("include", "extends")
_MERGE_TAGS: Final = ("!reset", "!override")
_VALID_NAME: Final = re.compile(r"[a-z0-9][a-z0-9_-]*")
_NAME_SETTING: Final = re.compile(rf"(?:export )?{_NAME_VARIABLE}=(?P<quote>[\"']?)(?P<name>[a-z0-9_-]+)(?P=quote)")
_MAX_BYTES: Final = 1 << 20  # a larger file is left to the loader, which has the limits and their errors


class _UnclearError(Exception):
    """Only docker-compose can tell."""


def default_files() -> tuple[Path, ...]:
    """Return the files that docker-compose finds by default, in this directory or its parents."""
    if os.environ.get("COMPOSE_FILE"):
        return tuple(map(Path, os.environ["COMPOSE_FILE"].split(os.environ.get("COMPOSE_PATH_SEPARATOR", os.pathsep))))
    for directory in (Path.cwd(), *Path.cwd().parents):
        for name in DEFAULT_FILE_NAMES:
            if (directory / name).exists():
                override = (
                    directory / f"{stem}.override{extension}"
                    for stem in ("compose", "docker-compose")
                    for extension in (".yml", ".yaml")
                )
                return (directory / name, *(file for file in override if file.exists()))
    return ()


def literal_name(files: Sequence[Path], name: str, env_files: Sequence[Path]) -> str | None:
    """Return the name of the project that these options select, or None if only docker-compose can tell."""
    try:
        name = name or os.environ.get(_NAME_VARIABLE) or _from_files(files, env_files)
    except (_UnclearError, OSError, ValueError, yaml.YAMLError):
        return None
    return name if _VALID_NAME.fullmatch(name) else None


def literal_words(files: Sequence[Path], env_files: Sequence[Path]) -> set[str] | None:
    """Return the keys and values in a project's files, or None if docker-compose may read other files too."""
    words: set[str] = set()
    try:
        for file in files or _certain_default_files(env_files):
            for event in _events(file):
                if not isinstance(event, yaml.ScalarEvent):
                    continue
                if event.tag not in (None, *_MERGE_TAGS):  # such as !!binary
                    raise _UnclearError
                words.add(event.value)
    except (_UnclearError, OSError, ValueError, yaml.YAMLError):
        return None
    return words if words.isdisjoint(_FILE_KEYS) else None


def _certain_default_files(env_files: Sequence[Path]) -> Sequence[Path]:
    files = default_files()
    if not files or any(variable in os.environ for variable in _ENV_FILE_VARIABLES):
        raise _UnclearError
    for file in (*env_files, Path(".env"), files[0].parent / ".env"):
        if file.exists():
            _name_settings(file)  # raises _UnclearError if it chooses files
    return files


def may_have_context(files: Sequence[Path]) -> bool:
    """Whether a line of the project's files begins with CONTEXT_KEY."""
    for file in files or default_files():
        with suppress(_UnclearError, OSError, ValueError):
            if re.search(rf"^[\"']?{CONTEXT_KEY}\b", _text_of(file), re.MULTILINE):
                return True
    return False


def _from_files(files: Sequence[Path], env_files: Sequence[Path]) -> str:
    files = files or default_files()
    if not files or any(variable in os.environ for variable in (_NAME_VARIABLE, *_ENV_FILE_VARIABLES)):
        raise _UnclearError
    directory = Path(os.path.abspath(files[0])).parent  # noqa: PTH100 - docker-compose does not resolve links
    if not env_files:
        if directory != Path.cwd() and Path(".env").exists() and _name_settings(Path(".env")):
            raise _UnclearError  # whether docker-compose reads it depends on how the file was found
        env_files = [directory / ".env"] if (directory / ".env").exists() else []
    settings = {name for file in env_files for name in _name_settings(file)}
    if len(settings) > 1:
        raise _UnclearError
    if settings:
        return settings.pop()
    for file in reversed(files):
        if (declared := _declared_name(file)) is not None:
            return declared
    shell_directory = Path(os.environ.get("PWD", "."))
    if shell_directory.is_absolute() and shell_directory != Path.cwd() and shell_directory.resolve() == Path.cwd():
        raise _UnclearError  # the shell has entered it through a link, whose name docker-compose may take
    return re.sub("[^a-z0-9_-]", "", directory.name.lower()).lstrip("_-")


def _name_settings(env_file: Path) -> list[str]:
    """Return the names that a file of variables gives to the project."""
    names = []
    for line in map(str.strip, _text_of(env_file).splitlines()):
        if setting := _NAME_SETTING.fullmatch(line):
            names.append(setting["name"])
        elif not line.startswith("#") and any(variable in line for variable in (_NAME_VARIABLE, *_FILE_VARIABLES)):
            raise _UnclearError
    return names


def _declared_name(file: Path) -> str | None:
    """Return a Compose file's top-level `name`. This reads events, so it expands no aliases."""
    top_level: list[str | None] = []  # keys and values in turn; None for anything but a scalar
    depth = 0
    for event in _events(file):
        if depth == 1 and isinstance(event, yaml.NodeEvent):
            top_level.append(event.value if isinstance(event, yaml.ScalarEvent) and event.tag is None else None)
        if isinstance(event, yaml.CollectionStartEvent):
            depth += 1
        elif isinstance(event, yaml.CollectionEndEvent):
            depth -= 1
    values = dict(zip(top_level[::2], top_level[1::2], strict=True))
    if "<<" in values or None in values or values.get("name", "") in (None, "null"):
        raise _UnclearError
    return values.get("name")


def _events(file: Path) -> Iterator[yaml.Event]:
    events: Iterator[yaml.Event] = yaml.parse(_text_of(file), Loader=getattr(yaml, "CSafeLoader", yaml.SafeLoader))
    return events


def _text_of(file: Path) -> str:
    if file == Path("-") or not file.is_file() or file.stat().st_size > _MAX_BYTES:
        raise _UnclearError
    return file.read_text(encoding="utf-8")
