"""A valid example of every kind that the API stores."""

from __future__ import annotations

import base64
import datetime as dt
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.serialization import Encoding
from cryptography.x509.oid import NameOID

from steersman.clock import SystemClock
from tests.integration.conformance.conftest import Api, template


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
