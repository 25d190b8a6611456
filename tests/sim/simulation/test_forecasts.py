"""What `steer whatif` foretells is then what happens: on random clusters, something is tried on a copy, and then done."""

from __future__ import annotations

import random
import re
from collections import Counter
from collections.abc import Awaitable, Callable
from contextlib import closing
from typing import Any

import click
import pytest

from steersman import ApiError, AsyncClient
from steersman.clock import ManualClock
from steersman.document import Document
from steersman.simulation import Simulation as Copy
from steersman.v1 import simulation_pb2 as pb
from steersman_cli.commands.admin.drain import drain_node
from steersman_control.api.simulations import Start, chunks_of
from steersman_control.ca.identity import MASTERS, Caller
from steersman_control.simulation.cluster import TIME_DRIVEN_CONTROLLERS, SimulatedCluster
from steersman_control.simulation.forecast import forecast
from steersman_control.simulation.loop import SimulatedLoop
from steersman_control.simulation.session import Simulation
from steersman_storage.errors import OperationError
from tests.support import depth

ADMIN = Caller("admin", frozenset((MASTERS,)))
ROUNDING = 155  # the end of a pending pod's wait is a sum that rounds down
FREED_QUOTA = 654, 962  # several workloads wait for the same room
SEEDS = sorted({*depth.seeds(300), ROUNDING, *FREED_QUOTA})
SUFFIX = re.compile(r"-[bcdfghjklmnpqrstvwxz2456789]{5}\b")  # that a generated name ends with
QUOTA = re.compile(r"exceeded quota: \w+")
TIME = re.compile(r"\d{4}-\d\d-\d\dT[\d:.]+Z")

Kill = Callable[[str], Awaitable[None]]
Act = Callable[[AsyncClient, Kill], Awaitable[Any]]


