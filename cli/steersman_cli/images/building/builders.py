"""Gives a builder a Dockerfile that it can build, and checks the result.

With Docker, a cached build does not read an unchanged context again. Buildah and Podman copy the files of each `COPY`
before they look into their cache, so a `.dockerignore` speeds them up. A Dockerfile in a remote context is not
rewritten.
"""

from __future__ import annotations

import shutil
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from functools import cache, partial
from pathlib import Path
from typing import Protocol

from steersman.clock import SystemEntropy
from steersman.config import ClusterConfig
from steersman_cli.images import bases, buildah
from steersman_cli.images.buildah import BuildError
from steersman_cli.images.building import choice, foreign, mounts
from steersman_cli.images.building.docker import Docker
from steersman_cli.images.dockerfile import files, parser
from steersman_cli.images.dockerfile.features import Feature, Tool
from steersman_cli.images.dockerfile.parser import Stage
from steersman_cli.images.dockerfile.request import Request
from steersman_cli.images.dockerfile.rewriting import GENERATED_CONTEXT, Rewriter
from steersman_cli.images.dockerfile.variables import Evaluator
from steersman_cli.images.ignore import Patterns
from steersman_cli.images.localimage import LocalImage
from steersman_cli.machine.offline import offline
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import Reference, parse
from steersman_common.process.scratch import scratch_directory
from steersman_storage.imageroom import ScratchRoom


class Backend(Protocol):
    """The interface that `Buildah` and `Docker` implement."""

    def build(
        self,
        context: str,
        names: Sequence[Reference],
        options: Sequence[str],
        variables: Mapping[str, str] | None = None,
    ) -> None: ...
    def push_to_cluster(self, local: Reference, name: Reference) -> None: ...
    def describe(self, name: Reference) -> LocalImage: ...
    def remove(self, name: Reference) -> None: ...


