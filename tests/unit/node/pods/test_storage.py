"""What a pod may write to its node's disk."""

import os

import pytest

from steersman.types import Pod
from steersman_node.pods import storage

LIMITED = {"resources": {"limits": {"ephemeral-storage": "1Ki"}}}


@pytest.mark.parametrize(
    ("containers", "volumes", "why"),
    [
        ({"a": 1024, "b": 900}, {"cache": 100}, ""),
        ({"a": 10}, {"cache": 70000}, 'Usage of EmptyDir volume "cache" exceeds the limit "64Ki".'),
        (
            {"a": 1000, "c": 1000},
            {"cache": 100},
            "Pod ephemeral local storage usage exceeds the total limit of containers 2Ki.",
        ),
        ({"a": 1025}, {}, 'Container a exceeded its local ephemeral storage limit "1Ki".'),
    ],
)
def test_limits_are_the_volumes_the_pods_and_each_containers(pod, containers, volumes, why):
    three = [{"name": "a", **LIMITED}, {"name": "b", **LIMITED}, {"name": "c"}]
    found = Pod.from_dict(pod(containers=three, volumes=[{"name": "cache", "emptyDir": {"sizeLimit": "64Ki"}}]))
    assert storage.limited(found)
    assert storage.exceeded(found, containers, volumes) == why
    assert not storage.limited(
        Pod.from_dict(pod(volumes=[{"name": "m", "emptyDir": {"medium": "Memory", "sizeLimit": "1"}}]))
    )


async def test_a_volume_on_the_disk_counts_by_what_it_takes(node, pod):
    volumes = [
        {"name": "free", "emptyDir": {}},
        {"name": "memory", "emptyDir": {"medium": "Memory", "sizeLimit": "1"}},
        {"name": "cache", "emptyDir": {"sizeLimit": "64Ki"}},
    ]
    wanted, root = Pod.from_dict(pod(volumes=volumes)), node.root / "pods" / "uid-web" / "volumes"
    for name in ("free", "memory", "cache/deep"):
        (root / name).mkdir(parents=True)
        (root / name / "small").write_bytes(b"x" * 8192)
    (root / "free" / "big").write_bytes(b"x" * (1 << 20))
    cache = root / "cache"
    (cache / "holes").touch()
    os.truncate(cache / "holes", 1 << 30)
    (cache / "out").symlink_to(root / "free")
    for number in range(20):
        (cache / f"again-{number}").hardlink_to(cache / "deep" / "small")
    assert await storage.excess(node.host, wanted) == ""
    (cache / "deep" / "large").write_bytes(b"x" * (64 << 10))
    assert await storage.excess(node.host, wanted) == 'Usage of EmptyDir volume "cache" exceeds the limit "64Ki".'


async def test_a_container_over_its_limit_is_evicted(node, pod):
    # Its layer takes 4 KiB.
    worker = await node.start(pod(containers=[{"name": "main", "image": "busybox", **LIMITED}]))
    await node.time.advance(11)
    await node.until(lambda: worker.torn_down)
    status = worker.status()
    assert (status["phase"], status["reason"]) == ("Failed", "Evicted")
    assert status["message"] == "Pod ephemeral local storage usage exceeds the total limit of containers 1Ki."


@pytest.mark.parametrize(
    ("app", "usage", "why"),
    [
        (LIMITED, {"app": 1000, "sidecar": 1000}, ""),
        (LIMITED, {"sidecar": 1025}, ""),
        ({}, {"sidecar": 1025}, "Pod ephemeral local storage usage exceeds the total limit of containers 1Ki."),
        ({}, {"app": 5000, "sidecar": 1000}, ""),
    ],
)
def test_a_sidecars_limit_adds_to_the_pods(pod, app, usage, why):
    sidecar = {"name": "sidecar", "restartPolicy": "Always", **LIMITED}
    with_sidecar = Pod.from_dict(pod(containers=[{"name": "app", **app}], initContainers=[sidecar]))
    assert storage.limited(with_sidecar)
    assert storage.exceeded(with_sidecar, usage, {}) == why
