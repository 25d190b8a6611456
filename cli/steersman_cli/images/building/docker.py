"""Builds images with Docker's BuildKit.

Docker's daemon may run on another machine, and does not trust the cluster's CA. Images therefore travel as archives. A
base image from the cluster is loaded under a private name, so that it replaces none of the user's images.
"""

from __future__ import annotations

import io
import json
import os
import subprocess
import tempfile
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import IO, Any

from steersman.config import ClusterConfig
from steersman.errors import ApiError
from steersman_cli.images import archives, bases, stored, transfer
from steersman_cli.images.buildah import BuildError
from steersman_cli.images.building.local import LocalImage
from steersman_cli.images.cluster_registry import ClusterRegistry
from steersman_cli.images.dockerfile.request import Request
from steersman_cli.images.room import ScratchRoom
from steersman_common.images import manifests as image_manifests
from steersman_common.images import platforms
from steersman_common.images.errors import RegistryError
from steersman_common.images.platforms import Platform
from steersman_common.images.reference import Reference, parse
from steersman_common.process.scratch import scratch_directory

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
        words = [word for word in options if word != "--pull-always"]
        try:
            with ClusterRegistry.of(self._cluster) as registry:
                in_cluster = bases.in_cluster(registry, base_names)
                for name in in_cluster:
                    words += self._base_options(registry, name, request.platform)
        except ApiError as error:
            raise BuildError(f"cannot ask the cluster's registry for base images: {error}") from None
        if "--pull-always" in options and not in_cluster:
            words.append("--pull")
        elif "--pull-always" in options:  # --pull would look for the private names, too
            for name in base_names.difference(in_cluster):
                _run("pull", "--quiet", str(name))
        tags = [word for name in names for word in ("--tag", str(name))]
        # Unlike `docker buildx build`, this uses the daemon's own builder, which sees the loaded images.
        _run("build", "--load", *tags, *words, context, variables={**(variables or {}), "DOCKER_BUILDKIT": "1"})

    def _base_options(self, registry: ClusterRegistry, name: Reference, target: Platform) -> list[str]:
        """Load an image of the cluster. Returns the options that make the build use it."""
        manifests = {manifest.digest: manifest for manifest in stored.stored_manifests(registry, name)}
        top = list(manifests.values())[-1]
        key = name.familiar.removesuffix(":latest")
        options: list[str] = []
        # The local platform is for FROM --platform=$BUILDPLATFORM.
        for platform in dict.fromkeys((target, Platform.local())):
            with suppress(RegistryError):
                manifest = platforms.select(top, platform, manifests.get)[-1]
                private = parse(f"{BASES}:{manifest.digest.partition(':')[2][:32]}")
                if not self._inspect(private):
                    _load(registry, name, manifest, private, self._room)
                options += [
                    "--build-context",
                    f"{key}{f'::{platform}' if top.is_index else ''}=docker-image://{private}",
                ]
        return options

    def push_to_cluster(self, name: Reference) -> None:
        """Load an image of Docker into the cluster. Raises BuildError, ApiError."""
        with tempfile.TemporaryDirectory(prefix="steer-image-", dir=scratch_directory()) as directory:
            path = Path(directory, "image.tar")
            with path.open("wb") as file:
                _check("save", self._room.run(("docker", "save", str(name)), os.environ, file))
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
