"""The disks of Vagrant's machines: as an `image_directory` for the tests, or as the box of scripts/build-box."""

from __future__ import annotations

import argparse
import json
import os
import tempfile
from pathlib import Path

from tests.vm import image, mirror
from tests.vm.cache import ROOT, cached, run
from tests.world import names

SUITE, PYTHON = "trixie", "3.13"
ARCHIVE = "debian-13-generic-amd64.tar.xz"
HOST_PACKAGES = (
    "btrfs-progs",
    "catatonit",
    "containerd",
    "crun",
    "ipvsadm",
    "isal",
    "libnghttp2-14",
    "nftables",
    "pigz",
    "prometheus",
    "prometheus-alertmanager",
    "restic",
)
BUILDER_PACKAGES = ("ansible-core", "python3-pip-whl", "rsync")  # scripts/vagrant/build installs them
VAGRANT_KEYS = (
    "usr/share/rubygems-integration/all/gems/vagrant-*/keys/vagrant.pub",
    "opt/vagrant/embedded/gems/gems/vagrant-*/keys/vagrant.pub",
)
# Ansible starts Python for each task, which takes seconds on an emulated CPU. With Mitogen, Python starts once.
MITOGEN = (
    "export ANSIBLE_STRATEGY=mitogen_linear ANSIBLE_STRATEGY_PLUGINS=~/.mitogen/ansible_mitogen/plugins/strategy\n"
)
BUILD = """
echo 'deb [trusted=yes] file:/mnt/1 ./' >/etc/apt/sources.list
echo 'vagrant ALL=(ALL) NOPASSWD:ALL' >/etc/sudoers.d/build
useradd --create-home vagrant
runuser -u vagrant -- env PIP_INDEX_URL=file:///mnt/2/simple bash -ec '
  cd; mkdir unpacked; tar -xmzf /tmp/sources.tar.gz -C unpacked; unpacked/scripts/vagrant/build
  steersman/.venv/bin/python -m pip install --quiet --target .mitogen mitogen
  rm -rf .cache'
userdel vagrant  # cloud-init creates the user again, with the same ID
rm -r /etc/sudoers.d/build /var/lib/apt/lists/*
. /etc/os-release
printf 'deb https://deb.debian.org/%s main\\n' "debian $VERSION_CODENAME"{,-updates} \\
  "debian-security $VERSION_CODENAME-security" >/etc/apt/sources.list
systemctl disable containerd prometheus prometheus-alertmanager  # the roles start what they need
systemctl mask apt-daily.timer apt-daily-upgrade.timer apt-listchanges.timer man-db.timer
"""


def plain(mirror_host: str, index_host: str) -> Path:
    """A disk without further packages. The machines download them from these hosts, which must serve the `mirrors`."""
    files = {
        name: text.replace(names.DEBIAN_MIRROR, mirror_host).replace(names.PYTHON_INDEX, index_host)
        for name, text in mirror.CLIENT_FILES.items()
    }
    return image.customized(SUITE, files=files)


def mirrors() -> tuple[Path, Path]:
    return mirror.debian(SUITE, BUILDER_PACKAGES + HOST_PACKAGES), mirror.python_index(PYTHON, ["mitogen>=0.3.54"])


def preinstalled(*, emulated: bool = True) -> Path:
    """A disk with all packages, and with a build of this checkout."""
    with tempfile.TemporaryDirectory() as directory:
        sources = Path(directory, "sources.tar.gz")
        run("env", "SOURCE_DATE_EPOCH=1", "ruby", ROOT / "scripts/vagrant/sources.rb", sources)
        files: dict[str, str | Path] = {"tmp/sources.tar.gz": sources, "etc/profile.d/mitogen.sh": MITOGEN}
        return image.customized(SUITE, HOST_PACKAGES, files, BUILD, mirrors(), emulated=emulated)


def image_directory(disk: Path) -> Path:
    """Publish a disk as cloud.debian.org does, except for the compression: xz would take minutes, and bsdtar reads both."""

    def build(directory: Path) -> None:
        run("tar", "--sparse", "-I", "zstd -1", "-cf", directory / ARCHIVE, "-C", disk.parent, disk.name)
        (directory / "SHA512SUMS").write_text(run("sha512sum", ARCHIVE, cwd=directory))

    return cached("published", build, disk)


def pack(disk: Path, output: Path, size: str, keys: list[str]) -> None:
    """Write a box for libvirt, with the same two disks as the default box."""
    output.parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=output.parent) as directory:
        work = Path(directory)
        write_seed = "File.binwrite('seed.raw', Steersman::Seed.disk(ARGV))"
        run("ruby", "-r", ROOT / "scripts/vagrant/seed.rb", "-e", write_seed, *keys, cwd=work)
        disks = {"disk.qcow2": disk, "seed.qcow2": work / "seed.raw"}
        for name, source in disks.items():
            run("qemu-img", "convert", "-f", "raw", "-O", "qcow2", source, work / name)
        if int(run("numfmt", "--from=iec", size)) > disk.stat().st_size:
            run("qemu-img", "resize", work / "disk.qcow2", size)
        metadata = {"provider": "libvirt", "disks": [{"path": name} for name in disks]}
        (work / "metadata.json").write_text(json.dumps(metadata))
        run("tar", "-cf", "box", "metadata.json", *disks, cwd=work)
        (work / "box").replace(output)


def main() -> None:
    parser = argparse.ArgumentParser(prog="scripts/build-box")
    parser.add_argument("--output", type=Path, default=ROOT / "build/steersman-debian13.box")
    parser.add_argument("--size", default="20G")
    parser.add_argument("--mirror")
    options = parser.parse_args()
    if options.mirror:
        os.environ[mirror.UPSTREAM_VARIABLE] = options.mirror
    keys = [
        key for pattern in VAGRANT_KEYS for file in Path("/").glob(pattern) for key in file.read_text().splitlines()
    ]
    if not keys:
        parser.error("Vagrant's public key was not found: run `apt-get install vagrant vagrant-libvirt`")
    pack(preinstalled(emulated=False), options.output, options.size, keys)
    print(f"Built {options.output}. To remove Vagrant's copy of an older one: vagrant box remove steersman/debian13")


if __name__ == "__main__":
    main()
