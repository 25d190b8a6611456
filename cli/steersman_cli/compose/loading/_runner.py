"""Runs `docker-compose config` on a project, within a limit of time and memory."""

from __future__ import annotations

import json
import os
import re
import subprocess
import sys
import tempfile
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from steersman import goyaml
from steersman.document import Document
from steersman_cli.compose.loading import _limits, _program
from steersman_common.text.terminal import printable

TIMEOUT_S: Final = 60.0
UNRESOLVED: Final = ("--no-env-resolution", "--no-consistency")  # options of `config` that suit inactive services
# How Go's runtime dies at a memory limit. Its garbage collector does not check every allocation, and then crashes.
_OUT_OF_MEMORY: Final = re.compile(
    r"(?:out of|cannot allocate) memory|pthread_create failed|failed to create new OS thread|(?<!signal )SIGSEGV: segmentation"
)
# A warning about a key, such as: service "web": deploy.mode: deploy.mode is only honored in Swarm mode
_ABOUT_SWARM: Final = re.compile(r'(?:service "|configs\.|secrets\.).{1,600}? (?:outside|only [A-Za-z ]{1,50}) Swarm\b')
_LOG_LINE: Final = re.compile(r'time="[^"]{1,40}" level=(?P<level>[a-z]{1,10}) msg=(?P<message>.*)')
_PLAIN_LOG: Final = {"COMPOSE_ANSI": "never", "COMPOSE_PROGRESS": "plain"}  # other values change those lines
_READER: Final = "steer-variables"  # the service that `variables` adds


class ComposeError(Exception):
    """docker-compose cannot run, or has refused the project."""


@dataclass(frozen=True, slots=True)
class DockerCompose:
    """docker-compose, with the flags that select one project. The methods raise ComposeError.

    Attributes:
        files: the files that the user named. Without any, docker-compose finds them.
        stdin: the content of the file `-`.
        environment: variables that replace those of this process.
        warned: the warnings that have been printed. docker-compose repeats them, within a run and in each run.
    """

    files: Sequence[Path] = ()
    env_files: Sequence[Path] = ()
    name: str = ""
    stdin: str = ""
    environment: Mapping[str, str] = field(default_factory=dict)
    warned: set[str] = field(default_factory=set)

    def version(self) -> str:
        """Return the program's version number."""
        return self._run("version", "--short").strip()

    def config(self, profiles: Sequence[str] = (), options: Sequence[str] = (), *, warn: bool = False) -> Document:
        """Return the merged and interpolated project. With `warn`, print docker-compose's warnings."""
        flags = [f"--profile={profile}" for profile in profiles]
        output = self._run(*flags, "config", "--format", "json", *options, warn=warn)
        return dict(_unescaped(json.loads(output)))

    def unresolved_yaml(self) -> str:
        """Return the services of all profiles, and unused resources too, as YAML. Only that format has the `x-` keys.

        Raises ValueError if the project is beyond the limits. Call this first if only docker-compose knows all files.
        """
        _limits.check_text(self.stdin, "standard input")
        text = self._run("--profile=*", "--all-resources", "config", "--format", "yaml", *UNRESOLVED)
        _limits.check_nesting(text)
        return text

    def config_with(
        self,
        services: Document,
        default_files: Sequence[Path],
        profiles: Sequence[str] = (),
        options: Sequence[str] = (),
    ) -> Document:
        """Return the project with further services, whose strings are literal."""
        with tempfile.TemporaryDirectory() as directory:
            override = Path(directory, "override.yaml")
            override.write_text(json.dumps({"services": _replaced(services, "$", "$$")}, ensure_ascii=False), "utf-8")
            return self._with_override(override, default_files).config(profiles, options)

    def variables(self, names: Collection[str], default_files: Sequence[Path]) -> dict[str, str]:
        """Return those of some variables that the shell or the project's env files set.

        `config --environment` does not show where a value of several lines ends. So an override file adds a service that
        inherits the variables.
        """
        values = {name: os.environ[name] for name in names if name in os.environ}
        inherited = {name: None for name in names if name not in values}
        if not inherited:
            return values
        service = {"image": _READER, "environment": inherited}
        project = self.config_with({_READER: service}, default_files, options=["--no-consistency", _READER])
        environment = project["services"][_READER]["environment"]
        return values | {name: value for name, value in environment.items() if value is not None}

    def _with_override(self, override: Path, default_files: Sequence[Path]) -> DockerCompose:
        """Add a file to the project, without changing which .env files docker-compose reads."""
        if self.files:
            return replace(self, files=(*self.files, override))
        # With --file, docker-compose would skip the working directory's .env, which may also set COMPOSE_FILE.
        lines = self._run("config", "--environment", "--no-consistency").splitlines()
        settings = dict(line.split("=", 1) for line in lines if line.startswith("COMPOSE_") and "=" in line)
        separator = settings.get("COMPOSE_PATH_SEPARATOR") or os.pathsep
        files = settings.get("COMPOSE_FILE") or separator.join(map(str, default_files))
        return replace(self, environment={"COMPOSE_FILE": f"{files}{separator}{override}"})

    def _run(self, *words: str, warn: bool = False) -> str:
        flags = [f"--file={file}" for file in self.files]
        flags += [f"--env-file={file}" for file in self.env_files]
        if self.name:
            flags.append(f"--project-name={self.name}")
        try:
            with subprocess.Popen(
                (_program.find(), *flags, *words),
                env={**os.environ, **_PLAIN_LOG, **self.environment},
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                encoding="utf-8",
                errors="replace",
            ) as process:
                try:
                    _limits.limit_memory(process.pid)
                    output, errors = process.communicate(self.stdin, timeout=TIMEOUT_S)
                finally:
                    process.kill()
        except (OSError, subprocess.TimeoutExpired) as error:
            raise ComposeError(f"cannot run docker-compose: {error}") from None
        warnings, others = _messages(errors)
        if process.returncode:
            self._warn(warnings)  # an unset variable often explains the failure
            raise _failure(process.returncode, "\n".join(others))
        if warn:
            self._warn([*warnings, *others])
        return output

    def _warn(self, warnings: Iterable[str]) -> None:
        for warning in warnings:
            # The warnings about Swarm say that Docker ignores a key. We apply most of these keys, and report the others.
            if warning and warning not in self.warned and not _ABOUT_SWARM.match(warning):
                self.warned.add(warning)
                print(f"Warning: {printable(warning)}", file=sys.stderr)


