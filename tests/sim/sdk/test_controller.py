"""The behaviour of `steersman.controller` against the real API."""

import asyncio
import itertools
import sys
from typing import Any

import pytest

from steersman import ApiError
from steersman.controller import Context, controller
from steersman.models import ConfigMap, Deployment, Job, Namespace, PersistentVolumeClaim, Pod, Secret, Service
from tests.sim.sdk.widgets import Widget, WidgetCluster, config_map, namespace, simulated, widget


@controller("keys", Widget, owns=[ConfigMap])
def keys(obj: Widget, context: Context) -> None:
    if obj.spec.size:
        context.apply(config_map(obj.name, **{f"k{number}": "v" for number in range(obj.spec.size)}))
    else:
        context.delete(ConfigMap, obj.name)
    obj.status.note = str(obj.spec.size)


@simulated
async def test_a_controller_deletes_its_own_object(world: WidgetCluster) -> None:
    await expire(world, has_finalizer=False)


@simulated
async def test_a_finalizer_sees_the_status_of_the_call_that_deleted_its_object(world: WidgetCluster) -> None:
    await expire(world, has_finalizer=True)


async def expire(world: WidgetCluster, *, has_finalizer: bool) -> None:
    notes = []

    @controller("expiry", Widget, permissions={Widget: ["delete"]})
    def expiry(obj: Widget, context: Context) -> None:
        obj.status.note = f"size {obj.spec.size}"
        if not obj.spec.size:
            context.delete(Widget, obj.name)
            context.event("Expired", "it is empty")

    if has_finalizer:
        expiry.finalizer(lambda obj, _context: notes.append(obj.status.note))
    await world.run(expiry)
    await world.client.create(widget(size=1))
    await world.pause(1)
    assert len(await world.client.list(Widget)) == 1
    await world.resize(0)
    await world.pause(1)
    assert len(await world.client.list(Widget)) == 0
    assert notes == ["size 0"] * has_finalizer
    assert len(await world.events("Expired")) == 1


@simulated
async def test_an_object_that_changes_during_the_call_is_not_deleted(world: WidgetCluster) -> None:
    @controller("expiry", Widget, permissions={Widget: ["delete"]})
    async def expiry(obj: Widget, context: Context) -> None:
        if not obj.spec.size:
            await world.resize(1)
            context.delete(Widget, obj.name)

    await world.run(expiry)
    await world.client.create(widget(size=0))
    await world.pause(1)
    assert (await world.client.get(Widget, "w")).spec.size == 1


@simulated
async def test_apply_reverts_drift_removes_old_fields_and_keeps_those_of_others(world: WidgetCluster) -> None:
    await world.run(keys)
    await world.client.create(widget(size=2))
    await world.pause(1)
    await world.resize(1)
    await world.pause(1)
    assert await world.config_maps() == {"w": {"k0": "v"}}
    await world.client.patch(ConfigMap, "w", {"data": {"k0": "edited", "theirs": "x"}})
    await world.pause(1)
    assert await world.config_maps() == {"w": {"k0": "v", "theirs": "x"}}
    await world.client.delete(ConfigMap, "w")
    await world.pause(1)
    assert await world.config_maps() == {"w": {"k0": "v"}}


@simulated
async def test_a_field_that_is_none_keeps_the_value_of_another_manager(world: WidgetCluster) -> None:
    @controller("unscaled", Widget, owns=[Deployment])
    def unscaled(obj: Widget, context: Context) -> None:
        template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "a"}]}}
        spec = {"replicas": None, "selector": {"matchLabels": {"a": "b"}}, "template": template}
        context.apply(Deployment.from_dict({"metadata": {"name": "x"}, "spec": spec}))

    await world.run(unscaled)
    await world.client.create(widget())
    await world.pause(1)
    await world.client.patch(Deployment, "x", {"spec": {"replicas": 3}})
    await world.pause(1)
    assert (await world.client.get(Deployment, "x")).spec.replicas == 3


