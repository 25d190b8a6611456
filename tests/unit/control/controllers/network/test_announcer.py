from __future__ import annotations

from typing import Any

from steersman._reconciliation.intents import Patch
from steersman.types import Service
from steersman_common.annotations import ANNOUNCED_BY
from steersman_control.controllers.network.announcer import SILENT_S, View, choose, reconcile
from steersman_control.controllers.nodes.nodelifecycle import heartbeat_period

NODES = {f"node-{number}": 0.5 for number in range(1, 6)}


def service(name: str, announcer: str = "") -> Service:
    annotations = {ANNOUNCED_BY: announcer} if announcer else {}
    return Service.from_dict({"metadata": {"name": name, "namespace": "default", "annotations": annotations}})


def view(*announcers: str, nodes: Any = NODES, **more: Any) -> View:
    services = tuple(service(f"s{number}", announcer) for number, announcer in enumerate(announcers))
    return View("192.0.2.1", services, nodes, **more)


def announcers(seen: View, now: Any) -> list[str]:
    return [
        one.patch["metadata"]["annotations"][ANNOUNCED_BY]
        for one in reconcile(seen, now).intents
        if isinstance(one, Patch)
    ]


def test_one_node_announces_an_address_for_all_its_services_and_keeps_it(now: Any) -> None:
    first, second = announcers(view("", ""), now)
    assert first == second
    assert announcers(view("node-3", "node-3"), now) == []
    assert announcers(view("node-3", ""), now) == ["node-3"]


def test_addresses_spread_over_the_nodes() -> None:
    seen = (View(f"192.0.2.{number}", (), NODES) for number in range(40))
    assert len({choose(one, "") for one in seen}) == len(NODES)


def test_a_silent_node_is_followed_by_another_as_soon_as_that_shows(now: Any) -> None:
    assert reconcile(view("node-3"), now).requeue_after == SILENT_S - 0.5 + 0.01
    (successor,) = announcers(view("node-3", nodes={**NODES, "node-3": SILENT_S}), now)
    assert successor != "node-3"


def test_an_address_stays_between_the_rare_heartbeats_of_a_large_cluster(now: Any) -> None:
    assert [heartbeat_period(*size) for size in ((3, 8), (1_000, 8), (1_000, 40), (3, 40))] == [1, 2, 10, 1]
    assert announcers(view("node-3", nodes={**NODES, "node-3": 9.0}, silent_s=10 * SILENT_S), now) == []


def test_nothing_moves_while_nobody_is_heard_from(now: Any) -> None:
    silent = dict.fromkeys(NODES, 9.0)
    assert announcers(view("node-3", nodes=silent), now) == []
    assert announcers(view("node-3", nodes={**silent, "node-1": 0.0}, deaf=True), now) == []


def test_local_traffic_goes_to_a_node_that_has_endpoints(now: Any) -> None:
    assert announcers(view("node-3", serving=(frozenset({"node-2"}),)), now) == ["node-2"]
    assert announcers(view("node-3", serving=(frozenset(),)), now) == []


def test_an_address_waits_for_a_silent_node_until_another_has_local_endpoints(now: Any) -> None:
    silent = {"nodes": {**NODES, "node-3": SILENT_S}, "last_serving": frozenset({"node-3"})}
    assert announcers(view("node-3", serving=(frozenset(),), **silent), now) == []
    assert announcers(view("node-3", serving=(frozenset({"node-2"}),), **silent), now) == ["node-2"]


def test_an_address_waits_for_an_agent_that_restarts_but_not_for_one_that_is_back(now: Any) -> None:
    restarting = {"restarting": frozenset({"node-3"}), "serving": (frozenset({"node-2"}),)}
    waiting = view("node-3", nodes={**NODES, "node-3": SILENT_S}, **restarting)
    assert (announcers(waiting, now), reconcile(waiting, now).requeue_after) == ([], SILENT_S)
    assert announcers(view("node-3", **restarting), now) == ["node-2"]
    unreported = view("node-3", last_serving=frozenset({"node-3"}), **restarting)
    assert announcers(unreported, now) == []


def test_a_node_that_has_yet_to_report_its_pod_keeps_the_address_and_is_checked_when_its_heartbeat_is_due(now):
    nodes = {**NODES, "node-3": 1.0}
    waiting = view("node-3", nodes=nodes, serving=(frozenset({"node-2"}),), last_serving=frozenset({"node-3"}))
    assert announcers(waiting, now) == []
    assert reconcile(waiting, now).requeue_after < SILENT_S
