"""The switches and the detection of add-ons, with the real API and controllers."""

from __future__ import annotations

import asyncio

import pytest

from steersman import AsyncClient
from steersman.clock import ManualClock
from steersman.types import Namespace, Service
from steersman_cli.doctor import addons as doctor
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.components import evidence, services, switches
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.local import LocalTransport
from steersman_control.api.simulations import Settings
from steersman_control.ca.identity import MASTERS, Caller
from steersman_control.controllers.manager import ControllerManager
from steersman_control.controllers.network import announcer, loadbalancer
from steersman_control.controllers.network.addresspool import parse_pool
from steersman_control.member import bootstrap
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.simulation.loop import SimulatedLoop
from tests.support import addons

POOL = "192.0.2.1-192.0.2.9"
BALANCERS = pytest.mark.parametrize("pool", [POOL, ""], ids=["pool", "nodes"])
SERVICELB = switches.CHOICES["servicelb"]


class Cluster:
    def __init__(self, clock: ManualClock, pool: str) -> None:
        self.plane = SimulatedCluster(clock=clock, settings=Settings())
        self.client = self.plane.client
        self.pool = parse_pool(pool)
        self.leader: list[asyncio.Task[None]] = []

    async def change_leader(self, disabled=()) -> None:
        await cancel_all(*self.leader)
        await bootstrap.ensure(self.client, "10.96.0.0/16", "", balance_on_nodes=not self.pool, disabled=disabled)
        options = [loadbalancer.Options(self.pool), announcer.Options(self.plane.nodes, self.pool)]
        controllers = ControllerManager(self.client, self.plane.clock, self.plane.entropy, options)
        self.leader = [asyncio.create_task(controllers.run()), asyncio.create_task(self.plane.nodes.keep_beating())]
        await asyncio.sleep(5)

    async def create(self, *documents) -> None:
        for document in documents:
            await self.client.create(document)
        await asyncio.sleep(3)

    async def delete(self, document) -> None:
        await self.client.delete(document["kind"], document["metadata"]["name"], document["metadata"].get("namespace"))
        await asyncio.sleep(60)

    async def annotate(self, annotations) -> None:
        await self.client.patch(Namespace, "kube-system", {"metadata": {"annotations": annotations}})
        await asyncio.sleep(3)

    async def served(self) -> set[str]:
        return {
            service.name
            for service in await self.client.list(Service, "default")
            if loadbalancer.addresses(service) or ANNOUNCED_BY in service.metadata.annotations
        }

    async def doctor(self) -> str:
        return "\n".join(f"{finding.message} {finding.fix}" for finding in await doctor.check(self.client))


def simulate(test, pool="", disabled=()) -> None:
    clock = ManualClock()
    loop = SimulatedLoop(clock)

    async def run() -> None:
        cluster = Cluster(clock, pool)
        try:
            await cluster.change_leader(disabled)
            await cluster.plane.nodes.add("node-1")
            status = {"addresses": [{"type": "InternalIP", "address": "198.51.100.1"}]}
            await cluster.client.patch("nodes", "node-1", {"status": status}, subresource="status")
            await test(cluster)
        finally:
            await cancel_all(*cluster.leader)

    try:
        loop.run_until_complete(run())
    finally:
        loop.close()


def own_class(name="own"):
    return addons.load_balancer(name, 99, loadBalancerClass=services.CLASS)


@BALANCERS
def test_disabled_balancer_serves_only_its_class_even_under_a_leader_without_the_flag(pool):
    async def test(cluster):
        await cluster.change_leader()
        await cluster.create(addons.load_balancer("plain", 80), own_class(), addons.ingress("site"))
        assert await cluster.served() == {"own"}
        assert (await cluster.client.get("Ingress", "site", "default"))["spec"]["ingressClassName"] == "steersman"

    simulate(test, pool, disabled=["servicelb"])


