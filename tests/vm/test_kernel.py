"""Optional features of the kernel, and power cuts. Most of these tests run pytest in a guest."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.provisioning.layouts import guest_disk
from tests.support import depth
from tests.vm import failovercut, powercut
from tests.vm.kernel import FEATURES, LAYOUTS, SELINUX, WIREGUARD, assert_passes, pytest_in_guest, qemu_command

pytestmark = [pytest.mark.unbounded, pytest.mark.needs("qemu-kernel"), pytest.mark.timeout(3 * 3600)]

LAYOUT_SET_UP = """
modprobe -a virtio_blk ext4 wireguard
mkdir -p /var/lib/steersman /var/cache/steersman /dev/pts /dev/shm; mount -t devpts pts /dev/pts
mount /dev/vda /var/lib/steersman; mount --bind /var/lib/steersman/cache /var/cache/steersman
export STEERSMAN_UNPACKED_RELEASE=/var/lib/steersman/release
"""


def test_ipvs_quotas_nfs_and_wireguard(tmp_path: Path) -> None:
    assert_passes(qemu_command(tmp_path, pytest_in_guest(*FEATURES, "-k", "ipvs or guest")))


def test_containers_under_selinux(tmp_path: Path) -> None:
    set_up = "mount -t securityfs none /sys/kernel/security; mount -t selinuxfs none /sys/fs/selinux\n"
    assert_passes(qemu_command(tmp_path, set_up + pytest_in_guest(SELINUX), "security=selinux"))


def test_a_lab_with_wireguard(tmp_path: Path) -> None:
    set_up = """
    mkdir -p /var/lib/steersman /dev/pts /dev/shm
    mount -t tmpfs labs /var/lib/steersman; mount -t devpts pts /dev/pts
    """
    assert_passes(qemu_command(tmp_path, set_up + pytest_in_guest(WIREGUARD)))


@pytest.mark.parametrize("layout", LAYOUTS)
def test_installed_hosts_that_encrypt(tmp_path: Path, layout: str) -> None:
    qemu = qemu_command(tmp_path, LAYOUT_SET_UP + pytest_in_guest("--capture=no", "--exitfirst", LAYOUTS[layout]))
    # The guest's clock counts instructions, so that several hosts on one emulated CPU keep their time limits.
    qemu += ["-icount", "shift=0", "-device", "virtio-rng-pci"]
    disk = tmp_path / "disk"
    try:
        guest_disk.create(disk)
        assert_passes([*qemu, "-drive", f"file={disk},if=virtio,format=raw,cache=unsafe"])
    finally:
        disk.unlink(missing_ok=True)


def test_committed_rows_survive_power_cuts(tmp_path: Path) -> None:
    commands = "modprobe -a virtio_blk ext4 xfs; timeout 900 .venv/bin/python -m tests.vm.powercut"
    losers = powercut.cases_that_lose_rows(qemu_command(tmp_path, commands), depth.scaled(5), depth.seed())
    assert losers == set(powercut.CONTROLS)


def test_a_failover_copy_survives_a_power_cut_at_each_step(tmp_path: Path) -> None:
    commands = "modprobe -a virtio_blk ext4 btrfs; timeout 900 .venv/bin/python -m tests.vm.failovercut"
    problems = failovercut.problems_after_cut(qemu_command(tmp_path, commands))
    assert list(problems) == [failovercut.CONTROL], problems
