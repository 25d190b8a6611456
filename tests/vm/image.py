"""Build the disks of all test guests, as Debian builds its "generic" cloud image for x86-64.

The model is config_space/12 and 13 of debian-cloud-images: the same packages, partitions, GRUB, cloud-init and netplan.
The differences: the disk is larger, it boots only with a BIOS, and it has no updates since the last point release.
"""

from __future__ import annotations

import hashlib
import json
import shutil
import tempfile
from collections.abc import Iterable, Mapping
from pathlib import Path

from tests.vm import mirror
from tests.vm.cache import cached, run

ENTER_DISK = Path(__file__).with_name("enter-disk")
ROOT_UUID, EFI_UUID = "57ee25a4-0000-4000-8000-000000000001", "57ee25a4-0000-4000-8000-000000000015"
EFI_START_MIB, ROOT_START_MIB, ROOT_MIB = 4, 128, 8000  # the file is sparse
PARTITIONS = f"""\
label: gpt
p14: start=1MiB, size={EFI_START_MIB - 1}MiB, type="BIOS boot"
p15: start={EFI_START_MIB}MiB, size={ROOT_START_MIB - EFI_START_MIB}MiB, type="EFI System", uuid={EFI_UUID}
p1: start={ROOT_START_MIB}MiB, size={ROOT_MIB}MiB, type="Linux root (x86-64)", uuid={ROOT_UUID}
"""
FILES = {
    "etc/apt/sources.list": "",  # `customized` guests get their own sources
    "etc/cloud/cloud.cfg.d/01_debian_cloud.cfg": "apt: {generate_mirrorlists: true}\n",
    # Not in Debian's image. A guest without a seed must not look for a cloud's metadata service.
    "etc/cloud/cloud.cfg.d/99_seed_only.cfg": "datasource_list: [ NoCloud, None ]\n",
    "etc/default/grub.d/10_cloud.cfg": "GRUB_DISABLE_LINUX_UUID=true\nGRUB_DISABLE_LINUX_PARTUUID=\nGRUB_TIMEOUT=0\n",
    "etc/default/locale": "LANG=C.UTF-8\n",
    "etc/fstab": f"PARTUUID={ROOT_UUID} / ext4 rw,discard,errors=remount-ro,x-systemd.growfs 0 1\n"
    f"PARTUUID={EFI_UUID} /boot/efi vfat defaults,umask=077 0 2\n",
    "etc/grub.d/enable_cloud": "",
    "etc/hostname": "",
    "etc/machine-id": "",
    "etc/modprobe.d/blacklist.conf": "blacklist pcspkr\nblacklist floppy\n",
}
CONFIGURE = """
. /etc/os-release
if [ $VERSION_ID = 12 ]; then resolver=resolv.conf; else resolver=stub-resolv.conf; fi
ln -sf ../run/systemd/resolve/$resolver /etc/resolv.conf
systemctl enable systemd-networkd systemd-resolved
printf 'PasswordAuthentication no\\nClientAliveInterval 120\\n' >>/etc/ssh/sshd_config
rm -f /etc/ssh/ssh_host_* /var/lib/dbus/machine-id /etc/dpkg/dpkg.cfg.d/99mmdebstrap
mkdir -p /boot/efi
grub-install --target=i386-pc --modules='ext2 part_gpt' $DISK
update-grub
"""
# With random addresses, QEMU translates the same libraries again for every process.
EMULATION_OPTIONS = (
    "norandmaps mitigations=off tsc=reliable clocksource=tsc init_on_alloc=0 transparent_hugepage=never nowatchdog"
    " no_timer_check cryptomgr.notests loglevel=4 systemd.show_status=1 systemd.default_device_timeout_sec=900"
    " no5lvl noxsave clearcpuid=erms,smap"  # CPU features that are slower when emulated
)
EMULATION_FILES = {
    "etc/default/grub.d/90_emulation.cfg": f'GRUB_CMDLINE_LINUX="$GRUB_CMDLINE_LINUX {EMULATION_OPTIONS}"\n'
}
INSTALL = """
mkdir /tmp/lists; echo 'deb [trusted=yes] file:/mnt/0 ./' >/tmp/sources.list
apt='apt-get -oDir::Etc::sourcelist=/tmp/sources.list -oDir::Etc::sourceparts=- -oDir::State::lists=/tmp/lists'
rm -f /var/lib/man-db/auto-update
$apt update
$apt -oDpkg::Options::=--force-unsafe-io install --yes --no-install-recommends {packages}
"""
COPY_FILES = "tar -C /mnt/0 -c . | tar -C / -x --no-overwrite-dir --keep-directory-symlink\n"


