"""Single kinds as conformance tests use them: events, secrets, services, pods, budgets, certificates."""

from __future__ import annotations

import base64

from tests.integration.conformance.conftest import STRATEGIC, Api, unique, unstarted_pod
from tests.integration.conformance.objects import until


async def test_events_are_one_kind_in_two_groups(api: Api, namespace: str) -> None:
    core, new = f"/api/v1/namespaces/{namespace}/events", f"/apis/events.k8s.io/v1/namespaces/{namespace}/events"
    about = {"kind": "Pod", "namespace": namespace, "name": "x"}
    event = {
        "metadata": {"name": "event-test", "labels": {"t": "e"}},
        "message": "This is a test event",
        "reason": "Test",
        "type": "Normal",
        "count": 1,
        "involvedObject": about,
    }
    await api.post(core, event)
    found = await api.patch(f"{core}/event-test", {"message": "patched"}, STRATEGIC)
    assert found["message"] == "patched"
    shown = await api.get(f"{new}/event-test")
    assert (shown["note"], shown["regarding"]["name"], shown["deprecatedCount"]) == ("patched", "x", 1)
    assert len((await api.get("/api/v1/events?labelSelector=t=e"))["items"]) == 1
    modern = {
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": {"name": "modern", "labels": {"t": "e"}},
        "regarding": about,
        "action": "Do",
        "reason": "Test",
        "type": "Normal",
        "note": "This is a note",
        "eventTime": "2024-01-01T00:00:00.123456Z",
        "reportingController": "test-controller",
        "reportingInstance": "test-node",
    }
    made = await api.post(new, modern)
    assert made["eventTime"] == "2024-01-01T00:00:00.123456Z"
    series = {"count": 2, "lastObservedTime": "2024-01-01T00:00:02.123456Z"}
    patched = await api.patch(f"{new}/modern", {"series": series}, STRATEGIC)
    assert patched["series"] == series
    patched["series"]["count"] = 100
    assert (await api.put(f"{new}/modern", patched))["series"]["count"] == 100
    for query in ("reportingController=test-controller", "regarding.name=x,reason=Test"):
        found = await api.get(f"{new}?fieldSelector={query}")
        assert "modern" in [item["metadata"]["name"] for item in found["items"]]
    found = await api.get(f"{core}?fieldSelector=involvedObject.kind=Pod,reportingComponent=test-controller")
    assert [item["metadata"]["name"] for item in found["items"]] == ["modern"]
    await api.delete(f"{new}?labelSelector=t=e")
    assert (await api.get(core))["items"] == []


async def test_secrets_and_config_maps(api: Api, namespace: str) -> None:
    root = f"/api/v1/namespaces/{namespace}"
    await api.post(f"{root}/secrets", {"metadata": {"name": "s", "labels": {"t": "1"}}, "data": {"key": "dmFsdWU="}})
    value = base64.b64encode(b"value1").decode()
    body = {"metadata": {"labels": {"t": "2"}}, "data": {"key": value}}
    found = await api.patch(f"{root}/secrets/s", body, STRATEGIC)
    assert (found["data"], found["metadata"]["labels"]) == ({"key": value}, {"t": "2"})
    assert len((await api.get("/api/v1/secrets?labelSelector=t=2"))["items"]) == 1
    await api.delete(f"{root}/secrets?labelSelector=t=2")
    await api.get(f"{root}/secrets/s", 404)
    for kind, data in (("configmaps", {"": "value"}), ("secrets", {"": "dmFsdWU="})):
        status = await api.post(f"{root}/{kind}", {"metadata": {"name": "empty"}, "data": data}, 422)
        assert status["details"]["causes"][0]["field"] == "data[]"
    for kind, data in (("configmaps", {"a": "b"}), ("secrets", {"a": "YQ=="})):
        await api.post(f"{root}/{kind}", {"metadata": {"name": "fixed"}, "data": data, "immutable": True})
        status = await api.patch(f"{root}/{kind}/fixed", {"data": {"c": "Yg=="}}, expected=422)
        assert "field is immutable when `immutable` is set" in status["message"]
        await api.patch(f"{root}/{kind}/fixed", {"immutable": False}, expected=422)
        await api.patch(f"{root}/{kind}/fixed", {"metadata": {"labels": {"x": "y"}}})


