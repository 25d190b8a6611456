"""One node announces all the load balancer addresses that dual-stack Services connect."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from steersman.clock import ManualClock
from steersman_common.annotations import ANNOUNCED_BY
from steersman_control.api.simulations import Settings
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.simulation.loop import SimulatedLoop

SHARED_IPV6 = "2001:db8::1"
NAMES = ("a", "b", "c", "d")


async def announcers(cluster: SimulatedCluster) -> set[str]:
    await cluster.settle()
    services = await cluster.client.list("services", "default", labels="shared")
    return {service["metadata"]["annotations"][ANNOUNCED_BY] for service in services}


async def exclude(cluster: SimulatedCluster, node: str) -> None:
    labels = {"node.kubernetes.io/exclude-from-external-load-balancers": ""}
    await cluster.client.patch("nodes", node, {"metadata": {"labels": labels}})


def with_shared_address(test: Callable[[SimulatedCluster], Awaitable[None]]) -> None:
    """Run a test with Services that have their own IPv4 addresses, and the same IPv6 address."""
    clock = ManualClock()
    loop = SimulatedLoop(clock)

    async def run() -> None:
        settings = Settings(load_balancer_addresses="192.0.2.1-192.0.2.9,2001:db8::1-2001:db8::9")
        cluster = SimulatedCluster(clock=clock, settings=settings, without=("service-lb-controller",))
        await cluster.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})
        await cluster.start()
        try:
            for number in range(5):
                await cluster.nodes.add(f"node-{number}")
                addresses = [{"type": "InternalIP", "address": f"198.51.100.{number + 1}"}]
                await cluster.client.patch(
                    "nodes", f"node-{number}", {"status": {"addresses": addresses}}, subresource="status"
                )
            for number, name in enumerate(NAMES, 1):
                metadata = {"name": name, "namespace": "default", "labels": {"shared": ""}}
                spec = {"type": "LoadBalancer", "ports": [{"port": number}]}
                await cluster.apply({"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec})
                status = {"loadBalancer": {"ingress": [{"ip": f"192.0.2.{number}"}, {"ip": SHARED_IPV6}]}}
                await cluster.client.patch("services", name, {"status": status}, "default", subresource="status")
            await test(cluster)
        finally:
            await cluster.stop()

    try:
        loop.run_until_complete(run())
    finally:
        loop.close()


def test_services_that_share_only_their_ipv6_address_have_one_announcer() -> None:
    async def test(cluster: SimulatedCluster) -> None:
        assert len(await announcers(cluster)) == 1

    with_shared_address(test)


def test_the_group_moves_together_after_its_first_address_is_released() -> None:
    async def test(cluster: SimulatedCluster) -> None:
        (before,) = await announcers(cluster)
        await cluster.client.delete("services", NAMES[0], "default")
        await exclude(cluster, before)
        (after,) = await announcers(cluster)
        assert after != before

    with_shared_address(test)
