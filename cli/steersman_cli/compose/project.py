"""Loads a Compose project with docker-compose. The files are read directly only for checks and line numbers."""

from __future__ import annotations

import graphlib
import json
import os
import re
import subprocess
import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final

from steersman.deprecation import renamed_names
from steersman_cli.compose import _keytable, _limits, _program, _sources
from steersman_common.pods.containeroptions import NamespaceKind
from steersman_common.text import terminal

RESTART_POLICY = "no|always|unless-stopped|on-failure(:[0-9]+)?"
RESTART_CONDITION = "none|no|any|always|unless-stopped|on-failure"

DEFAULT_FILE_NAMES: Final = ("compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml")
TIMEOUT_S: Final = 60.0
# How Go's runtime dies at a memory limit. Its garbage collector does not check every allocation, and then crashes.
_OUT_OF_MEMORY: Final = re.compile(
    r"(?:out of|cannot allocate) memory|pthread_create failed|failed to create new OS thread|(?<!signal )SIGSEGV: segmentation"
)
# A warning about a key, such as: service "web": deploy.mode: deploy.mode is only honored in Swarm mode
_ABOUT_SWARM: Final = re.compile(
    r'time="[^"]{1,40}" level=warning msg="(?:service \\"|configs\.|secrets\.).{1,600}? '
    r"(?:outside|only [A-Za-z ]{1,50}) Swarm\b"
)


class ProjectError(Exception):
    """The Compose files cannot be read. The message says where and why."""


@dataclass(frozen=True, slots=True)
class Project:
    """A loaded Compose project.

    Attributes:
        document: the output of `docker-compose config`.
        files: the project's own files.
        inactive: the services whose profiles are not enabled.
        included: the files of `include` and `extends`.
    """

    name: str
    document: dict[str, Any]
    files: tuple[Path, ...]
    inactive: dict[str, dict[str, Any]] = field(default_factory=dict)
    included: tuple[Path, ...] = ()

    @property
    def services(self) -> dict[str, dict[str, Any]]:
        """The project's services, by name."""
        return self.document.get("services") or {}

    @property
    def all_services(self) -> dict[str, dict[str, Any]]:
        """The services of all profiles, by name."""
        return self.inactive | self.services

    def line(self, *path: str) -> str:
        """A key's location, as `compose.yaml:12`; "" if no file has the key."""
        return _sources.locate((*reversed(self.files), *self.included), path)

    def owners(self, name: str) -> dict[NamespaceKind, str]:
        """The services whose namespaces a service joins, by `service:NAME` or by the name of their container."""
        owners: dict[NamespaceKind, str] = {}
        services = self.all_services
        for kind, key in _keytable.NAMESPACE_KEYS.items():
            prefix, _, target = (services.get(name, {}).get(key) or "").partition(":")
            if prefix not in ("service", "container"):
                continue
            for other, service in (self.services if name in self.services else services).items():
                own = other if prefix == "service" else service.get("container_name") or f"{self.name}-{other}-1"
                if own == target and not (kind == "ipc" and service.get("ipc") in ("private", "none")):
                    owners[kind] = other
        return owners

    def dependencies(self, name: str) -> dict[str, dict[str, Any]]:
        """A service's `depends_on` and its owners, without the services that are not enabled."""
        depends_on = dict(self.services.get(name, {}).get("depends_on") or {})
        for owner in self.owners(name).values():
            depends_on[owner] = depends_on.get(owner, {}) | {"required": True, "restart": True}
        return {other: dependency for other, dependency in depends_on.items() if other in self.services}

    def with_dependencies(self, names: Iterable[str]) -> tuple[str, ...]:
        """These services and all that they depend on, each after its dependencies. `load` has refused cycles."""
        ordered: dict[str, None] = {}

        def add(name: str) -> None:
            for other in self.dependencies(name):
                if other not in ordered:
                    add(other)
            ordered[name] = None

        for name in names:
            add(name)
        return tuple(ordered)

    def with_service(self, name: str, **keys: Any) -> Project:
        """The project with some keys of one service replaced."""
        services = self.services | {name: self.services[name] | keys}
        return replace(self, document=self.document | {"services": services})


