"""What the CSI manager reports about volumes."""

from __future__ import annotations

import asyncio
from pathlib import Path
from unittest.mock import Mock

import msgspec

from node.events import EventRecorder
from node.host.isolation import in_thread
from node.volumes.csi.manager import CSIManager
from steersman.clock import ManualClock
from steersman.types.storage import PersistentVolumeClaim
from tests.support.patience import until


async def test_an_expansion_on_the_node_ends_with_an_event_about_the_claim(tmp_path: Path) -> None:
    reporter, documents = Mock(), list[bytes]()
    events = EventRecorder("node-1", ManualClock(), documents.append)
    manager = CSIManager(
        "node-1", tmp_path, tmp_path, "boot", reporter, events, {}, Mock(), Mock(), in_thread, asyncio.sleep
    )
    manager.start()
    claim = PersistentVolumeClaim.from_dict({"metadata": {"namespace": "shop", "name": "data", "uid": "1"}})
    await in_thread(manager._grown, claim, "2Gi")
    await until(lambda: documents)
    event = msgspec.json.decode(documents[0])
    assert (event["reason"], event["involvedObject"]["name"]) == ("FileSystemResizeSuccessful", "data")
    assert reporter.claim_grown.call_args.args[0].capacity == "2Gi"