@simulated
async def test_an_object_that_takes_the_name_just_before_a_write_is_left_alone(world: WidgetCluster) -> None:
    replica = await world.run(keys)
    replica.lag_s = 0.1

    async def race(name: str, before: int, after: int, write: int) -> None:
        await world.client.create(widget(name, before))
        await world.pause(2)
        foreign: list[Any] = []
        writes = itertools.count()

        async def replace(method: str, send: Any) -> Any:
            if method == "Batch" and next(writes) == write:
                await world.client.batch([world.client.delete_request(ConfigMap, name)])
                foreign.append(await world.client.create(config_map(name, precious="data")))
            return await send()

        replica.intercept = replace
        await world.resize(after, name)
        await world.pause(2)
        assert f"ConfigMap default/{name} is not owned" in world.take_errors()
        assert (await world.client.get(Widget, name)).status.note == str(before)
        await world.client.delete(Widget, name)
        await world.pause(2)
        assert [await world.client.get(ConfigMap, name)] == foreign

    await race("create", before=0, after=1, write=0)
    await race("patch", before=1, after=2, write=0)
    await race("apply", before=1, after=2, write=1)
    await race("delete", before=1, after=0, write=0)


@simulated
async def test_two_controllers_of_one_kind_do_not_own_each_others_objects(world: WidgetCluster) -> None:
    @controller("pruner", Widget, owns=[ConfigMap])
    def pruner(obj: Widget, context: Context) -> None:
        assert not context.owned(ConfigMap)

    await world.run(keys)
    await world.run(pruner)
    await world.client.create(widget())
    await world.pause(1)
    assert await world.config_maps() == {"w": {"k0": "v"}}


