"""What an agent's certificate may do over the API: what its pods need, and not what others' do."""

from __future__ import annotations

from functools import partial
from typing import Any

import pytest

from steersman import ApiError
from steersman_common.images import namespaces
from steersman_control.api.authorization import Access
from steersman_control.api.authorization.node_authorizer import references
from steersman_control.ca.identity import AUTHENTICATED, NODES, Caller

AGENT = Caller("system:node:n1", frozenset((NODES, AUTHENTICATED)))
CLAIMED = {"claimRef": {"namespace": "default", "name": "data"}}
LEASES = "coordination.k8s.io"


async def _pod(api: Any, name: str, node: str, **spec: Any) -> None:
    containers = spec.pop("containers", [{"name": "c", "image": "i"}])
    body = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": {"containers": containers, **spec}}
    await api.client.create(body)
    if node:
        binding = {"apiVersion": "v1", "kind": "Binding", "metadata": {"name": name}, "target": {"name": node}}
        await api.client.batch([api.client.create_request(binding, "default", subresource="binding", name=name)])


def why(api: Any, verb: str, resource: str, name: str = "", group: str = "", **more: Any) -> str | None:
    access = Access(verb, group, resource, more.pop("namespace", "default"), name, **more)
    return api.context.authorizer.refusal(AGENT, access)


async def test_secrets_are_read_only_for_pods_bound_to_the_node(api):
    await _pod(api, "mine", "n1", volumes=[{"name": "v", "secret": {"secretName": "s1"}}])
    await _pod(api, "theirs", "n2", volumes=[{"name": "v", "secret": {"secretName": "s2"}}])
    await _pod(api, "waiting", "", volumes=[{"name": "v", "secret": {"secretName": "s3"}}])
    for verb in ("get", "list", "watch"):
        assert why(api, verb, "secrets", "s1") is None
    for name in ("s2", "s3", "s4"):
        assert why(api, "get", "secrets", name) == "no relationship found between node 'n1' and this object"
    assert why(api, "get", "secrets", "s1", namespace="elsewhere") is not None
    assert why(api, "list", "secrets") == "No Object name found"
    assert why(api, "delete", "secrets", "s1") == "can only read resources of this type"
    await api.client.delete("pods", "mine", "default", grace=0)
    assert why(api, "get", "secrets", "s1") is not None


async def test_the_rest_of_what_is_an_agents(api):
    await _pod(api, "mine", "n1")
    await _pod(api, "theirs", "n2")
    may = [
        ("get", "pods", "mine", "", {}),
        ("list", "pods", "", "", {"fields": (("spec.nodeName", "n1"),)}),
        ("get", "nodes", "n1", "", {"namespace": ""}),
        ("patch", "nodes", "n1", "", {"namespace": "", "subresource": "status"}),
        ("create", "serviceaccounts", "default", "", {"subresource": "token"}),
        ("get", "serviceaccounts", "default", "", {}),
        ("update", "leases", "n1", LEASES, {"namespace": "kube-node-lease"}),
        ("create", "events", "", "", {}),
        ("list", "services", "", "", {"namespace": ""}),
        ("create", "certificatesigningrequests", "", "certificates.k8s.io", {"namespace": ""}),
    ]
    may_not = [
        ("get", "pods", "theirs", "", {}),
        ("list", "pods", "", "", {}),
        ("list", "pods", "", "", {"fields": (("spec.nodeName", "n2"),)}),
        ("list", "nodes", "", "", {"namespace": ""}),
        ("get", "nodes", "n2", "", {"namespace": ""}),
        ("create", "serviceaccounts", "other", "", {"subresource": "token"}),
        ("get", "serviceaccounts", "other", "", {}),
        ("update", "leases", "n2", LEASES, {"namespace": "kube-node-lease"}),
        ("update", "leases", "n1", LEASES, {"namespace": "default"}),
        ("create", "deployments", "", "apps", {}),
        ("list", "namespaces", "", "", {"namespace": ""}),
    ]
    for verb, resource, name, group, more in may:
        assert why(api, verb, resource, name, group, **dict(more)) is None, (verb, resource, name)
    for verb, resource, name, group, more in may_not:
        assert why(api, verb, resource, name, group, **dict(more)) is not None, (verb, resource, name)