def cloud_image(suite: str) -> Path:
    """The raw disk of "trixie" or "bookworm". It has no user and no network until cloud-init reads a `seed`."""
    packages = mirror.CLOUD_PACKAGES[suite]

    def bootstrap(directory: Path) -> None:
        root, disk = directory / "root", directory / "disk.raw"
        options = ("--variant=minbase", f"--include={','.join(packages)}", "--dpkgopt=force-unsafe-io")
        run("unshare", "--mount", "mmdebstrap", *options, suite, root, mirror.upstream())
        run("truncate", f"--size={ROOT_START_MIB + ROOT_MIB + 1}M", disk)
        run("sfdisk", "--no-tell-kernel", disk, stdin=PARTITIONS)
        efi_kib = (ROOT_START_MIB - EFI_START_MIB) << 10
        run("mkfs.vfat", "-F16", "-s4", f"--offset={EFI_START_MIB << 11}", disk, str(efi_kib))
        run("mkfs.ext4", "-qF", "-E", f"offset={ROOT_START_MIB << 20}", "-d", root, disk, f"{ROOT_MIB}M")
        run("rm", "-rf", "--one-file-system", root)
        _configure(disk, FILES, CONFIGURE)

    return cached(suite, bootstrap, packages, PARTITIONS, FILES, CONFIGURE) / "disk.raw"


def customized(
    suite: str,
    packages: Iterable[str] = (),
    files: Mapping[str, str | Path] | None = None,
    script: str = "",
    mounts: Iterable[Path] = (),
    *,
    emulated: bool = True,
) -> Path:
    """The cloud image after work that would take an emulated CPU too long.

    Installs `packages`, writes `files` (text, or a file to copy), and runs `script` without a network. The script can
    read `mounts`, which are entries of the cache, as /mnt/1, /mnt/2 and so on. With `emulated`, the kernel trades
    security for speed.
    """
    base, packages, mounts = cloud_image(suite), sorted(packages), list(mounts)
    contents = {**(EMULATION_FILES if emulated else {}), **(files or {})}
    digests = {
        name: hashlib.sha256(content.read_bytes()).digest() if isinstance(content, Path) else content
        for name, content in contents.items()
    }

    def build(directory: Path) -> None:
        disk = directory / "disk.raw"
        run("cp", "--sparse=always", base, disk)
        run(ENTER_DISK, disk, INSTALL.format(packages=" ".join(packages)), mirror.debian(suite, packages))
        _configure(disk, contents, f"{script}\nupdate-grub", *mounts)

    return cached(f"{suite}-custom", build, base, INSTALL, packages, digests, script, mounts) / "disk.raw"


def seed(path: Path, hostname: str, cloud_config: Mapping[str, object]) -> Path:
    """Write a NoCloud disk for cloud-init."""
    files = {
        "meta-data": json.dumps({"instance-id": hostname, "local-hostname": hostname}),
        "user-data": f"#cloud-config\n{json.dumps(cloud_config)}\n",
    }
    with tempfile.TemporaryDirectory() as directory:
        _write(Path(directory), files)
        run("genisoimage", "-quiet", "-rock", "-volid", "cidata", "-output", path, directory)
    return path


def _configure(disk: Path, files: Mapping[str, str | Path], script: str, *mounts: Path) -> None:
    with tempfile.TemporaryDirectory() as directory:
        _write(Path(directory), files)
        run(ENTER_DISK, disk, COPY_FILES + script, directory, *mounts)


def _write(directory: Path, files: Mapping[str, str | Path]) -> None:
    for name, content in files.items():
        path = directory / name.lstrip("/")
        path.parent.mkdir(parents=True, exist_ok=True)
        if isinstance(content, Path):
            shutil.copy(content, path)
        else:
            path.write_text(content)
