"""Build the guest's disk, and the Debian mirror and the Python index that the test world serves to it.

These are the only steps that use this machine's network. Each result is cached, and built again when its inputs change.
"""

from __future__ import annotations

import hashlib
import inspect
import re
import shutil
import subprocess
import sys
import tomllib
import zipfile
from collections.abc import Callable
from pathlib import Path

from installer.packing import Platform
from tests.world import names
from tests.world.world import ROOT

CACHE = ROOT / "build" / "first-hour"
SUITE, PYTHON_VERSION, GLIBC_MINOR = "trixie", "3.13", 41
USER = "alice"
INSTALLED = (
    *(
        "linux-image-cloud-amd64",
        "tiny-initramfs",
        "systemd-sysv",
        "systemd-resolved",
        "libpam-systemd",
        "udev",
        "dbus",
    ),
    *("kmod", "apparmor", "openssh-server", "sudo", "ca-certificates", "curl", "procps", "iproute2", "python3"),
    *("docker.io", "docker-cli", "ufw"),
)
# What scripts/setup may ask for. The mirror also has containerd and runc, which would replace the guest's containerd.io.
OFFERED = (
    *("busybox-static", "catatonit", "conntrack", "crun", "e2fsprogs", "nftables", "pigz", "restic"),
    *("python3-pip-whl", "python3-venv", "slirp4netns"),
)
# Docker's own containerd package, which is not on Debian's mirror, made of Debian's programs.
CONTAINERD_IO = """\
Package: containerd.io
Version: 1.7
Architecture: amd64
Maintainer: Steersman's tests
Description: containerd and runc in one package
Provides: containerd (= 1.7), runc (= 1.1)
Conflicts: containerd, runc
Replaces: containerd, runc
"""
FILES = {
    "etc/hostname": "laptop\n",
    "etc/hosts": "127.0.0.1 localhost\n127.0.1.1 laptop\n",
    "etc/fstab": "/dev/vda / ext4 defaults,noatime 0 0\n",
    "etc/apt/sources.list": f"deb [trusted=yes] http://{names.DEBIAN_MIRROR}/ ./\n",
    # Decrypting 150 MB of wheels would take an emulated CPU minutes.
    "etc/pip.conf": f"[global]\nindex-url = http://{names.PYTHON_INDEX}/simple\ntrusted-host = {names.PYTHON_INDEX}\n",
    "etc/sudoers.d/user": f"{USER} ALL=(ALL) NOPASSWD: ALL\n",
    "etc/systemd/network/wired.network": "[Match]\nName=eth0\n[Network]\nDHCP=ipv4\nIPv6AcceptRA=no\n",
    # The strictest setting: a logout ends every process that is left in the session.
    "etc/systemd/logind.conf.d/logout.conf": "[Login]\nKillUserProcesses=yes\n",
}
CONFIGURE = f"""
dpkg --install /containerd.io.deb; rm /containerd.io.deb
useradd --create-home --shell /bin/bash --groups sudo {USER}
for user in root {USER}; do
  eval home=~$user; install -d -o $user -m 700 $home/.ssh; install -o $user /key.pub $home/.ssh/authorized_keys
done
rm /key.pub
systemctl unmask containerd; systemctl enable containerd systemd-networkd
systemctl mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer fstrim.timer getty@tty1 serial-getty@ttyS0
systemctl mask getty-static systemd-pstore modprobe@configfs modprobe@drm modprobe@efi_pstore modprobe@fuse
mktirfs -o /boot/initrd --auto-modules=no --microcode=no --include-modules=virtio_blk $(ls /lib/modules)
/lib/systemd/systemd-update-done
"""


def run(*argv: str | Path, cwd: Path | None = None) -> str:
    result = subprocess.run(argv, cwd=cwd, capture_output=True, text=True, check=False)
    if result.returncode:
        sys.exit(f"{' '.join(map(str, argv))} failed:\n{result.stdout[-2000:]}{result.stderr[-2000:]}")
    return result.stdout


def cached(build: Callable[[Path], None], *inputs: object) -> Path:
    """The directory that `build` fills. It is built again if the function or one of `inputs` has changed."""
    directory = CACHE / build.__name__
    stamp, digest = directory / ".stamp", hashlib.sha256(repr((inspect.getsource(build), inputs)).encode()).hexdigest()
    if not stamp.exists() or stamp.read_text() != digest:
        print(f"==> Building {directory}", flush=True)
        run("rm", "-rf", "--one-file-system", directory)
        directory.mkdir(parents=True)
        build(directory)
        stamp.write_text(digest)
    return directory


def upstream_mirror() -> str:
    targets = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian").split()
    return targets[0] if targets else "http://deb.debian.org/debian"