@BALANCERS
def test_switch_withdraws_and_returns_addresses_but_a_later_flag_does_not(pool):
    async def test(cluster):
        await cluster.create(addons.load_balancer("plain", 80), own_class())
        await cluster.change_leader(disabled=["servicelb"])
        assert await cluster.served() == {"plain", "own"}
        await cluster.annotate({SERVICELB: "disabled"})
        assert await cluster.served() == {"own"}
        await cluster.annotate({SERVICELB: "enabled"})
        assert await cluster.served() == {"plain", "own"}

    simulate(test, pool)


@BALANCERS
def test_metallb_stops_only_new_services_also_after_its_removal_and_a_restart(pool):
    async def test(cluster):
        await cluster.create(addons.load_balancer("old", 80))
        await cluster.create(addons.metallb_webhook(), addons.load_balancer("new", 81), own_class())
        assert await cluster.served() == {"old", "own"}
        assert "service/old -n default: the built-in load balancer still serves it" in await cluster.doctor()
        await cluster.delete(addons.metallb_webhook())
        await cluster.change_leader()
        await cluster.create(addons.load_balancer("later", 82))
        assert await cluster.served() == {"old", "own"}
        assert "steer cluster components --enable servicelb" in await cluster.doctor()

    simulate(test, pool)


@pytest.mark.parametrize("choice", [None, "enabled"])
def test_node_addresses_are_withdrawn_before_kube_vip_has_a_pod_on_a_node(choice):
    async def test(cluster):
        await cluster.annotate({SERVICELB: choice})
        ignored = addons.load_balancer("ignored", 81)
        ignored["metadata"]["annotations"] = {services.KUBE_VIP_IGNORE: "true"}
        await cluster.create(addons.load_balancer("plain", 80), ignored, own_class())
        await cluster.client.create(addons.kube_vip())
        await asyncio.sleep(0.05)
        assert await cluster.served() == {"ignored", "own"}
        await cluster.delete(addons.kube_vip())
        assert ("plain" in await cluster.served()) == (choice == "enabled")

    simulate(test)


@BALANCERS
def test_an_upgrade_that_recognizes_kube_vip_keeps_the_services_of_that_moment(pool, monkeypatch):
    async def test(cluster):
        with monkeypatch.context() as older_version:
            older_version.setattr(evidence, "kube_vip_may_claim", lambda _container: False)
            await cluster.create(addons.load_balancer("ignored", 80), addons.kube_vip())
            await cluster.create(addons.load_balancer("later", 81))
            annotations = {services.KUBE_VIP_IGNORE: "true"}
            await cluster.client.patch(Service, "ignored", {"metadata": {"annotations": annotations}}, "default")
            assert await cluster.served() == {"ignored", "later"}
        await cluster.change_leader()
        assert await cluster.served() == ({"ignored", "later"} if pool else {"ignored"})

    simulate(test, pool)


def test_service_mode_is_seen_in_the_template_before_a_pod_has_it():
    async def test(cluster):
        api_only = addons.kube_vip(svc_enable="false")
        api_only["spec"]["updateStrategy"] = {"type": "OnDelete"}
        api_only["spec"]["template"]["spec"]["tolerations"] = [{"operator": "Exists"}]
        await cluster.create(addons.load_balancer("plain", 80), api_only)
        assert await cluster.client.list("pods", "kube-system")
        assert await cluster.served() == {"plain"}
        await cluster.client.patch("DaemonSet", "add-on", {"spec": addons.kube_vip()["spec"]}, "kube-system")
        await asyncio.sleep(1)
        assert await cluster.served() == set()

    simulate(test)


@BALANCERS
@pytest.mark.parametrize("part", [addons.metallb_webhook(), addons.cluster_role("metallb-system:controller")])
def test_installing_metallb_warns_of_the_services_that_would_lose_their_address(pool, part):
    async def test(cluster):
        async def warnings():
            admin = AsyncClient(LocalTransport(cluster.plane.handlers, Caller("admin", frozenset([MASTERS]))))
            (result,) = await admin.apply(part, dry_run=True)
            return list(result.warnings)

        await cluster.create(own_class())
        assert await warnings() == []
        await cluster.create(addons.load_balancer("old", 80))
        (warning,) = await warnings()
        assert warning.startswith("MetalLB removes every address that is not in one of its pools")
        assert "default/old" in warning

    simulate(test, pool)
