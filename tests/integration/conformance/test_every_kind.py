"""Every kind that is stored goes through the same life: what conformance tests call its API operations.

create three → get → list, in the namespace and in all → watch → patch → update → status by patch and update → delete →
deletecollection; the watch has reported all of it.
"""

from __future__ import annotations

import asyncio
import base64
import datetime as dt
import json
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from steersman.clock import SystemClock
from tests.integration.conformance.conftest import APPLY, JSON_PATCH, STRATEGIC, TABLE, Api, template, unique
from tests.patience import PATIENCE_S


def signing_request() -> str:
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "jane")])
    made = (
        x509.CertificateSigningRequestBuilder()
        .subject_name(name)
        .sign(ec.generate_private_key(ec.SECP256R1()), SHA256())
    )
    return base64.b64encode(made.public_bytes(Encoding.PEM)).decode()


def root_certificate() -> str:
    name = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, "root")])
    key, now = ec.generate_private_key(ec.SECP256R1()), SystemClock().now()
    made = x509.CertificateBuilder(name, name, key.public_key(), 1, now, now + dt.timedelta(days=1))
    made = made.add_extension(x509.BasicConstraints(ca=True, path_length=None), critical=True)
    return made.sign(key, SHA256()).public_bytes(Encoding.PEM).decode()


