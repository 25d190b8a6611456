"""Loads a Compose project with docker-compose. The files are read directly only for checks and line numbers."""

from __future__ import annotations

import graphlib
import os
import re
import sys
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field, replace
from functools import cache, cached_property
from pathlib import Path
from typing import TYPE_CHECKING, Any, Final

from steersman_cli.compose.loading import _derived, _keytable, _limits, _runner, _sources, _uncloud, naming
from steersman_common.text import terminal

if TYPE_CHECKING:  # `compose config` starts sooner without the views of pods
    from steersman_common.pods.containeroptions import NamespaceKind

RESTART_POLICY = "no|always|unless-stopped|on-failure(:[0-9]+)?"
RESTART_CONDITION = "none|no|any|always|unless-stopped|on-failure"

# A service's keys for Uncloud: its host names, and its configuration for Caddy.
PORTS_KEY: Final = "x-ports"
CADDY_KEY: Final = "x-caddy"
OVERLAP_KEY: Final = "x-overlap"

_EXTENSION_KEYS: Final = (PORTS_KEY, CADDY_KEY, OVERLAP_KEY, _uncloud.MACHINES, _derived.PRE_DEPLOY)
_UNRESOLVED_KEYS: Final = ("profiles", "env_file", "label_file")  # the resolved project loses what these say
_SECTIONS: Final = ("services", "jobs")


class ProjectError(Exception):
    """The Compose files cannot be read. The message says where and why."""


@dataclass(frozen=True)
class Project:
    """A loaded Compose project.

    Attributes:
        document: the output of `docker-compose config`, in which jobs and steps have become services.
        files: the project's own files.
        inactive: the services whose profiles are not enabled.
        included: the files of `include` and `extends`.
        written: the document with the jobs, steps and keys of Uncloud as the files have them.
        one_off: the service that stands for the container of `run`.
    """

    name: str
    document: dict[str, Any]
    files: tuple[Path, ...]
    inactive: dict[str, dict[str, Any]] = field(default_factory=dict)
    included: tuple[Path, ...] = ()
    written: dict[str, Any] = field(default_factory=dict)
    one_off: str | None = None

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
        return self._key_locator.locate(self.written_path(path))

    def written_path(self, path: Sequence[str]) -> tuple[str, ...]:
        """The path that a key of `document` has in the files."""
        service = self._service(path[1]) if len(path) > 1 and path[0] == "services" else {}
        if step := service.get(_derived.STEP):
            return ("services", step["service"], step["key"], *path[2:])
        return ("jobs", *path[1:]) if _derived.TRIGGERS in service else tuple(path)

    def step(self, name: str) -> dict[str, Any] | None:
        """If a service stands for a step, the `service` that it precedes, its `key` and its `timeout_s`."""
        return self._service(name).get(_derived.STEP)

    def is_step(self, name: str) -> bool:
        return self.step(name) is not None

    def steps(self, name: str) -> list[str]:
        """The services that stand for a service's `x-pre_deploy` and `pre_start`, in the order in which they run."""
        return self._steps_by_service.get(name, [])

    def with_steps(self, names: Iterable[str]) -> tuple[str, ...]:
        """These services, each after its steps."""
        return tuple(dict.fromkeys(each for name in names for each in (*self.steps(name), name)))

    @cached_property
    def _steps_by_service(self) -> dict[str, list[str]]:
        steps: dict[str, list[str]] = {}
        for name in self.services:
            if step := self.step(name):
                steps.setdefault(step["service"], []).append(name)
        return steps

    @property
    def manual_jobs(self) -> set[str]:
        """The jobs without a schedule. No profile enables them, but one may be left from `run`."""
        jobs = [name for name, service in self.all_services.items() if _derived.TRIGGERS in service]
        return {name for name in jobs if not self.is_scheduled(name)}

    def runs_once(self, name: str) -> bool:
        """Whether a service stands for a step, a job or the container of `run`."""
        return self.is_step(name) or _derived.TRIGGERS in self._service(name) or name == self.one_off

    def is_scheduled(self, name: str) -> bool:
        """Whether a service stands for a job with a schedule."""
        return _derived.is_scheduled(self._service(name))

    @cached_property
    def _key_locator(self) -> _sources.KeyLocator:
        return _sources.KeyLocator((*reversed(self.files), *self.included))

    def owners(self, name: str) -> dict[NamespaceKind, str]:
        """The services whose namespaces a service joins, by `service:NAME` or by the name of their container."""
        owners: dict[NamespaceKind, str] = {}
        for kind, key in _keytable.NAMESPACE_KEYS.items():
            for owner in self._services_by_reference.get(self._service(name).get(key) or "", ()):
                is_disabled = name in self.services and owner not in self.services
                is_private = kind == "ipc" and self._service(owner).get("ipc") in ("private", "none")
                if not is_disabled and not is_private:
                    owners[kind] = owner
        return owners

    def _service(self, name: str) -> dict[str, Any]:
        return self.services.get(name) or self.inactive.get(name) or {}

    @cached_property
    def _services_by_reference(self) -> dict[str, list[str]]:
        """The services that each value of `network_mode`, `ipc` or `pid` can mean. Profiles may share a container name."""
        services: dict[str, list[str]] = {}
        for name, service in self.all_services.items():
            container = service.get("container_name") or f"{self.name}-{name}-1"
            services[f"service:{name}"] = [name]
            services.setdefault(f"container:{container}", []).append(name)
        return services

    def dependencies(self, name: str) -> dict[str, dict[str, Any]]:
        """A service's `depends_on` and its owners, without the services that are not enabled."""
        depends_on = dict(self.services.get(name, {}).get("depends_on") or {})
        for owner in self.owners(name).values():
            depends_on[owner] = depends_on.get(owner, {}) | {"required": True, "restart": True}
        return {other: dependency for other, dependency in depends_on.items() if other in self.services}

    def with_dependencies(self, names: Iterable[str]) -> tuple[str, ...]:
        """These services and all that they depend on, each after its dependencies. `load` has refused cycles."""
        ordered: dict[str, None] = {}
        visited: set[str] = set()
        stack = list(names)[::-1]
        while stack:
            name = stack[-1]
            if name in visited:  # its dependencies are ordered now
                ordered[stack.pop()] = None
            else:
                visited.add(name)
                stack += reversed(self.dependencies(name))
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
    stdin = sys.stdin.read() if Path("-") in (files or naming.default_files()) else ""
    compose = _runner.DockerCompose(files, env_files, name, stdin)
    try:
        project = _read(compose, profiles, services)
        _fill_from_variables(project, compose)
    except (ValueError, _runner.ComposeError) as error:
        raise ProjectError(str(error)) from None
    _check_restart_policies(project)
    _check_cycles(project)
    return project


