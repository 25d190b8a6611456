"""Flags that delete objects on the way delete no more than the user asked for."""

import json
from pathlib import Path

import pytest

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_cli.framework import roundtrips
from steersman_common.changes import LAST_APPLIED
from tests.sim.undo.world import CLAIM, POD, definition, manifest, workload


def apply(steer, document, flags="", code=0):
    Path("object.json").write_text(json.dumps(document))
    return steer(f"apply -f object.json {flags}", code)


def claim(**metadata):
    return manifest("PersistentVolumeClaim", "data", metadata=metadata, spec=CLAIM)


@pytest.mark.parametrize("is_bound", [True, False])
def test_apply_recreates_a_claim_only_if_it_has_no_data(steer, cluster, namespace, is_bound):
    document = claim(annotations={"volume.kubernetes.io/selected-node": "node-1"} if is_bound else {})
    apply(steer, document)
    cluster.settle()
    uid = cluster.client.get("pvc", "data", namespace)["metadata"]["uid"]
    document["spec"]["accessModes"] = ["ReadWriteOncePod"]

    output = apply(steer, document, "--force", int(is_bound))

    assert ("steer delete" in output) == is_bound
    assert (cluster.client.get("pvc", "data", namespace)["metadata"]["uid"] == uid) == is_bound


def test_apply_keeps_the_objects_of_a_custom_kind(steer, cluster, namespace):
    document = definition()
    apply(steer, document)
    cluster.settle()
    cluster.client.create(manifest("example.com/v1/Db", "orders"), namespace=namespace)
    document["spec"]["scope"] = "Cluster"

    assert "spec.scope" in apply(steer, document, "--force", 1)
    assert cluster.client.get("dbs", "orders", namespace)


def test_apply_deletes_nothing_for_an_invalid_manifest(steer, cluster, namespace):
    apply(steer, workload("Deployment", "web", replicas=0))
    uid = cluster.client.get("deployments", "web", namespace)["metadata"]["uid"]

    assert "spec.replicas" in apply(steer, workload("Deployment", "web", replicas=-1), "--force", 1)
    assert cluster.client.get("deployments", "web", namespace)["metadata"]["uid"] == uid


def test_an_object_that_is_put_back_keeps_its_last_applied_manifest(steer, cluster, namespace):
    document = manifest("ConfigMap", "settings", immutable=True, data={"a": "1"})
    apply(steer, document)
    steer("label configmap settings not=applied")
    before = cluster.client.get("configmaps", "settings", namespace)["metadata"]["annotations"][LAST_APPLIED]
    transport = cluster.async_client.transport
    send = transport.unary

    async def refuse_the_new_object(service, method, request, **options):
        if method == "Create" and not request.options.dry_run and b'"new"' in request.object.json:
            raise ApiError("Forbidden", "exceeded quota")
        return await send(service, method, request, **options)

    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(transport, "unary", refuse_the_new_object)
        assert "put back" in apply(steer, document | {"data": {"a": "new"}}, "--force", 1)

    assert cluster.client.get("configmaps", "settings", namespace)["metadata"]["annotations"][LAST_APPLIED] == before


@pytest.mark.parametrize("flag", ["--disable-eviction", ""])
def test_drain_leaves_a_new_pod_of_the_same_name_on_another_node(steer, cluster, namespace, monkeypatch, flag):
    cluster.client.create(manifest("Pod", "db-0", spec=POD | {"nodeName": "node-2"}), namespace=namespace)
    list_objects = AsyncClient.list

    async def list_and_move(client, *arguments, **options):
        listed = await list_objects(client, *arguments, **options)
        await client.delete("pods", "db-0", namespace, grace=0)
        await client.create(manifest("Pod", "db-0", spec=POD | {"nodeName": "node-3"}), namespace=namespace)
        return listed

    with pytest.MonkeyPatch.context() as patches:
        patches.setattr(AsyncClient, "list", list_and_move)
        steer(f"drain node-2 --force --ignore-daemonsets {flag}")
    steer("uncordon node-2")

    assert "deletionTimestamp" not in cluster.client.get("pods", "db-0", namespace)["metadata"]


@pytest.mark.parametrize(("flags", "grace"), [("--grace-period 0", 1), ("--force", 0), ("--grace-period 5", 5)])
def test_run_removes_its_pod_immediately_only_with_force(steer, monkeypatch, flags, grace):
    graces = []
    send_alone = roundtrips.send_alone

    async def record(client, write, timeout):
        graces.append(write.grace_period_seconds)
        return await send_alone(client, write, timeout)

    async def exit_at_once(*_):
        return 0

    monkeypatch.setattr(roundtrips, "send_alone", record)
    monkeypatch.setattr("steersman_cli.commands.containers.run._attach_until_exit", exit_at_once)
    steer(f"run once --image app:1 --rm --attach --no-wait {flags}")
    assert graces == [grace]


def test_run_warns_about_deletion_flags_without_rm(steer):
    assert "--timeout has no effect without --rm" in steer("run once --image app:1 --timeout 5s")
    assert "no effect" not in steer("run twice --image app:1")
