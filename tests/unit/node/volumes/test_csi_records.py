"""Records of CSI volumes are shared with the agents of released versions, in an upgrade and in a rollback."""

from __future__ import annotations

from pathlib import Path
from typing import Literal

import msgspec

from steersman_node.volumes.csi.records import Records, Target

Step = Literal["", "begun", "done"]


class ReleasedTarget(msgspec.Struct):
    path: str
    published: Step = ""
    ready: bool = False


class ReleasedRecord(msgspec.Struct):
    """The format that released agents read and write. Never change it."""

    driver: str
    handle: str
    boot: str
    block: bool = False
    attached: bool = False
    staging: str = ""
    staged: Step = ""
    targets: dict[str, ReleasedTarget] = {}


def test_the_volume_of_a_released_agent_stays_ready_for_its_pod(tmp_path: Path) -> None:
    targets = {"pod": ReleasedTarget("/target", "done", ready=True)}
    released = ReleasedRecord("disks", "7", "boot", attached=True, staging="/staging", staged="done", targets=targets)
    (tmp_path / "record.json").write_bytes(msgspec.json.encode(released))
    records = Records(tmp_path, "boot")
    assert records.of("disks", "7").targets == {"pod": Target("/target", "done", ready=True)}
    assert records.in_use() == ["kubernetes.io/csi/disks^7"]
