"""The subPath of a hostPath in a real container, whose pin is removed after the start."""

import pytest

from steersman.types import Pod
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_node.host import mounts
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.runtime.interface import Security
from steersman_node.volumes.pods.volumes import Volumes
from tests.support.objects import stored_pod


@pytest.fixture
def host(tmp_path):
    """A directory with shared propagation, and a disk at data/sub/disk."""
    mounts.mount_tmpfs(tmp_path)
    mounts.share(tmp_path)
    for name in ("disk", "host", "pod"):
        (tmp_path / "data/sub" / name).mkdir(parents=True)
    add_disk(tmp_path / "data/sub/disk")
    yield tmp_path
    mounts.unmount(tmp_path)


def add_disk(place):
    mounts.mount_tmpfs(place)
    (place / "name").write_text(f"{place.name}\n")


@pytest.mark.parametrize("propagation", ["HostToContainer", "Bidirectional"])
@pytest.mark.parametrize("state", ["state", "data/sub/state"])
async def test_mounts_propagate_as_requested_and_outlive_the_pod(host, bench, propagation, state):
    volume_mount = {"name": "v", "mountPath": "/v", "subPath": "sub", "mountPropagation": propagation}
    containers = [{"name": "main", "volumeMounts": [volume_mount]}]
    volume = {"name": "v", "hostPath": {"path": str(host / "data")}}
    pod = Pod.from_dict(stored_pod("web", containers=containers, volumes=[volume]))
    volumes = Volumes(host / state / "pods")
    volumes.set_up(pod, Surroundings())
    prepared = tuple(volumes.mounts(pod, resolve_mounts(pod, pod.spec.containers[0], {})))
    container = await bench.run("sleep", "1000", mounts=prepared, security=Security(privileged=True))
    volumes.start_pins.release(pod.uid, "main")

    sub = host / "data/sub"
    add_disk(sub / "host")
    script = "mount -t tmpfs none /v/pod && echo pod >/v/pod/name && cat /v/*/name"
    async with await bench.runtime.exec(container.id, ("sh", "-c", script)) as process:
        assert b"".join([data async for _, data in process.output()]) == b"disk\nhost\npod\n"

    await bench.runtime.stop(container.id, 0)
    await bench.runtime.remove(container.id)
    volumes.tear_down(pod.uid)
    expected = {"disk", "host", "pod"} if propagation == "Bidirectional" else {"disk", "host"}
    assert set(mounts.mounts_below(host)) == {sub / name for name in expected}
