"""Debian's programs as files of an image. Packages are downloaded and unpacked, never installed."""

from __future__ import annotations

import re
import shutil
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from steersman_lab.images import LOADER_CACHE, File

# `busybox` is the dynamically linked one. The shell of busybox-static prefers its applets to the programs on the PATH.
PACKAGES: Final = (
    "bind9-dnsutils",
    "busybox",
    "conntrack",
    "curl",
    "etcd-server",
    "iperf",
    "netcat-openbsd",
    "nginx",
    "procps",
    "socat",
    "stress",
)
PROGRAM_DIRECTORIES: Final = ("usr/bin", "usr/sbin", "bin", "sbin")


class Debian:
    """The unpacked packages, in front of those that this machine has installed."""

    def __init__(self, directory: Path, packages: Sequence[str] = PACKAGES) -> None:
        self._root = directory / "+".join(packages)
        if not self._root.exists():
            directory.mkdir(parents=True, exist_ok=True)
            _unpack(self._root, packages)

    def find(self, name: str) -> Path:
        path = ":".join(str(root / directory) for root in (self._root, Path("/")) for directory in PROGRAM_DIRECTORIES)
        if not (program := shutil.which(name, path=path)):
            raise FileNotFoundError(f"{name} is not installed: add its Debian package to PACKAGES in {__file__}")
        return Path(program)

    def programs(self, *names: str) -> list[File]:
        """Return these programs in /usr/bin, and their libraries."""
        return [file for name in names for file in self.with_libraries(self.find(name), f"/usr/bin/{name}")]

    def with_libraries(self, program: Path, target: str, mode: int = 0o755) -> list[File]:
        """Return any program at a path of the image, and the libraries that it needs."""
        directories = [*self._root.glob("lib/*-linux-*"), *self._root.glob("usr/lib/*-linux-*")]
        environment = {"PATH": "/usr/bin:/bin", "LD_LIBRARY_PATH": ":".join(map(str, directories))}
        listing = subprocess.run(["ldd", program], env=environment, capture_output=True, text=True, check=False).stdout
        if missing := re.findall(r"(\S+) => not found", listing):
            raise FileNotFoundError(f"{program} needs {', '.join(missing)}: delete {self._root} to download it again")
        files = [File(target, program.read_bytes(), mode)]
        for library in re.findall(r"(?<!\S)(/\S+) \(0x", listing):
            files.append(File(library.removeprefix(str(self._root)), Path(library).read_bytes(), 0o755))
        return [*files, File(str(LOADER_CACHE), LOADER_CACHE.read_bytes())]


def _unpack(root: Path, wanted: Sequence[str]) -> None:
    """Unpack the packages, and those of their dependencies that this machine lacks."""
    plan = subprocess.check_output(["apt-get", "install", "--simulate", "--no-install-recommends", *wanted], text=True)
    packages = {*wanted, *re.findall(r"^Inst (\S+)", plan, re.MULTILINE)}
    with tempfile.TemporaryDirectory(dir=root.parent) as downloads:
        subprocess.run(
            ["apt-get", "-qq", "-o", "APT::Sandbox::User=root", "download", *packages], cwd=downloads, check=True
        )
        for archive in Path(downloads).glob("*.deb"):
            subprocess.run(["dpkg", "-x", archive, f"{downloads}/root"], check=True)
        Path(downloads, "root").rename(root)