SELECTOR = {"matchLabels": {"app": "x"}}
POD = template()["spec"]
RULES = [{"apiGroups": [""], "resources": ["pods"], "verbs": ["get"]}]
ROLE = {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": "view"}
DEVICES = {"devices": {"requests": [{"name": "r", "exactly": {"deviceClassName": "example.com"}}]}}
SUBJECTS = [{"kind": "User", "user": {"name": "x"}}]
HOOKS = [
    {
        "name": "a.example.com",
        "clientConfig": {"url": "https://127.0.0.1:1/"},
        "rules": [
            {"apiGroups": ["none.example.com"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["x"]}
        ],
        "sideEffects": "None",
        "admissionReviewVersions": ["v1"],
    }
]
MUTATION = {"patchType": "JSONPatch", "jsonPatch": {"expression": "[JSONPatch{op: 'remove', path: '/spec'}]"}}
POLICY = {
    "validations": [{"expression": "true"}],
    "matchConstraints": {
        "resourceRules": [
            {"apiGroups": ["none.example.com"], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["x"]}
        ]
    },
}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
VOLUME = {
    "capacity": {"storage": "1Gi"},
    "accessModes": ["ReadWriteOnce"],
    "hostPath": {"path": "/x"},
    "storageClassName": "none",
}
LIMITS = [{"type": "Container", "max": {"cpu": "2"}}]
INGRESS = {"defaultBackend": {"service": {"name": "a", "port": {"number": 80}}}}
TEMPLATE = template(app="x")
JOB = {"template": {"spec": {**POD, "restartPolicy": "Never"}}}
TARGET = {"apiVersion": "apps/v1", "kind": "Deployment", "name": "x"}

EXAMPLES: dict[tuple[str, str], dict[str, Any]] = {
    ("v1", "configmaps"): {"data": {"a": "b"}},
    ("v1", "endpoints"): {"subsets": [{"addresses": [{"ip": "10.0.0.24"}], "ports": [{"port": 80}]}]},
    ("v1", "limitranges"): {"spec": {"limits": LIMITS}},
    ("v1", "namespaces"): {},
    ("v1", "nodes"): {},
    ("v1", "persistentvolumeclaims"): {"spec": {**CLAIM, "storageClassName": "none"}},
    ("v1", "persistentvolumes"): {"spec": VOLUME},
    ("v1", "pods"): {"spec": {**POD, "terminationGracePeriodSeconds": 0}},
    ("v1", "podtemplates"): {"template": template()},
    ("v1", "replicationcontrollers"): {"spec": {"replicas": 0, "selector": {"app": "x"}, "template": TEMPLATE}},
    ("v1", "resourcequotas"): {"spec": {"hard": {"pods": "100"}}},
    ("v1", "secrets"): {"stringData": {"a": "b"}},
    ("v1", "serviceaccounts"): {"automountServiceAccountToken": False},
    ("v1", "services"): {"spec": {"ports": [{"port": 80}]}},
    ("admissionregistration.k8s.io/v1", "mutatingwebhookconfigurations"): {"webhooks": HOOKS},
    ("admissionregistration.k8s.io/v1", "validatingwebhookconfigurations"): {"webhooks": HOOKS},
    ("admissionregistration.k8s.io/v1", "mutatingadmissionpolicies"): {
        "spec": {"mutations": [MUTATION], "matchConstraints": POLICY["matchConstraints"]}
    },
    ("admissionregistration.k8s.io/v1", "mutatingadmissionpolicybindings"): {"spec": {"policyName": "absent"}},
    ("admissionregistration.k8s.io/v1", "validatingadmissionpolicies"): {"spec": POLICY},
    ("admissionregistration.k8s.io/v1", "validatingadmissionpolicybindings"): {
        "spec": {"policyName": "absent", "validationActions": ["Deny"]}
    },
    ("apps/v1", "controllerrevisions"): {"data": {"a": "b"}, "revision": 1},
    ("apps/v1", "daemonsets"): {"spec": {"selector": SELECTOR, "template": TEMPLATE}},
    ("apps/v1", "deployments"): {"spec": {"replicas": 0, "selector": SELECTOR, "template": TEMPLATE}},
    ("apps/v1", "replicasets"): {"spec": {"replicas": 0, "selector": SELECTOR, "template": TEMPLATE}},
    ("apps/v1", "statefulsets"): {
        "spec": {"replicas": 0, "serviceName": "x", "selector": SELECTOR, "template": TEMPLATE}
    },
    ("autoscaling/v1", "horizontalpodautoscalers"): {"spec": {"scaleTargetRef": TARGET, "maxReplicas": 3}},
    ("autoscaling/v2", "horizontalpodautoscalers"): {"spec": {"scaleTargetRef": TARGET, "maxReplicas": 3}},
    ("batch/v1", "jobs"): {"spec": {**JOB, "suspend": True}},
    ("batch/v1", "cronjobs"): {"spec": {"schedule": "* * * * *", "suspend": True, "jobTemplate": {"spec": JOB}}},
    ("certificates.k8s.io/v1", "certificatesigningrequests"): {
        "spec": {"request": "…", "signerName": "example.com/signer", "usages": ["digital signature"]}
    },
    ("certificates.k8s.io/v1", "clustertrustbundles"): {"spec": {"trustBundle": "…"}},
    ("coordination.k8s.io/v1", "leases"): {"spec": {"holderIdentity": "x", "leaseDurationSeconds": 30}},
    ("discovery.k8s.io/v1", "endpointslices"): {"addressType": "IPv4", "endpoints": [{"addresses": ["10.0.0.1"]}]},
    ("flowcontrol.apiserver.k8s.io/v1", "flowschemas"): {
        "spec": {
            "priorityLevelConfiguration": {"name": "x"},
            "rules": [{"subjects": SUBJECTS, "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}]}],
        }
    },
    ("flowcontrol.apiserver.k8s.io/v1", "prioritylevelconfigurations"): {
        "spec": {"type": "Limited", "limited": {"limitResponse": {"type": "Reject"}}}
    },
    ("networking.k8s.io/v1", "ipaddresses"): {"spec": {"parentRef": {"resource": "things", "name": "x"}}},
    ("networking.k8s.io/v1", "servicecidrs"): {"spec": {"cidrs": ["192.0.2.0/24"]}},
    ("networking.k8s.io/v1", "ingresses"): {"spec": INGRESS},
    ("networking.k8s.io/v1", "ingressclasses"): {"spec": {"controller": "example.com/controller"}},
    ("networking.k8s.io/v1", "networkpolicies"): {"spec": {"podSelector": {}}},
    ("node.k8s.io/v1", "runtimeclasses"): {"handler": "runc"},
    ("policy/v1", "poddisruptionbudgets"): {"spec": {"minAvailable": 1, "selector": SELECTOR}},
    ("rbac.authorization.k8s.io/v1", "roles"): {"rules": RULES},
    ("rbac.authorization.k8s.io/v1", "clusterroles"): {"rules": RULES},
    ("rbac.authorization.k8s.io/v1", "rolebindings"): {"roleRef": ROLE},
    ("rbac.authorization.k8s.io/v1", "clusterrolebindings"): {"roleRef": ROLE},
    ("resource.k8s.io/v1", "deviceclasses"): {"spec": {"selectors": [{"cel": {"expression": "false"}}]}},
    ("resource.k8s.io/v1", "devicetaintrules"): {"spec": {"taint": {"key": "a", "effect": "None"}}},
    ("resource.k8s.io/v1", "resourceclaims"): {"spec": DEVICES},
    ("resource.k8s.io/v1", "resourceclaimtemplates"): {"spec": {"spec": DEVICES}},
    ("resource.k8s.io/v1", "resourceslices"): {
        "spec": {
            "driver": "example.com",
            "nodeName": "none",
            "pool": {"name": "p", "generation": 1, "resourceSliceCount": 1},
        }
    },
    ("scheduling.k8s.io/v1", "priorityclasses"): {"value": 100},
    ("storage.k8s.io/v1", "csidrivers"): {"spec": {"attachRequired": False}},
    ("storage.k8s.io/v1", "csistoragecapacities"): {"storageClassName": "x", "capacity": "1Gi"},
    ("storage.k8s.io/v1", "csinodes"): {"spec": {"drivers": []}},
    ("storage.k8s.io/v1", "storageclasses"): {"provisioner": "example.com/none"},
    ("storage.k8s.io/v1", "volumeattachments"): {
        "spec": {"attacher": "example.com", "nodeName": "x", "source": {"persistentVolumeName": "x"}}
    },
    ("storage.k8s.io/v1", "volumeattributesclasses"): {"driverName": "example.com", "parameters": {"a": "b"}},
    ("storagemigration.k8s.io/v1", "storageversionmigrations"): {"spec": {"resource": {"resource": "configmaps"}}},
}
# Of these a status update leaves labels and annotations as they are; of a Deployment, the labels.
STATUS_ALONE = {
    "devicetaintrules",
    "flowschemas",
    "prioritylevelconfigurations",
    "resourceclaims",
    "servicecidrs",
    "storageversionmigrations",
    "validatingadmissionpolicies",
    "volumeattachments",
}
APART = {  # tested by themselves
    ("storage.steersman.io/v1", "trashedvolumes"),
    ("v1", "events"),
    ("events.k8s.io/v1", "events"),
    ("apiextensions.k8s.io/v1", "customresourcedefinitions"),
    ("apiregistration.k8s.io/v1", "apiservices"),
}


async def resources(api: Api) -> dict[tuple[str, str], dict[str, Any]]:
    """Every resource of Kubernetes' own that can be created and watched, by group version and plural."""
    found = {}
    versions = ["v1"]
    definitions = await api.get("/apis/apiextensions.k8s.io/v1/customresourcedefinitions")
    custom = {definition["spec"]["group"] for definition in definitions["items"]}
    for group in await api.groups():
        if group["name"] not in custom:
            versions += [version["groupVersion"] for version in group["versions"]]
    for version in versions:
        listed = await api.get(f"/{'api' if version == 'v1' else 'apis'}/{version}")
        assert listed["groupVersion"] == version
        subresources = {resource["name"] for resource in listed["resources"] if "/" in resource["name"]}
        for resource in listed["resources"]:
            if "/" not in resource["name"] and "watch" in resource["verbs"]:
                resource["status"] = f"{resource['name']}/status" in subresources
                found[(version, resource["name"])] = resource
    return found


def example_of(version: str, plural: str) -> dict[str, Any]:
    example = EXAMPLES[version, plural]
    if plural == "certificatesigningrequests":
        return {"spec": {**example["spec"], "request": signing_request()}}
    if plural == "clustertrustbundles":
        return {"spec": {"trustBundle": root_certificate()}}
    return example


def path_of(resource: dict[str, Any], namespace: str, version: str, plural: str) -> str:
    place = f"namespaces/{namespace}/" if resource["namespaced"] else ""
    return f"/{'api' if version == 'v1' else 'apis'}/{version}/{place}{plural}"


async def test_no_stored_kind_is_left_out(api: Api) -> None:
    assert set(await resources(api)) == set(EXAMPLES) | APART


@pytest.mark.parametrize(("version", "plural"), EXAMPLES, ids=lambda value: value.replace("/", "-"))
async def test_a_kind_goes_through_its_life(api: Api, namespace: str, version: str, plural: str) -> None:
    resource = (await resources(api))[version, plural]
    example = example_of(version, plural)
    root = f"/{'api' if version == 'v1' else 'apis'}/{version}"
    path = path_of(resource, namespace, version, plural)
    mark = unique("m")
    names = [unique(letter) for letter in "abc"]
    if plural == "ipaddresses":
        names = ["192.0.2.1", "192.0.2.2", "2001:db8::1"]
    seen: list[tuple[str, str]] = []
    revision = (await api.get(f"{path}?labelSelector=mark={mark}"))["metadata"]["resourceVersion"]
    async with api.rest.watch(f"{path}?watch=1&labelSelector=mark={mark}&resourceVersion={revision}") as watch:
        for name in names:
            metadata = {"name": name, "labels": {"mark": mark}}
            made = await api.post(
                path, {"apiVersion": version, "kind": resource["kind"], **example, "metadata": metadata}
            )
            assert made["kind"] == resource["kind"]
            assert made["apiVersion"] == version
            assert made["metadata"]["uid"]
            assert made["metadata"]["creationTimestamp"]
            assert made["metadata"]["managedFields"][0]["operation"] == "Update"
        first = f"{path}/{names[0]}"
        assert (await api.get(first))["metadata"]["name"] == names[0]
        for where in (path, f"{root}/{plural}"):
            found = await api.get(f"{where}?labelSelector=mark={mark}")
            assert [item["metadata"]["name"] for item in found["items"]] == sorted(names)
            assert found["kind"] == resource["kind"] + "List"
        table = await api.get(f"{path}?labelSelector=mark={mark}", Accept=TABLE)
        assert [row["cells"][0] for row in table["rows"]] == sorted(names)
        assert all(len(row["cells"]) == len(table["columnDefinitions"]) for row in table["rows"])
        patched = await api.patch(first, {"metadata": {"annotations": {"patched": "true"}}})
        assert patched["metadata"]["annotations"]["patched"] == "true"
        patched = await api.patch(first, {"metadata": {"labels": {"s": "m"}}}, STRATEGIC)
        assert patched["metadata"]["labels"].items() >= {"mark": mark, "s": "m"}.items()
        patched = await api.patch(first, [{"op": "replace", "path": "/metadata/labels/s", "value": "j"}], JSON_PATCH)
        assert patched["metadata"]["labels"]["s"] == "j"
        applied = {
            "apiVersion": version,
            "kind": resource["kind"],
            "metadata": {"name": names[0], "labels": {"o": "1"}},
        }
        await api.patch(f"{first}?fieldManager=tester", applied, APPLY)
        for _ in range(20):  # controllers write, too
            updated = await api.get(first)
            updated["metadata"]["annotations"]["updated"] = "true"
            answer = await api.rest.ask("PUT", first, updated)
            if answer.status != 409:
                break
        assert answer.status == 200, answer.body
        assert answer.json["metadata"]["annotations"] | {"updated": "true"} == answer.json["metadata"]["annotations"]
        if resource["status"]:
            await through_status(api, first, plural)
        await api.delete(f"{path}/{names[0]}?gracePeriodSeconds=0")
        if "deletecollection" in resource["verbs"]:
            gone = await api.delete(f"{path}?labelSelector=mark={mark}&gracePeriodSeconds=0")
            assert gone["kind"] == resource["kind"] + "List"
        else:
            for name in names[1:]:
                await api.delete(f"{path}/{name}")
        async with asyncio.timeout(PATIENCE_S):
            while sum(kind == "DELETED" for kind, _ in seen) < 3:
                seen.append(await watch.next_summary())
    assert (await api.get(f"{path}?labelSelector=mark={mark}"))["items"] == []
    for name in names:
        of_one = [kind for kind, seen_name in seen if seen_name == name]
        assert of_one[0] == "ADDED"
        assert of_one[-1] == "DELETED"
        assert set(of_one[1:-1]) <= {"MODIFIED"}
    assert ("MODIFIED", names[0]) in seen


async def through_status(api: Api, path: str, plural: str) -> None:
    """Read, patch and update what lies under `/status`; the rest stays as it is."""
    before = await api.get(f"{path}/status")
    assert before["metadata"]["name"] == path.rpartition("/")[2]
    assert "status" in before  # JSON patches name places below it
    marks = {"labels": {"by-status": "yes"}, "annotations": {"by-status": "yes"}}
    patched = await api.patch(f"{path}/status", {"metadata": marks})
    taken = {name for name in marks if "by-status" in patched["metadata"][name]}
    assert taken == (set() if plural in STATUS_ALONE else {"annotations"} if plural == "deployments" else set(marks))
    if plural in (
        "deployments",
        "replicasets",
        "daemonsets",
        "statefulsets",
        "replicationcontrollers",
        "services",
        "pods",
    ):
        condition = {"type": "StatusPatched", "status": "True", "reason": "E2E", "message": "Set by a test"}
        body = json.dumps({"status": {"conditions": [condition]}, "spec": {"template": None, "ports": None}})
        patched = await api.patch(f"{path}/status", json.loads(body))
        assert any(found["type"] == "StatusPatched" for found in patched["status"]["conditions"])
        assert {key: patched["spec"].get(key) for key in ("template", "ports", "containers")} == {
            key: before["spec"].get(key) for key in ("template", "ports", "containers")
        }
    for _ in range(20):
        newest = await api.get(f"{path}/status")
        newest["metadata"]["annotations"]["by-update"] = "yes"
        answer = await api.rest.ask("PUT", f"{path}/status", newest)
        if answer.status != 409:
            break
    assert answer.status == 200, answer.body
