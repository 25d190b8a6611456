"""`steer cluster defaults`."""

from __future__ import annotations

from types import SimpleNamespace

import click
import pytest

from steersman.version import VERSION
from steersman_cli.commands.admin.defaults import DEFAULTS, review
from steersman_cli.doctor import cluster as doctor
from steersman_common.cluster.identity import CREATED_BY_VERSION
from steersman_common.volumes import trash
from tests.support.clusters import add_k3s_objects, bootstrapped
from tests.support.objects import pod


@pytest.fixture(autouse=True)
def current_member(monkeypatch):
    async def status(_client):
        return SimpleNamespace(version=VERSION)

    monkeypatch.setattr("steersman.AsyncClient.cluster_status", status)


async def settings(client):
    return (await client.get("namespaces", "kube-system"))["metadata"].get("annotations", {})


async def test_a_new_cluster_records_its_version_and_has_nothing_to_adopt():
    assert await review(await bootstrapped()) == {"createdByVersion": VERSION, "defaults": []}


async def test_adopting_every_default_gives_the_settings_of_a_new_cluster():
    old, new = await bootstrapped({}), await bootstrapped(balance_on_nodes=True)
    spec = {"type": "LoadBalancer", "ports": [{"port": 5432}]}
    await old.create({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "db"}, "spec": spec})
    forecasts = [effect for row in (await review(old))["defaults"] for effect in row["forecast"]]
    assert "service/db -n default can become reachable on the nodes at 5432/TCP" in forecasts
    assert await settings(old) == {}
    assert len(await old.list("storageclasses")) == 1
    await review(old, tuple(DEFAULTS))
    for client in (old, new):
        assert (await client.get("storageclasses", "local-path"))["parameters"] == {"size": "watched"}
    assert await settings(old) | {CREATED_BY_VERSION: VERSION} == await settings(new)
    assert await review(old) == {"createdByVersion": "", "defaults": []}


async def test_an_administrators_setting_is_kept():
    client = await bootstrapped({trash.PERIOD: "0"})
    with pytest.raises(click.ClickException, match="your own setting"):
        await review(client, tuple(DEFAULTS))
    assert await settings(client) == {trash.PERIOD: "0"}


async def test_a_default_is_not_adopted_while_an_agent_lacks_it():
    client = await bootstrapped({})
    status = {"nodeInfo": {"kubeletVersion": "v1.37.0+steersman.0.3.0"}}
    await client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "old"}, "status": status})
    with pytest.raises(click.ClickException, match="upgrade all members and agents"):
        await review(client, ("volume-trash",))


async def test_the_forecast_says_what_would_happen():
    client = await bootstrapped({})
    await add_k3s_objects(client)
    forecast = "\n".join((await review(client))["defaults"][0]["forecast"])
    assert "ingress/guarded -n kube-public: requests would be rejected" in forecast
    assert "service/lb -n default: it would lose its address 192.0.2.1, and get 192.0.2.9 only if" in forecast


async def test_doctor_warns_until_a_default_is_adopted_or_declined_and_the_forecast_names_routers():
    client = await bootstrapped({CREATED_BY_VERSION: "0.4.0", "steersman.io/default-image-quota": "100%"})
    await client.create({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}})
    for name, added in {"vpn": ["NET_ADMIN"], "web": ["CHOWN"]}.items():
        spec = {"containers": [{"name": "c", "image": "i", "securityContext": {"capabilities": {"add": added}}}]}
        await client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    fixes = str(await doctor._defaults(client))
    assert ("--adopt source-address-check" in fixes, "image-quota" in fixes) == (True, False)
    (row,) = (row for row in (await review(client, ("source-address-check",)))["defaults"] if row["adopted"])
    assert [effect.split()[0] for effect in row["forecast"]] == ["pod/vpn"]
    assert "source-address-check" not in str(await doctor._defaults(client))