@contextmanager
def opened(cluster: ClusterConfig, say: Callable[[str], None], program: str | None = None) -> Iterator[Builder]:
    """A builder for a cluster. Raises BuildError."""
    tool = choice.choose(program, say)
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

    def push_to_cluster(self, local: Reference, name: Reference) -> None:
        self._backend.push_to_cluster(local, name)

    def remove(self, name: Reference) -> None:
        self._backend.remove(name)

    def platform_of(self, name: Reference) -> Platform:
        return self._backend.describe(name).platform

    def build(
        self,
        context: str,
        names: Sequence[Reference],
        options: Sequence[str],
        variables: Mapping[str, str] | None = None,
    ) -> None:
        """Build an image on this machine, and check it against its --platform. Raises BuildError.

        The build's secrets can refer to `variables`.
        """
        request = Request(context, options)
        evaluator = self._evaluator(request)
        if evaluator is None:
            self._backend.build(context, names, options, variables)
        else:
            with tempfile.TemporaryDirectory(prefix="steer-build-", dir=scratch_directory()) as directory:
                with _naming_the_dockerfile(request):
                    context, prepared = self._prepare(request, evaluator, Path(directory))
                try:
                    if not self._tool.has(Feature.MOUNT_FROM):
                        build = partial(self._backend.build, context, (), variables=variables)
                        prepared = mounts.with_cache_keys(
                            Request(context, prepared), evaluator, _used(request, evaluator), build, self._inspect_base
                        )
                    self._backend.build(context, names, prepared, variables)
                except BuildError as error:
                    need = "" if foreign.has_emulator() else foreign.emulator_need(evaluator, _used(request, evaluator))
                    raise BuildError(f"{error}{need and f'. Note that {need}'}") from None
        if request.values("--platform"):
            self._check_result(self._backend.describe(names[0]), request, evaluator)

    def obstacle(self, request: Request, *, emulate: bool) -> str:
        """Return why a build for the request's platform would fail or give an image that cannot run, or "".

        Raises BuildError, ApiError.
        """
        platform, evaluator = request.platform, self._evaluator(request)
        if evaluator is None:
            return "" if emulate or platform == Platform.local() else "a remote Dockerfile may need an emulator"
        try:
            stages = _used(request, evaluator)
            if stages and (fixed := evaluator.platform(stages[-1])) != platform:
                return f"the Dockerfile's last stage is for {fixed}"
            if not emulate and platform != Platform.local() and (need := foreign.emulator_need(evaluator, stages)):
                return need
            return self._missing_base(evaluator, stages) or foreign.copied_program(
                evaluator, stages, self._context(request)
            )
        except (BuildError, OSError, ValueError) as error:
            return str(error)

    def _missing_base(self, evaluator: Evaluator, stages: Sequence[Stage]) -> str:
        """Name an image that a stage for the target uses, and that lacks this platform. Raises ValueError."""
        with ClusterRegistry.of(self._cluster) as registry:
            bases.check_platforms(registry, evaluator, stages)
        platform = evaluator.target
        for image in sorted(evaluator.images([stage for stage in stages if evaluator.platform(stage) == platform])):
            try:
                base = self._inspect_base(image, platform)
            except BuildError:
                return f"{self._tool.program} cannot start from {image} for {platform}: see above"
            if not base.suits(platform):
                return f"the image {image} is only for {base.platform}"
        return ""

    def _check_result(self, image: LocalImage, request: Request, evaluator: Evaluator | None) -> None:
        """Raise BuildError if an image's label or its base is not for the request's platform."""
        platform = request.platform
        if not image.suits(platform):
            raise BuildError(
                f"{self._tool} built an image for {image.platform} instead of {platform}: check the Dockerfile's last "
                "FROM, or build with --no-cache"
            )
        if evaluator is None:
            return
        stage = _used(request, evaluator)[-1]
        while parent := evaluator.parent(stage):
            stage = parent
        name = evaluator.base(stage)
        if name == "scratch" or evaluator.platform(stage) != platform:  # the Dockerfile's own choice
            return
        try:
            base = self._inspect_base(name, platform)
        except BuildError:  # its ONBUILD instructions need the build's context
            return
        if not base.suits(platform):
            raise BuildError(
                f"the base image {name} is only for {base.platform}: use one that exists for {platform}. If it has no "
                f"programs, write FROM --platform={base.platform}"
            )
        if image.layers[: len(base.layers)] != base.layers:
            raise BuildError(
                f"{self._tool} did not start from the layers that {name} has for {platform}: build with --no-cache, or "
                "with another --builder"
            )

    def _evaluator(self, request: Request) -> Evaluator | None:
        """Parse the request's Dockerfile, unless it is remote or missing. Raises BuildError."""
        if not Path(request.context).is_dir() or not (request.values("--file") == ["-"] or request.dockerfile):
            return None
        content = request.dockerfile.read_bytes() if request.dockerfile else self._standard_input()
        with _naming_the_dockerfile(request):
            parsed = parser.parse(content.decode("utf-8-sig", "surrogateescape"))
        inspect = cache(lambda image, platform: self._inspect_base(image, platform).config)
        return Evaluator(parsed, request.arguments, request.platform, inspect)

    def _context(self, request: Request) -> files.Context:
        """The request's build context. Raises ValueError."""
        ignore_file = request.ignore_file
        patterns = ignore_file.read_text(encoding="utf-8-sig", errors="replace").splitlines() if ignore_file else ()
        return files.Context(Path(request.context).resolve(), Patterns(patterns), ScratchRoom.of(self._cluster).check)

    def _prepare(self, request: Request, evaluator: Evaluator, directory: Path) -> tuple[str, list[str]]:
        """Write the Dockerfile for the builder to `directory`, and return the context and options. Raises ValueError."""
        generated, file, ignore_file = directory / "context", directory / "Dockerfile", request.ignore_file
        context = self._context(request)
        parsed, used = evaluator.dockerfile, _used(request, evaluator)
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

    def _inspect_base(self, image: str, platform: Platform, options: Sequence[str] = ()) -> LocalImage:
        """Describe a base image. A trivial build resolves the image as the real build does. Raises BuildError."""
        name = parse(f"localhost/steersman-inspect:{SystemEntropy().token(12)}")
        with tempfile.TemporaryDirectory(prefix="steer-build-", dir=scratch_directory()) as directory:
            Path(directory, "Dockerfile").write_text(f"FROM {image}\n", encoding="utf-8")
            self._backend.build(directory, [name], ["--quiet", "--platform", str(platform), *options])
        base = self._backend.describe(name)
        self._backend.remove(name)
        return base


def _used(request: Request, evaluator: Evaluator) -> list[Stage]:
    return evaluator.used_stages("".join(request.values("--target")))


@contextmanager
def _naming_the_dockerfile(request: Request) -> Iterator[None]:
    try:
        yield
    except ValueError as error:
        raise BuildError(f"{request.dockerfile or 'Dockerfile'}, {error}") from None
