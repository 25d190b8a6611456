"""Builds images with `buildah`, or with `podman`, which has buildah built in.

A build finds the cluster's images by their usual names (`FROM web:v1`). Pushes use the user's credentials.
"""

from __future__ import annotations

import base64
import getpass
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any

from steersman import errors
from steersman.config import ClusterConfig
from steersman.kubeconfig import server_of
from steersman_cli.images import bases as image_bases
from steersman_cli.images.localimage import LocalImage
from steersman_cli.machine import debian
from steersman_common.clusterimages import failover
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.images import manifests, reference
from steersman_common.images.reference import Reference
from steersman_common.network import ipfamilies
from steersman_common.process import scratch
from steersman_common.text import shell
from steersman_common.transport import https
from steersman_storage import imageroom

# Containers of a build share the host's network and need no runtime; Docker's format keeps HEALTHCHECK.
BUILD = ("build", "--isolation", "chroot", "--format", "docker", "--layers")
REGISTRIES = """unqualified-search-registries = ["docker.io"]
short-name-mode = "permissive"
[[registry]]
prefix = "docker.io"
location = "docker.io"
[[registry.mirror]]
location = "{cluster}/docker.io"
"""
_WRITING = ("build", "pull")  # the commands that write layers to temporary files
_STANDARD_ERROR = 2  # the build log goes to this descriptor, so that `-o json` prints only JSON
# Rules for one repository. Buildah matches them without the tag.
_DIRECT = '[[registry]]\nprefix = "{repository}"\nlocation = "{repository}"\n'
_CLUSTER_FIRST = _DIRECT + '[[registry.mirror]]\nlocation = "{cluster}/{stored}"\n'


class BuildError(Exception):
    """An image cannot be built or copied. The message says why."""


def ensure(say: Callable[[str], None]) -> None:
    """Install buildah if it is missing and may be installed. Raises BuildError."""
    if shutil.which("buildah"):
        return
    if sys.platform != "linux":
        raise BuildError(
            "building images on this system needs Docker 23 or newer: start Docker, or build with another tool and "
            "run `steer image load`"
        )
    if not debian.can_install():
        raise BuildError(
            "building images needs buildah, Podman, or Docker 23 or newer with its buildx plug-in: install your "
            "distribution's buildah package, for example with `sudo apt install buildah uidmap`"
        )
    say("Installing the package buildah, which builds images (70 MB, once)")
    if failure := debian.install("buildah"):
        raise BuildError(f"cannot install buildah: {failure}")


