"""The scheduler's bindings pass through admission."""

from __future__ import annotations

from tests.integration.conformance.conftest import unique, unstarted_pod

ADMISSION = "/apis/admissionregistration.k8s.io/v1"


async def test_a_pod_whose_binding_is_denied_gets_an_event(api, namespace):
    name = unique("denied")
    metadata = {"name": name, "labels": {"only": name}}
    rule = {"operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods/binding"]}
    validation = {"expression": f"object.target.name != '{name}'", "message": "not on this node"}
    policy = {"matchConstraints": {"resourceRules": [rule]}, "validations": [validation]}
    await api.post(f"{ADMISSION}/validatingadmissionpolicies", {"metadata": metadata, "spec": policy})
    binding = {"policyName": name, "validationActions": ["Deny"]}
    await api.post(f"{ADMISSION}/validatingadmissionpolicybindings", {"metadata": metadata, "spec": binding})
    await api.post("/api/v1/nodes", {"metadata": metadata, "status": {"capacity": {"pods": "9"}}})
    pod = unstarted_pod("p", nodeSelector={"only": name}, tolerations=[{"operator": "Exists"}])
    await api.post(f"/api/v1/namespaces/{namespace}/pods", pod)

    events = f"/api/v1/namespaces/{namespace}/events?fieldSelector=reason%3DFailedScheduling"
    await api.rest.until(events, lambda answer: b"not on this node" in answer.body)
    assert "nodeName" not in (await api.get(f"/api/v1/namespaces/{namespace}/pods/p"))["spec"]
    await api.gone(f"/api/v1/nodes/{name}")
    await api.gone(f"{ADMISSION}/validatingadmissionpolicybindings/{name}")
    await api.gone(f"{ADMISSION}/validatingadmissionpolicies/{name}")
