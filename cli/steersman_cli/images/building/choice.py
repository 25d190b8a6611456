"""Chooses the best builder on this machine."""

from __future__ import annotations

import os
import subprocess
import sys
from collections.abc import Callable
from contextlib import suppress

from steersman_cli.images import buildah
from steersman_cli.images.buildah import BuildError
from steersman_cli.images.dockerfile.features import Tool, version_in

PROGRAMS = ("docker", "buildah", "podman")  # in the order of preference
OLDEST_DOCKER = (23,)  # the first version with named build contexts
PROBE_TIMEOUT_S = 20  # a stopped Docker Desktop may never answer
_VERSION_COMMANDS = {
    "docker": ("version", "--format", "{{.Server.Version}}"),
    "buildah": ("--version",),
    "podman": ("info", "--format", "{{.Host.BuildahVersion}}"),
}


def _output(*command: str) -> str:
    with suppress(OSError, subprocess.SubprocessError):
        return subprocess.run(command, capture_output=True, text=True, check=True, timeout=PROBE_TIMEOUT_S).stdout
    return ""


def _probe(program: str) -> Tool | None:
    """The program, if it is installed and can build."""
    usable = _output("docker", "buildx", "version") if program == "docker" else sys.platform == "linux"
    version = version_in(_output(program, *_VERSION_COMMANDS[program])) if usable else None
    if version is None or (program == "docker" and version < OLDEST_DOCKER):
        return None
    return Tool(program, "docker" if program == "docker" else "buildah", version)


def choose(program: str | None, say: Callable[[str], None]) -> Tool:
    """The named builder, or else Docker, or else the newer of buildah and Podman. Raises BuildError."""
    program = program or os.environ.get("STEERSMAN_BUILDER")
    if program and program not in PROGRAMS:
        raise BuildError(f"STEERSMAN_BUILDER is {program}: set it to one of {', '.join(PROGRAMS)}")
    if not program:
        tools = [docker] if (docker := _probe("docker")) else [tool for tool in map(_probe, PROGRAMS[1:]) if tool]
        if tools:
            return max(tools, key=lambda tool: tool.version)
        program = "buildah"
    if program == "buildah":
        buildah.ensure(say)
    if tool := _probe(program):
        return tool
    needs = "be version 23 or newer, have the buildx plug-in and be running" if program == "docker" else "run on Linux"
    raise BuildError(f"cannot build with {program}: `{program} info` must succeed, and the program must {needs}")
