"""Conditions that installed hosts have, and labs do not."""

import json
import os
import stat
import subprocess
import sys

import pytest

from steersman_installer import hostfacts
from steersman_node.volumes.copying.filecopy import COPY
from tests.support.units import as_installed_agent


def test_an_installed_agent_can_copy_a_volume_that_holds_a_device_file(tmp_path):
    os.mknod(tmp_path / "null", stat.S_IFCHR | 0o600, os.makedev(1, 3))
    subprocess.run(as_installed_agent(*COPY, "null", "copy"), cwd=tmp_path, check=True)
    assert (tmp_path / "copy").is_char_device()


@pytest.mark.parametrize("bits", [32, 64])
def test_a_32_bit_system_on_a_64_bit_kernel_is_refused(monkeypatch, bits):
    monkeypatch.setattr(sys, "maxsize", 2 ** (bits - 1) - 1)
    required = hostfacts.Requirements("127.0.0.1", "test")
    problems = hostfacts.judge(hostfacts.read(required), required)
    assert any("needs a 64-bit system" in problem for problem in problems) == (bits == 32)


@pytest.mark.parametrize("is_another_machine", [False, True])
def test_only_another_machine_counts_as_a_second_owner_of_the_address(is_another_machine):
    peer_mac = "02:00:00:00:00:02"
    script = f"""
        ip link add own up type veth peer name peer address {peer_mac}
        ip address add 192.0.2.1/24 dev own
    """
    if is_another_machine:
        script += """
            mount -t tmpfs none /run; ip netns add other; ip link set peer netns other
            ip -n other address add 192.0.2.1/24 dev peer; ip -n other link set peer up
        """
    else:
        script += "ip link set peer up\n"
    script += 'until ip link show own | grep -q "state UP"; do sleep 0.05; done; exec "$@"'
    probe = "from steersman_installer.hostfacts import *; print(other_owner('192.0.2.1', interfaces()))"
    command = ["unshare", "--net", "--mount", "sh", "-ec", script, "sh", sys.executable, "-c", probe]
    assert subprocess.check_output(command, text=True).strip() == (peer_mac if is_another_machine else "")


@pytest.mark.parametrize(
    ("option", "reason"), [("ro", "is read-only"), ("noexec", "noexec"), ("size=1m", "MiB are free")]
)
def test_a_file_system_that_cannot_hold_a_release_is_refused(tmp_path, option, reason):
    required = json.dumps({"address": "192.0.2.1", "cluster": "test", "home": f"{tmp_path}/steersman"})
    script = f'mount -t tmpfs -o {option} none {tmp_path}; exec "$@"'
    command = [
        "unshare",
        "--net",
        "--mount",
        "sh",
        "-ec",
        script,
        "sh",
        sys.executable,
        "-I",
        hostfacts.__file__,
        required,
    ]
    problems = json.loads(subprocess.check_output(command))["problems"]
    assert any(reason in problem and str(tmp_path) in problem for problem in problems)
