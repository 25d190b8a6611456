"""What a lab needs of its machine beside Python's packages: Debian's."""

from __future__ import annotations

import os
import shutil
import struct
from pathlib import Path
from typing import Final

from lab.topology import LabError, Topology

PROGRAMS: Final = {  # program -> the package that has it
    "containerd": "containerd",
    "docker-registry": "docker-registry",
    "ip": "iproute2",
    "nft": "nftables",
    "nsenter": "util-linux",
    "runc": "runc",
    "unshare": "util-linux",
}
BUSYBOX: Final = "busybox-static"  # the lab's images are made of its program
BUSYBOX_PATH: Final = Path("/bin/busybox")
# Where some of the programs are; `su` may leave it out.
ROOTS_PATH: Final = ("/usr/local/sbin", "/usr/sbin", "/sbin")
INTERPRETER: Final = 3  # PT_INTERP: the entry of an ELF file that names its loader


def complete_path() -> None:
    """Add the folders of root's programs to the PATH, for us and for what we start."""
    path = os.environ.get("PATH", os.defpath).split(":")
    os.environ["PATH"] = ":".join([*path, *(folder for folder in ROOTS_PATH if folder not in path)])


def missing(topology: Topology, *, path: str | None = None, busybox: Path = BUSYBOX_PATH) -> list[str]:
    """The packages that have to be installed for such a lab. `path`: where to look for programs instead of $PATH."""
    wanted = dict(PROGRAMS)
    if topology.store == "etcd":
        wanted["etcd"] = "etcd-server"
    if topology.monitoring:
        wanted["prometheus"] = "prometheus"
    found = {package for program, package in wanted.items() if shutil.which(program, path=path) is None}
    return sorted(found if stands_alone(busybox) else {*found, BUSYBOX})


def check(topology: Topology) -> None:
    """Raises LabError that names what to install."""
    packages = " ".join(missing(topology))
    if packages:
        raise LabError(
            f"this machine lacks what the lab runs: install it by `apt-get install --no-install-recommends {packages}` "
            "(Debian's names of the packages)"
        )


def stands_alone(program: Path) -> bool:
    """Whether a program is there and needs no libraries: Debian's `busybox` is at the same place as `busybox-static`,
    but needs some.
    """
    try:
        with program.open("rb") as file:
            header = file.read(64)
            (offset,), (size, count) = struct.unpack_from("<Q", header, 32), struct.unpack_from("<HH", header, 54)
            file.seek(offset)
            return all(struct.unpack("<I", file.read(size)[:4])[0] != INTERPRETER for _ in range(count))
    except (OSError, struct.error):
        return False
