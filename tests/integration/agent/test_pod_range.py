"""A node follows its Node to another pod range, as after the restore of a snapshot from before it rejoined."""

from __future__ import annotations

import ipaddress

import pytest

from steersman.types import Node
from steersman_control.store.interface import Put, Txn
from tests.support.patience import until

RESTORED_RANGE = "10.244.7.0/24"


async def restore_range(plane, host, *, restart_agent: bool = False) -> None:
    """Change the stored Node behind the API's back, while the control plane is down."""
    await plane.stop()
    if restart_agent:
        await host.kill()
    stored = await plane.store.get(f"/core/nodes/{host.name}")
    await plane.store.commit([Txn((Put(stored.key, stored.value.replace(b"10.244.0.0/24", RESTORED_RANGE.encode())),))])
    await plane.start()
    if restart_agent:
        await host.start()


@pytest.mark.parametrize("restart_agent", [False, True])
async def test_running_and_new_pods_get_addresses_of_the_new_range(plane, host, restart_agent):
    async def has_moved(name: str) -> bool:
        pod = await plane.ready(name)
        is_inside = pod and ipaddress.ip_address(pod.status.pod_ip) in ipaddress.ip_network(RESTORED_RANGE)
        return bool(is_inside) and host.network.attached.get(pod.uid) == pod.status.pod_ip

    async def restarts() -> int:
        return (await plane.pod("old")).status.container_statuses[0].restart_count

    async def is_node_ready() -> bool:
        return (await plane.client.get(Node, host.name)).ready

    old = await plane.run_pod("old")
    await until(lambda: plane.ready("old"), "the pod is ready")
    await restore_range(plane, host, restart_agent=restart_agent)
    await plane.run_pod("new")
    await until(lambda: has_moved("new"), "the new pod has an address of the range")
    await until(lambda: has_moved("old"), "the old pod has an address of the range")
    assert await until(restarts, "the old pod's container has restarted") == 1
    await until(is_node_ready, "the node is Ready")
    hosts = host.agent.parts.checkpoint.directory(old.uid) / "hosts"
    assert (await plane.pod("old")).status.pod_ip in hosts.read_text()


async def test_a_pod_that_never_restarts_fails_instead_of_running_twice(plane, host):
    async def reason() -> str:
        return (await plane.pod("once")).status.reason

    await plane.run_pod("once", restartPolicy="Never")
    await until(lambda: plane.ready("once"), "the pod is ready")
    await restore_range(plane, host)
    assert await until(reason, "the pod has failed") == "PodRangeChanged"
