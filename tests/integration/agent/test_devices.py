"""Device plug-ins over real sockets, with a real agent and control plane, and the fake runtime."""

from __future__ import annotations

import tempfile
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import grpc.aio
import pytest

from steersman.types import Node
from steersman_node.devices import deviceplugin_pb2 as pb
from steersman_node.devices import podresources_pb2, podresources_pb2_grpc
from steersman_node.host import mounts
from steersman_node.plugins.sockets import open_channel
from steersman_node.runtime.interface import ContainerSpec, Device, Mount
from steersman_node.status.nodestatus import Observer
from tests.integration.agent.conftest import Host, Plane, eventually
from tests.support.device_plugin import RESOURCE, Plugin, register


class DeviceHost(Host):
    """A node with plug-ins."""

    kubelet_dir: Path

    def __init__(self, plane: Plane, root: Path, kubelet_dir: Path) -> None:
        super().__init__(plane, root, "node-1")
        self.kubelet_dir = kubelet_dir
        self.plugins: list[Plugin] = []

    async def start(self, token: str | None = None, ca_hash: str | None = None) -> None:
        await super().start(token, ca_hash)
        await eventually((self.kubelet_dir / "pod-resources/kubelet.sock").exists)

    async def add_plugin(self, *ids: str, socket: str = "widget.sock", pre_start: bool = False) -> Plugin:
        self.plugins.append(plugin := Plugin(*ids, pre_start=pre_start))
        await plugin.serve(self.kubelet_dir / "device-plugins" / socket)
        await register(self.kubelet_dir, socket)
        return plugin

    async def offers(self, capacity: int, allocatable: int) -> None:
        async def is_reported() -> bool:
            status = (await self.plane.client.get(Node, self.name)).status
            return (status.capacity.get(RESOURCE), status.allocatable.get(RESOURCE)) == (
                str(capacity),
                str(allocatable),
            )

        await eventually(is_reported, f"a capacity of {capacity}, with {allocatable} allocatable")

    async def run(self, pod: str, count: int = 1, **spec: Any) -> None:
        await self.plane.run_pod(pod, containers=[container("main", count)], **spec)

    async def spec(self, pod: str, name: str = "main", attempt: int = 0) -> ContainerSpec:
        """Wait until a container has started."""

        def started() -> ContainerSpec | None:
            wanted = (pod, name, attempt)
            specs = self.runtime.specs.values()
            return next((s for s in specs if (s.key.pod, s.key.container, s.key.attempt) == wanted), None)

        spec: ContainerSpec = await eventually(started, f"the start of {pod}/{name}")
        return spec

    async def widgets(self, pod: str, name: str = "main", attempt: int = 0) -> str:
        return dict((await self.spec(pod, name, attempt)).env)["WIDGETS"]

    async def exit(self, name: str = "main", code: int = 0) -> None:
        (running,) = [running for running in await self.running() if running.key.container == name]
        self.runtime.exit(running.id, code)

    async def waits(self, pod: str, message: str) -> None:
        async def is_waiting() -> bool:
            states = [status.state.waiting for status in (await self.plane.pod(pod)).status.container_statuses]
            return any(state and state.reason == "DeviceUnavailable" and message in state.message for state in states)

        await eventually(is_waiting, f"{pod} waiting with {message!r}")

    async def shows_health(self, pod: str, device: str, health: str) -> None:
        expected = [{"name": RESOURCE, "resources": [{"resourceID": device, "health": health}]}]

        async def is_shown() -> bool:
            statuses = (await self.plane.pod(pod)).status.container_statuses
            return bool(statuses) and list(statuses[0].allocated_resources_status or ()) == expected

        await eventually(is_shown, f"{device} being {health}")


def container(name: str, count: int, **fields: Any) -> dict[str, Any]:
    return {"name": name, "image": "busybox", "resources": {"limits": {RESOURCE: str(count)}}, **fields}


@pytest.fixture
async def node(plane: Plane, tmp_path: Path) -> AsyncIterator[DeviceHost]:
    with tempfile.TemporaryDirectory(prefix="kubelet-") as directory:  # a socket's path must be short
        host = DeviceHost(plane, tmp_path, Path(directory))
        await host.start()
        yield host
        await host.kill()
        for plugin in host.plugins:
            await plugin.stop()
        mounts.unmount(host.data / "secrets")


