"""The pin of a Bidirectional subPath exists exactly while the runtime starts its container."""

from pathlib import Path

import pytest

from steersman_node.runtime import interface as rt


@pytest.mark.parametrize("fails", [False, True])
async def test_a_pin_is_removed_after_the_start(node, pod, fake_mounts, tmp_path, monkeypatch, fails):
    start_container = node.runtime.start_container
    pins = {}

    async def start(spec):
        source = next(Path(mount.source) for mount in spec.mounts if mount.destination == "/v")
        pins[source] = source in fake_mounts.points
        source.rmdir()  # a real tmpfs vanishes with its contents
        if fails:
            raise rt.RuntimeFailure(rt.CREATE_CONTAINER_ERROR, "no")
        return await start_container(spec)

    monkeypatch.setattr(node.runtime, "start_container", start)
    volume_mount = {"name": "v", "mountPath": "/v", "subPath": "sub", "mountPropagation": "Bidirectional"}
    container = {
        "name": "main",
        "image": "busybox",
        "securityContext": {"privileged": True},
        "volumeMounts": [volume_mount],
    }
    await node.start(pod(containers=[container], volumes=[{"name": "v", "hostPath": {"path": str(tmp_path / "v")}}]))
    ((pin, was_mounted),) = pins.items()
    assert was_mounted
    assert not pin.parent.exists()
