"""Builds images with Docker's BuildKit.

Docker's daemon may run on another machine, and does not trust the cluster's CA. Images therefore travel as archives. A
base image from the cluster is loaded under a private name, so that it replaces none of the user's images. A named
build context maps the image's name to the private one. It has no platform, so stages for another platform than the
target are rewritten to use the private name.
"""

from __future__ import annotations

import io
import json
import os
import re
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from pathlib import Path
from typing import IO, Any

from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman_cli.images import bases
from steersman_cli.images.buildah import BuildError
from steersman_cli.images.dockerfile import parser
from steersman_cli.images.dockerfile.parser import Stage
from steersman_cli.images.dockerfile.request import Request
from steersman_cli.images.dockerfile.variables import Evaluator
from steersman_cli.images.localimage import LocalImage
from steersman_common.clusterimages import archives, stored, transfer
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images import manifests as image_manifests
from steersman_common.images import platforms
from steersman_common.images.errors import RegistryError
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import ImageNameError, Reference, parse
from steersman_common.notfound import ignoring
from steersman_common.process.scratch import scratch_directory
from steersman_storage.imageroom import ScratchRoom

BASES = "steersman.invalid/base"  # a domain that never resolves


class Docker:
    """Runs `docker` for one cluster."""

    def __init__(self, cluster: ClusterConfig, say: Callable[[str], None]) -> None:
        self._cluster = cluster
        self._say = say
        self._room = ScratchRoom.of(cluster)

    def build(
        self,
        context: str,
        names: Sequence[Reference],
        options: Sequence[str],
        variables: Mapping[str, str] | None = None,
    ) -> None:
        """Build with buildah's `options`. Raises BuildError."""
        request = Request(context, options)
        base_names = bases.named_by(context, options) or set()
        words: list[str] = []
        with tempfile.TemporaryDirectory(prefix="steer-build-", dir=scratch_directory()) as directory:
            try:
                with ClusterRegistry.of(self._cluster) as registry:
                    in_cluster = bases.in_cluster(registry, base_names)
                    for name in in_cluster:
                        if private := self._private_name(registry, name, request.platform):
                            key = name.familiar.removesuffix(":latest")
                            words += ["--build-context", f"{key}=docker-image://{private}"]
                    if in_cluster:
                        options = self._with_other_platforms(registry, request, in_cluster, Path(directory))
            except ApiError as error:
                raise BuildError(f"cannot ask the cluster's registry for base images: {error}") from None
            words += [word for word in options if word != "--pull-always"]
            if "--pull-always" in options and not in_cluster:
                words.append("--pull")
            elif "--pull-always" in options:  # --pull would look for the private names, too
                for name in base_names.difference(in_cluster):
                    _run("pull", "--quiet", str(name))
            tags = [word for name in names for word in ("--tag", str(name))]
            # Unlike `docker buildx build`, this uses the daemon's own builder, which sees the loaded images.
            _run("build", "--load", *tags, *words, context, variables={**(variables or {}), "DOCKER_BUILDKIT": "1"})

    def _private_name(self, registry: ClusterRegistry, name: Reference, platform: Platform) -> Reference | None:
        """Load an image of the cluster, and return its name in Docker. Return None if it lacks the platform."""
        manifests = {manifest.digest: manifest for manifest in stored.stored_manifests(registry, name)}
        try:
            manifest = platforms.select(list(manifests.values())[-1], platform, manifests.get)[-1]
        except RegistryError:
            return None
        private = parse(f"{BASES}:{manifest.digest.partition(':')[2][:32]}")
        if not self._inspect(private):
            _load(registry, name, manifest, private, self._room)
        return private

    def _with_other_platforms(
        self, registry: ClusterRegistry, request: Request, in_cluster: Sequence[Reference], directory: Path
    ) -> Sequence[str]:
        """Return options with a Dockerfile in which stages for other platforms name their images privately."""
        assert request.dockerfile is not None  # it has named the images
        dockerfile = parser.parse(request.dockerfile.read_bytes().decode("utf-8-sig", "surrogateescape"))
        evaluator = Evaluator(dockerfile, request.arguments, request.platform)
        lines = list(dockerfile.lines)
        for stage in dockerfile.stages:
            platform = evaluator.platform(stage)
            if platform == request.platform:
                continue
            for image in evaluator.images([stage]):
                with suppress(ImageNameError):
                    if parse(image) in in_cluster and (private := self._private_name(registry, parse(image), platform)):
                        _rename(lines, stage, image, str(private), is_base=image == evaluator.base(stage))
        if lines == dockerfile.lines:
            return request.options
        file = directory / "Dockerfile"
        file.write_bytes("\n".join(lines).encode(errors="surrogateescape"))
        if request.ignore_file:
            shutil.copyfile(request.ignore_file, f"{file}.dockerignore")
        return request.with_file(file)

    def push_to_cluster(self, local: Reference, name: Reference) -> None:
        """Load an image of Docker into the cluster, as `name`. Raises BuildError, ApiError."""
        with ClusterRegistry.of(self._cluster) as registry:
            if _push_manifest_only(registry, name, self._inspect(local)):
                return
        with tempfile.TemporaryDirectory(prefix="steer-image-", dir=scratch_directory()) as directory:
            path = Path(directory, "image.tar")
            with path.open("wb") as file:
                _check("save", self._room.run(("docker", "save", str(local)), os.environ, file))
            with archives.opened(path, self._room.check) as archive, ClusterRegistry.of(self._cluster) as registry:
                transfer.load(archive, registry, [name], self._say)

    def describe(self, name: Reference) -> LocalImage:
        return LocalImage.of(self._inspect(name))

    def remove(self, name: Reference) -> None:
        _run("rmi", str(name))

    @staticmethod
    def _inspect(name: Reference) -> dict[str, Any]:
        result = subprocess.run(("docker", "image", "inspect", str(name)), capture_output=True, check=False)
        return dict(json.loads(result.stdout)[0]) if result.returncode == 0 else {}