def _read(compose: _runner.DockerCompose, profiles: Sequence[str], named: Sequence[str]) -> Project:
    """Check the files, and let docker-compose merge them. Raises ProjectError, and ValueError from the checks."""
    files = tuple(compose.files) or naming.default_files()
    included = tuple(file for file in _limits.check_files(files) if file not in files)
    for env_file in compose.env_files or _default_env_files(files):
        _warn(_sources.check_env_file(env_file))
    unresolved_yaml = cache(compose.unresolved_yaml)
    try:
        # Each run of docker-compose takes long, so it runs only for what the files may have.
        words = naming.literal_words(compose.files, compose.env_files)
        needs_yaml = words is None or not words.isdisjoint((*_EXTENSION_KEYS, "jobs"))
        text = unresolved_yaml() if needs_yaml else "\n".join(words or ())
        unresolved: dict[str, Any] = {}
        if any(key in text for key in _UNRESOLVED_KEYS):
            unresolved = _definitions(compose.config(["*"], _runner.UNRESOLVED))
        profiles = _enabled_profiles(profiles, named, unresolved)
        document = compose.config(profiles, warn=True)
    except _runner.ComposeError as error:
        _sources.check_syntax((*files, *included))  # our syntax errors are more helpful than docker-compose's
        raise ProjectError(_reworded(str(error), (*reversed(files), *included))) from None
    _limits.check_project(document)
    active = _definitions(document)
    _check_env_files(unresolved[name] for name in active if name in unresolved)
    inactive = {name: service for name, service in unresolved.items() if name not in active}
    if needs_yaml and any(key in text for key in _EXTENSION_KEYS):
        for name, definition in _definitions(_runner.parsed(text)).items():
            keys: dict[str, Any] = {key: definition[key] for key in _EXTENSION_KEYS if key in definition}
            (active if name in active else inactive)[name].update(keys)
    project = Project(document["name"], document, files, inactive, included, written=document)
    try:
        project = _expanded(project, named, lambda services: compose.config_with(services, files, profiles))
    except _uncloud.DefinitionError as error:
        raise ProjectError(_at(project.line(*error.path), str(error))) from None
    _add_login_secrets(project.document, project.all_services.values(), unresolved_yaml)
    return _with_secret_values(project, unresolved_yaml, compose)


def _definitions(document: dict[str, Any]) -> dict[str, dict[str, Any]]:
    """Return a project's services and jobs, by name."""
    return {str(name): each for section in _SECTIONS for name, each in (document.get(section) or {}).items()}