async def test_the_forecast_names_the_pods_that_apparmor_would_restrict():
    client = await bootstrapped({CREATED_BY_VERSION: "0.4.0"})
    await client.create({"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "default"}})
    mounts = {"capabilities": {"add": ["SYS_ADMIN"]}}
    exempt = {"named": mounts | {"appArmorProfile": {"type": "Unconfined"}}, "root": mounts | {"privileged": True}}
    for name, context in {"fuse": mounts, "web": {}, **exempt}.items():
        spec = {"containers": [{"name": "c", "image": "i", "securityContext": context}]}
        await client.create({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec})
    metadata = {"name": "annotated", "annotations": {"container.apparmor.security.beta.kubernetes.io/c": "unconfined"}}
    spec = {"containers": [{"name": "c", "image": "i", "securityContext": mounts}]}
    await client.create({"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec})
    (row,) = (row for row in (await review(client))["defaults"] if row["name"] == "apparmor-profile")
    assert [effect.split()[0] for effect in row["forecast"]] == ["pod/fuse"]


async def test_the_forecast_names_the_workloads_whose_new_pods_would_wait():
    client = await bootstrapped({CREATED_BY_VERSION: "0.5.0"})
    for name, claims in {"train": [{"name": "gpu", "resourceClaimName": "gpu"}], "report": []}.items():
        pod = {"restartPolicy": "Never", "containers": [{"name": "c", "image": "i"}], "resourceClaims": claims}
        spec = {"schedule": "@daily", "jobTemplate": {"spec": {"template": {"spec": pod}}}}
        await client.create({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": name}, "spec": spec})
    (row,) = (row for row in (await review(client))["defaults"] if row["name"] == "wait-for-unsupported-features")
    assert [effect.partition(". ")[0] for effect in row["forecast"]] == [
        "cronjob/train -n default needs spec.resourceClaims"
    ]


async def test_the_forecast_names_strict_services_and_the_nodes_where_they_would_close():
    client = await bootstrapped({})
    await client.create({"apiVersion": "v1", "kind": "Node", "metadata": {"name": "pi"}})
    for mode in ("strict", "enabled"):
        metadata = {"name": mode, "labels": {"steersman.io/mesh": mode}}
        await client.create(
            {"apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": {"ports": [{"port": 80}]}}
        )
    (row,) = (row for row in (await review(client))["defaults"] if row["name"] == "strict-mesh-fails-closed")
    assert [effect.split()[0] for effect in row["forecast"]] == ["service/strict", "node/pi"]


async def test_the_scheduler_rules_forecast_names_labelled_volumes_and_pods_with_several_affinity_terms():
    client = await bootstrapped({})
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1"}, "csi": {"driver": "d", "volumeHandle": "h"}}
    for name, labels in (("zoned", {"topology.kubernetes.io/zone": "x"}), ("plain", {})):
        metadata = {"name": name, "labels": labels}
        await client.create({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": metadata, "spec": spec})
    for name, apps in (("one-term", "a"), ("two-terms", "ab")):
        terms = [{"topologyKey": "zone", "labelSelector": {"matchLabels": {"app": app}}} for app in apps]
        affinity = {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": terms}}
        await client.create(pod(name, affinity=affinity))
    (row,) = [row for row in (await review(client))["defaults"] if row["name"] == "kube-scheduler-rules"]
    assert [effect.split()[0] for effect in row["forecast"]] == ["pv/zoned", "pod/two-terms"]


async def test_the_mountable_secrets_forecast_names_pods_with_unlisted_secrets():
    client = await bootstrapped({})
    metadata = {"name": "app", "annotations": {"kubernetes.io/enforce-mountable-secrets": "true"}}
    await client.create(
        {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": metadata, "secrets": [{"name": "own"}]}
    )
    for name in ("own", "other"):
        await client.create(
            pod(name, serviceAccountName="app", volumes=[{"name": "v", "secret": {"secretName": name}}])
        )
    (row,) = [row for row in (await review(client))["defaults"] if row["name"] == "mountable-secrets"]
    assert [effect.split()[0] for effect in row["forecast"]] == ["pod/other"]


async def test_the_lost_nodes_forecast_names_the_pods_with_attached_volumes():
    client = await bootstrapped({})
    volume = {
        "capacity": {"storage": "1Gi"},
        "accessModes": ["ReadWriteOnce"],
        "csi": {"driver": "disks.example", "volumeHandle": "7"},
        "claimRef": {"namespace": "default", "name": "attached"},
    }
    await client.create({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "v"}, "spec": volume})
    spec = {"attacher": "disks.example", "nodeName": "node-1", "source": {"persistentVolumeName": "v"}}
    await client.create(
        {"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment", "metadata": {"name": "v"}, "spec": spec}
    )
    for name in ("attached", "local"):
        document = pod(name, nodeName="node-1", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": name}}])
        owner = {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "s", "controller": True}
        document["metadata"]["ownerReferences"] = [owner]
        await client.create(document)
    (row,) = [row for row in (await review(client))["defaults"] if row["name"] == "wait-for-lost-nodes"]
    (effect,) = row["forecast"]
    assert effect.startswith("pod/attached -n default has attached volumes, and would become Terminating")


async def test_the_lost_nodes_forecast_names_the_pods_that_would_wait():
    client = await bootstrapped({})
    template = {"metadata": {"labels": {"app": "web"}}, "spec": pod("web")["spec"]}
    controller = {"apiVersion": "v1", "kind": "ReplicationController", "metadata": {"name": "web"}}
    replicas = await client.create(controller | {"spec": {"template": template}})
    for kind, uid in (("ReplicationController", replicas["metadata"]["uid"]), ("StatefulSet", "s"), ("Job", "j")):
        document = pod(kind.lower())
        owner = {"apiVersion": "v1", "kind": kind, "name": "web", "uid": uid, "controller": True}
        document["metadata"]["ownerReferences"] = [owner]
        await client.create(document)
    chosen = pod("own-toleration", tolerations=[{"operator": "Exists"}])
    chosen["metadata"]["ownerReferences"] = [owner]
    await client.create(chosen)
    (row,) = [row for row in (await review(client))["defaults"] if row["name"] == "wait-for-lost-nodes"]
    assert [effect.split()[0] for effect in row["forecast"]] == ["pod/job", "pod/own-toleration"]
    assert ["would keep its toleration" in effect for effect in row["forecast"]] == [False, True]