async def test_a_node_gets_only_its_own_volume_attachments(api):
    for node in ("n1", "n2"):
        spec = {"attacher": "example.com", "nodeName": node, "source": {"persistentVolumeName": "data"}}
        kind = {"apiVersion": "storage.k8s.io/v1", "kind": "VolumeAttachment"}
        await api.client.create({**kind, "metadata": {"name": f"on-{node}"}, "spec": spec})
    attachment = await api.client_of(AGENT).get("volumeattachments", "on-n1", "")
    assert attachment["spec"]["nodeName"] == "n1"
    for verb, name in (("get", "on-n2"), ("get", "absent"), ("list", ""), ("watch", "on-n1"), ("delete", "on-n1")):
        assert why(api, verb, "volumeattachments", name, "storage.k8s.io", namespace=""), (verb, name)


async def test_an_agent_reads_its_pods_through_the_handlers(api):
    await _pod(api, "mine", "n1")
    await _pod(api, "theirs", "n2")
    client = api.client_of(AGENT)
    assert [pod["metadata"]["name"] for pod in await client.list("pods", "", fields="spec.nodeName=n1")] == ["mine"]
    with pytest.raises(ApiError) as refused:
        await client.list("pods", "")
    assert "can only list/watch pods with spec.nodeName field selector" in refused.value.message


@pytest.mark.parametrize(
    ("spec", "named"),
    [
        ({"imagePullSecrets": [{"name": "a"}]}, {("secrets", "a")}),
        ({"serviceAccountName": "a"}, {("serviceaccounts", "a")}),
        ({"initContainers": [{"envFrom": [{"secretRef": {"name": "a"}}, {"configMapRef": {"name": "b"}}]}]},
         {("secrets", "a"), ("configmaps", "b")}),
        ({"containers": [{"env": [{"valueFrom": {"secretKeyRef": {"name": "a"}}},
                                  {"valueFrom": {"configMapKeyRef": {"name": "b"}}}]}]},
         {("secrets", "a"), ("configmaps", "b")}),
        ({"volumes": [{"projected": {"sources": [{"secret": {"name": "a"}}, {"configMap": {"name": "b"}}]}}]},
         {("secrets", "a"), ("configmaps", "b")}),
        ({"volumes": [{"persistentVolumeClaim": {"claimName": "a"}}, {"name": "e", "ephemeral": {}}]},
         {("persistentvolumeclaims", "a"), ("persistentvolumeclaims", "p-e")}),
        ({"volumes": [{"azureFile": {"secretName": "a"}}, {"csi": {"nodePublishSecretRef": {"name": "b"}}}]},
         {("secrets", "a"), ("secrets", "b")}),
    ],
)  # fmt: skip
def test_every_way_to_name_an_object_counts(spec, named):
    assert set(references({"metadata": {"name": "p"}, "spec": spec})) == named
    mirror = {"name": "p", "annotations": {"kubernetes.io/config.mirror": "x"}}
    assert set(references({"metadata": mirror, "spec": spec})) == set()


