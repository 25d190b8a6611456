"""Stand-ins for the images that Kubernetes' tests use, made of the user's programs and of Debian's.

An image is identified by the last part of its repository's name, and is stored under each tag that the tests use.
"""

from __future__ import annotations

import datetime as dt
import json
import re
import subprocess
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from pathlib import Path
from typing import Final

from steersman_lab import images
from steersman_lab.images import BuiltImage, File
from steersman_node.envoy.secrets import self_signed
from tests.peers.upstream.debian import Debian
from tests.peers.upstream.specs import Spec

PATH: Final = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
# The tests' manifests name this image, but `e2e.test --list-images` does not.
UNLISTED: Final = ("docker.io/library/nginx:latest",)
PRIVATE_REGISTRY: Final = "gcr.io/k8s-authenticated-test/"  # its images must not be available to everybody

# Debian's ash drops variables with names like `data-1`, and bash words its errors differently. Specs depend on both.
SHELL: Final = b"""#!/bin/bash
while IFS= read -r -d '' _variable; do
    [[ ${_variable%%=*} == *[!A-Za-z0-9_]* ]] && exec -a "$0" /bin/bash "$@"
done </proc/self/environ
exec -a "$0" /bin/busybox "$@"
"""
# The wget of Debian 12's busybox crashes on -T.
WGET: Final = b"""#!/bin/bash
limit=() arguments=()
while (($#)); do
    case $1 in
    -T | --timeout) limit=(timeout "$2") && shift ;;
    -T* | --timeout=*) limit=(timeout "${1##*[T=]}") ;;
    *) arguments+=("$1") ;;
    esac
    shift
done
"${limit[@]}" /bin/busybox wget "${arguments[@]}" || exit 1
"""
NGINX_CONFIGURATION: Final = b"""user nobody nobody;
daemon off;
pid /run/nginx.pid;
events {}
http {
    access_log /dev/stdout;
    server {
        listen 80;
        listen [::]:80;
        root /usr/share/nginx/html;
    }
}
"""
# Debian's busybox lacks these applets.
MISSING_APPLETS: Final = ("cksum", "flock", "mountpoint", "nice", "nohup", "pgrep", "pkill", "printenv", "split")
AGNHOST_TOOLS: Final = ("curl", "dig", "getent", "ip", "iperf", "lsns", "mount", "nsenter", "ss", "umount")
HOST_PATH_TOOLS: Final = ("cp", "dd", "fallocate", "findmnt", "losetup", "mount", "socat", "stat", "tar", "umount")
SIDECARS: Final = (
    "csi-attacher",
    "csi-external-health-monitor-controller",
    "csi-node-driver-registrar",
    "csi-provisioner",
    "csi-resizer",
    "csi-snapshotter",
    "livenessprobe",
    "snapshot-controller",
)
WITH_CSI: Final = r"(?i)\[sig-storage\](?!.*\[Conformance\]).*csi"


@dataclass(frozen=True, slots=True)
class Recipe:
    """How to make one image.

    Attributes:
        base: the property of `StandIns` with the first layer's files, if there are any.
        programs: the user's programs, with their paths in the image.
        tools: Debian's programs.
        used_by: a pattern for the names of the specs that need the image. Other runs do without it and its programs.
    """

    base: str = "busybox"
    programs: dict[str, str] = field(default_factory=dict)
    tools: tuple[str, ...] = ()
    files: tuple[File, ...] = ()
    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    user: str = ""
    program_mode: int = 0o755
    used_by: str = ""


def _pet(name: str) -> Recipe:
    files = (
        File("/data.json", json.dumps({"image": f"{name}.jpg"}, indent=2).encode() + b"\n"),
        File("/etc/os-release", b'NAME="Alpine Linux"\n'),  # the specs for image volumes read it
    )
    return Recipe("agnhost", files=files, entrypoint=("/agnhost",), command=("test-webserver",))


def _single(program: str, used_by: str) -> Recipe:
    return Recipe("", {program: f"/{program}"}, entrypoint=(f"/{program}",), used_by=used_by)


RECIPES: Final = {
    "agnhost": Recipe("agnhost", entrypoint=("/agnhost",), command=("pause",)),
    "kitten": _pet("kitten"),
    "nautilus": _pet("nautilus"),
    "glibc-dns-testing": Recipe("agnhost", tools=("dd",), command=("bash",)),
    "busybox": Recipe(command=("sh",)),
    "distroless-iptables": Recipe(tools=("conntrack",)),
    "etcd": Recipe(tools=("etcd",), files=(File("/usr/local/bin/etcd", link="/usr/bin/etcd"),), used_by="Aggregat"),
    "nginx": Recipe(
        tools=("nginx", "curl"),
        files=(
            File("/etc/nginx/nginx.conf", NGINX_CONFIGURATION),
            File("/usr/share/nginx/html/index.html", b"<h1>Welcome to nginx!</h1>\n"),
            File("/var/lib/nginx", directory=True),
        ),
        command=("nginx",),
    ),
    "nonewprivs": Recipe(programs={"nonewprivs": "/usr/local/bin/nnp"}, command=("nnp",), program_mode=0o6755),
    "nonroot": Recipe(command=("sh",), user="1234"),
    "pause": Recipe("", {"pause": "/pause"}, entrypoint=("/pause",), user="65535:65535"),
    "regression-issue-74839": _single("regression-issue-74839", r"\[sig-network\]"),
    "resource-consumer": Recipe(
        programs={"resource-consumer": "/consumer", "consume-cpu": "/consume-cpu/consume-cpu"},
        tools=("stress",),
        entrypoint=("/consumer",),
    ),
    "sample-apiserver": _single("sample-apiserver", "Aggregat"),
    "hostpathplugin": Recipe(
        programs={"hostpathplugin": "/hostpathplugin"},
        tools=HOST_PATH_TOOLS,
        entrypoint=("/hostpathplugin",),
        used_by=WITH_CSI,
    ),
    **{name: _single(name, WITH_CSI) for name in SIDECARS},
}


