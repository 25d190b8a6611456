"""NodeRestriction's refusals word for word, as Kubernetes has them, and the nearest writes that it accepts."""

import pytest

from steersman_control.admission import CREATE, DELETE, UPDATE, Request
from steersman_control.admission.noderestriction import admit
from steersman_control.ca.identity import Caller
from steersman_control.registry import REGISTRY
from tests.unit.control.admission.conftest import cluster, document

NODE = document("Node", "n1", {"uid": "1"})
TOKEN = {"volumes": [{"name": "token", "projected": {"sources": [{"serviceAccountToken": {}}]}}]}
MINE, THEIRS = (document("Pod", name, {"uid": "2"}, spec={"nodeName": name, **TOKEN}) for name in ("n1", "n2"))
CLAIM = document("PersistentVolumeClaim")
OWNER = {"apiVersion": "v1", "kind": "Node", "name": "n1", "uid": "1", "controller": True}
ROLES = {"labels": {"node-role.kubernetes.io/b": "", "node-role.kubernetes.io/a": ""}}
REPORT = {"capacity": {}, "conditions": [], "allocatedResources": {}, "allocatedResourceStatuses": {}}
N1 = 'node "n1"'


def refusal(operation, new, old=None, sub="", objects=(NODE, MINE, THEIRS)):
    resource = REGISTRY.find(kind=(new or old)["kind"])
    error = admit(Request(operation, resource, new, old, sub, Caller("system:node:n1")), cluster(*objects))
    return error.message.rpartition("is forbidden: ")[2] if error else ""


def changed(original, **metadata):
    return original | {"metadata": original["metadata"] | metadata}


def mirror(*owners, **spec):
    metadata = {"annotations": {"kubernetes.io/config.mirror": "x"}, "ownerReferences": list(owners)}
    return document("Pod", metadata=metadata, spec={"nodeName": "n1", **spec})


def token(**fields):
    bound = {"apiVersion": "v1", "kind": "Pod", "name": "n1", "uid": "2"} | fields
    return document("ServiceAccount", spec={"boundObjectRef": {key: value for key, value in bound.items() if value}})


@pytest.mark.parametrize(
    ("write", "message"),
    [
        ((CREATE, MINE, None, "eviction"), ""),
        ((CREATE, THEIRS, None, "eviction"), "node n1 can only evict pods with spec.nodeName set to itself"),
        ((UPDATE, MINE, THEIRS, "status"), f"{N1} can only update pod status for pods with spec.nodeName set to itself"),
        ((UPDATE, MINE, MINE), f'unexpected operation "UPDATE", {N1} can only create and delete mirror pods'),
        ((DELETE, None, document("Pod")), f"{N1} can only delete pods with spec.nodeName set to itself"),
        ((CREATE, mirror(OWNER, OWNER)), f"{N1} can only create pods with a single owner reference set to itself"),
        ((CREATE, mirror()), f"{N1} can only create pods with an owner reference set to itself"),
        ((CREATE, mirror(OWNER | {"uid": "9"})), "node n1 UID mismatch: expected 9 got 1"),
        ((CREATE, mirror(OWNER), None, "", ()), 'nodes "n1" not found'),
        ((CREATE, mirror(OWNER, volumes=[{"name": "v", "projected": {"sources": [{"downwardAPI": {}}]}}])), ""),
        ((CREATE, changed(NODE, **ROLES)),
         f"{N1} is not allowed to set the following labels: node-role.kubernetes.io/a, node-role.kubernetes.io/b"),
        ((UPDATE, NODE, changed(NODE, **ROLES)),
         "is not allowed to modify labels: node-role.kubernetes.io/a, node-role.kubernetes.io/b"),
        ((UPDATE, changed(NODE, **ROLES), changed(NODE, **ROLES)), ""),
        ((CREATE, changed(NODE, ownerReferences=[{}]) | {"spec": {"taints": [{}]}}), ""),
        ((UPDATE, NODE | {"spec": {"taints": []}}, NODE), ""),
        ((UPDATE, NODE | {"spec": {"configSource": {}}}, NODE | {"spec": {"configSource": {}}}), ""),
        ((UPDATE, CLAIM, CLAIM), "may only update PVC status"),
        ((CREATE, CLAIM, None, "status"), 'unexpected operation "CREATE"'),
        ((UPDATE, changed(CLAIM, resourceVersion="2", managedFields=[]) | {"status": REPORT}, CLAIM, "status"), ""),
        ((CREATE, document("CSINode", "n1")), ""),
        ((CREATE, document("CSINode", "n2")), "can only access CSINode with the same name as the requesting node"),
        ((CREATE, document("Lease", "n2", {"namespace": "kube-node-lease"})),
         "can only access node lease with the same name as the requesting node"),
        ((CREATE, token(), None, "token"), ""),
        ((CREATE, token(name="")), ""),
        ((CREATE, token(name=""), None, "token"), "node requested token not bound to a pod"),
        ((CREATE, token(uid=""), None, "token"), "node requested token with a pod binding without a uid"),
        ((CREATE, token(name="x"), None, "token"), 'pods "x" not found'),
        ((CREATE, token(name="n2"), None, "token"), "node requested token bound to a pod scheduled on a different node"),
        ((CREATE, token(uid="9"), None, "token"),
         ("the UID in the bound object reference (9) does not match the UID in record. The object might have been deleted "
          "and then recreated")),
    ],
)  # fmt: skip
def test_an_agents_write_gets_kubernetes_answer(write, message):
    assert refusal(*write) == message