async def test_a_node_cannot_read_the_secrets_of_a_csi_controller(api):
    allowed = {"nodeStage": True, "nodePublish": True, "controllerPublish": False, "controllerExpand": False}
    csi = {f"{call}SecretRef": {"name": call.lower(), "namespace": "default"} for call in allowed}
    size = {"storage": "1Gi"}
    for kind, spec in (
        (
            "PersistentVolume",
            {"capacity": size, "csi": {"driver": "example.com", "volumeHandle": "h", **csi}, **CLAIMED},
        ),
        ("PersistentVolumeClaim", {"resources": {"requests": size}, "volumeName": "data"}),
    ):
        spec["accessModes"] = ["ReadWriteOnce"]
        await api.client.create({"apiVersion": "v1", "kind": kind, "metadata": {"name": "data"}, "spec": spec})
    await _pod(api, "mine", "n1", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
    assert {call: why(api, "get", "secrets", call.lower()) is None for call in allowed} == allowed


@pytest.mark.parametrize("verb", ["get", "post", "put", "patch", "delete"])
async def test_a_node_may_only_read_the_registry(api, verb):
    assert (why(api, verb, "", path="/v2/web/manifests/1") is None) == (verb == "get")


async def test_a_volumes_secret_is_readable_only_in_the_namespace_that_the_volume_names(api):
    csi = {"driver": "d", "volumeHandle": "h", "nodePublishSecretRef": {"namespace": "storage", "name": "key"}}
    for kind, spec in {
        "PersistentVolume": {"capacity": {"storage": "1Gi"}, "csi": csi, **CLAIMED},
        "PersistentVolumeClaim": {"resources": {"requests": {"storage": "1Gi"}}, "volumeName": "data"},
    }.items():
        spec["accessModes"] = ["ReadWriteOnce"]
        await api.client.create({"apiVersion": "v1", "kind": kind, "metadata": {"name": "data"}, "spec": spec})
    await _pod(api, "mine", "n1", volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}])
    assert why(api, "get", "secrets", "key", namespace="storage") is None
    assert why(api, "get", "secrets", "key", namespace="default") is not None


@pytest.mark.parametrize(
    ("verb", "target", "allowed"),
    [
        ("get", "persistentvolumeclaims/mine", True),
        ("get", "persistentvolumeclaims/theirs", False),
        ("delete", "persistentvolumeclaims/mine", False),
        ("patch", "persistentvolumeclaims/mine/status", True),
        ("patch", "persistentvolumeclaims/theirs/status", False),
        ("create", "persistentvolumeclaims/mine/status", False),
        ("get", "persistentvolumes/mine", True),
        ("get", "persistentvolumes/theirs", False),
        ("get", "persistentvolumes/mine/status", False),
        ("update", "csinodes.storage.k8s.io/n1", True),
        ("update", "csinodes.storage.k8s.io/n2", False),
        ("update", "csinodes.storage.k8s.io/n1/status", False),
        ("watch", "csinodes.storage.k8s.io/n1", False),
        ("watch", "pods/mine", True),
        ("watch", "pods/theirs", False),
        ("update", "serviceaccounts/default/token", False),
        ("create", "serviceaccounts/default", False),
        ("get", f"{namespaces.RESOURCE}.{namespaces.GROUP}/", True),
        ("create", f"{namespaces.RESOURCE}.{namespaces.GROUP}/", False),
    ],
)
async def test_an_agent_may_use_only_what_belongs_to_its_node(api, verb, target, allowed):
    await _pod_with_claim(api, "mine", "n1")
    await _pod_with_claim(api, "theirs", "n2")
    qualified, name, *subresource = target.split("/")
    resource, _, group = qualified.partition(".")
    assert (why(api, verb, resource, name, group, subresource="".join(subresource)) is None) is allowed


async def test_an_agent_reports_a_claims_capacity_but_not_its_phase(api):
    await _pod_with_claim(api, "mine", "n1")
    patch = partial(
        api.client_of(AGENT).patch, "persistentvolumeclaims", "mine", namespace="default", subresource="status"
    )
    assert (await patch({"status": {"capacity": {"storage": "2Gi"}}}))["status"]["capacity"] == {"storage": "2Gi"}
    with pytest.raises(ApiError, match="is not allowed to update fields other than"):
        await patch({"status": {"phase": "Lost"}})


async def _pod_with_claim(api: Any, name: str, node: str) -> None:
    volume = {
        "accessModes": ["ReadWriteOnce"],
        "capacity": {"storage": "1Gi"},
        "csi": {"driver": "d", "volumeHandle": name},
        "claimRef": {"namespace": "default", "name": name},
    }
    await api.client.create(
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": volume}
    )
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}, "volumeName": name}
    await api.client.create(
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}
    )
    await _pod(api, name, node, volumes=[{"name": "v", "persistentVolumeClaim": {"claimName": name}}])