async def test_a_container_gets_the_preferred_devices_and_all_their_settings(node: DeviceHost) -> None:
    plugin = await node.add_plugin("a", "b", "c", pre_start=True)
    plugin.settings = pb.ContainerSettings(
        env={"MODE": "plug-in"},
        mounts=[pb.ContainerSettings.Mount(host_path="/opt/lib", container_path="/lib/widget", read_only=True)],
        devices=[pb.ContainerSettings.DeviceFile(host_path="/dev/zero", container_path="/dev/w", permissions="rw")],
        annotations={"cdi.k8s.io/widget_1": "example.com/widget=b,example.com/widget=c", "example.com/mode": "fast"},
        cdi_devices=[pb.ContainerSettings.CdiDevice(name="example.com/widget=b")],
    )
    await node.offers(3, 3)
    main = container("main", 2, env=[{"name": "MODE", "value": "pod"}], command=["use", "$(WIDGETS)"])
    await node.plane.run_pod("user", annotations={"cdi.k8s.io/own": "example.com/widget=a"}, containers=[main])
    spec = await node.spec("user")
    assert plugin.calls == [("Allocate", ["b", "c"]), ("PreStartContainer", ["b", "c"])]
    assert (spec.argv, dict(spec.env)["MODE"]) == (("use", "b,c"), "pod")
    assert Mount("/opt/lib", "/lib/widget", read_only=True) in spec.mounts
    assert spec.devices == (Device("/dev/zero", "/dev/w", permissions="rw"),)
    assert spec.cdi_devices == ("example.com/widget=b", "example.com/widget=c")
    assert spec.annotations == (("example.com/mode", "fast"),)
    await node.exit()
    assert await node.widgets("user", attempt=1) == "b,c"
    assert plugin.calls[2:] == [("PreStartContainer", ["b", "c"])]


@pytest.mark.release
async def test_a_pod_waits_until_another_pod_has_finished_with_the_device(node: DeviceHost) -> None:
    await node.add_plugin("a")
    await node.run("first", restartPolicy="Never")
    await node.spec("first")
    await node.run("second")
    await node.waits("second", "Requested: 1, Available: 0 (0 unhealthy, 1 in use)")
    await node.exit()
    assert await node.widgets("second") == "a"


async def test_pods_that_start_at_once_get_different_devices(node: DeviceHost) -> None:
    plugin = await node.add_plugin("a", "b", "c")
    plugin.may_allocate.clear()
    for pod in "xyz":
        await node.run(pod)
    await eventually(lambda: len(node.network.attached) == 3 and plugin.calls)
    plugin.may_allocate.set()
    assert {await node.widgets(pod) for pod in "xyz"} == {"a", "b", "c"}


@pytest.mark.release
async def test_devices_stay_allocated_when_the_agent_restarts_without_the_plugin(node: DeviceHost) -> None:
    old = await node.add_plugin("a", "b")
    await node.run("user", initContainers=[container("setup", 1)])
    assert await node.widgets("user", "setup") == "b"
    await node.exit("setup")
    assert await node.widgets("user") == "b"
    await node.kill()
    await node.start()
    assert not (node.kubelet_dir / "device-plugins/widget.sock").exists()  # tells the plug-in to register again
    await old.stop()
    await node.offers(0, 0)
    await node.run("late")
    await node.waits("late", f"the device plug-in for {RESOURCE} is not running on this node")
    assert [running.key.attempt for running in await node.running()] == [0]
    await node.exit()
    assert await node.widgets("user", attempt=1) == "b"
    new = await node.add_plugin("a", "b")
    assert await node.widgets("late") == "a"
    assert new.calls == [("Allocate", ["a"])]


async def test_after_a_reboot_a_pod_waits_for_the_plugin_to_prepare_its_device(
    node: DeviceHost, monkeypatch: pytest.MonkeyPatch
) -> None:
    old = await node.add_plugin("a")
    await node.run("user")
    await eventually(lambda: node.plane.ready("user"))
    await node.kill()
    await old.stop()
    await node.exit(code=137)
    facts = replace(Observer(node.data).facts(), boot_id="next")
    monkeypatch.setattr(Observer, "facts", lambda _: facts)
    (node.data / "device-resources.json").write_text("damaged")
    await node.start()
    await node.waits("user", "is not running on this node")
    new = await node.add_plugin("a", "b")
    assert await node.widgets("user", attempt=1) == "a"
    assert new.calls == [("Allocate", ["a"])]


async def test_health_shows_in_the_node_and_the_pod_and_a_removed_device_is_replaced(node: DeviceHost) -> None:
    plugin = await node.add_plugin("a", "b")
    await node.run("user")
    await node.shows_health("user", "b", "Healthy")
    plugin.report(a="Healthy", b="Unhealthy")
    await node.offers(2, 1)
    await node.shows_health("user", "b", "Unhealthy")
    await plugin.stop()
    await node.offers(2, 0)
    await node.shows_health("user", "b", "Unknown")
    await node.add_plugin("c")
    await node.offers(1, 1)
    await node.exit()
    assert await node.widgets("user", attempt=1) == "c"