def _expanded(project: Project, named: Sequence[str], resolve: Callable[[dict[str, Any]], dict[str, Any]]) -> Project:
    """Replace `x-machines`, jobs and steps. Raises DefinitionError and ComposeError."""
    document = dict(project.document)
    for section in document.keys() & _SECTIONS:
        definitions = (document[section] or {}).items()
        document[section] = {name: _uncloud.with_machines((section, name), each) for name, each in definitions}
    for name, job in (document.get("jobs") or {}).items():
        for key in job.keys() & _EXTENSION_KEYS:
            raise _uncloud.DefinitionError(("jobs", name, key), "only a service can have this key")
    for name, service in project.services.items():
        if not isinstance(service.get(OVERLAP_KEY, False), bool):
            raise _uncloud.DefinitionError(("services", name, OVERLAP_KEY), "it must be true or false")
    document, inactive = _derived.expanded(document, project.inactive, named, resolve)
    return replace(project, document=document, inactive=inactive)


def _with_secret_values(
    project: Project, unresolved_yaml: Callable[[], str], compose: _runner.DockerCompose
) -> Project:
    """Resolve Uncloud's `secret://`. The document lacks the secrets that no service mounts. Raises ValueError."""
    if not any(any(_uncloud.secret_references(service)) for service in project.services.values()):
        return project
    secrets = _runner.parsed(unresolved_yaml()).get("secrets") or {}
    names = [secret["environment"] for secret in secrets.values() if "environment" in secret]
    variables = compose.variables(names, project.files)
    services = {name: _uncloud.with_secret_values(each, secrets, variables) for name, each in project.services.items()}
    return replace(project, document=project.document | {"services": services})


def _add_login_secrets(
    document: dict[str, Any], services: Iterable[dict[str, Any]], unresolved_yaml: Callable[[], str]
) -> None:
    """Add the secrets that a `login` in `x-ports` names. The document lacks those that no service mounts."""
    lists = [service[PORTS_KEY] for service in services if isinstance(service.get(PORTS_KEY), list)]
    logins = [entry["login"] for entries in lists for entry in entries if isinstance(entry, dict) and "login" in entry]
    if logins:
        secrets = _runner.parsed(unresolved_yaml()).get("secrets") or {}
        named = {name: secret for name, secret in secrets.items() if name in logins}
        document["secrets"] = named | (document.get("secrets") or {})


def _enabled_profiles(profiles: Sequence[str], named: Sequence[str], services: dict[str, Any]) -> list[str]:
    """Add the profiles of the services that the command line names."""
    implied = [profile for name in named for profile in services.get(name, {}).get("profiles", ())]
    if implied and not profiles:  # --profile overrides COMPOSE_PROFILES, so pass those profiles too
        profiles = os.environ.get("COMPOSE_PROFILES", "").replace(",", " ").split()
    return [*profiles, *implied]


def _fill_from_variables(project: Project, compose: _runner.DockerCompose) -> None:
    """Set the `content` of the secrets and configs that come from a variable. docker-compose prints only its name."""
    secrets = project.document.get("secrets") or {}
    configs = project.document.get("configs") or {}
    sources = [source for source in (*secrets.values(), *configs.values()) if "environment" in source]
    values = compose.variables([source["environment"] for source in sources], project.files)
    for source in sources:
        if source["environment"] in values:
            source["content"] = values[source["environment"]]


def _reworded(message: str, files: Sequence[Path]) -> str:
    """Reword docker-compose's message for a key that it does not know, and add the key's line."""
    if secret := re.search(r"(?<!\S)secrets\.(\S+): one of file", message):
        path = ("secrets", secret[1], _uncloud.COMMAND)
        if location := _sources.KeyLocator(files).locate(path):
            return f"{location}: {'.'.join(path)} is not supported: put the command's output into a variable or a file"
    unknown = re.search(r"(?<!\S)(\S+) false schema", message)
    if unknown is None:
        return message
    location = _sources.KeyLocator(files).locate(unknown[1].split("."))
    return _at(location, f"unknown key {unknown[1]}: check its spelling")


def _at(location: str, message: str) -> str:
    return f"{location}: {message}" if location else message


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
                raise ProjectError(_at(project.line("services", name, *path), problem))


def _check_cycles(project: Project) -> None:
    """Raises ProjectError for a cycle through `container:NAME`, which docker-compose does not see."""
    try:
        graphlib.TopologicalSorter({name: project.dependencies(name) for name in project.services}).prepare()
    except graphlib.CycleError as error:
        raise ProjectError(f"dependency cycle detected: {' -> '.join(error.args[1])}") from None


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


def _default_env_files(files: Sequence[Path]) -> list[Path]:
    from_variable = [Path(file) for file in os.environ.get("COMPOSE_ENV_FILES", "").split(",") if file]
    return from_variable or [file.parent / ".env" for file in files[:1]]
