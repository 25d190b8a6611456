"""Builds the kernel and the disk of the arm64 guest, without running any arm64 program.

Debian's packages are only unpacked, and `CONFIGURE` does the work of their maintainer scripts. The guest has no apt.

The guest has the Debian release whose Python this machine has, so all bytecode is compiled here at native speed. Its
kernel is Debian 13's for 16 KiB pages, which has the page size and the 47 address bits of a Raspberry Pi 5.
"""

from __future__ import annotations

import lzma
import shutil
import subprocess
import sys
from collections.abc import Iterable
from pathlib import Path

from steersman_installer import hostfacts, packing
from steersman_installer.packing import Platform, Release
from tests.vm import mirror
from tests.vm.cache import cached, run
from tests.vm.guest import PYTHON_VERSIONS

PLATFORM = Platform(hostfacts.pythons()[0], "aarch64")
HOSTNAME = "arm"
RELEASES = "opt/steersman/releases"
DISK_SIZE = "16G"  # the file is sparse
KERNEL_SUITE = "trixie"
KERNEL_PACKAGE = "linux-image-arm64-16k"
BOOT_MODULES = ("virtio_pci", "virtio_blk", "virtio_net", "crc32c_generic", "ext4")
KEPT_DRIVERS = ("block", "char", "virtio", "net/*.ko*", "net/vxlan", "net/wireguard")  # depmod reads each module
SYSTEM_PACKAGES = """
    base-files base-passwd bash dash coreutils diffutils findutils grep sed mawk tar gzip hostname util-linux mount libc-bin
    passwd procps kmod systemd systemd-sysv systemd-timesyncd udev dbus openssh-server netbase python3 busybox-static
"""
# The installer would get these with apt.
STEERSMAN_PACKAGES = """
    apparmor btrfs-progs ca-certificates catatonit containerd e2fsprogs iproute2 libnghttp2-14 libstdc++6 nftables pigz
    restic runc
"""
# These would only slow down the boot.
MASKED_UNITS = (
    "getty-static",
    "serial-getty@",
    "systemd-firstboot",
    "systemd-hwdb-update",
    "systemd-journal-catalog-update",
    "systemd-udev-trigger",
)
CONFIGURE = f"""
for table in passwd group; do cp usr/share/base-passwd/$table.master etc/$table; done
cp usr/share/libc-bin/nsswitch.conf etc
ln -sf mawk usr/bin/awk
ln -sf ../proc/self/mounts etc/mtab
rm -rf var/run var/lock; ln -s /run var/run; ln -s /run/lock var/lock
mkdir -p {RELEASES} usr/local/bin root/.ssh etc/ssl/certs etc/systemd/system/multi-user.target.wants
cat usr/share/ca-certificates/mozilla/*.crt >etc/ssl/certs/ca-certificates.crt
echo {HOSTNAME} >etc/hostname
echo '127.0.0.1 localhost {HOSTNAME}' >etc/hosts
echo 'nameserver 127.0.0.1' >etc/resolv.conf
tr -d - </proc/sys/kernel/random/uuid >etc/machine-id
for unit in {" ".join(MASKED_UNITS)}; do ln -sf /dev/null etc/systemd/system/$unit.service; done

echo 'sshd:*:100:65534::/run/sshd:/usr/sbin/nologin' >>etc/passwd
ssh-keygen -q -t ed25519 -N '' -f etc/ssh/ssh_host_ed25519_key
printf '%s\\n' 'UsePAM no' 'KexAlgorithms curve25519-sha256' 'Ciphers chacha20-poly1305@openssh.com' >etc/ssh/sshd_config
ln -s /usr/lib/systemd/system/ssh.service etc/systemd/system/multi-user.target.wants
"""
# The kernel passes the arguments that it does not know as environment variables.
INIT = """#!/busybox sh
for module in /modules/*; do /busybox insmod $module; done
/busybox mount -t devtmpfs dev /dev
/busybox mount -t ext4 /dev/vda /disk
echo "ssh-ed25519 $login_key" >/disk/root/.ssh/authorized_keys
/busybox ip link set eth0 up
/busybox ip address add $address dev eth0
exec /busybox switch_root /disk /usr/lib/systemd/systemd
"""


