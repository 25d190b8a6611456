"""Which devices a container gets, and how they reach its spec."""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest

from steersman.types import Pod
from steersman_common.kubelet.devices import Allocation, PodDevices, Settings
from steersman_node.devices import selection
from steersman_node.devices.injection import runtime_warning, with_devices
from steersman_node.runtime.interface import ContainerKey, ContainerSpec, Image, Mount, Sandbox

GPU = "nvidia.com/gpu"


def allocation(*ids: str, settings: Settings = Settings()) -> dict[str, Allocation]:  # noqa: B008 - it is frozen
    return {GPU: Allocation(dict.fromkeys(ids, "Healthy"), settings, "boot", pre_start=False)}


def pod_of(*names: str, **spec: Any) -> Pod:
    """The start of a container's name says whether it is an init container or a sidecar."""
    init = [
        {"name": name, **({"restartPolicy": "Always"} if name.startswith("sidecar") else {})}
        for name in names
        if name.startswith(("init", "sidecar"))
    ]
    containers = [{"name": name} for name in names[len(init) :]]
    return Pod.from_dict(
        {"metadata": {"name": "p"}, "spec": {"initContainers": init, "containers": containers, **spec}}
    )


def pick(pod: Pod, devices: PodDevices, container: str, count: int, healthy: str = "abcde") -> str:
    options = selection.candidates(pod, devices, container, GPU, list(healthy), selection.allocated(devices, GPU))
    return "".join(selection.choose(options, [], count))


@pytest.mark.parametrize(
    ("counts", "expected"),
    [
        ({"init": 1, "main": 2}, ["a", "ab"]),
        ({"init": 3, "main": 1, "other": 1}, ["abc", "a", "b"]),
        ({"init1": 1, "init2": 2, "main": 1}, ["a", "ab", "a"]),
        ({"sidecar": 1, "init": 1, "main": 1}, ["a", "b", "b"]),
        ({"init1": 2, "sidecar": 1, "init2": 2, "main": 1}, ["ab", "a", "bc", "b"]),
    ],
)
def test_only_containers_that_never_run_together_share_devices(counts: dict[str, int], expected: list[str]) -> None:
    pod, devices = pod_of(*counts), PodDevices()
    for container, count in counts.items():
        devices[container] = allocation(*pick(pod, devices, container, count))
    assert ["".join(devices[container][GPU].health) for container in counts] == expected
    # After a reboot, every container allocates again and keeps its devices.
    assert [pick(pod, devices, container, count) for container, count in counts.items()] == expected


def test_an_unhealthy_device_of_an_init_container_is_not_passed_on() -> None:
    assert pick(pod_of("init", "main"), {"init": allocation("a")}, "main", 1, healthy="b") == "b"


def test_a_preference_for_a_device_that_is_not_free_is_ignored() -> None:
    options = selection.Candidates(reusable=["a"], free=["b", "c", "d"])
    assert selection.choose(options, ["taken", "d", "d"], 3) == ["a", "d", "b"]


def spec_with(settings: Settings, runtime: str = "", mounts: tuple[Mount, ...] = ()) -> ContainerSpec:
    sandbox = Sandbox("uid", "", "", "", "", runtime=runtime)
    key, image = ContainerKey("uid", "default", "p", "main"), Image("busybox", "id", "digest", 1)
    return with_devices(ContainerSpec(key, image, sandbox, "p", "", mounts=mounts), allocation("a", settings=settings))


def test_gpus_named_by_a_variable_need_nvidias_runtime(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    by_variable = Settings(env={"NVIDIA_VISIBLE_DEVICES": "GPU-1"})
    assert spec_with(by_variable).sandbox.runtime == ""
    assert "Install the NVIDIA Container Toolkit" in runtime_warning(by_variable, pod_of("main"))
    (tmp_path / "nvidia-container-runtime").touch(0o755)
    assert runtime_warning(by_variable, pod_of("main")) == ""
    assert spec_with(by_variable).sandbox.runtime == "nvidia"
    assert spec_with(by_variable, runtime="runsc").sandbox.runtime == "runsc"
    assert spec_with(Settings(env=by_variable.env, cdi_devices=("nvidia.com/gpu=0",))).sandbox.runtime == ""


def test_a_volume_hides_a_plugins_mount_at_the_same_path() -> None:
    volume = Mount("/volume", "/lib/gpu/")
    assert spec_with(Settings(mounts=(Mount("/opt", "/lib/gpu"),)), mounts=(volume,)).mounts == (volume,)