def _messages(errors: str) -> tuple[list[str], list[str]]:
    """Split docker-compose's standard error into its warnings and its other lines, both without the log's fields."""
    warnings: list[str] = []
    others: list[str] = []
    for line in errors.split("\n"):
        entry = _LOG_LINE.fullmatch(line.rstrip("\r"))
        if entry is None:
            others.append(line)
        elif entry["level"] == "warning":
            warnings.append(_unquoted(entry["message"]))
        else:
            others.append(_unquoted(entry["message"]))
    return warnings, others


def _unquoted(message: str) -> str:
    """Undo Go's quoting, which is JSON's except for a few control characters. Those stay escaped."""
    if not message.startswith('"'):
        return message
    try:
        text, end = json.JSONDecoder().raw_decode(message)
    except ValueError:
        return message.removeprefix('"').removesuffix('"').replace('\\"', '"')
    return f"{text.strip()}{message[end:]}"


def parsed(text: str) -> Document:
    """Parse the output of `unresolved_yaml`."""
    return dict(_unescaped(goyaml.load(text)))


def _failure(exit_code: int, errors: str) -> ComposeError:
    if exit_code != 1 and _OUT_OF_MEMORY.search(errors):
        return ComposeError(
            f"reading the Compose files takes more than {_limits.MEMORY_LIMIT >> 20} MiB of memory: look for nested "
            "YAML aliases and large port ranges, also in the files of `include` and `extends`"
        )
    return ComposeError(errors.strip() or f"docker-compose exited with code {exit_code}")


def _unescaped(value: Any) -> Any:
    """Undo the escaping of strings: docker-compose doubles each $, so that its output can be read again."""
    return _replaced(value, "$$", "$")


def _replaced(value: Any, old: str, new: str) -> Any:
    match value:
        case str():
            return value.replace(old, new)
        case dict():
            return {key: _replaced(item, old, new) for key, item in value.items()}
        case list():
            return [_replaced(item, old, new) for item in value]
    return value
