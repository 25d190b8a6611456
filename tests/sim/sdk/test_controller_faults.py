"""Invariants of `steersman.controller` under crashes, failed requests, partitions and missing permissions."""

import asyncio
import itertools
import random
from contextvars import ContextVar
from typing import Any

import pytest

from steersman import ApiError
from steersman.controller import Context, controller, manifests
from steersman.controller._election import LeadershipLostError
from steersman.models import ConfigMap
from tests.sim.sdk.widgets import Replica, Widget, WidgetCluster, config_map, simulated, widget


class Application:
    """A controller that makes every kind of write, and registers each Widget in an external system."""

    def __init__(self) -> None:
        self.registered: set[str] = set()
        self.controller = controller("app", Widget, owns=[ConfigMap], workers=1)(self.reconcile)
        self.controller.finalizer(lambda obj, _: self.registered.discard(obj.uid))

    def reconcile(self, obj: Widget, context: Context) -> None:
        assert obj.metadata.finalizers
        self.registered.add(obj.uid)
        context.apply(config_map("first", **{f"k{obj.spec.size}": ""}))
        if obj.spec.size == 2:
            context.apply(config_map("second", a=""))
        else:
            context.delete(ConfigMap, "second")
        obj.metadata.labels["seen"] = "yes"
        obj.status.note = str(obj.spec.size)
        context.event("Reconciled", "done")


@pytest.mark.sample(1)
@pytest.mark.parametrize("kill", [True, False], ids=["killed", "error"])
@pytest.mark.parametrize("sent", [True, False], ids=["after", "before"])
def test_a_controller_that_fails_at_any_write_converges(kill: bool, sent: bool) -> None:
    async def fail_at(world: WidgetCluster, point: int) -> bool:
        app, writes = Application(), itertools.count()
        replica = await world.run(app.controller)

        async def intercept(method: str, send: Any) -> Any:
            if method != "Batch" or next(writes) != point:
                return await send()
            if sent:
                await send()
            if kill:
                replica.task.cancel()
                await asyncio.Future()
            raise ApiError("ServiceUnavailable", "injected")

        async def converge() -> None:
            nonlocal replica
            await world.pause(1)
            if replica.task.cancelled():
                replica = Replica(world, app.controller)
                await world.pause(17)

        replica.intercept = intercept
        await world.client.create(widget(size=2))
        for size, expected in (2, {"first": {"k2": ""}, "second": {"a": ""}}), (1, {"first": {"k1": ""}}):
            await world.resize(size)
            await converge()
            obj = await world.client.get(Widget, "w")
            assert await world.config_maps() == expected
            assert (obj.status.note, obj.metadata.labels, app.registered) == (str(size), {"seen": "yes"}, {obj.uid})
        await world.client.delete(Widget, "w")
        await converge()
        assert not any((await world.client.list(Widget), await world.config_maps(), app.registered))
        assert world.take_errors() in ("", "ApiError('injected')")
        replica.stop.set()
        await replica.task
        return next(writes) > point

    @simulated
    async def fail_at_each_write(world: WidgetCluster) -> None:
        point = 0
        while await fail_at(world, point):
            point += 1
        assert point == 12

    fail_at_each_write()


@simulated
async def test_two_replicas_never_act_at_the_same_time(world: WidgetCluster) -> None:
    rng, identity = random.Random(1), ContextVar[int]("replica")
    actors: list[int] = []
    replicas: list[Replica] = []

    @controller("busy", Widget)
    async def busy(obj: Widget, context: Context) -> None:
        for _ in range(8):
            actors.append(identity.get())
            await asyncio.sleep(0.5)
        context.requeue_after(0)

    async def slow(method: str, send: Any) -> Any:
        await asyncio.sleep(rng.random() / 2)
        response = await send()
        await asyncio.sleep(rng.random() / 2)
        return response

    async def lose_reply(method: str, send: Any) -> Any:
        response = await send()
        return response if method == "Get" else await asyncio.Future()

    async def refuse(method: str, send: Any) -> Any:
        raise ApiError("ServiceUnavailable", "injected")

    async def start() -> None:
        identity.set(len(replicas))
        replicas.append(await world.run(busy))
        replicas[-1].intercept = slow

    await world.client.create(widget())
    await start()
    await start()
    await world.pause(25)
    faults = ["kill", "stop", lose_reply, refuse, lambda *_: asyncio.Future()] * 2
    for fault in faults:
        await start()
        leader = replicas[actors[-1]]
        if fault == "kill":
            leader.task.cancel()
        elif fault == "stop":
            leader.stop.set()
        else:
            leader.intercept = fault
        await world.pause(11 if fault == "stop" else 35)
        assert replicas[actors[-1]] is not leader
        assert isinstance(fault, str) or isinstance(leader.task.exception(), LeadershipLostError)
    terms = [actor for actor, _ in itertools.groupby(actors)]
    assert len(terms) == len(set(terms)) == len(faults) + 1


@simulated
async def test_a_leader_that_was_frozen_writes_nothing(world: WidgetCluster) -> None:
    @controller("frozen", Widget)
    async def frozen(obj: Widget, context: Context) -> None:
        world.clock.advance(11)
        obj.status.note = "late"

    await world.client.create(widget())
    with pytest.raises(LeadershipLostError):
        await (await world.run(frozen)).task
    assert not (await world.client.get(Widget, "w")).status


@simulated
async def test_shutdown_finishes_running_calls_and_keeps_the_lease_if_one_hangs(world: WidgetCluster) -> None:
    @controller("slow", Widget)
    async def slow(obj: Widget, context: Context) -> None:
        await asyncio.sleep(obj.spec.size)
        obj.status.note = str(obj.spec.size)
        context.event("Done", obj.status.note)

    await world.client.create(widget())
    for seconds, hangs in (18, False), (100, True):
        await world.resize(seconds)
        replica = await world.run(slow)
        await world.pause(1)
        replica.stop.set()
        await world.pause(21)
        lease = await world.client.get("leases", "slow-controller", "kube-system")
        assert ("holderIdentity" in lease["spec"]) == bool(replica.task.exception()) == hangs
        assert [(await world.client.get(Widget, "w")).status.note] == await world.events("Done") == ["18"]


@pytest.mark.release
def test_each_generated_permission_is_needed_and_its_absence_is_reported() -> None:
    app = Application()
    documents = manifests(app.controller, image="", namespace="default")[:-1]

    @simulated
    async def expect_forbidden(world: WidgetCluster) -> None:
        await world.apply(*documents)
        replica = Replica(world, app.controller)
        await world.client.create(widget(size=2))
        await world.pause(0.1)
        await world.resize(1)
        await world.pause(0.1)
        report = str(replica.task.exception()) if replica.task.done() else world.take_errors()
        assert f'cannot {verb} resource "{rule["resources"][0]}"' in report

    for rule in [rule for document in documents for rule in document.get("rules", ())]:
        for index, verb in enumerate(rule["verbs"]):
            rule["verbs"][index] = "nothing"
            expect_forbidden()
            rule["verbs"][index] = verb
