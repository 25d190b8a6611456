"""How the states of workloads get into routes."""

from __future__ import annotations

import asyncio

import pytest

from steersman.clock import ManualClock
from steersman.types.proxy import ASLEEP, STOPPED, Backend, Route
from steersman_common.network.holding import HOLD_REQUESTS
from steersman_control.autoscale.waking import ServiceState, Waking
from steersman_control.ingress import workloadstates
from steersman_control.ingress.workloadstates import Hosts, WorkloadStates
from tests.support.patience import until
from tests.unit.control.ingress.cluster import NODE, NODE_ADDRESS, Agent, IngressCluster
from tests.unit.control.sessions.plane import running_plane

WEB = Backend(service="default/web")
HELD = {"http-80/a": (Route(name="a", backends=(WEB,), hold=30),)}
PLAIN = {"http-80/b": (Route(name="b", backends=(Backend(service="default/other"),)),)}


def waking_with(**states: str) -> Waking:
    """Return a `Waking` whose wake controller soon answers with the given states."""
    waking = Waking(ManualClock())
    waking.check_service = lambda service: asyncio.get_running_loop().call_soon(
        waking.set_state, service, ServiceState(states[service[1]])
    )
    return waking


async def test_routes_without_annotations_are_not_followed():
    waking = waking_with()
    assert await WorkloadStates(waking, print).fill(PLAIN) == PLAIN
    assert not waking.followed


async def test_first_routes_already_have_their_state():
    hosts = await WorkloadStates(waking_with(web=ASLEEP), print).fill(HELD)
    assert hosts["http-80/a"][0].workload == ASLEEP


async def test_routes_are_published_while_no_controllers_run(monkeypatch):
    monkeypatch.setattr(workloadstates, "FIRST_STATE_S", 0)
    assert await WorkloadStates(Waking(ManualClock()), print).fill(HELD) == HELD


async def test_new_state_publishes_only_the_hosts_that_need_one():
    waking = waking_with(web="")
    published: list[Hosts] = []
    states = WorkloadStates(waking, published.append)
    await states.fill(HELD | PLAIN)
    running = asyncio.create_task(states.run())
    waking.set_state(("default", "web"), ServiceState(STOPPED))
    await until(lambda: bool(published), "the state is published")
    running.cancel()
    assert {key: routes[0].workload for key, routes in published[0].items()} == {"http-80/a": STOPPED}


@pytest.mark.parametrize(
    ("second", "expected"),
    [
        (Backend(service="default/awake"), ""),
        (Backend(service="default/awake", weight=0), STOPPED),
        (Backend(service="default/asleep"), ASLEEP),
        (Backend(address="example.com:80"), ""),
    ],
)
async def test_route_is_stopped_only_if_all_its_backends_are(second, expected):
    states = WorkloadStates(waking_with(web=STOPPED, awake="", asleep=ASLEEP), print)
    hosts = await states.fill({"host": (Route(name="a", backends=(WEB, second), hold=30),)})
    assert hosts["host"][0].workload == expected


async def test_service_is_held_if_any_of_its_routes_holds():
    waking = waking_with(web="")
    monitored = {"http-80/m": (Route(name="m", backends=(WEB,), monitor_paths=("/up",)),)}
    states = WorkloadStates(waking, print)
    await states.fill(monitored)
    assert waking.followed == {("default", "web"): False}
    await states.fill(HELD | monitored)
    assert waking.followed == {("default", "web"): True}


async def test_agent_gets_only_the_held_host_when_its_workload_falls_asleep():
    async with running_plane() as plane:
        cluster = IngressCluster(plane)
        await plane.create("Namespace", "kube-system")
        await cluster.add_node(NODE, NODE_ADDRESS)
        await cluster.create_ingress("held", "held.example", annotations={HOLD_REQUESTS: "30s"})
        await cluster.create_ingress("plain", "plain.example")
        agent = Agent(plane)
        waking = waking_with(web="")
        cluster.start_controller(waking)
        try:
            await until(lambda: agent.routes("http-80", "held.example"), "the agent has the host")
            agent.take_changed_keys()
            waking.set_state(("default", "web"), ServiceState(ASLEEP))
            await until(lambda: agent.routes("http-80", "held.example")[0].workload == ASLEEP, "it is asleep")
        finally:
            await cluster.stop_controller()
        changed = {key.rpartition("/")[2] for key in agent.take_changed_keys() if key.startswith("Proxy")}
        assert changed == {"held.example"}
