"""The reference host: Debian 13 with systemd, cgroup v2, AppArmor, needrestart, Docker and ufw.

Its containerd is Debian's, repackaged as `containerd.io` so that it conflicts with Debian's package as Docker's does.
Its only network is a test world, which also serves a Debian mirror and a Python index. These and the guest's disk are
built from the real mirrors, and cached in `build/vm`.

The CPU is emulated. A busy guest's clock counts instructions and falls behind, so that its timeouts do not depend on
this machine's load. To save time, the release is installed in a chroot before the first boot, and pytest runs outside
the guest.
"""

from tests.vm.guest import Machine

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
REPACKAGE_CONTAINERD = """
dpkg --listfiles containerd runc | grep -E '^/usr/(s?bin|lib/systemd/system)/' | xargs cp -a --parents -t /containerd.io
dpkg-deb --build -Znone /containerd.io /tmp/containerd.io.deb; rm -r /containerd.io
dpkg --install /tmp/containerd.io.deb
systemctl unmask containerd; systemctl enable containerd
"""
# Most of Debian's AppArmor profiles are for programs that the guest lacks. Compiling them would double the time to boot.
PREPARE = """
find /etc/apparmor.d -maxdepth 1 -type f | grep -vE '(busybox|crun|runc|slirp4netns|tcpdump|userns)$' | xargs rm
as_user scripts/setup --base
as_user .venv/bin/python -m compileall -qq control installer net node
"""
MACHINE = Machine(
    "trixie",
    packages=("crun", "docker.io", "docker-cli", "needrestart", "python3-venv", "ufw"),
    files={
        "containerd.io/DEBIAN/control": CONTAINERD_IO,
        # The strictest setting: a logout ends every process that is left in the session.
        "etc/systemd/logind.conf.d/logout.conf": "[Login]\nKillUserProcesses=yes\n",
    },
    script=REPACKAGE_CONTAINERD,
    # What scripts/setup and the installer may ask for. Debian's containerd and runc would replace containerd.io.
    offered=(
        "btrfs-progs",
        "busybox-static",
        "catatonit",
        "conntrack",
        "containerd",
        "iproute2",
        "isal",
        "libnghttp2-14",
        "nftables",
        "pigz",
        "restic",
        "runc",
        "slirp4netns",
    ),
    prepare=PREPARE,
)