def workload(dice: random.Random, name: str, image: str = "web:1") -> Document:
    kind = dice.choice(("Deployment", "Deployment", "StatefulSet", "DaemonSet"))
    labels = {"app": name}
    container = {"name": "c", "image": image, "resources": {"requests": {"cpu": f"{dice.choice((100, 400, 900))}m"}}}
    spec = {
        "selector": {"matchLabels": labels},
        "template": {"metadata": {"labels": labels}, "spec": {"containers": [container]}},
    }
    if kind != "DaemonSet":
        spec["replicas"] = dice.randrange(6)
    return {"apiVersion": "apps/v1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def quota(dice: random.Random) -> Document:
    hard = {"pods": str(dice.randrange(4, 16))}
    return {"apiVersion": "v1", "kind": "ResourceQuota", "metadata": {"name": "few"}, "spec": {"hard": hard}}


def budget(dice: random.Random, name: str) -> Document:
    spec = {"minAvailable": dice.randrange(4), "selector": {"matchLabels": {"app": name}}}
    return {"apiVersion": "policy/v1", "kind": "PodDisruptionBudget", "metadata": {"name": name}, "spec": spec}


def something(dice: random.Random, nodes: list[str], objects: list[Document]) -> tuple[str, Act]:
    """What to try, and how."""
    chosen, node = dice.choice(objects), dice.choice(nodes)
    kind, name = f"apps/v1/{chosen['kind']}", chosen["metadata"]["name"]
    wanted = quota(dice) if dice.random() < 0.3 else workload(dice, dice.choice((name, "new")), "web:2")
    replicas = dice.randrange(9)

    async def scale(client: AsyncClient, _: Kill) -> None:
        await client.patch(kind, name, {"spec": {"replicas": replicas}}, "default", subresource="scale")

    ways: dict[str, Act] = {
        f"apply {wanted['kind']} {wanted['metadata']['name']}": lambda client, _: client.apply(wanted),
        f"delete {name}": lambda client, _: client.delete(kind, name, "default"),
        f"drain {node}": lambda client, _: drain_node(client, node, timeout=400),
        f"kill {node}": lambda _, kill: kill(node),
    }
    if chosen["kind"] != "DaemonSet":
        ways[f"scale {name} to {replicas}"] = scale
    what = dice.choice(list(ways))
    return what, ways[what]


async def tried(act: Act, client: AsyncClient, kill: Kill) -> None:
    try:
        await act(client, kill)
    except (ApiError, click.ClickException, OperationError):
        pass  # what became of it counts


class Direct:
    """A stream to a simulation in the same process."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self.answer: Any = None

    async def send(self, request: Any) -> None:
        self.answer = await self.simulation.answer(request)

    async def receive(self) -> Any:
        return self.answer


def normalized(found: pb.Forecast) -> dict[str, Counter[Any]]:
    """A forecast without what is drawn by lot: names of pods, and the order of things."""

    def of(thing: Any) -> tuple[str, ...]:
        name = thing.workload or f"{thing.kind}/{SUFFIX.sub('-*', thing.name)}"
        return name, thing.node, SUFFIX.sub("-*", thing.reason)

    lists: dict[str, Counter[Any]] = {
        name: Counter(map(of, getattr(found, name))) for name in ("made", "removed", "pending", "unready")
    }
    lists["changed"] = Counter(
        (*of(one), *(TIME.sub("", f"{c.path}: {c.before} {c.after}") for c in one.changes)) for one in found.changed
    )
    lists["moved"] = Counter((of(move.old), of(move.new)) for move in found.moved)
    # Of refusals only the controllers', for the caller hears of the others; and who is refused by what, not in which
    # order and how often.
    refused = ((SUFFIX.sub("-*", one.name), QUOTA.search(one.reason)) for one in found.refused if one.kind != "Pod")
    lists["refused"] = Counter({(name, quota[0]): 1 for name, quota in refused if quota is not None})
    return lists


@pytest.mark.sample(2)
@pytest.mark.parametrize("seed", SEEDS)
def test_what_is_foretold_is_what_happens(seed: int, monkeypatch: pytest.MonkeyPatch) -> None:
    # A pod's UID decides between equally good nodes, and no forecast can know it.
    monkeypatch.setattr(
        "steersman_control.scheduler.decide._break_tie", lambda marks, tied, _: int(tied[marks[tied].argmin()])
    )
    dice = random.Random(seed)
    clock = ManualClock()
    loop = SimulatedLoop(clock)
    names = [f"node-{number}" for number in range(dice.randrange(2, 6))]
    objects = [workload(dice, f"app-{number}") for number in range(dice.randrange(1, 4))]
    others = [budget(dice, one["metadata"]["name"]) for one in objects if dice.random() < 0.3]
    others += [quota(dice)] if dice.random() < 0.3 else []

    async def made() -> SimulatedCluster:
        cluster = SimulatedCluster(seed, clock=clock, without=TIME_DRIVEN_CONTROLLERS)
        await cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})
        await cluster.start()
        for name in dice.sample(names, len(names)):
            await cluster.nodes.add(name, cpu=str(dice.randrange(1, 5)))
        await cluster.apply(*others, *objects)
        await cluster.settle()
        return cluster

    def present() -> dict[str, Any]:
        return {kv.key: kv for kv in real.store.present("").kvs}

    real = loop.run_until_complete(made())
    what, act = something(dice, names, objects)
    before = present()
    later_seed = f"{seed} later"  # the first seed would repeat the UIDs of existing pods

    # first on a copy …
    fork_clock = ManualClock(clock.now())
    fork = SimulatedLoop(fork_clock)

    async def predict() -> pb.Forecast:
        simulation = Simulation(Start(ADMIN, clock.now(), real.store.revision), fork_clock)
        await simulation.begin(chunks_of(list(before.values()), real.store.revision, clock.now()))
        simulation.cluster.entropy._random.seed(later_seed)
        copy = Copy(real.client, Direct(simulation))  # type: ignore[arg-type]
        await tried(act, copy.client, copy.kill_nodes)
        found = await copy.foretell()
        await simulation.cluster.stop()
        return found

    predicting = fork.run_until_complete(predict())

    # … then in truth
    async def happened() -> None:
        async def kill(node: str) -> None:
            real.nodes.alive.discard(node)

        real.entropy._random.seed(later_seed)
        await tried(act, real.client, kill)
        await real.settle()
        await real.stop()

    loop.run_until_complete(happened())
    truth = forecast(before, present(), real.context.registry, lambda *_: True)
    fork.close()
    loop.close()
    assert normalized(predicting) == normalized(truth), f"seed {seed}: {what}"


async def test_a_webhook_is_assumed_to_allow_and_the_assumption_is_reported() -> None:
    cluster = SimulatedCluster()
    hook = {
        "name": "check.example.com",
        "clientConfig": {"url": "https://127.0.0.1:1/check"},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "resources": ["namespaces"], "operations": ["CREATE"]}],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
    kind = {"apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration"}
    await cluster.client.create({**kind, "metadata": {"name": "check"}, "webhooks": [hook]})
    await cluster.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "team"}})
    (assumption,) = cluster.assumptions
    assert "/check allows every request" in assumption
    await cluster.stop()


@pytest.mark.sample(1)
@pytest.mark.parametrize(("replicas", "min_available", "moved"), [(2, 1, 2), (5, 4, 5), (5, 3, 5), (5, 5, 0)])
def test_a_drain_waits_for_a_budget_that_several_pods_share(replicas: int, min_available: int, moved: int) -> None:
    clock, dice = ManualClock(), random.Random(0)
    application, shared = workload(dice, "web") | {"kind": "Deployment"}, budget(dice, "web")
    application["spec"]["replicas"], shared["spec"]["minAvailable"] = replicas, min_available

    async def predict() -> pb.Forecast:
        real = SimulatedCluster(clock=clock, without=TIME_DRIVEN_CONTROLLERS)
        await real.client.create({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "default"}})
        await real.start()
        await real.nodes.add("old", cpu="8")
        await real.apply(application, shared)
        await real.settle(10)
        await real.nodes.add("new", cpu="8")
        await real.settle(10)
        await real.stop()
        simulation = Simulation(Start(ADMIN, clock.now(), real.store.revision), clock)
        await simulation.begin(chunks_of(list(real.state().values()), real.store.revision, clock.now()))
        copy = Copy(real.client, Direct(simulation))
        await tried(lambda client, _: drain_node(client, "old", timeout=0), copy.client, copy.kill_nodes)
        found = await copy.foretell()
        await simulation.cluster.stop()
        return found

    with closing(SimulatedLoop(clock)) as loop:
        found = loop.run_until_complete(predict())
    assert (len(found.moved), len(found.refused)) == (moved, replicas - moved)
