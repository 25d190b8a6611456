"""Debian packages and Python wheels for guests without internet access, as directories for a web server."""

from __future__ import annotations

import os
import re
import sys
import tomllib
import zipfile
from collections.abc import Iterable
from pathlib import Path

from packaging.requirements import Requirement

from steersman_installer.packing import GLIBC_MINORS, Platform
from tests.vm.cache import ROOT, cached, locked, run
from tests.world import names

UPSTREAM_VARIABLE = "STEERSMAN_DEBIAN_MIRROR"
GLIBC_MINOR = {"3.11": 36, "3.13": 41}  # of the Debian release that has this Python
# What Debian's "generic" cloud image adds to a minimal system (debian-cloud-images, config_space/*/package_config).
_COMMON = """
    linux-image-amd64 grub-cloud-amd64 cloud-init cloud-guest-utils cloud-initramfs-growroot openssh-server ssh-import-id
    apparmor apt-utils e2fsprogs init iptables iputils-ping libnss-myhostname libpam-systemd nano netbase netplan.io
    polkitd sudo systemd-resolved systemd-timesyncd unattended-upgrades vim-tiny whiptail zstd
    apt-listchanges bash-completion bind9-host ca-certificates curl ethtool less man-db manpages pciutils psmisc
    reportbug screen socat tcpdump traceroute uuid-runtime vim xz-utils
"""
CLOUD_PACKAGES = {
    "bookworm": _COMMON.split(),
    "trixie": [*_COMMON.split(), "dosfstools", "libnss-resolve", "linux-sysctl-defaults"],
}
# With these files, a guest uses the mirrors. They use HTTP, because decrypting would take an emulated CPU minutes.
CLIENT_FILES = {
    "etc/apt/sources.list.d/debian.sources": f"Types: deb\nURIs: http://{names.DEBIAN_MIRROR}/\nSuites: ./\nTrusted: yes\n",
    "etc/cloud/cloud.cfg.d/90_mirror.cfg": "apt: {preserve_sources_list: true}\n",
    "etc/pip.conf": f"[global]\nindex-url = http://{names.PYTHON_INDEX}/simple\ntrusted-host = {names.PYTHON_INDEX}\n",
}


def upstream() -> str:
    """The Debian mirror that this machine uses."""
    if url := os.environ.get(UPSTREAM_VARIABLE):
        return url
    targets = run("apt-get", "indextargets", "--format", "$(REPO_URI)", "Origin: Debian", "Label: Debian").split()
    return targets[0] if targets else "http://deb.debian.org/debian"


def debian(suite: str, packages: Iterable[str] = ()) -> Path:
    """A flat repository with these packages, those of the cloud image, and all their dependencies."""
    # Resolved separately, because a package may replace one of the image.
    selections = [["?essential", "?priority(required)", *CLOUD_PACKAGES[suite]], sorted(packages)]

    def build(directory: Path) -> None:
        for package in download(suite, selections):
            (directory / package.name.replace("%", "")).hardlink_to(package)  # % escapes an epoch
        (directory / "Packages").write_text(run("apt-ftparchive", "packages", ".", cwd=directory))
        (directory / "Release").write_text(run("apt-ftparchive", "release", ".", cwd=directory))

    return cached(f"mirror-{suite}", build, selections)


def download(suite: str, selections: list[list[str]], architecture: str = "amd64") -> set[Path]:
    """Return the files of these packages and of their dependencies."""
    with locked(f"apt-{suite}-{architecture}") as state:
        return _download(state, suite, selections, architecture)


def _download(state: Path, suite: str, selections: list[list[str]], architecture: str) -> set[Path]:
    for name in ("lists", "archives", "pool"):
        (state / name / "partial").mkdir(parents=True, exist_ok=True)
    (state / "status").touch()
    keyring = "/usr/share/keyrings/debian-archive-keyring.gpg"
    (state / "sources.list").write_text(f"deb [signed-by={keyring}] {upstream()} {suite} main\n")
    options = {
        "APT::Architecture": architecture,
        "APT::Architectures": architecture,
        "Acquire::Languages": "none",
        "Dir::State": state,
        "Dir::State::status": state / "status",
        "Dir::Cache": state,
        "Dir::Cache::pkgcache": "pkgcache.bin",
        "Dir::Etc::sourcelist": state / "sources.list",
        "Dir::Etc::sourceparts": "-",
    }
    apt = ["apt-get", "-qq", "--no-install-recommends", *(f"-o{name}={value}" for name, value in options.items())]
    run(*apt, "update", "--error-on=any")
    files: set[Path] = set()
    for selection in selections:
        run(*apt, "-oDir::Cache::archives=pool", "install", "--download-only", *selection)
        listing = run(*apt, "install", "--print-uris", *selection)
        files.update(state / "pool" / line.split()[1] for line in listing.splitlines())
    return files


def python_index(
    version: str, extra: Iterable[str] = (), architecture: str = "x86_64", hosts: Iterable[str] = ()
) -> Path:
    """A simple index of the wheels that build and run Steersman with this version of Python.

    It also has the wheels that convert a release for the Python versions `hosts`.
    Their metadata is also served separately (PEP 658), or each wheel is downloaded twice.
    """
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())
    guest = Platform(version, architecture)
    # pip would evaluate the markers for this machine's Python.
    builders = filter(guest.needs, map(Requirement, project["build-system"]["requires"]))
    tools = [*(f"{tool.name}{tool.specifier}" for tool in builders), "editables", "pip", "uv"]
    requirements = [*guest.locked(), *extra]
    converted = {other: list(Platform(other, architecture).locked()) for other in hosts}

    def download(directory: Path, python: str, glibc_minor: int, group: list[str]) -> None:
        platforms = [*(f"_2_{minor}" for minor in range(5, glibc_minor + 1)), "2014", "1"]
        target = [f"--python-version={python}", *(f"--platform=manylinux{name}_{architecture}" for name in platforms)]
        run(sys.executable, "-m", "pip", "download", "--only-binary=:all:", *target, "--dest", directory, *group)

    def build(directory: Path) -> None:
        for group in (tools, requirements):  # the build needs an older protobuf than the locked one
            download(directory, version, GLIBC_MINOR.get(version, max(GLIBC_MINORS)), group)
        for other, pins in converted.items():
            download(directory, other, max(GLIBC_MINORS), ["--no-deps", *pins])
        for wheel in directory.glob("*.whl"):
            project = directory / "simple" / re.sub(r"[_.]+", "-", wheel.name.partition("-")[0]).lower()
            project.mkdir(parents=True, exist_ok=True)
            with zipfile.ZipFile(wheel) as archive:
                (metadata,) = (name for name in archive.namelist() if re.fullmatch(r"[^/]+\.dist-info/METADATA", name))
                (project / f"{wheel.name}.metadata").write_bytes(archive.read(metadata))
            with (project / "index.html").open("a") as index:
                index.write(f'<a href="{wheel.name}" data-core-metadata="true">{wheel.name}</a>\n')
            wheel.rename(project / wheel.name)

    return cached(f"wheels-{version}-{architecture}", build, tools, requirements, *converted.items())