def _push_manifest_only(registry: ClusterRegistry, name: Reference, inspected: dict[str, Any]) -> bool:
    """If `name` is this image already, push it without `docker save`, which copies all layers. Raises ApiError.

    An image's ID is the digest of its configuration. With containerd's image store, it is that of its manifest.
    """
    with ignoring("NotFound"):
        manifest = image_manifests.Manifest(*registry.manifest(name))
        parts = [part["digest"] for part in image_manifests.parts_of(manifest.document)]
        image_id = inspected.get("Id")
        is_same = image_id == manifest.digest or parts == [image_id, *LocalImage.of(inspected).layers]
        if parts and is_same and all(registry.has_blob(name, digest) for digest in parts):
            registry.put_manifest(name, manifest.media_type, manifest.data, image_manifests.stored_tag(name))
            return True
    return False


def _rename(lines: list[str], stage: Stage, image: str, new_name: str, *, is_base: bool) -> None:
    """Replace an image in a stage's FROM, `--from` and `--mount`."""
    if is_base:
        span = stage.start.lines
        start = replace(stage.start, text=" ".join((new_name, *stage.start.words[1:])))
        lines[span.start : span.stop] = [str(start), *[""] * (len(span) - 1)]
    for instruction in stage.instructions:
        for number in instruction.lines:
            lines[number] = re.sub(rf"\bfrom={re.escape(image)}(?![^\s,])", f"from={new_name}", lines[number])


def _load(
    registry: ClusterRegistry,
    name: Reference,
    manifest: image_manifests.Manifest,
    private: Reference,
    room: ScratchRoom,
) -> None:
    room.check(sum(part["size"] for part in image_manifests.parts_of(manifest.document)))
    with tempfile.TemporaryFile(dir=scratch_directory()) as file:
        writer = archives.ArchiveWriter(file)
        writer.add(manifest.digest, len(manifest.data), io.BytesIO(manifest.data))
        for part in image_manifests.parts_of(manifest.document):
            with registry.blob(name, part["digest"]) as content:
                writer.add(part["digest"], part["size"], content)
        writer.name(private, manifest.media_type, manifest.digest, len(manifest.data), manifest.document)
        writer.finish()
        file.seek(0)
        _run("load", "--quiet", stdin=file)


def _run(*words: str, variables: Mapping[str, str] | None = None, stdin: IO[bytes] | None = None) -> None:
    environment = {**os.environ, **(variables or {})}
    result = subprocess.run(("docker", *words), check=False, env=environment, stdin=stdin, stdout=subprocess.DEVNULL)
    _check(words[0], result.returncode)


def _check(command: str, exit_code: int) -> None:
    if exit_code:
        raise BuildError(f"docker {command} failed with exit code {exit_code}: see above")