@simulated
async def test_defaults_admission_and_immutable_fields_cause_no_rewrites(world: WidgetCluster) -> None:
    @controller("kinds", Widget, owns=[Deployment, Job, Pod, Service, Secret, PersistentVolumeClaim], resync=5)
    def kinds(obj: Widget, context: Context) -> None:
        pod = {"containers": [{"name": "c", "image": "a", "resources": {"limits": {"cpu": "0.1"}}}]}
        template = {"metadata": {"labels": {"a": "b"}}, "spec": pod}
        metadata = {"name": "x", "labels": {"size": str(obj.spec.size)}}
        for kind, spec in {
            Deployment: {"selector": {"matchLabels": {"a": "b"}}, "template": template},
            Job: {"template": {"spec": {**pod, "restartPolicy": "Never"}}},
            Service: {"type": "NodePort", "ports": [{"port": 80}]},
            PersistentVolumeClaim: {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}},
        }.items():
            context.apply(kind.from_dict({"metadata": metadata, "spec": spec}))
        bare = {"containers": [{"name": "c", "image": "a"}]}
        context.apply(Pod.from_dict({"metadata": {**metadata, "name": "bare"}, "spec": bare}))
        tolerant = {**pod, "tolerations": [{"key": "a", "operator": "Exists"}]}
        context.apply(Pod.from_dict({"metadata": {"name": "x"}, "spec": tolerant}))
        context.apply(Secret.from_dict({"metadata": metadata, "stringData": {f"k{obj.spec.size}": "v"}}))

    limits = {"limits": [{"type": "Container", "default": {"cpu": "1"}}]}
    await world.apply({"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "x"}, "spec": limits})
    await world.run(kinds)
    await world.client.create(widget())
    await world.pause(2)
    service = await world.client.get(Service, "x")
    await world.client.patch(Deployment, "x", {"spec": {"replicas": 2}})
    await world.resize(2)
    await world.pause(2)
    deployment = await world.client.get(Deployment, "x")
    await world.pause(12)
    assert await world.client.get(Deployment, "x") == deployment
    assert deployment.spec.replicas == 2
    assert len(await world.client.list("replicasets")) == 1
    assert (await world.client.get(Service, "x")).spec == service.spec
    assert list((await world.client.get(Secret, "x")).data) == ["k2"]


@simulated
async def test_each_call_sees_the_previous_calls_writes_although_the_watch_lags(world: WidgetCluster) -> None:
    """https://github.com/kubernetes-sigs/controller-runtime/issues/1464"""
    seen = []

    @controller("steps", Widget)
    def steps(obj: Widget, context: Context) -> None:
        seen.append(obj.status.note)
        if obj.status.note != "xxx":
            obj.status.note += "x"
            context.requeue_after(0)

    (await world.run(steps)).lag_s = 1
    await world.client.create(widget())
    await world.pause(15)
    assert seen == ["", "x", "xx", "xxx"]


@simulated
async def test_a_status_write_does_not_trigger_a_call_but_the_resync_does(world: WidgetCluster) -> None:
    """https://github.com/kubernetes-sigs/controller-runtime/issues/2831"""

    @controller("counter", Widget, resync=10)
    def counter(obj: Widget, context: Context) -> None:
        obj.status.note += "x"

    await world.run(counter)
    await world.client.create(widget())
    await world.pause(25)
    assert (await world.client.get(Widget, "w")).status.note == "xxx"


@simulated
async def test_a_controller_that_never_converges_is_reported_and_slowed_down(world: WidgetCluster) -> None:
    calls = itertools.count()

    @controller("restless", Widget, owns=[ConfigMap])
    def restless(obj: Widget, context: Context) -> None:
        context.apply(config_map("c", value=str(next(calls))))

    await world.run(restless)
    await world.client.create(widget())
    await world.pause(10)
    assert "keeps changing ConfigMap c" in world.take_errors()
    assert next(calls) < 70


@simulated
async def test_every_kind_of_failure_becomes_an_event_and_is_retried_with_back_off(world: WidgetCluster) -> None:
    async def cancelled(_: Context) -> None:
        raise asyncio.CancelledError

    faults: dict[str, Any] = {
        "division by zero": lambda _: 1 / 0,
        "StopIteration": lambda _: next(iter(())),
        "SystemExit": lambda _: sys.exit(),
        "CancelledError": cancelled,
        "returned a dict": lambda _: {},
        "add the kind to `reads`": lambda context: context.get(Secret, "s"),
        "add the kind to `owns`": lambda context: context.delete(Secret, "s"),
        "may not delete Widget": lambda context: context.delete(Widget, context._call.obj.name),
        "watches only namespace default": lambda context: context.get(ConfigMap, "c", "other"),
        "needs apiVersion, kind and metadata.name": lambda context: context.apply(ConfigMap()),
        "is invalid": lambda context: context.apply(config_map("Not A Name")),
    }

    @controller("faulty", Widget, owns=[ConfigMap], namespace="default")
    def faulty(obj: Widget, context: Context) -> Any:
        obj.status.note = "done"
        return list(faults.values())[obj.spec.size](context) if faults else None

    await world.run(faulty)
    for number in range(len(faults)):
        await world.client.create(widget(f"w{number}", number))
    await world.pause(0.5)
    events, errors = "\n".join(await world.events("ReconcileFailed")), world.take_errors()
    assert {text: (text in events, errors.count(text)) for text in faults} == dict.fromkeys(faults, (True, 7))
    assert {obj.status.note for obj in await world.client.list(Widget)} == {""}
    faults.clear()
    await world.pause(1)
    assert {obj.status.note for obj in await world.client.list(Widget)} == {"done"}


@simulated
async def test_the_servers_warnings_become_events(world: WidgetCluster) -> None:
    @controller("pods", Widget, owns=[Pod])
    def pods(obj: Widget, context: Context) -> None:
        context.apply(Pod.from_dict({"metadata": {"name": "x"}, "spec": {"containers": [{"name": "c", "image": "a"}]}}))

    labels = {"pod-security.kubernetes.io/warn": "restricted"}
    await world.client.patch(Namespace, "default", {"metadata": {"labels": labels}})
    await world.run(pods)
    await world.client.create(widget())
    await world.pause(1)
    assert "PodSecurity" in (await world.events("ApiWarning"))[0]


@simulated
async def test_a_slow_call_delays_no_other_object_and_overwrites_no_concurrent_change(world: WidgetCluster) -> None:
    calls = []

    @controller("slow", Widget)
    async def slow(obj: Widget, context: Context) -> None:
        calls.append(obj.name)
        if obj.spec.size == 1:
            await asyncio.sleep(65)
            obj.spec.size = 2

    await world.run(slow)
    await world.client.create(widget("edited"))
    await world.client.create(widget("recreated"))
    await world.pause(1)
    await world.resize(7, "edited")
    await world.client.delete(Widget, "recreated")
    await world.client.create(widget("recreated"))
    await world.client.create(widget("fast", 0))
    await world.pause(1)
    assert calls == ["edited", "recreated", "fast"]
    await world.pause(70)
    assert [obj.spec.size for obj in await world.client.list(Widget)] == [7, 0, 1]
    assert await world.events("ReconcileSlow")


@simulated
async def test_a_change_to_an_object_that_was_read_triggers_a_call(world: WidgetCluster) -> None:
    @controller("copies", Namespace, owns=[ConfigMap], reads=[Widget], labels="copy")
    def copies(obj: Namespace, context: Context) -> None:
        source = context.get(Widget, "w", "default")
        copy = config_map("c", size=str(source and source.spec.size), count=str(len(context.list(Widget, obj.name))))
        copy.metadata.namespace = obj.name
        context.apply(copy)
        context.event("Copied", obj.name)

    await world.run(copies)
    await world.client.patch(Namespace, "kube-system", {"metadata": {"labels": {"copy": ""}}})
    await world.pause(1)
    for place, count in ("default", "0"), ("kube-system", "1"):
        await world.client.create(widget(size=4), namespace=place)
        await world.pause(1)
        assert await world.config_maps() == {"c": {"size": "4", "count": count}}
    assert await world.events("Copied") == ["kube-system"]


def with_finalizer(finalize: Any, **options: Any) -> Any:
    definition = controller("keys", Widget, **options)(lambda *_: None)
    definition.finalizer(finalize)
    return definition


@simulated
async def test_an_object_stays_until_its_finalizer_succeeds_even_without_its_labels(world: WidgetCluster) -> None:
    """https://github.com/nolar/kopf/issues/640"""
    steps = [lambda _: 1 / 0, lambda context: context.requeue_after(5), lambda _: None]
    await world.run(with_finalizer(lambda _, context: steps.pop(0)(context), labels="a"))
    await world.client.create(widget(labels={"a": ""}))
    await world.pause(1)
    await world.client.patch(Widget, "w", {"metadata": {"labels": None}})
    await world.client.delete(Widget, "w")
    await world.pause(4)
    assert "division by zero" in world.take_errors()
    assert await world.client.list(Widget)
    await world.pause(2)
    assert not await world.client.list(Widget)


@simulated
async def test_other_finalizers_may_change_while_ours_runs(world: WidgetCluster) -> None:
    """https://github.com/nolar/kopf/pull/1236"""

    async def finalize(obj: Widget, context: Context) -> None:
        remaining = [name for name in obj.metadata.finalizers if name != "a.io/a"]
        await world.client.patch(Widget, "w", {"metadata": {"finalizers": remaining}}, format="merge")

    (await world.run(with_finalizer(finalize))).lag_s = 0.1
    await world.client.create(widget(finalizers=["a.io/a", "b.io/b"]))
    await world.pause(1)
    await world.client.delete(Widget, "w")
    await world.pause(2)
    assert (await world.client.get(Widget, "w")).metadata.finalizers == ["b.io/b"]


@simulated
async def test_a_deleted_namespace_stops_its_own_controller_but_not_a_cluster_wide_one(world: WidgetCluster) -> None:
    """https://github.com/nolar/kopf/issues/1088"""
    await world.apply(namespace("team"))
    replica = await world.run(with_finalizer(lambda *_: asyncio.sleep(30), namespace="team"))
    await world.client.create(widget(), namespace="team")
    await world.pause(1)
    await world.client.delete(Namespace, "team")
    with pytest.raises(ApiError, match="forbidden"):
        await replica.task
    await world.run(with_finalizer(lambda *_: asyncio.sleep(30)))
    await world.pause(60)
    assert "team" not in [obj.name for obj in await world.client.list(Namespace)]


@simulated
async def test_a_function_may_delete_its_own_object(world: WidgetCluster) -> None:
    """https://github.com/nolar/kopf/issues/560"""

    @controller("reaper", Widget, owns=[ConfigMap])
    async def reaper(obj: Widget, context: Context) -> None:
        await world.client.delete(Widget, obj.name)
        context.apply(config_map("c"))
        obj.status.note = "gone"

    await world.run(reaper)
    await world.client.create(widget())
    await world.pause(5)
    assert not await world.config_maps()


@simulated
async def test_the_finalizer_of_an_earlier_version_is_removed_with_a_warning(world: WidgetCluster) -> None:
    await world.client.create(widget(finalizers=["controller.steersman.io/keys"]))
    await world.client.delete(Widget, "w")
    await world.run(keys)
    await world.pause(1)
    assert not await world.client.list(Widget)
    assert await world.events("FinalizerSkipped")


@simulated
async def test_a_recreated_definition_does_not_leave_the_controller_deaf(world: WidgetCluster) -> None:
    replica = await world.run(keys)
    await world.pause(1)
    await world.client.delete("customresourcedefinitions", "widgets.example.com", "")
    await world.pause(3)
    await world.apply(Widget.crd())
    await world.pause(3)
    await world.client.create(widget())
    await world.pause(3)
    assert not replica.task.done()
    assert await world.config_maps()


@simulated
async def test_a_missing_definition_stops_the_controller(world: WidgetCluster) -> None:
    await world.client.delete("customresourcedefinitions", "widgets.example.com", "")
    await world.pause(3)
    with pytest.raises(ApiError, match="apply its CustomResourceDefinition"):
        await (await world.run(keys)).task