class Buildah:
    """Runs buildah against one cluster's registry."""

    def __init__(
        self,
        server: str,
        certificates: Path,
        registries: Path,
        cluster: ClusterConfig | None = None,
        program: str = "buildah",
    ) -> None:
        self._program = program
        self._cluster = cluster
        self._server = server
        self._certificates = certificates
        self._registries = registries
        self._room = imageroom.ScratchRoom.of(cluster)

    def build(
        self,
        context: str,
        names: Sequence[Reference],
        options: Sequence[str],
        variables: Mapping[str, str] | None = None,
    ) -> None:
        """Build an image and stream the build's output. Raises BuildError.

        `variables` are environment variables that the build's secrets may refer to.
        """
        if self._cluster is not None:
            self._choose_bases(self._cluster, context, options)
        tags = [word for name in names for word in ("--tag", str(name))]
        settings = (*BUILD, *_inherited_limits(), "--cert-dir", str(self._certificates))
        self._run(*settings, *tags, *options, context, variables=variables)

    def _choose_bases(self, cluster: ClusterConfig, context: str, options: Sequence[str]) -> None:
        """Tell buildah which base images to pull from the cluster, and which stand-ins to skip.

        A stand-in is the cluster's substitute for a public image. See `bases.py`.
        """
        base_names = image_bases.named_by(context, options)
        try:
            with ClusterRegistry.of(cluster) as images:
                available = [reference.parse(f"{image.name}:{image.tag}") for image in images.list()]
                pinned = {name.repository for name in base_names or () if name.digest}
                bases = [name for name in available if base_names is None or name in base_names]
                stand_ins = image_bases.stand_ins(images, bases)
                used = [name for name in available if name in bases or name.repository in pinned]
                stored = {name.repository: images.stored_name(name).repository for name in used}
        except errors.ApiError as error:
            raise BuildError(f"cannot ask the cluster's registry for base images: {error}") from None
        rules = dict.fromkeys(stored, _CLUSTER_FIRST)
        skipped = [stand_in.name for stand_in in stand_ins if not stand_in.used]
        for name in skipped:
            rules[name.repository] = _DIRECT
            self._forget_stand_in(name)
        for stand_in in stand_ins:
            stand_in.warn()
        texts = [
            rule.format(repository=repository, stored=stored[repository], cluster=self._server)
            for repository, rule in rules.items()
        ]
        self._registries.write_text("".join((REGISTRIES.format(cluster=self._server), *texts)))
        for name in bases:
            # Pull the images that the build cannot get from the cluster itself: other tags of a skipped stand-in's
            # repository, and images that need token authentication.
            if (rules[name.repository] is _DIRECT or cluster.certificate is None) and name not in skipped:
                self.pull_from_cluster(name)

    def _forget_stand_in(self, name: Reference) -> None:
        """Remove a stand-in that an earlier build left on this machine under the public image's name."""
        inspected = self._inspect(name)
        manifest = json.loads(inspected.get("Manifest") or "{}")  # Podman has the annotations at the top instead
        if (manifest.get("annotations") or inspected.get("Annotations") or {}).get(manifests.STAND_IN) == "true":
            self.remove(name)

    def _inspect(self, name: Reference) -> dict[str, Any]:
        """Inspect a local image. The result is empty if the image does not exist."""
        result = subprocess.run(
            (self._program, "inspect", "--type", "image", str(name)), capture_output=True, check=False
        )
        inspected = json.loads(result.stdout) if result.returncode == 0 else {}
        return dict(inspected[0] if isinstance(inspected, list) else inspected)

    def config_of(self, name: Reference) -> dict[str, Any]:
        """The settings of an image on this machine, such as `Env` and `WorkingDir`."""
        return self.describe(name).config

    def describe(self, name: Reference) -> LocalImage:
        """The platform, the layers and the settings of an image on this machine."""
        return LocalImage.of(self._inspect(name))

    def remove(self, name: Reference) -> None:
        """Untag a local image, and delete it if it has no other name. Raises BuildError."""
        self._run("rmi", str(name))

    def _credentials(self) -> list[str]:
        """The options that authenticate to the cluster. A token goes into a file, because arguments are public."""
        options = ["--cert-dir", str(self._certificates)]
        if self._cluster is not None and (token := https.token_of(self._cluster)):
            login = {"auth": base64.b64encode(f"token:{token}".encode()).decode()}
            file = self._registries.with_name("auth.json")
            file.write_text(json.dumps({"auths": {self._server: login}}))
            options += ["--authfile", str(file)]
        return options

    def push_to_cluster(self, local: Reference, name: Reference) -> None:
        """Push an image that is on this machine to the cluster, as `name`. Raises BuildError."""
        self._run("push", "--quiet", *self._credentials(), str(local), f"docker://{self._in_cluster(name)}")

    def pull_from_cluster(self, name: Reference) -> None:
        """Pull an image of the cluster to this machine, under its name. Raises BuildError."""
        remote_name = self._in_cluster(name)
        self._run("pull", "--quiet", *self._credentials(), f"docker://{remote_name}")
        self._run("tag", remote_name, str(name))

    def _in_cluster(self, name: Reference) -> str:
        """The name of this user's image in the cluster's registry, with the server. Raises BuildError."""
        if self._cluster is not None:
            try:
                with ClusterRegistry.of(self._cluster) as images:
                    name = images.stored_name(name)
            except errors.ApiError as error:
                raise BuildError(f"cannot use the cluster's registry: {error}") from None
        return f"{self._server}/{name}"

    def pull(self, name: Reference) -> None:
        """Fetch an image from the registry in its name. Raises BuildError."""
        self._run("pull", "--quiet", "--policy", "always", f"docker://{name}")

    def push(self, name: Reference, to: Reference) -> None:
        """Send an image that is on this machine to the registry that `to` names. Raises BuildError."""
        self._run("push", "--quiet", str(name), f"docker://{to}")

    def _run(self, *words: str, variables: Mapping[str, str] | None = None) -> None:
        command = (self._program, "--registries-conf", str(self._registries), *words)
        stdout = _STANDARD_ERROR if words[0] == "build" else subprocess.DEVNULL
        environment = {**os.environ, **(variables or {})}
        if environment.get("HTTPS_PROXY") or environment.get("https_proxy"):  # the cluster is never behind the proxy
            excluded = environment.get("NO_PROXY") or environment.get("no_proxy")
            environment["NO_PROXY"] = environment["no_proxy"] = ",".join(filter(None, (excluded, self._server)))
        scratch_room = self._room if words[0] in _WRITING else imageroom.ScratchRoom()
        if code := scratch_room.run(command, environment, stdout):
            raise BuildError(f"{self._program} {words[0]} failed with exit code {code}: see above{_rootless_advice()}")