def load(
    files: Sequence[Path] = (),
    *,
    name: str = "",
    profiles: Sequence[str] = (),
    env_files: Sequence[Path] = (),
    services: Sequence[str] = (),
) -> Project:
    """Read a project: the files named, or those that docker-compose would find. Raises ProjectError.

    `services` are enabled even if their profiles are not.
    """
    words = [word for file in files for word in ("--file", str(file))]
    env_flags = [word for file in env_files for word in ("--env-file", str(file))]
    words += [*env_flags, *(["--project-name", name] if name else [])]
    env_directories = [] if files else [Path.cwd()]
    files = tuple(files) or _default_files()
    env_directories += [file.absolute().parent for file in files[:1]]
    run = partial(_run_compose, *words, stdin=sys.stdin.read() if Path("-") in files else "")
    try:
        included = tuple(file for file in _limits.check_files(files) if file not in files)
        from_variable = [Path(file) for file in os.environ.get("COMPOSE_ENV_FILES", "").split(",") if file]
        for env_file in env_files or from_variable or [file.parent / ".env" for file in files[:1]]:
            _warn(_sources.check_env_file(env_file))
        try:
            document, inactive = _read(run, profiles, services)
        except ProjectError as error:
            _sources.check_syntax((*files, *included))  # our syntax errors are more helpful than docker-compose's
            raise ProjectError(_with_unknown_key(str(error), (*reversed(files), *included))) from None
        _limits.check_project(document)
    except ValueError as error:
        raise ProjectError(str(error)) from None
    from_variables = [
        source
        for part in ("secrets", "configs")
        for source in (document.get(part) or {}).values()
        if "environment" in source
    ]
    if from_variables:  # docker-compose knows the variables of .env files, too
        lines = run("config", "--environment", quiet=True).splitlines()
        listed = dict(line.split("=", 1) for line in lines if "=" in line)
        names = {source["environment"] for source in from_variables} & (listed.keys() - os.environ.keys())
        variables = _whole_values({key: listed[key] for key in names}, env_directories, env_flags) | dict(os.environ)
        for source in from_variables:
            if source["environment"] in variables:
                source["content"] = variables[source["environment"]]
    project = Project(document["name"], document, files, inactive, included)
    _check_restart_policies(project)
    _check_cycles(project)
    return project


def _whole_values(first_lines: dict[str, str], directories: Sequence[Path], env_flags: Sequence[str]) -> dict[str, str]:
    """Complete the values of env files' variables. The first directory whose .env file sets a variable wins.

    `config --environment` does not show where a value of several lines ends, so docker-compose expands each variable.
    """
    # The "=" tells an empty variable from one that is not set.
    templates = {name: f"${{{name}+=}}${{{name}-}}" for name in first_lines if name.isascii() and name.isidentifier()}
    if not templates:
        return first_lines
    stdin, values = json.dumps({"services": {}, "x-values": templates}), dict(first_lines)
    for directory in dict.fromkeys(reversed(directories)):
        flags = (*env_flags, "--project-directory", str(directory), "--project-name", "values", "--file", "-")
        output = _run_compose(*flags, "config", "--format", "json", stdin=stdin, quiet=True)
        for name, value in _unescaped(json.loads(output))["x-values"].items():
            if value.startswith(f"={first_lines[name]}"):
                values[name] = value[1:]
    return values


def _with_unknown_key(message: str, files: Sequence[Path]) -> str:
    """Reword docker-compose's message for a key that its schema does not have, and add the key's line."""
    unknown = re.search(r"(?<!\S)(\S+) false schema", message)
    if unknown is None:
        return message
    path = unknown[1].split(".")
    return ": ".join(filter(None, (_sources.locate(files, path), f"unknown key {unknown[1]}: check its spelling")))


def _check_restart_policies(project: Project) -> None:
    """Raises ProjectError for a policy that only the Docker engine would refuse."""
    for name, service in project.services.items():
        deployed = ((service.get("deploy") or {}).get("restart_policy") or {}).get("condition")
        for path, value, valid in (
            (("restart",), service.get("restart"), RESTART_POLICY),
            (("deploy", "restart_policy", "condition"), deployed, RESTART_CONDITION),
        ):
            if value and not re.fullmatch(valid, value):
                choices = valid.partition("(")[0].replace("|", ", ")
                problem = f"services.{name}.{'.'.join(path)}: {value!r} is not one of {choices}"
                raise ProjectError(": ".join(filter(None, (project.line("services", name, *path), problem))))


