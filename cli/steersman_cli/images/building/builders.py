"""Chooses the best builder on this machine, and gives it a Dockerfile that it can build."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import cache, partial
from pathlib import Path
from typing import Any, Protocol

from steersman.clock import SystemEntropy
from steersman.config import ClusterConfig
from steersman_cli.images import bases, buildah
from steersman_cli.images.buildah import BuildError
from steersman_cli.images.building.docker import Docker
from steersman_cli.images.cluster_registry import ClusterRegistry
from steersman_cli.images.dockerfile import files, parser
from steersman_cli.images.dockerfile.features import Tool, version_in
from steersman_cli.images.dockerfile.request import Request
from steersman_cli.images.dockerfile.rewriting import GENERATED_CONTEXT, Rewriter
from steersman_cli.images.dockerfile.variables import Evaluator
from steersman_cli.images.ignore import Patterns
from steersman_cli.images.room import ScratchRoom
from steersman_cli.machine.offline import offline
from steersman_common.images import manifests
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import Reference, parse
from steersman_common.process.scratch import scratch_directory

PROGRAMS = ("docker", "buildah", "podman")  # in the order of preference
OLDEST_DOCKER = (23,)  # the first version with named build contexts
PROBE_TIMEOUT_S = 20  # a stopped Docker Desktop may never answer
_VERSION_COMMANDS = {
    "docker": ("version", "--format", "{{.Server.Version}}"),
    "buildah": ("--version",),
    "podman": ("info", "--format", "{{.Host.BuildahVersion}}"),
}


class Backend(Protocol):
    """The interface that `Buildah` and `Docker` implement."""

    def build(
        self,
        context: str,
        names: Sequence[Reference],
        options: Sequence[str],
        variables: Mapping[str, str] | None = None,
    ) -> None: ...
    def push_to_cluster(self, name: Reference) -> None: ...
    def config_of(self, name: Reference) -> dict[str, Any]: ...
    def remove(self, name: Reference) -> None: ...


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


@contextmanager
def opened(cluster: ClusterConfig, say: Callable[[str], None], program: str | None = None) -> Iterator[Builder]:
    """A builder for a cluster. Raises BuildError."""
    tool = choose(program, say)
    say(f"Building with {tool}")
    if tool.engine == "docker":
        yield Builder(tool, Docker(cluster, say), cluster, say)
        return
    with buildah.buildah(cluster, tool.program) as backend:
        yield Builder(tool, backend, cluster, say)


class Builder:
    """Builds images, and loads them into a cluster. Options are in buildah's spelling."""

    def __init__(self, tool: Tool, backend: Backend, cluster: ClusterConfig, say: Callable[[str], None]) -> None:
        self._tool = tool
        self._backend = backend
        self._cluster = cluster
        self._say = say
        self._standard_input = cache(lambda: sys.stdin.buffer.read())  # noqa: PLW0108 - several builds may need it

    def push_to_cluster(self, name: Reference) -> None:
        self._backend.push_to_cluster(name)

    def build(
        self,
        context: str,
        names: Sequence[Reference],
        options: Sequence[str],
        variables: Mapping[str, str] | None = None,
    ) -> None:
        """Build an image on this machine. Its secrets can refer to `variables`. Raises BuildError."""
        request = Request(context, options)
        piped = request.values("--file") == ["-"]
        if not Path(context).is_dir() or not (piped or request.dockerfile):
            self._backend.build(context, names, options, variables)
            return
        content = request.dockerfile.read_bytes() if request.dockerfile else self._standard_input()
        with tempfile.TemporaryDirectory(prefix="steer-build-", dir=scratch_directory()) as directory:
            try:
                parsed = parser.parse(content.decode("utf-8-sig", "surrogateescape"))
                evaluator = Evaluator(parsed, request.arguments, request.platform, cache(self._config_of))
                context, prepared = self._prepare(request, evaluator, Path(directory))
            except ValueError as error:
                raise BuildError(f"{request.dockerfile or 'Dockerfile'}, {error}") from None
            try:
                self._backend.build(context, names, prepared, variables)
            except BuildError as error:
                raise BuildError(f"{error}{_emulator_advice(evaluator)}") from None

    def _prepare(self, request: Request, evaluator: Evaluator, directory: Path) -> tuple[str, list[str]]:
        """Write the Dockerfile for the builder to `directory`, and return the context and options. Raises ValueError."""
        generated, file, ignore_file = directory / "context", directory / "Dockerfile", request.ignore_file
        patterns = ignore_file.read_text(encoding="utf-8-sig", errors="replace").splitlines() if ignore_file else ()
        context = files.Context(
            Path(request.context).resolve(), Patterns(patterns), ScratchRoom.of(self._cluster).check
        )
        parsed, used = evaluator.dockerfile, evaluator.used_stages("".join(request.values("--target")))
        with ClusterRegistry.of(self._cluster) as registry:
            bases.check_platforms(registry, evaluator, used)
        syntax = parsed.directives.get("syntax", "") if self._tool.engine == "docker" else ""
        if syntax and not (offline() and "docker/dockerfile" in syntax):
            lines = parsed.lines  # Docker downloads the version of the language that the file names
        else:
            warn = partial(self._warn, request.dockerfile or "Dockerfile")
            rewriter = Rewriter(self._tool, evaluator, context, generated, warn)
            lines = rewriter.lines(used)
            if syntax:
                lines[list(parsed.directives).index("syntax")] = "#"
        foreign_ignore_file = self._tool.engine == "docker" and ignore_file and ignore_file.name == ".containerignore"
        # Buildah looks into an ignored directory only if an exception names it literally.
        needs_copy = self._tool.engine == "buildah" and context.ignored.has_deep_exceptions
        if lines == parsed.lines and request.dockerfile and not (foreign_ignore_file or needs_copy):
            return request.context, request.with_file(request.dockerfile)
        file.write_bytes("\n".join(lines).encode(errors="surrogateescape"))
        options = request.with_file(file)
        root = request.context
        if needs_copy:
            root = str(directory / "filtered")
            try:
                context.copy(["."], Path(root), parents=True, excluded=Patterns(()))
            except OSError as error:
                raise BuildError(f"cannot copy the build context: {error}") from None
            (directory / "empty").touch()
            options += ["--ignorefile", str(directory / "empty")]
        elif ignore_file:
            shutil.copyfile(ignore_file, f"{file}.dockerignore")
        if generated.exists():
            options += ["--build-context", f"{GENERATED_CONTEXT}={generated}"]
        return root, options

    def _warn(self, file: Path | str, text: str) -> None:
        self._say(f"Warning: {file}, {text}")

    def _config_of(self, image: str, platform: Platform) -> dict[str, Any]:
        """Return a base image's configuration. A trivial build resolves the image as the real build will."""
        name = parse(f"localhost/steersman-inspect:{SystemEntropy().token(12)}")
        with tempfile.TemporaryDirectory(prefix="steer-build-", dir=scratch_directory()) as directory:
            Path(directory, "Dockerfile").write_text(f"FROM {image}\n", encoding="utf-8")
            self._backend.build(directory, [name], ["--quiet", "--platform", str(platform)])
        config = self._backend.config_of(name)
        self._backend.remove(name)
        return config

    def build_index(
        self, context: str, names: Sequence[Reference], options: Sequence[str], platforms: Sequence[Platform]
    ) -> None:
        """Build for each platform, and store the images in the cluster under one index. Raises BuildError, ApiError."""
        suffix = SystemEntropy().token(12)
        # Build under temporary tags, so that the real tags change only when every platform has been built and stored.
        parts = {
            platform: [parse(f"{name.repository}:build-{suffix}-{number}") for name in names]
            for number, platform in enumerate(platforms)
        }
        with ClusterRegistry.of(self._cluster) as registry, ExitStack() as cleanup:
            for platform, temporary in parts.items():
                self.build(context, temporary, [*options, "--platform", str(platform)])
                for part in dict.fromkeys(temporary):
                    cleanup.callback(self._backend.remove, part)
                    self._backend.push_to_cluster(part)
                    cleanup.callback(registry.remove, part)
            for position, name in enumerate(names):
                entries = [
                    _index_entry(registry, temporary[position], platform) for platform, temporary in parts.items()
                ]
                media_type = manifests.INDEX_TYPES[manifests.IMAGE_TYPES.index(entries[0]["mediaType"])]
                index = {"schemaVersion": 2, "mediaType": media_type, "manifests": entries}
                registry.put_manifest(name, media_type, json.dumps(index).encode())


def _index_entry(registry: ClusterRegistry, name: Reference, platform: Platform) -> dict[str, Any]:
    manifest = manifests.Manifest(*registry.manifest(name))
    fields = {key: value for key, value in platform._asdict().items() if value}
    return {"mediaType": manifest.media_type, "digest": manifest.digest, "size": len(manifest.data), "platform": fields}


def _emulator_advice(evaluator: Evaluator) -> str:
    """Return advice if a failed build needs a CPU emulator that this machine lacks."""
    if sys.platform != "linux" or any(Path("/proc/sys/fs/binfmt_misc").glob("qemu-*")):
        return ""
    with suppress(ValueError):
        for stage in evaluator.dockerfile.stages:
            runs = [instruction for instruction in stage.instructions if instruction.keyword == "RUN"]
            if runs and (platform := evaluator.platform(stage)) not in Platform.local().runs():
                return (
                    f". The RUN in line {runs[0].lines.start + 1} needs an emulator for {platform}: install "
                    "qemu-user-static, or start its stage with FROM --platform=$BUILDPLATFORM"
                )
    return ""
