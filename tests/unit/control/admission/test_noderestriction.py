"""NodeRestriction: what an agent may write, seen by content."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_common.nodes.nodelabels import may_label
from steersman_control.admission import CREATE, DELETE, UPDATE, Config, Request, View, noderestriction, validate
from steersman_control.admission import admit as admit_all
from steersman_control.admission.noderestriction import admit
from steersman_control.ca.identity import Caller
from steersman_control.registry import REGISTRY
from tests.support.objects import pod

AGENT = "system:node:n1"
NODE = {"metadata": {"name": "n1", "uid": "node-uid"}}
POD = {
    "metadata": {"name": "p", "namespace": "default", "uid": "pod-uid"},
    "spec": {"nodeName": "n1", "volumes": [{"name": "token", "projected": {"sources": [{"serviceAccountToken": {}}]}}]},
}


def _find(kind: str, _namespace: str, name: str) -> Any:
    return {("Node", "n1"): NODE, ("Pod", "p"): POD}.get((kind, name))


VIEW = View(find=_find)


def pod_on(node: str = "n1", labels: Any = None, **spec: Any) -> dict[str, Any]:
    return pod("p", namespace="default", node=node, labels=labels, **spec)


def mirror(owner: Any = None, **spec: Any) -> dict[str, Any]:
    found = pod_on(**spec)
    found["metadata"]["annotations"] = {"kubernetes.io/config.mirror": "x"}
    owner = {"apiVersion": "v1", "kind": "Node", "name": "n1", "uid": "node-uid", "controller": True, **(owner or {})}
    found["metadata"]["ownerReferences"] = [owner]
    return found


def node(name: str = "n1", labels: Any = None, **spec: Any) -> dict[str, Any]:
    return {"metadata": {"name": name, "labels": labels or {}}, "spec": spec}


def lease(name: str, namespace: str = "kube-node-lease") -> dict[str, Any]:
    return {"metadata": {"name": name, "namespace": namespace}, "spec": {}}


def token(**bound: str) -> dict[str, Any]:
    reference = {"apiVersion": "v1", "kind": "Pod", "name": "p", "uid": "pod-uid", **bound}
    return {"metadata": {"name": "default", "namespace": "default"}, "spec": {"boundObjectRef": reference}}


def write_of(kind: str, operation: str, document: Any, old: Any = None, sub: str = "", user: str = AGENT) -> Request:
    if operation == DELETE:
        document, old = None, document
    return Request(operation, REGISTRY.find(kind=kind), document, old, sub, Caller(user))


@pytest.mark.parametrize(
    "request_",
    [
        write_of("Pod", UPDATE, pod_on(), pod_on(), "status"),
        write_of("Pod", DELETE, pod_on()),
        write_of("Pod", CREATE, mirror()),
        write_of("Node", CREATE, node(labels={"kubernetes.io/hostname": "h", "example.com/rack": "3"})),
        write_of("Node", UPDATE, node(), node(), "status"),
        write_of("Lease", CREATE, lease("n1")),
        write_of("Event", CREATE, lease("e", "default")),
        write_of("ServiceAccount", CREATE, token(), None, "token"),
        write_of("Pod", UPDATE, pod_on("n2"), pod_on("n2"), user="alice"),
    ],
    ids=lambda one: f"{one.user} {one.operation} {one.resource.kind} {one.subresource}",
)
def test_a_node_writes_what_is_its_own(request_: Request) -> None:
    assert admit(request_, VIEW) is None


@pytest.mark.parametrize(
    ("request_", "why"),
    [
        (write_of("Pod", UPDATE, pod_on("n2"), pod_on("n2"), "status"),
         "only update pod status for pods with spec.nodeName set to itself"),
        (write_of("Pod", UPDATE, pod_on(labels={"a": "b"}), pod_on(), "status"), "cannot update labels through pod status"),
        (write_of("Pod", UPDATE, pod_on(), pod_on()), "can only create and delete mirror pods"),
        (write_of("Pod", DELETE, pod_on("n2")), "only delete pods with spec.nodeName set to itself"),
        (write_of("Pod", UPDATE, pod_on(), pod_on(), "ephemeralcontainers"), 'unexpected pod subresource "ephemeralcontainers"'),
        (write_of("Pod", CREATE, pod_on()), "can only create mirror pods"),
        (write_of("Pod", CREATE, mirror(node="n2")), "create pods with spec.nodeName set to itself"),
        (write_of("Pod", CREATE, mirror({"name": "n2"})), "owner reference set to itself"),
        (write_of("Pod", CREATE, mirror({"uid": "other"})), "UID mismatch"),
        (write_of("Pod", CREATE, mirror({"controller": False})), "controller owner reference"),
        (write_of("Pod", CREATE, mirror({"blockOwnerDeletion": True})), "blockOwnerDeletion"),
        (write_of("Pod", CREATE, mirror(serviceAccountName="a")), "reference a service account"),
        (write_of("Pod", CREATE, mirror(volumes=[{"name": "v", "secret": {"secretName": "s"}}])), "reference secrets"),
        (write_of("Pod", CREATE, mirror(volumes=[{"name": "v", "azureFile": {"secretName": "s"}}])), "reference secrets"),
        (write_of("Pod", CREATE, mirror(volumes=[{"name": "v", "configMap": {"name": "s"}}])), "reference configmaps"),
        (write_of("Node", UPDATE, node("n2"), node("n2")), 'not allowed to modify node "n2"'),
        (write_of("Node", DELETE, node()), "not allowed to delete itself"),
        (write_of("Node", UPDATE, node(taints=[]), node(taints=[{"key": "a"}])), "modify taints"),
        (write_of("Node", CREATE, node(labels={"node-role.kubernetes.io/master": ""})), "set the following labels"),
        (write_of("Node", UPDATE, node(labels={"node-restriction.kubernetes.io/a": "b"}), node()), "modify labels"),
        (write_of("Lease", UPDATE, lease("n2"), lease("n2")), "same name as the requesting node"),
        (write_of("Lease", UPDATE, lease("n1", "default"), lease("n1", "default")), '"kube-node-lease" system namespace'),
        (write_of("Pod", CREATE, {"metadata": {"name": "other", "namespace": "default"}}, None, "eviction"), "only evict pods"),
        (write_of("ServiceAccount", CREATE, token(kind="Secret"), None, "token"), "not bound to a pod"),
        (write_of("ServiceAccount", CREATE, token(uid=""), None, "token"), "without a uid"),
        (write_of("ServiceAccount", CREATE, token(uid="old"), None, "token"), "does not match the UID in record"),
        (write_of("ServiceAccount", CREATE, token(name="gone"), None, "token"), "not found"),
        (write_of("ServiceAccount", CREATE, token(), None, "token", user="system:node:n2"), "on a different node"),
    ],
)  # fmt: skip
def test_a_node_writes_nothing_else(request_: Request, why: str) -> None:
    refused = admit(request_, VIEW)
    assert refused is not None
    assert why in refused.message


def test_a_mirror_pod_passes_all_steps() -> None:
    view = View(NODE, find=_find, config=Config(service_accounts=True))
    write = write_of("Pod", CREATE, mirror())
    admit_all(write, view)
    validate(write, view)
    assert write.warnings == []
    assert write.document is not None
    assert "serviceAccountName" not in write.document["spec"]


def test_a_pod_changed_by_a_webhook_is_validated() -> None:
    labels = {"pod-security.kubernetes.io/enforce": "baseline"}
    view = View({"metadata": {"name": "default", "labels": labels}}, find=_find)
    changed = pod_on(containers=[{"name": "c", "securityContext": {"privileged": True}}])
    with pytest.raises(ApiError, match="violates PodSecurity"):
        validate(write_of("Pod", CREATE, changed, user="alice"), view)


@pytest.mark.parametrize(
    ("label", "allowed"),
    [
        ("plain", True),
        ("example.com/a", True),
        ("kubernetes.io/arch", True),
        ("topology.kubernetes.io/zone", True),
        ("kubelet.kubernetes.io/a", True),
        ("a.node.kubernetes.io/b", True),
        ("node-restriction.kubernetes.io/a", False),
        ("x.node-restriction.kubernetes.io/a", False),
        ("node-role.kubernetes.io/control-plane", False),
        ("k8s.io/a", False),
        ("a.k8s.io/b", False),
        ("mykubernetes.io/a", True),
    ],
)
def test_the_labels_of_kubernetes_are_not_an_agents_to_set(label: str, allowed: bool) -> None:
    assert may_label(label) is allowed


@pytest.mark.parametrize("subresource", ["", "status"])
def test_a_node_can_exclude_itself_from_load_balancers_but_cannot_undo_that(subresource: str) -> None:
    excluded = node(labels={"node.kubernetes.io/exclude-from-external-load-balancers": ""})
    assert admit(write_of("Node", UPDATE, excluded, node(), subresource), VIEW) is None
    assert "not allowed" in str(admit(write_of("Node", UPDATE, node(), excluded, subresource), VIEW))


def test_a_node_cannot_have_the_garbage_collector_delete_it() -> None:
    owned = node()
    owned["metadata"]["ownerReferences"] = [{"apiVersion": "v1", "kind": "Namespace", "name": "gone", "uid": "1"}]
    assert "ownerReferences" in str(admit(write_of("Node", UPDATE, owned, node()), VIEW))


@pytest.mark.parametrize(
    ("kind", "field", "value"),
    [
        ("Node", "ownerReferences", [{"apiVersion": "v1", "kind": "Namespace", "name": "gone", "uid": "1"}]),
        ("PersistentVolumeClaim", "ownerReferences", [{"apiVersion": "v1", "kind": "Pod", "name": "gone", "uid": "1"}]),
        ("PersistentVolumeClaim", "finalizers", ["example.com/hold"]),
        ("Pod", "finalizers", ["example.com/hold"]),
        ("Pod", "labels", {"app": "other"}),
    ],
)
def test_a_node_cannot_change_protected_metadata_through_a_status(kind: str, field: str, value: Any) -> None:
    old = node() if kind == "Node" else POD
    new = old | {"metadata": old["metadata"] | {field: value}}
    assert noderestriction.admit(write_of(kind, UPDATE, old, old, "status"), VIEW) is None
    assert noderestriction.admit(write_of(kind, UPDATE, new, old, "status"), VIEW) is not None


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        (write_of("CSINode", CREATE, node("n2")), "CSINode with the same name"),
        (write_of("PersistentVolumeClaim", UPDATE, POD, POD), "may only update PVC status"),
        (write_of("Node", UPDATE, node(configSource={}), node()), "configSource"),
        (write_of("Pod", UPDATE, POD | {"status": {"resourceClaimStatuses": [{}]}}, POD, "status"), "resource claim"),
        (
            write_of(
                "Pod", CREATE, mirror(volumes=[{"name": "v", "projected": {"sources": [{"serviceAccountToken": {}}]}}])
            ),
            "reference service account tokens",
        ),
    ],
)
def test_an_agent_cannot_claim_storage_devices_or_credentials(request_: Request, message: str) -> None:
    assert message in str(noderestriction.admit(request_, VIEW))