def _check_cycles(project: Project) -> None:
    """Raises ProjectError for a cycle through `container:NAME`, which docker-compose does not see."""
    try:
        graphlib.TopologicalSorter({name: project.dependencies(name) for name in project.services}).prepare()
    except graphlib.CycleError as error:
        raise ProjectError(f"dependency cycle detected: {' -> '.join(error.args[1])}") from None


def _read(
    run: Callable[..., str], profiles: Sequence[str], named: Sequence[str]
) -> tuple[dict[str, Any], dict[str, Any]]:
    """The project's document, and its inactive services. Raises ProjectError, and ValueError for a bad env file."""

    def config(enabled: Iterable[str], *options: str) -> dict[str, Any]:
        flags = (word for profile in enabled for word in ("--profile", profile))
        output = run(*flags, "config", "--format", "json", *options, quiet=bool(options))
        return dict(_unescaped(json.loads(output)))

    unresolved = config(["*"], "--no-env-resolution", "--no-consistency").get("services") or {}
    implied = [profile for name in named for profile in unresolved.get(name, {}).get("profiles", ())]
    if implied and not profiles:  # --profile overrides COMPOSE_PROFILES, so pass those profiles too
        profiles = os.environ.get("COMPOSE_PROFILES", "").replace(",", " ").split()
    document = config((*profiles, *implied))
    active = document.get("services") or {}
    _check_env_files(unresolved[name] for name in active)
    return document, {name: service for name, service in unresolved.items() if name not in active}


def _check_env_files(services: Iterable[dict[str, Any]]) -> None:
    """Check each file of the services' `env_file` and `label_file` once. Raises ValueError."""
    files: dict[str, bool] = {}
    for service in services:
        files |= {file["path"]: file.get("format") == "raw" for file in service.get("env_file", ())}
        files |= dict.fromkeys(service.get("label_file", ()), False)
    for path, raw in files.items():
        _warn(_sources.check_env_file(Path(path), raw=raw))


def _warn(warnings: Iterable[str]) -> None:
    for warning in warnings:
        print(f"Warning: {terminal.printable(warning)}", file=sys.stderr)


def _run_compose(*words: str, stdin: str, quiet: bool = False) -> str:
    """Run docker-compose and return its output. With `quiet`, drop its warnings. Raises ProjectError."""
    try:
        pipe = subprocess.PIPE
        with subprocess.Popen(
            (_program.find(), *words), stdin=pipe, stdout=pipe, stderr=pipe, encoding="utf-8", errors="replace"
        ) as process:
            try:
                _limits.limit_memory(process.pid)
                output, errors = process.communicate(stdin, timeout=TIMEOUT_S)
            finally:
                process.kill()
    except (OSError, subprocess.TimeoutExpired) as error:
        raise ProjectError(f"cannot run docker-compose: {error}") from None
    if process.returncode not in (0, 1) and _OUT_OF_MEMORY.search(errors):
        raise ProjectError(
            f"reading the Compose files takes more than {_limits.MEMORY_LIMIT >> 20} MiB of memory: look for nested "
            "YAML aliases and large port ranges, also in the files of `include` and `extends`"
        )
    if process.returncode:
        raise ProjectError(errors.strip() or f"docker-compose exited with code {process.returncode}")
    if not quiet:
        # Pass on warnings, such as about unset variables. Those about Swarm say that Docker ignores a key. We apply
        # most of these keys, and report the others ourselves.
        sys.stderr.writelines(line for line in errors.splitlines(keepends=True) if not _ABOUT_SWARM.match(line))
    return output


def _default_files() -> tuple[Path, ...]:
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


def _unescaped(value: Any) -> Any:
    """Undo the escaping of strings: docker-compose doubles each $, so that its output can be read again."""
    match value:
        case str():
            return value.replace("$$", "$")
        case dict():
            return {key: _unescaped(item) for key, item in value.items()}
        case list():
            return [_unescaped(item) for item in value]
    return value


__getattr__ = renamed_names(__name__, USUAL="DEFAULT_FILE_NAMES")