def needed(specs: Sequence[Spec]) -> dict[str, Recipe]:
    """Return the recipes of the images that these specs may use."""
    return {
        name: recipe for name, recipe in RECIPES.items() if any(re.search(recipe.used_by, spec.name) for spec in specs)
    }


def needed_programs(specs: Sequence[Spec]) -> list[str]:
    return ["agnhost", "coredns", *(name for recipe in needed(specs).values() for name in recipe.programs)]


class StandIns:
    """Makes the images."""

    def __init__(self, programs: Path, debian: Debian) -> None:
        self._programs = programs
        self._debian = debian

    def build(self, recipes: dict[str, Recipe], references: Sequence[str]) -> Iterator[tuple[str, BuiltImage]]:
        """Yield an image for each reference that has a recipe."""
        for name, recipe in recipes.items():
            for reference in dict.fromkeys([*references, *UNLISTED]):
                if f"/{name}:" in reference and not reference.startswith(PRIVATE_REGISTRY):
                    yield reference, self._image(recipe, reference)

    def _image(self, recipe: Recipe, reference: str) -> BuiltImage:
        files = [*recipe.files, *self._debian.programs(*recipe.tools)]
        for name, target in recipe.programs.items():
            files += self._debian.with_libraries(self._programs / name, target, recipe.program_mode)
        name_file = File("/etc/stand-in", reference.encode())  # two tags of an image must have different digests
        layers = [getattr(self, recipe.base), [*files, name_file]] if recipe.base else [files, [name_file]]
        return images.build(
            [list({file.path: file for file in layer}.values()) for layer in layers],
            entrypoint=recipe.entrypoint,
            command=recipe.command,
            env=(PATH,),
            user=recipe.user,
        )

    @cached_property
    def busybox(self) -> list[File]:
        """A root file system. Of several files with the same path, the last one counts."""
        busybox = self._debian.find("busybox")
        applets = subprocess.check_output([busybox, "--list"], text=True).split()
        return [
            *(File(f"/bin/{applet}", link="busybox") for applet in applets),
            *self._debian.with_libraries(busybox, "/bin/busybox"),
            *self._debian.with_libraries(self._debian.find("bash"), "/bin/bash"),
            *self._debian.programs(*MISSING_APPLETS),
            File("/usr/bin/env", link="/bin/busybox"),
            File("/bin/sh", SHELL, 0o755),
            File("/bin/wget", WGET, 0o755),
            File("/etc/passwd", b"root:x:0:0:root:/root:/bin/sh\nnobody:x:65534:65534:nobody:/:/bin/false\n"),
            File("/etc/group", b"root:x:0:\nwheel:x:10:root\nnobody:x:65534:\n"),
            File("/etc/nsswitch.conf", b"hosts: files dns\n"),
            File("/var/run", link="/run"),
            *(File(path, directory=True) for path in ("/dev", "/home", "/mnt", "/proc", "/root", "/run", "/sys")),
            *(File(path, directory=True, mode=0o1777) for path in ("/tmp", "/var/tmp")),
        ]

    @cached_property
    def agnhost(self) -> list[File]:
        certificate = self_signed(dt.datetime.now(dt.UTC))
        return [
            *self.busybox,
            *self._debian.programs(*AGNHOST_TOOLS),
            *self._debian.with_libraries(self._debian.find("nc.openbsd"), "/usr/bin/nc"),
            *self._debian.with_libraries(self._programs / "agnhost", "/agnhost"),
            *self._debian.with_libraries(self._programs / "coredns", "/coredns"),
            *self._registry(),
            File("/agnhost-2", link="agnhost"),
            File("/usr/local/bin/iperf", link="/usr/bin/iperf"),
            File("/localhost.crt", certificate.chain),
            File("/localhost.key", certificate.key),
            File("/uploads", directory=True),
            File("/etc/passwd", b"root:x:0:0::/root:/bin/sh\nuser-defined-in-image:x:1000:1000::/:/bin/sh\n"),
            File(
                "/etc/group",
                b"root:x:0:\nuser-defined-in-image:x:1000:\ngroup-defined-in-image:x:50000:user-defined-in-image\n",
            ),
        ]

    def _registry(self) -> Iterator[File]:
        """Yield the content of agnhost's private registry, which serves `pause:testing`."""
        image = self._image(RECIPES["pause"], "pause:testing")
        index = images.index([(images.ARCHITECTURE, image)])
        yield File("/var/registry/pause/manifests/testing", index.digest.encode())
        for directory, blobs in (("manifests", (index, image.manifest)), ("blobs", (image.config, *image.layers))):
            for blob in blobs:
                digest = blob.digest.removeprefix("sha256:")
                yield File(f"/var/registry/pause/{directory}/sha256/{digest[:2]}/{digest}/data", blob.data)
