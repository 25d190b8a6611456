"""A lab's members have the restrictions of installed members, and their features work under those restrictions."""

from __future__ import annotations

import re
from pathlib import Path

from steersman_lab import restrictions
from tests.e2e.raised import Lab, pod

POLICY = """
from steersman.policies import validate

@validate("configmaps")
def read_key(configmap):
    if configmap["metadata"]["name"] == "read-the-key":
        try:
            return f"read {len(open('/etc/steersman/pki/ca.key').read())} bytes"
        except OSError as error:
            return error.strerror
"""


def test_a_member_has_no_privileges_and_can_write_only_its_own_directories(lab: Lab) -> None:
    process = Path("/proc", str(lab.pid(lab.members[0], "control")))
    status = dict(re.findall(r"(\w+):\s+(\S+)", (process / "status").read_text()))
    expected = {"Uid": str(restrictions.USER_ID), "CapBnd": "0" * 16, "NoNewPrivs": "1", "Seccomp": "2"}
    assert {name: status[name] for name in expected} == expected
    mounts = dict(line.split()[4:6] for line in (process / "mountinfo").read_text().splitlines())
    paths = ("/", "/etc/steersman", "/etc/steersman/pki", "/var/lib/steersman", "/var/log/steersman")
    assert [path for path in paths if mounts[path].startswith("rw")] == ["/etc/steersman/pki", "/var/lib/steersman"]
    assert not (process / "root/proc/stat").exists()
    assert "\nprocess_resident_memory_bytes " in lab.page("/metrics")


def test_a_policy_is_tested_and_applied_and_cannot_read_the_ca_key(lab: Lab, namespace: str, tmp_path: Path) -> None:
    (tmp_path / "reader.py").write_text(POLICY)
    lab.steer("policy", "apply", str(tmp_path / "reader.py"))
    try:
        refused = lab.run("-n", namespace, "create", "configmap", "read-the-key")
        assert "policy 'reader' (read_key): Permission denied" in refused.stderr
    finally:
        lab.steer("delete", "pythonpolicy", "reader")


def test_containers_cannot_read_the_paths_that_kubernetes_masks(lab: Lab, namespace: str) -> None:
    lab.apply(pod("masked"), namespace=namespace)
    lab.wait_ready(namespace, "masked")
    assert lab.on(lab.nodes[0], "cat /proc/interrupts")
    assert lab.in_pod(namespace, "masked", "cat /proc/interrupts") == ""
