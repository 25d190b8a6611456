"""The pool and the node balancer repair a status that was edited, but do not fight another controller over it."""

from __future__ import annotations

import asyncio

import pytest

from steersman.types import Service
from steersman_common.annotations import ANNOUNCED_BY
from steersman_common.foreign.values import METALLB_WEBHOOK
from steersman_common.network import nodebalancer
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_control.controllers.framework.statusconflicts import UNDONE_MAX, WINDOW_S
from steersman_control.controllers.network import loadbalancer
from tests.sim.controllers.balancers import BALANCERS, POOL, simulate

CLEARED = {"loadBalancer": {"ingress": None}}
WIPED = CLEARED | {"conditions": None}
FOREIGN = {"loadBalancer": {"ingress": [{"ip": "203.0.113.7"}]}}


def served(service: Service):
    """What nodes need in order to serve a Service."""
    is_marked = nodebalancer.condition_of(service) is not None
    return loadbalancer.addresses(service), service.metadata.annotations.get(ANNOUNCED_BY), is_marked


@BALANCERS
@pytest.mark.parametrize("status", [CLEARED, WIPED], ids=["address", "address and conditions"])
def test_a_controller_that_keeps_clearing_the_status_wins_and_is_reported_once(pool, status):
    async def test(cluster):
        assert loadbalancer.addresses(await cluster.create("web"))
        has_address = [bool(loadbalancer.addresses(await cluster.edit(status))) for _ in range(UNDONE_MAX + 2)]
        assert has_address == [True] * (UNDONE_MAX - 1) + [False] * 3
        before = await cluster.settled()
        assert ANNOUNCED_BY not in before.metadata.annotations
        await asyncio.sleep(2 * WINDOW_S)
        assert await cluster.edit(status) == before
        assert await cluster.reports() == 1

    simulate(pool, test)


def test_a_controller_that_keeps_removing_only_the_condition_is_reported():
    async def test(cluster):
        await cluster.create("web")
        for _ in range(UNDONE_MAX + 2):
            await cluster.edit({"conditions": None})
        assert await cluster.reports() == 1

    simulate("", test)


@BALANCERS
def test_a_new_leader_does_not_resume_the_fight(pool):
    async def test(cluster):
        await cluster.create("web")
        for _ in range(UNDONE_MAX):
            before = await cluster.edit(CLEARED)
        await cluster.change_leader(pool)
        assert await cluster.settled() == before
        assert not loadbalancer.addresses(before)
        assert await cluster.reports() == 1

    simulate(pool, test)


@pytest.mark.parametrize(
    "entry",
    [{"ip": "203.0.113.7"}, {"ip": "192.0.2.5", "ports": [{"port": 80, "protocol": "TCP"}]}],
    ids=["another address", "the same address with ports, as kube-vip writes it"],
)
def test_the_pool_does_not_fight_over_a_requested_address(entry):
    async def test(cluster):
        await cluster.create("web", loadBalancerIP="192.0.2.5")
        for _ in range(UNDONE_MAX):
            web = await cluster.edit({"loadBalancer": {"ingress": [entry]}})
        assert served(web) == ((entry["ip"],), None, False)
        assert await cluster.reports() == 1

    simulate(POOL, test)


@BALANCERS
@pytest.mark.parametrize("status", [CLEARED, WIPED, {"conditions": None}], ids=["address", "both", "conditions"])
def test_occasional_edits_never_cost_a_service_its_address(pool, status):
    """Neither a lower free address nor an older Service that waits for the same port changes the outcome."""

    async def test(cluster):
        await cluster.create("older", ports=[{"port": 81}])
        await cluster.create("deleted", ports=[{"port": 82}])
        before = served(await cluster.create("web"))
        assert before[0]
        await cluster.client.delete(Service, "deleted")
        await cluster.client.patch(Service, "older", {"spec": {"ports": [{"port": 80}]}})
        for _ in range(UNDONE_MAX + 1):
            assert served(await cluster.edit(status)) == before
            await asyncio.sleep(WINDOW_S * 0.6)
        await cluster.change_leader(pool)
        assert served(await cluster.edit(status)) == before
        assert await cluster.reports() == 0

    simulate(pool, test)


@BALANCERS
def test_replacing_and_restoring_a_service_is_no_conflict(pool):
    async def test(cluster):
        before = served(await cluster.create("web"))
        for _ in range(UNDONE_MAX + 1):
            saved = await cluster.client.get("services", "web")
            await cluster.other.update({**saved, "metadata": {"name": "web"}, "status": {}})
            assert served(await cluster.settled()) == before
            await cluster.client.delete(Service, "web")
            await cluster.other.create({**saved, "metadata": {"name": "web"}})
            assert served(await cluster.settled()) == before
        assert await cluster.reports() == 0

    simulate(pool, test)


def test_the_balancers_own_changes_are_no_conflict():
    async def test(cluster):
        before = served(await cluster.create("web"))
        for label in ["", None] * (UNDONE_MAX + 1):
            await cluster.client.patch("nodes", "node-1", {"metadata": {"labels": {EXCLUDED: label}}})
            web = await cluster.settled()
        assert served(web) == before

    simulate("", test)


@pytest.mark.parametrize("next_pool", [POOL, ""])
def test_nodes_stop_announcing_only_when_another_controller_has_written_the_address(next_pool):
    async def test(cluster):
        before = served(await cluster.create("web"))
        assert before == (("192.0.2.1",), "node-1", False)
        await cluster.change_leader(next_pool)
        assert served(await cluster.settled()) == before
        assert served(await cluster.edit(FOREIGN)) == (("203.0.113.7",), None, False)
        assert await cluster.reports() == 1

    simulate(POOL, test)


def test_an_address_that_metallb_adopts_is_not_announced_while_metallb_is_installed():
    async def test(cluster):
        before = served(await cluster.create("web"))
        annotations = {"metallb.io/ip-allocated-from-pool": "lan"}
        await cluster.other.patch(Service, "web", {"metadata": {"annotations": annotations}})
        assert served(await cluster.settled()) == before
        kind = "ValidatingWebhookConfiguration"
        await cluster.client.create(
            {"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": METALLB_WEBHOOK}}
        )
        assert served(await cluster.settled()) == (before[0], None, False)
        await cluster.client.delete(kind, METALLB_WEBHOOK)
        assert served(await cluster.settled()) == before

    simulate(POOL, test)


def test_another_class_is_not_announced_even_at_an_address_of_the_pool():
    async def test(cluster):
        await cluster.create("web", loadBalancerClass="example.com/other")
        web = await cluster.edit({"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}})
        assert served(web) == (("192.0.2.1",), None, False)

    simulate(POOL, test)
