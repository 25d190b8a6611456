"""Pods whose claims wait for existing volumes, and pods that compete for a volume."""

from __future__ import annotations

from typing import Any

from steersman_common.wellknown import NO_PROVISIONER
from tests.sim.controllers.volumes import claim, nodes, storage_class
from tests.support.objects import pod


def volume(name: str, node: str) -> dict[str, Any]:
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node]}]}
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1Gi"},
        "storageClassName": "local",
        "local": {"path": f"/mnt/{name}"},
        "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}},
    }
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}


def using(name: str, *claims: str, **spec: Any) -> dict[str, Any]:
    return pod(name, volumes=[{"name": one, "persistentVolumeClaim": {"claimName": one}} for one in claims], **spec)


async def bound_claims(world: Any) -> list[str]:
    claims = await world.client.list("persistentvolumeclaims", "default")
    return [one["metadata"]["name"] for one in claims if one["status"]["phase"] == "Bound"]


async def test_a_pod_takes_no_volume_on_a_node_that_has_too_few_for_it(world: Any) -> None:
    await nodes(world, "n1", "n2")
    await world.apply(storage_class(provisioner=NO_PROVISIONER), volume("one", "n1"), claim("a"), claim("b"))
    await world.apply(using("db", "a", "b"))
    await world.fixpoint()
    assert await bound_claims(world) == []
    await world.apply(volume("two", "n2"), volume("three", "n2"))
    await world.advance(12)
    assert [one.spec.node_name for one in world.ready()] == ["n2"]


async def test_pods_that_are_scheduled_together_do_not_split_the_volumes(world: Any) -> None:
    await nodes(world, "n1")
    await world.apply(storage_class(provisioner=NO_PROVISIONER), *(volume(name, "n1") for name in "xyz"))
    await world.apply(*(claim(name) for name in "abcd"))
    await world.fixpoint()
    await world.apply(using("first", "a", "b"), using("second", "c", "d"))
    await world.advance(12)
    assert [one.name for one in world.ready()] == ["first"]
    assert await bound_claims(world) == ["a", "b"]


async def test_a_more_important_pod_preempts_the_user_of_a_read_write_once_pod_volume(world: Any) -> None:
    await nodes(world, "n1", "n2")
    high = {"apiVersion": "scheduling.k8s.io/v1", "kind": "PriorityClass", "metadata": {"name": "high"}, "value": 1000}
    await world.apply(high, storage_class(), claim("a", accessModes=["ReadWriteOncePod"]), using("low", "a"))
    await world.fixpoint()
    assert [one.name for one in world.ready()] == ["low"]
    await world.apply(using("high", "a", priorityClassName="high"))
    await world.advance(12)
    assert [one.name for one in world.ready()] == ["high"]


async def test_an_event_says_why_a_claim_without_a_provisioner_is_pending(world: Any) -> None:
    await nodes(world, "n1")
    await world.apply(storage_class(provisioner=NO_PROVISIONER, volumeBindingMode="Immediate"), claim("a"))
    await world.fixpoint()
    (event,) = await world.client.list("events", "default", fields="involvedObject.name=a")
    assert (event["type"], event["reason"]) == ("Warning", "ProvisioningFailed")
    assert event["message"].startswith("no volume plugin matched name: kubernetes.io/no-provisioner")
    await world.apply(volume("one", "n1"))
    await world.fixpoint()
    assert await bound_claims(world) == ["a"]
