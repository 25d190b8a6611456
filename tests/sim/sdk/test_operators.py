"""What an ordinary operator needs: conditions, failures in its status, objects of others, and the right plurals."""

import itertools
from typing import Any

import pytest

from steersman import ApiError
from steersman.controller import Context, controller, manifests
from steersman.models import ConfigMap, Deployment, Pod, Resource, Secret
from steersman.testing import simulated_cluster
from steersman_control.api.authorization import reconcile as roles
from steersman_control.api.authorization import reviews
from tests.sim.sdk.widgets import Widget, WidgetCluster, config_map, simulated, widget


def sized() -> Any:
    """Return a controller whose write is rejected for the size 0."""

    @controller("sized", Widget, owns=[ConfigMap], resync=5)
    def reconcile(obj: Widget, context: Context) -> None:
        context.apply(config_map("c" if obj.spec.size else "Not a name", a="b"))
        obj.status.note = "done"
        if obj.spec.size < 9:
            context.set_condition("Ready", None, "Checking")
            context.set_condition("Ready", obj.spec.size < 3, "Measured")

    return reconcile


async def conditions(world: WidgetCluster) -> dict[str, Any]:
    await world.pause(2)
    status = (await world.client.get(Widget, "w")).status.to_dict()
    return {entry["type"]: entry for entry in status.get("conditions", ())}


async def start(world: WidgetCluster, definition: Any, size: int = 1) -> None:
    await world.run(definition)
    await world.client.create(widget(size=size))
    await world.pause(1)


def deployment() -> Deployment:
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": "a"}]}}
    spec = {"replicas": 0, "selector": {"matchLabels": {"a": "b"}}, "template": template}
    return Deployment.from_dict({"metadata": {"name": "web"}, "spec": spec})


@simulated
async def test_a_conditions_transition_time_changes_only_with_its_status(world: WidgetCluster) -> None:
    """https://github.com/sky-uk/kfp-operator/issues/625"""
    await start(world, sized())
    first = (await conditions(world))["Ready"]
    await world.resize(2)
    assert (await conditions(world))["Ready"] == first | {"observedGeneration": 2}
    await world.resize(3)
    assert (await conditions(world))["Ready"]["lastTransitionTime"] > first["lastTransitionTime"]


@simulated
async def test_a_failure_withdraws_ready_until_a_call_succeeds(world: WidgetCluster) -> None:
    """https://github.com/zalando-incubator/kopf/issues/387"""
    await start(world, sized())
    await world.resize(0)
    failed = await conditions(world)
    assert {name: entry["status"] for name, entry in failed.items()} == {"Ready": "False", "sized/Reconciled": "False"}
    assert "Not a name" in failed["Ready"]["message"]
    await world.resize(9)
    assert {name: entry["status"] for name, entry in (await conditions(world)).items()} == {"Ready": "Unknown"}
    assert world.take_errors()


@simulated
async def test_errors_whose_text_varies_do_not_make_two_controllers_wake_each_other(world: WidgetCluster) -> None:
    calls = itertools.count()

    def fail(*_: Any) -> None:
        raise RuntimeError(f"request {min(next(calls), 200)} failed")

    await world.run(controller("one", Widget)(fail))
    await start(world, controller("two", Widget)(fail))
    reported = await conditions(world)
    await world.pause(60)
    assert await conditions(world) == reported
    assert 0 < world.take_errors().count("failed") < 100


@simulated
async def test_a_new_spec_that_breaks_a_sidecar_is_reported_and_does_not_remove_it(world: WidgetCluster) -> None:
    @controller("web", Widget, owns=[Deployment])
    def web(obj: Widget, context: Context) -> None:
        desired = deployment()
        desired.spec.template.spec.containers[0].name = f"c{obj.spec.size}"
        desired.spec.template.spec["volumes"] = [{"name": f"v{obj.spec.size}", "emptyDir": {}}]
        context.apply(desired)

    await start(world, web)
    sidecar = {"name": "sidecar", "image": "b", "volumeMounts": [{"name": "v1", "mountPath": "/v"}]}
    await world.client.patch(
        Deployment, "web", {"spec": {"template": {"spec": {"containers": [sidecar]}}}}, format="strategic"
    )
    await world.resize(2)
    assert "volumeMounts" in (await conditions(world))["web/Reconciled"]["message"]
    assert "sidecar" in str((await world.client.get(Deployment, "web")).spec)
    assert world.take_errors()


@simulated
async def test_a_failure_neither_changes_nor_fights_over_the_conditions_of_another_controller(
    world: WidgetCluster,
) -> None:
    calls = itertools.count()

    @controller("other", Widget)
    def other(obj: Widget, context: Context) -> None:
        assert next(calls) < 5
        assert not obj.status or obj.status["conditions"][0]["status"] == "True"
        obj.status["conditions"] = [{"type": "Ready", "status": "True"}]

    await start(world, other)
    await world.run(controller("failing", Widget)(lambda *_: 1 / 0))
    assert await conditions(world) == {"Ready": {"type": "Ready", "status": "True"}}
    assert "Assert" not in world.take_errors()