async def test_two_plugins_for_one_resource_may_stop_in_either_order(node: DeviceHost) -> None:
    await node.add_plugin("a", socket="1.sock")
    second = await node.add_plugin("a", "b", socket="2.sock")
    third = await node.add_plugin("a", "b", "c", socket="3.sock")
    await node.offers(3, 3)
    await second.stop()
    third.report(a="Healthy", b="Healthy", c="Unhealthy")
    await node.offers(3, 2)
    await third.stop()
    await node.offers(1, 1)


@pytest.mark.release
async def test_a_container_starts_after_its_plugin_failed_and_stopped_during_allocate(node: DeviceHost) -> None:
    plugin = await node.add_plugin("a")
    plugin.failure = "the firmware is missing"
    await node.run("user")
    await node.waits("user", "failed in Allocate: rpc error: code = Internal desc = the firmware is missing")
    plugin.may_allocate.clear()
    failed_calls = len(plugin.calls)
    await eventually(lambda: len(plugin.calls) > failed_calls)
    plugin.end_watch()
    await node.waits("user", "is not running on this node")
    await node.add_plugin("a", socket="new.sock")
    assert await node.widgets("user") == "a"


@pytest.mark.release
async def test_a_plugin_registers_through_the_plugin_watcher(node: DeviceHost) -> None:
    node.plugins.append(plugin := Plugin("a"))
    await plugin.serve(socket := node.kubelet_dir / "plugins_registry/widget.sock")
    await node.offers(1, 1)
    socket.unlink()
    await node.offers(1, 0)


async def test_an_extended_resource_without_a_plugin_needs_no_device(node: DeviceHost) -> None:
    await node.run("user")
    assert "WIDGETS" not in dict((await node.spec("user")).env)


async def test_an_invalid_registration_is_refused_with_the_reason(node: DeviceHost) -> None:
    for arguments, reason in (
        (("w.sock", "cpu"), 'the resource name "cpu" is invalid'),
        (("w.sock", "kubernetes.io/gpu"), "is invalid"),
        (("w.sock", RESOURCE, "v1alpha"), "v1beta1 is required, but the plug-in offers v1alpha"),
        (("../w.sock",), "must be the name of a socket in"),
    ):
        with pytest.raises(grpc.aio.AioRpcError, match=reason):
            await register(node.kubelet_dir, *arguments)


@pytest.mark.release
async def test_a_second_agent_leaves_the_sockets_of_the_first_alone(
    node: DeviceHost, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    await node.add_plugin("a")
    other = Host(node.plane, tmp_path, "node-2")
    other.kubelet_dir = node.kubelet_dir
    await other.start()
    try:
        await eventually(lambda: "another kubelet or agent is serving" in caplog.text)
        assert (node.kubelet_dir / "device-plugins/widget.sock").exists()
    finally:
        await other.kill()
        mounts.unmount(other.data / "secrets")


async def test_the_pod_resources_api_lists_devices_by_container(node: DeviceHost) -> None:
    plugin = await node.add_plugin("a", "b", "c")
    plugin.report(a="Healthy", b="Healthy", c="Unhealthy")
    await node.offers(3, 2)
    await node.run("user", initContainers=[container("sidecar", 1, restartPolicy="Always")])
    await node.spec("user")
    async with open_channel(node.kubelet_dir / "pod-resources/kubelet.sock") as channel:
        stub = podresources_pb2_grpc.PodResourcesListerStub(channel)
        (pod,) = (await stub.List(podresources_pb2.ListRequest())).pods
        assert [(c.name, c.devices[0].resource_name, *c.devices[0].ids) for c in pod.containers] == [
            ("sidecar", RESOURCE, "b"),
            ("main", RESOURCE, "a"),
        ]
        assert (await stub.Get(podresources_pb2.GetRequest(name="user", namespace="default"))).pod == pod
        allocatable = (await stub.GetAllocatableResources(podresources_pb2.AllocatableRequest())).devices
        assert [(*device.ids, device.topology.nodes[0].id) for device in allocatable] == [("a", 1), ("b", 1)]
        with pytest.raises(grpc.aio.AioRpcError, match="pod other in namespace default not found"):
            await stub.Get(podresources_pb2.GetRequest(name="other", namespace="default"))
