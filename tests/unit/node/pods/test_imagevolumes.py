"""Volumes that are the files of an image."""

from __future__ import annotations

from typing import Any


async def test_an_images_files_are_a_volume_once_the_image_is_there(node: Any, pod: Any) -> None:
    mount = {"name": "data", "mountPath": "/data", "readOnly": True}
    volume = {"name": "data", "image": {"reference": "models:1", "pullPolicy": "IfNotPresent"}}
    worker = await node.start(
        pod(containers=[{"name": "main", "image": "busybox", "volumeMounts": [mount]}], volumes=[volume])
    )
    waiting = worker.status()["containerStatuses"][0]["state"]["waiting"]
    assert waiting["reason"] == "ErrImagePull"
    assert any('Failed to pull image "models:1"' in message for message in node.messages("Failed"))
    node.runtime.add_image("models:1")
    await node.time.advance(15)
    started = node.runtime.specs[(await node.running()).id]
    (found,) = [one for one in started.mounts if one.destination == "/data"]
    assert found.read_only
    assert "noexec" not in found.flags
    assert node.runtime.shown == {found.source: "docker.io/library/models:1"}
