"""Mounts inside configMap volumes, in real containers."""

import pytest

from steersman.types import ConfigMap, Pod
from steersman_common.kubelet.volumemounts import resolve_mounts
from steersman_node.podspec.surroundings import Surroundings
from steersman_node.volumes.pods.volumes import Volumes
from tests.support.objects import stored_pod

ITEMS = [{"key": "a", "path": "app.conf"}, {"key": "a", "path": "conf.d/a"}, {"key": "a", "path": "key"}]
VOLUMES = [
    {"name": "outer", "configMap": {"name": "outer", "items": ITEMS}},
    {"name": "inner", "configMap": {"name": "inner"}},
    {"name": "scratch", "emptyDir": {}},
]
OUTER = {"name": "outer", "mountPath": "/app"}


def surroundings(text):
    config_maps = [
        ConfigMap.from_dict({"metadata": {"name": "outer", "namespace": "default"}, "data": {"a": text}}),
        ConfigMap.from_dict({"metadata": {"name": "inner", "namespace": "default"}, "data": {"b": "inner"}}),
    ]
    return Surroundings(config_maps={config_map.key: config_map for config_map in config_maps})


async def read(bench, container, *paths):
    async with await bench.runtime.exec(container.id, ("cat", *paths)) as process:
        return b"".join([data async for _, data in process.output()]).decode()


@pytest.mark.sample(2)
@pytest.mark.parametrize(
    ("nested", "path"),
    [
        ([{"name": "inner", "mountPath": "/app/tls/"}], "/app/tls/b"),
        ([{"name": "inner", "mountPath": "/app/conf.d/more/tls"}], "/app/conf.d/more/tls/b"),
        ([{"name": "inner", "mountPath": "/app/conf.d/b", "subPath": "b"}], "/app/conf.d/b"),
        ([{"name": "inner", "mountPath": "/app/key", "subPath": "b"}], "/app/key"),
        ([{"name": "inner", "mountPath": "/app/x/y/z"}, {"name": "outer", "mountPath": "/app/x"}], "/app/x/y/z/b"),
        ([{"name": "scratch", "mountPath": "/app/x"}, {"name": "inner", "mountPath": "/app/x/y"}], "/app/x/y/b"),
    ],
)
async def test_a_nested_mount_outlives_updates_and_hides_nothing_from_other_containers(bench, tmp_path, nested, path):
    containers = [{"name": "main", "volumeMounts": [*nested, OUTER]}, {"name": "other", "volumeMounts": [OUTER]}]
    pod = Pod.from_dict(stored_pod("web", containers=containers, volumes=VOLUMES))
    volumes = Volumes(tmp_path)
    volumes.set_up(pod, surroundings("one "))
    started = []
    for container in pod.spec.containers:
        resolved = resolve_mounts(pod, container, {})
        mounts = volumes.mounts(pod, resolved)
        volumes.make_mount_points(pod, resolved, mounts, ())
        started.append(await bench.run("sleep", "1000", mounts=tuple(mounts)))
    main, other = started
    for text in ("one ", "two ", "three "):
        volumes.refresh(pod, surroundings(text))
        assert await read(bench, main, "/app/app.conf", "/app/conf.d/a", path) == text * 2 + "inner"
        assert await read(bench, other, "/app/app.conf", "/app/conf.d/a", "/app/key") == text * 3


@pytest.mark.parametrize(("sub_path", "path"), [("key", "/app"), ("conf.d", "/app/a")])
async def test_a_sub_path_keeps_its_files_when_the_volume_is_updated_during_the_start(bench, tmp_path, sub_path, path):
    containers = [{"name": "main", "volumeMounts": [OUTER | {"subPath": sub_path}]}]
    pod = Pod.from_dict(stored_pod("web", containers=containers, volumes=VOLUMES))
    volumes = Volumes(tmp_path)
    volumes.set_up(pod, surroundings("one"))
    mounts = volumes.mounts(pod, resolve_mounts(pod, pod.spec.containers[0], {}))
    volumes.refresh(pod, surroundings("two"))
    assert await read(bench, await bench.run("sleep", "1000", mounts=tuple(mounts)), path) == "one"