def system() -> Path:
    """Return a directory with `kernel`, `initrd` and `disk.raw`."""
    suites = {python: suite for suite, python in PYTHON_VERSIONS.items()}
    if PLATFORM.python not in suites:
        sys.exit(f"no Debian release has Python {PLATFORM.python}: use a machine with Python {' or '.join(suites)}")
    suite = suites[PLATFORM.python]
    packages = [*SYSTEM_PACKAGES.split(), *STEERSMAN_PACKAGES.split()]

    def build(directory: Path) -> None:
        root = directory / "root"
        for name in ("bin", "sbin", "lib"):
            (root / "usr" / name).mkdir(parents=True)
            (root / name).symlink_to(f"usr/{name}")
        _unpack(mirror.download(suite, [packages], "arm64"), root)
        _add_kernel(root, directory)
        run("sh", "-ec", CONFIGURE, cwd=root)
        _compile(root, root / f"usr/lib/python{PLATFORM.python}")
        run("mkfs.ext4", "-q", "-E", "lazy_itable_init=0", "-d", root, directory / "disk.raw", DISK_SIZE)
        shutil.rmtree(root)

    return cached("arm64-system", build, suite, packages, KERNEL_PACKAGE, BOOT_MODULES, KEPT_DRIVERS, CONFIGURE, INIT)


def with_release(archive: Path) -> Path:
    """Return a disk on which the installer finds this archive converted and unpacked, which is its slowest step."""
    base = system() / "disk.raw"
    release = Release.of_archive(archive).for_platform(PLATFORM)

    def build(directory: Path) -> None:
        root = directory / "root"
        unpacked = root / RELEASES / release.id
        packing.convert(archive, unpacked, PLATFORM)
        _compile(root, unpacked / "lib")
        (unpacked / packing.COMPILED_FILE).touch()
        run("cp", "--sparse=always", base, directory / "disk.raw")
        copy = f"mount --mkdir -o loop disk.raw disk; cp -a root/{RELEASES}/. disk/{RELEASES}; umount disk"
        run("unshare", "--mount", "sh", "-ec", copy, cwd=directory)
        shutil.rmtree(root)

    return cached("arm64-release", build, base, release.id) / "disk.raw"


def _unpack(packages: Iterable[Path], root: Path) -> None:
    unneeded = "--exclude='./usr/share/'{doc,info,locale,man} --exclude='*.dtb' --exclude='*/kernel/sound'"
    script = f'dpkg-deb --fsys-tarfile "$0" | tar --extract --keep-directory-symlink {unneeded}'
    for package in sorted(packages):
        run("bash", "-o", "pipefail", "-c", script, package, cwd=root)


def _compile(root: Path, directory: Path) -> None:
    """Compile all modules that are valid. Some libraries have templates that are not."""
    python = f"/usr/bin/python{PLATFORM.python}"
    subprocess.run([python, "-m", "compileall", "-qq", "-s", root, "-p", "/", directory], check=False)


def _add_kernel(root: Path, directory: Path) -> None:
    """Add the kernel's modules to `root`, and write `kernel` and `initrd`."""
    packages = mirror.download(KERNEL_SUITE, [[KERNEL_PACKAGE]], "arm64")
    _unpack([package for package in packages if package.name.startswith("linux-image-")], root)
    (kernel,) = root.glob("boot/vmlinuz-*")
    version = kernel.name.removeprefix("vmlinuz-")
    kernel.rename(directory / "kernel")
    keep = (
        f"mkdir kept; (cd drivers; cp -al --parents {' '.join(KEPT_DRIVERS)} ../kept); rm -r drivers; mv kept drivers"
    )
    run("sh", "-ec", keep, cwd=root / "usr/lib/modules" / version / "kernel")
    run("depmod", "--basedir", root, version)

    initrd = directory / "initrd-files"
    for name in ("dev", "disk", "modules"):
        (initrd / name).mkdir(parents=True)
    shutil.copy(root / "usr/bin/busybox", initrd)
    shutil.copy(root / "usr/bin/busybox", directory)
    (initrd / "init").write_text(INIT)
    (initrd / "init").chmod(0o755)
    plan = run("modprobe", "--dirname", root, "--set-version", version, "--show-depends", "--all", *BOOT_MODULES)
    modules = [Path(line.split()[1]) for line in plan.splitlines() if line.startswith("insmod ")]
    for position, module in enumerate(dict.fromkeys(modules)):
        (initrd / "modules" / f"{position:02}-{module.stem}").write_bytes(lzma.decompress(module.read_bytes()))
    run("sh", "-ec", "find . | cpio --quiet --create --format newc >../initrd", cwd=initrd)
    shutil.rmtree(initrd)