def bootstrap(directory: Path) -> None:
    excluded = [f"--dpkgopt=path-exclude=/usr/share/{name}/*" for name in ("man", "locale")]
    packages = f"--include={','.join(INSTALLED)}"
    run("mmdebstrap", "--variant=apt", packages, *excluded, SUITE, directory / "root", upstream_mirror())


def debian_mirror(directory: Path) -> None:
    """A flat repository of the offered packages and of those of their dependencies that the guest lacks."""
    state = directory / "apt"
    (state / "lists" / "partial").mkdir(parents=True)
    keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"
    (state / "sources.list").write_text(f"deb [signed-by={keyring}] {upstream_mirror()} {SUITE} main\n")
    options = {
        "Dir::State": state,
        "Dir::State::status": CACHE / "bootstrap/root/var/lib/dpkg/status",
        "Dir::Cache": state,
        "Dir::Cache::archives": directory,
        "Dir::Etc::sourcelist": state / "sources.list",
        "Dir::Etc::sourceparts": "-",
    }
    apt = ["apt-get", *(f"--option={name}={value}" for name, value in options.items())]
    run(*apt, "update", "--error-on=any")
    run(*apt, "install", "--download-only", "--yes", "--no-install-recommends", *OFFERED)
    run(*apt, "download", "containerd", "runc", cwd=directory)
    shutil.rmtree(state)
    for package in directory.glob("*%*.deb"):  # an escaped epoch
        package.rename(package.with_name(package.name.replace("%", "")))
    (directory / "Packages").write_text(run("apt-ftparchive", "packages", ".", cwd=directory))
    (directory / "Release").write_text(run("apt-ftparchive", "release", ".", cwd=directory))


def requirements() -> list[str]:
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    locked = Platform(PYTHON_VERSION, "x86_64").locked()
    return [*project["build-system"]["requires"], *locked, "editables", "pip", "uv"]


def python_index(directory: Path) -> None:
    """A simple index of wheels. Their metadata is also served separately (PEP 658), or each is downloaded twice."""
    platforms = [f"manylinux_2_{minor}" for minor in range(5, GLIBC_MINOR + 1)] + ["manylinux2014", "manylinux1"]
    target = [f"--python-version={PYTHON_VERSION}", *(f"--platform={name}_x86_64" for name in platforms)]
    run(sys.executable, "-m", "pip", "download", "--only-binary=:all:", *target, "--dest", directory, *requirements())
    for wheel in directory.glob("*.whl"):
        project = directory / "simple" / re.sub(r"[_.]+", "-", wheel.name.partition("-")[0]).lower()
        project.mkdir(parents=True, exist_ok=True)
        with zipfile.ZipFile(wheel) as archive:
            (metadata,) = (name for name in archive.namelist() if re.fullmatch(r"[^/]+\.dist-info/METADATA", name))
            (project / f"{wheel.name}.metadata").write_bytes(archive.read(metadata))
        (project / "index.html").write_text(f'<a href="{wheel.name}" data-core-metadata="true">{wheel.name}</a>\n')
        wheel.rename(project / wheel.name)


def disk(directory: Path) -> None:
    """The disk, with the kernel and the initrd that QEMU boots directly, and the SSH key of the user and of root."""
    root, package = directory / "root", directory / "containerd.io"
    run("cp", "--archive", CACHE / "bootstrap/root", root)
    for name in ("containerd", "runc"):
        run("dpkg-deb", "--extract", next((CACHE / "debian_mirror").glob(f"{name}_*.deb")), package)
    shutil.rmtree(package / "etc")  # stays as Debian's package left it
    (package / "DEBIAN").mkdir()
    (package / "DEBIAN" / "control").write_text(CONTAINERD_IO)
    run("dpkg-deb", "--build", "-Znone", package, root / "containerd.io.deb")
    run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", directory / "key")
    shutil.copy(directory / "key.pub", root)
    for path, text in FILES.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    chroot = ("unshare", "--net", "--pid", "--fork", f"--root={root}", "--mount-proc")
    run(*chroot, "env", "-i", "PATH=/usr/sbin:/usr/bin", "sh", "-ec", CONFIGURE)
    shutil.copy(next(root.glob("boot/vmlinuz-*")), directory / "vmlinuz")
    shutil.copy(root / "boot/initrd", directory)
    run("mkfs.ext4", "-q", "-d", root, directory / "disk.raw", "24G")  # sparse
    run("rm", "-rf", "--one-file-system", root, package)


def build_all() -> tuple[Path, Path, Path]:
    """The directories of the disk, the Debian mirror and the Python index."""
    base = (cached(bootstrap, SUITE, INSTALLED) / ".stamp").stat().st_mtime
    mirror = cached(debian_mirror, base, OFFERED)
    return cached(disk, base, CONTAINERD_IO, FILES, CONFIGURE), mirror, cached(python_index, requirements())
