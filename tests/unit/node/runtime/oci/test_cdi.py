"""CDI spec files, and what they change in an OCI spec."""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any

import pytest

from steersman_node.runtime.oci import cdi

SPEC = """
cdiVersion: 0.7.0
kind: example.com/gpu
devices:
- name: 0
  containerEdits:
    deviceNodes: [{path: /dev/gpu0, hostPath: /dev/zero, permissions: rw}]
    mounts: null
- name: "1"
  containerEdits:
    deviceNodes: [{path: /dev/gpu1, type: c, major: 195, minor: 1, uid: 0}]
    additionalGids: [0, 44]
containerEdits:
  env: [VISIBLE=void]
  hooks: [{hookName: createContainer, path: /bin/hook, args: [hook, update-ldcache]}]
  mounts: [{hostPath: /opt/gpu, containerPath: /usr, options: [ro, bind]}]
"""


def edited(directories: list[Path], *names: str) -> dict[str, Any]:
    document: dict[str, Any] = {
        "process": {"env": ["VISIBLE=all", "HOME=/"], "user": {"uid": 7, "gid": 8, "additionalGids": [8]}},
        "mounts": [{"destination": "/proc"}, {"destination": "/usr/data"}],
        "linux": {"resources": {"devices": []}},
    }
    for edits in cdi.resolve(names, directories):
        cdi.apply(edits, document)
    return document


def write_spec(path: Path, **edits: Any) -> None:
    path.parent.mkdir(exist_ok=True)
    path.write_text(json.dumps({"kind": "example.com/gpu", "devices": [{"name": "0", "containerEdits": edits}]}))


def test_each_device_and_its_file_once_edit_the_spec(tmp_path: Path) -> None:
    (tmp_path / "gpu.yaml").write_text(SPEC)
    document = edited([tmp_path], "example.com/gpu=0", "example.com/gpu=1")
    assert document["process"]["env"] == ["VISIBLE=void", "HOME=/"]
    assert document["process"]["user"]["additionalGids"] == [8, 44]
    assert document["hooks"] == {"createContainer": [{"path": "/bin/hook", "args": ("hook", "update-ldcache")}]}
    assert [mount["destination"] for mount in document["mounts"]] == ["/proc", "/usr", "/usr/data"]
    assert document["linux"]["devices"] == [
        {"path": "/dev/gpu0", "type": "c", "major": 1, "minor": 5, "fileMode": 0o666, "uid": 7, "gid": 8},
        {"path": "/dev/gpu1", "type": "c", "major": 195, "minor": 1, "uid": 0, "gid": 8},
    ]
    assert [(rule["minor"], rule["access"]) for rule in document["linux"]["resources"]["devices"]] == [
        (5, "rw"),
        (1, "rwm"),
    ]


def test_the_later_directory_wins_and_a_duplicate_in_one_directory_is_an_error(tmp_path: Path) -> None:
    static, generated = tmp_path / "etc", tmp_path / "run"
    write_spec(static / "a.json", env=["FROM=etc"])
    write_spec(static / "b.json", env=["FROM=etc"])
    write_spec(generated / "a.json", env=["FROM=run"])
    assert "FROM=run" in edited([static, generated], "example.com/gpu=0")["process"]["env"]
    with pytest.raises(cdi.CdiError, match=r"defined in .*a\.json and .*b\.json"):
        edited([static], "example.com/gpu=0")


def test_an_invalid_file_is_named_only_when_a_device_is_missing(tmp_path: Path) -> None:
    write_spec(tmp_path / "good.json")
    write_spec(tmp_path / "bad.json", hooks=[{"hookName": "sometime", "path": "/bin/hook"}])
    edited([tmp_path, tmp_path / "absent"], "example.com/gpu=0")
    with pytest.raises(cdi.CdiError, match=r"unresolvable CDI devices example.com/gpu=9: .*bad\.json.*sometime"):
        edited([tmp_path], "example.com/gpu=9")


@pytest.mark.parametrize(
    ("edits", "message"),
    [
        ({"deviceNodes": [{"path": "/dev/absent"}]}, "No such file or directory: '/dev/absent'"),
        ({"deviceNodes": [{"path": "/etc/passwd"}]}, "Not a device node"),
        ({"netDevices": [{"hostInterfaceName": "eth1", "name": "net1"}]}, "not supported"),
    ],
)
def test_edits_that_cannot_be_applied_are_errors(tmp_path: Path, edits: dict[str, Any], message: str) -> None:
    write_spec(tmp_path / "gpu.json", **edits)
    with pytest.raises((cdi.CdiError, OSError), match=message):
        edited([tmp_path], "example.com/gpu=0")