async def test_services_change_type_and_go_as_a_collection(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/services"
    ports = [{"port": 80}]
    external = {"type": "ExternalName", "externalName": "foo.example.com"}
    made = await api.post(path, {"metadata": {"name": "s"}, "spec": external})
    assert "clusterIP" not in made["spec"]
    found = await api.patch(f"{path}/s", {"spec": {"type": "ClusterIP", "externalName": None, "ports": ports}})
    assert found["spec"]["clusterIP"]
    found = await api.patch(f"{path}/s", {"spec": {"type": "NodePort"}})
    assert 30000 <= found["spec"]["ports"][0]["nodePort"] <= 32767
    address = found["spec"]["clusterIP"]
    found = await api.patch(f"{path}/s", {"spec": {"type": "ClusterIP", "ports": [{"port": 80, "nodePort": None}]}})
    assert (found["spec"]["clusterIP"], "nodePort" in found["spec"]["ports"][0]) == (address, False)
    found = await api.patch(f"{path}/s", {"spec": external | {"clusterIP": None, "clusterIPs": None}})
    assert "clusterIP" not in found["spec"]
    balancer = {"status": {"loadBalancer": {"ingress": [{"ip": "203.0.113.1"}]}}}
    await api.post(
        path, {"metadata": {"name": "lb", "labels": {"c": "1"}}, "spec": {"type": "LoadBalancer", "ports": ports}}
    )
    found = await api.patch(f"{path}/lb/status", {"metadata": {"annotations": {"p": "s"}}, **balancer})
    assert (found["status"], found["metadata"]["annotations"]["p"]) == (
        {"loadBalancer": {"ingress": [{"ip": "203.0.113.1", "ipMode": "VIP"}]}},
        "s",
    )
    await api.delete(f"{path}?labelSelector=c=1")
    assert [item["metadata"]["name"] for item in (await api.get(path))["items"]] == ["s"]


async def test_pods_keep_their_spec_and_take_status(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    made = await api.post(path, unstarted_pod("p", activeDeadlineSeconds=30))
    assert made["status"]["phase"] == "Pending"
    assert made["status"]["qosClass"] == "BestEffort"
    found = await api.patch(f"{path}/p", {"spec": {"activeDeadlineSeconds": 5}}, STRATEGIC)
    assert found["spec"]["activeDeadlineSeconds"] == 5
    await api.patch(f"{path}/p", {"spec": {"activeDeadlineSeconds": 50}}, STRATEGIC, 422)
    image = {"spec": {"containers": [{"name": "main", "image": "registry.example/other:1"}]}}
    assert (await api.patch(f"{path}/p", image, STRATEGIC))["spec"]["containers"][0][
        "image"
    ] == "registry.example/other:1"
    status = await api.patch(f"{path}/p", {"spec": {"hostname": "x"}}, STRATEGIC, 422)
    assert "pod updates may not change fields other than" in status["message"]
    ready = {"type": "Ready", "status": "False"}
    body = {"metadata": {"labels": {"s": "1"}}, "status": {"message": "Patched by a test", "conditions": [ready]}}
    found = await api.patch(f"{path}/p/status", body, STRATEGIC)
    assert (found["status"]["message"], found["metadata"]["labels"]["s"]) == ("Patched by a test", "1")
    await api.delete(f"{path}?labelSelector=s=1&gracePeriodSeconds=0")
    await api.get(f"{path}/p", 404)


async def test_a_pod_must_name_a_runtime_class_that_there_is(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/pods"
    status = await api.post(path, unstarted_pod("p", runtimeClassName="absent"), 403)
    assert 'pod rejected: RuntimeClass "absent" not found' in status["message"]
    name = unique("runtime")
    overhead = {"podFixed": {"cpu": "100m"}}
    classes = "/apis/node.k8s.io/v1/runtimeclasses"
    await api.post(classes, {"metadata": {"name": name}, "handler": "runc", "overhead": overhead})
    assert (await api.post(path, unstarted_pod("p", runtimeClassName=name)))["spec"]["overhead"] == {"cpu": "100m"}
    await api.gone(f"{classes}/{name}")


async def test_unsafe_sysctls_have_valid_names(api: Api, namespace: str) -> None:
    sysctls = [{"name": name, "value": "1"} for name in ("foo-", "kernel.shmmax", "safe-and-unsafe", "bar..")]
    body = unstarted_pod("p", securityContext={"sysctls": sysctls})
    status = await api.post(f"/api/v1/namespaces/{namespace}/pods", body, 422)
    assert 'spec.securityContext.sysctls[0].name: Invalid value: "foo-"' in status["message"]
    assert 'spec.securityContext.sysctls[3].name: Invalid value: "bar.."' in status["message"]
    assert "sysctls[1]" not in status["message"]


async def test_generated_names_are_unique_and_long_prefixes_are_cut(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    names = {(await api.post(path, {"metadata": {"generateName": "g-"}}))["metadata"]["name"] for _ in range(10)}
    assert len(names) == 10
    assert all(len(name) == len("g-") + 5 for name in names)
    made = await api.post(path, {"metadata": {"generateName": "x" * 80}})
    assert len(made["metadata"]["name"]) == 63
    status = await api.post(path, {"metadata": {}}, 422)
    assert "name or generateName is required" in status["message"]


async def test_a_budget_is_scaled_through_its_status_and_an_eviction_asks_it(api: Api, namespace: str) -> None:
    root = f"/api/v1/namespaces/{namespace}"
    budgets = f"/apis/policy/v1/namespaces/{namespace}/poddisruptionbudgets"
    spec = {"minAvailable": 1, "selector": {"matchLabels": {"app": "p"}}}
    await api.post(budgets, {"metadata": {"name": "b"}, "spec": spec})
    await until(api, f"{budgets}/b", lambda _, found: found["status"].get("observedGeneration") == 1)
    await api.post(f"{root}/pods", unstarted_pod("p"))
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "p", "namespace": namespace}}
    dry = await api.rest.ask("POST", f"{root}/pods/p/eviction?dryRun=All", eviction)
    assert dry.status in (201, 429)
    found = await api.patch(f"{budgets}/b", {"spec": {"minAvailable": "60%"}})
    assert found["spec"]["minAvailable"] == "60%"
    found = await api.patch(f"{budgets}/b/status", {"status": {"disruptedPods": {"p": "2020-01-01T00:00:00Z"}}})
    assert found["status"]["disruptedPods"] == {"p": "2020-01-01T00:00:00Z"}


async def test_a_signing_request_is_approved_and_answered_by_subresources(api: Api) -> None:
    from tests.support.kinds import signing_request

    path = "/apis/certificates.k8s.io/v1/certificatesigningrequests"
    signer = f"example.com/{unique('e2e')}"
    spec = {
        "request": signing_request(),
        "signerName": signer,
        "expirationSeconds": 3600,
        "usages": ["digital signature", "key encipherment", "server auth"],
    }
    made = await api.post(path, {"metadata": {"generateName": "e2e-"}, "spec": spec})
    name = made["metadata"]["name"]
    assert len((await api.get(f"{path}?fieldSelector=spec.signerName={signer}"))["items"]) == 1
    found = await api.get(f"{path}/{name}/approval")
    assert (found["kind"], found["metadata"]["uid"]) == ("CertificateSigningRequest", made["metadata"]["uid"])
    condition = {"type": "ApprovalPatch", "status": "True", "reason": "e2e"}
    body = {"metadata": {"annotations": {"patchedapproval": "true"}}, "status": {"conditions": [condition]}}
    found = await api.patch(f"{path}/{name}/approval", body)
    assert [one["type"] for one in found["status"]["conditions"]] == ["ApprovalPatch"]
    assert found["metadata"]["annotations"]["patchedapproval"] == "true"
    found["status"]["conditions"].append({"type": "Approved", "status": "True", "reason": "E2E", "message": "x"})
    found = await api.put(f"{path}/{name}/approval", found)
    assert [one["type"] for one in found["status"]["conditions"]] == ["ApprovalPatch", "Approved"]
    certificate = base64.b64encode(b"-----BEGIN CERTIFICATE-----\nMIIBfake\n-----END CERTIFICATE-----\n").decode()
    body = {"metadata": {"annotations": {"patchedstatus": "true"}}, "status": {"certificate": certificate}}
    found = await api.patch(f"{path}/{name}/status", body)
    assert found["status"]["certificate"] == certificate
    assert found["metadata"]["annotations"]["patchedstatus"] == "true"
    found["status"]["conditions"].append({"type": "StatusUpdate", "status": "True", "reason": "E2E", "message": "x"})
    found = await api.put(f"{path}/{name}/status", found)
    assert len(found["status"]["conditions"]) == 3
    await api.delete(f"{path}/{name}")


async def test_every_group_has_a_preferred_version_and_resources(api: Api) -> None:
    groups = await api.groups()
    for group in groups:
        versions = [version["groupVersion"] for version in group["versions"]]
        assert group["preferredVersion"]["groupVersion"] in versions
        one = await api.get(f"/apis/{group['name']}")
        assert (one["kind"], one["name"]) == ("APIGroup", group["name"])
        for version in versions:
            listed = await api.get(f"/apis/{version}")
            assert listed["groupVersion"] == version
            assert listed["resources"]
            for resource in listed["resources"]:
                assert {"name", "singularName", "namespaced", "kind", "verbs"} <= set(resource)
    names = {group["name"] for group in groups}
    for name in ("admissionregistration.k8s.io", "apiregistration.k8s.io", "apps", "batch", "policy", "storage.k8s.io"):
        assert name in names
    version = await api.get("/version")
    assert version["major"].isdecimal()
    assert version["minor"].isdecimal()


async def test_a_deletion_that_finds_another_object_is_refused(api: Api, namespace: str) -> None:
    path = f"/api/v1/namespaces/{namespace}/configmaps"
    made = await api.post(path, {"metadata": {"name": "x"}})
    for preconditions in ({"uid": "other"}, {"resourceVersion": "1"}):
        status = await api.delete(f"{path}/x", {"preconditions": preconditions}, 409)
        assert status["reason"] == "Conflict"
    exact = {"uid": made["metadata"]["uid"], "resourceVersion": made["metadata"]["resourceVersion"]}
    status = await api.delete(f"{path}/x", {"kind": "DeleteOptions", "apiVersion": "v1", "preconditions": exact})
    assert status["status"] == "Success"
    assert status["details"] == {"name": "x", "kind": "configmaps", "uid": made["metadata"]["uid"]}


async def test_a_policy_refuses_a_connection_to_a_pod(api: Api, namespace: str) -> None:
    policies = "/apis/admissionregistration.k8s.io/v1/validatingadmissionpolicies"
    name, pods = unique("p"), f"/api/v1/namespaces/{namespace}/pods"
    await api.post(pods, unstarted_pod("p"))
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CONNECT"], "resources": ["pods/attach"]}
    refused = f"request.namespace != '{namespace}' || object.container == 'b'"
    spec = {"matchConstraints": {"resourceRules": [rule]}, "validations": [{"expression": refused, "message": "no"}]}
    await api.post(policies, {"metadata": {"name": name}, "spec": spec})
    binding = {"policyName": name, "validationActions": ["Deny"]}
    await api.post(policies.replace("policies", "policybindings"), {"metadata": {"name": name}, "spec": binding})
    status = await api.get(f"{pods}/p/attach?stdout=1&container=a", 422)
    assert status["message"].endswith("denied request: no")
    await api.get(f"{pods}/p/attach?stdout=1&container=b", 400)  # let pass, and then it runs nowhere yet
    await api.gone(f"{policies}/{name}")
