from __future__ import annotations

import asyncio
from types import SimpleNamespace

from steersman.types import EndpointSlice, Service
from steersman_common.process.cancellation import cancel_and_wait
from steersman_control.api.cluster.members import MemberAddresses
from steersman_control.member import apiaddress, bootstrap
from tests.support.clusters import new_cluster
from tests.support.patience import until


async def test_the_address_leads_to_the_reachable_members_also_under_a_leader_without_the_flag(monkeypatch):
    monkeypatch.setattr(apiaddress, "CHECK_PERIOD_S", 0.001)
    store, client = new_cluster()
    await bootstrap.ensure(client, "10.96.0.0/16", "10.96.0.10")
    reachable = {"1": True, "2": True, "3": True}
    announced = {name: MemberAddresses(f"10.0.0.{name}:7443", f"10.0.0.{name}:6443") for name in reachable}

    def status():
        return SimpleNamespace(members=[SimpleNamespace(name=name, reachable=up) for name, up in reachable.items()])

    async def lead(flag: str, expected: dict[str, bool]) -> None:
        async def is_published():
            slices = await client.list(EndpointSlice, "kube-system")
            endpoints = {piece.endpoints[0].addresses[0]: piece.endpoints[0].conditions.ready for piece in slices}
            service = endpoints == expected and await client.get(Service, "api-address", "kube-system")
            return service and [entry.ip for entry in service.status.load_balancer.ingress] == ["10.0.0.9"]

        task = asyncio.create_task(apiaddress.keep(client, store, SimpleNamespace(announced=announced), status, flag))
        await until(is_published)
        await cancel_and_wait(task)

    await lead("10.0.0.9", {"10.0.0.1": True, "10.0.0.2": True, "10.0.0.3": True})
    reachable["1"] = False
    del reachable["3"]
    await lead("", {"10.0.0.1": False, "10.0.0.2": True})