def _inherited_limits() -> list[str]:
    """Return `--ulimit` options that stay within this process's hard limits.

    Newer versions of buildah try to raise the limits, which fails in a container.
    """
    options: list[str] = []
    if sys.platform == "linux":
        import resource  # noqa: PLC0415 - Windows has no such module

        pid_max = int(Path("/proc/sys/kernel/pid_max").read_text())  # Podman lowers its own limit to this
        for name, limit, maximum in (
            ("nofile", resource.RLIMIT_NOFILE, 1 << 20),
            ("nproc", resource.RLIMIT_NPROC, pid_max),
        ):
            hard = resource.getrlimit(limit)[1]
            value = maximum if hard == resource.RLIM_INFINITY else min(hard, maximum)
            options += ["--ulimit", f"{name}={value}:{value}"]
    return options


def _rootless_advice(subuid: Path = Path("/etc/subuid")) -> str:
    """Return advice if this user has no subordinate IDs, which RUN needs in a rootless build."""
    if sys.platform != "linux" or os.getuid() == 0:
        return ""
    user = getpass.getuser()
    with suppress(OSError):
        if {user, str(os.getuid())} & {line.partition(":")[0] for line in subuid.read_text().splitlines()}:
            return ""
    return (
        f". Building without root needs subordinate IDs, and {subuid} has none for you. Add a free "
        f"range: {shell.shell_command('sudo usermod --add-subuids 200000-265535 --add-subgids 200000-265535 {}', user)}"
    )


def _serving_member(cluster: ClusterConfig) -> str:
    """The URL of a member that has a leader, because buildah takes only one."""
    if not failover.other_servers(cluster):
        return server_of(cluster)
    with ClusterRegistry.of(cluster) as images:
        with suppress(errors.ApiError):  # a step that needs the registry reports it
            images.list()
        return f"https://{ipfamilies.host_port(images.host, images.port)}"


@contextmanager
def buildah(cluster: ClusterConfig, program: str = "buildah") -> Iterator[Buildah]:
    """Set up buildah with the user's credentials for a cluster. Call `ensure` first to install it."""
    server = _serving_member(cluster).removeprefix("https://").rstrip("/")
    with tempfile.TemporaryDirectory(prefix="steer-image-", dir=scratch.scratch_directory()) as directory:
        certificates = Path(directory) / "certificates"
        certificates.mkdir()
        for path, name in ((cluster.ca, "ca.crt"), (cluster.certificate, "client.cert"), (cluster.key, "client.key")):
            if path is not None:
                (certificates / name).write_bytes(path.read_bytes())
        registries = Path(directory) / "registries.conf"
        registries.write_text(REGISTRIES.format(cluster=server))
        yield Buildah(server, certificates, registries, cluster, program)