@pytest.mark.parametrize(
    ("note", "saved"), [(lambda error: error.reason, "Invalid"), (lambda _: 1 / 0, ""), (lambda _: 7, "")]
)
def test_the_error_is_reported_whatever_the_error_handler_does(note: Any, saved: str) -> None:
    """https://github.com/operator-framework/java-operator-sdk/issues/2751"""

    @simulated
    async def run(world: WidgetCluster) -> None:
        definition = sized()
        definition.on_error(lambda obj, _, error: setattr(obj.status, "note", note(error)))
        await start(world, definition, 0)
        assert "Not a name" in (await conditions(world))["sized/Reconciled"]["message"]
        assert (await world.client.get(Widget, "w")).status.note == saved
        assert world.take_errors().count("Not a name") > 5

    run()


@simulated
async def test_the_error_handler_works_with_a_definition_without_conditions(world: WidgetCluster) -> None:
    crd, definition = Widget.crd(), sized()
    del crd["spec"]["versions"][0]["schema"]["openAPIV3Schema"]["properties"]["status"]["properties"]["conditions"]
    await world.apply(crd)
    definition.on_error(lambda obj, *_: setattr(obj.status, "note", "failed"))
    await start(world, definition, 0)
    assert (await world.client.get(Widget, "w")).status.note == "failed"
    assert await world.events("StatusNotSaved")
    assert world.take_errors()


@simulated
async def test_an_owned_object_that_stays_terminating_is_reported(world: WidgetCluster) -> None:
    await start(world, sized())
    await world.client.patch(ConfigMap, "c", {"metadata": {"finalizers": ["example.com/hold"]}})
    await world.client.delete(ConfigMap, "c")
    await world.pause(60)
    assert "example.com/hold" in (await conditions(world))["Ready"]["message"]
    await world.client.patch(ConfigMap, "c", {"metadata": {"finalizers": None}})
    assert (await conditions(world))["Ready"]["status"] == "True"
    assert world.take_errors()


@simulated
async def test_patch_changes_another_object_once_and_does_not_own_it(world: WidgetCluster) -> None:
    calls = itertools.count()

    @controller("restarter", Widget, reads=[Deployment], permissions={Deployment: ["patch"]}, resync=1)
    def restarter(obj: Widget, context: Context) -> None:
        for target in context.list(Deployment):
            target.spec.template.metadata.annotations["size"] = str(obj.spec.size or next(calls))
            context.patch(target)

    await world.client.create(deployment())
    await start(world, restarter)
    await world.pause(3)
    assert len(await world.client.list("replicasets")) == 2
    assert not (await world.client.get(Deployment, "web")).metadata.owner_references
    await world.resize(0)
    await world.pause(0.1)
    assert "keeps changing Deployment web" in world.take_errors()


@simulated
async def test_an_owned_secret_is_written_once(world: WidgetCluster) -> None:
    """https://github.com/metacontroller/metacontroller/issues/472"""
    secret = Secret.from_dict({"metadata": {"name": "s"}, "stringData": {"a": "b"}})
    await start(world, controller("secrets", Widget, owns=[Secret], resync=1)(lambda _, context: context.apply(secret)))
    first = await world.client.get(Secret, "s")
    await world.pause(5)
    assert await world.client.get(Secret, "s") == first


class MongoDB(Resource, api_version="example.com/v1"):
    """Somebody else's kind: https://github.com/kubernetes/client-go/issues/1140"""


class Definition(Resource, api_version="example.com/v1", kind="MongoDB", plural="mongodb"):
    pass


databases = controller("databases", MongoDB, permissions={(Pod, "log"): ["get"]})(lambda *_: None)


@simulated
async def test_a_role_with_the_wrong_plural_is_explained(world: WidgetCluster) -> None:
    reviews.register(world.context.virtuals, world.context.authorizer)
    await roles.ensure(world.client)
    await world.apply(Definition.crd())
    with pytest.raises(ApiError, match='plural="mongodb"'):
        await (await world.run(databases)).task


def test_plurals_and_spellings_come_from_discovery() -> None:
    """https://github.com/kr8s-org/kr8s/issues/460 and 520"""
    with simulated_cluster(nodes=0, controllers=[sized()]) as cluster:
        cluster.client.apply(Definition.crd(), check=True)
        cluster.pause(1)
        documents = manifests(databases, image="i", namespace="default", client=cluster.client)
        for spelling in "MongoDB", "Mongodb.v1.example.com", "MongoDB.example", "CSIStorageCapacity":
            assert not cluster.client.list(spelling)
    resources = {rule["resources"][0] for document in documents for rule in document.get("rules", ())}
    assert resources == {"mongodb", "mongodb/status", "pods/log", "events", "leases"}
