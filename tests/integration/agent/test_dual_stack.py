"""A connected agent follows its cluster from IPv4 to dual stack."""

from __future__ import annotations

from steersman.types import Node, Pod
from steersman_common.network.ipfamilies import family_of
from steersman_control.member import bootstrap
from steersman_control.ranges.dualstack import Ipv6Ranges
from tests.support.patience import until


async def test_the_node_gains_a_range_and_only_new_pods_gain_an_address(plane, host):
    async def families(name: str) -> list[str]:
        pod = await plane.client.get(Pod, name, "default")
        return [family_of(entry.ip).name for entry in pod.status.pod_ips]

    async def run(name: str) -> list[str]:
        spec = {"nodeName": host.name, "containers": [{"name": "main", "image": "busybox"}]}
        metadata = {"name": name, "namespace": "default"}
        await plane.client.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
        return await until(lambda: families(name), "the pod has an address")

    assert await run("old") == ["IPv4"]
    await bootstrap.ensure_dual_stack(plane.store, Ipv6Ranges())
    await until(lambda: host.agent.parts.data_plane.network.facts.dual_stack, "the agent has its ranges")
    assert (await plane.client.get(Node, host.name)).spec.pod_cidrs == ("10.244.0.0/24", "fd00:10:244::/64")
    assert await run("new") == ["IPv4", "IPv6"]
    assert await families("old") == ["IPv4"]
