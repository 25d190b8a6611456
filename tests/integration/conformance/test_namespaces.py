"""Namespaces as conformance tests use them."""

from __future__ import annotations

from tests.integration.conformance.conftest import STRATEGIC, Api, unique, unstarted_pod
from tests.integration.conformance.objects import until


async def test_a_namespace_takes_patches_updates_status_and_finalizers(api: Api) -> None:
    made = await api.post("/api/v1/namespaces", {"metadata": {"generateName": "ns-"}})
    name = made["metadata"]["name"]
    path = f"/api/v1/namespaces/{name}"
    assert name.startswith("ns-")
    assert made["status"]["phase"] == "Active"
    assert made["metadata"]["labels"] == {"kubernetes.io/metadata.name": name}
    found = await api.patch(path, {"metadata": {"labels": {"testLabel": "testValue"}}}, STRATEGIC)
    assert found["metadata"]["labels"]["testLabel"] == "testValue"
    condition = {"type": "StatusPatch", "status": "True", "reason": "E2E", "message": "Patched by a test"}
    found = await api.patch(
        f"{path}/status", {"metadata": {"annotations": {"p": "s"}}, "status": {"conditions": [condition]}}
    )
    assert found["metadata"]["annotations"]["p"] == "s"
    assert found["status"]["conditions"][0]["type"] == "StatusPatch"
    found["status"]["conditions"].append({**condition, "type": "StatusUpdate"})
    found = await api.put(f"{path}/status", found)
    assert [one["type"] for one in found["status"]["conditions"]] == ["StatusPatch", "StatusUpdate"]
    found["spec"]["finalizers"].append("example.com/fake")
    found = await api.put(f"{path}/finalize", found)
    assert "example.com/fake" in found["spec"]["finalizers"]
    await api.delete(path)
    found = await until(api, path, lambda _, found: found["spec"]["finalizers"] == ["example.com/fake"])
    assert found["status"]["phase"] == "Terminating"
    found["spec"]["finalizers"] = []
    del found["metadata"]["resourceVersion"]  # its controller may write too
    await api.put(f"{path}/finalize", found)
    await until(api, path, lambda status, _: status == 404)


async def test_deleting_a_namespace_removes_what_is_in_it(api: Api) -> None:
    name = unique("nsdeletetest")
    path = f"/api/v1/namespaces/{name}"
    for again in (False, True):
        await api.post("/api/v1/namespaces", {"metadata": {"name": name}})
        await until(api, f"{path}/serviceaccounts/default", lambda status, _: status == 200)
        await until(api, f"{path}/configmaps/kube-root-ca.crt", lambda status, _: status == 200)
        if not again:
            await api.post(f"{path}/pods", unstarted_pod("test-pod"))
            await api.post(
                f"{path}/services", {"metadata": {"name": "test-service"}, "spec": {"ports": [{"port": 80}]}}
            )
        await api.get(f"{path}/pods/test-pod", 404 if again else 200)
        await api.get(f"{path}/services/test-service", 404 if again else 200)
        await api.delete(path)
        answer = await api.rest.ask("POST", f"{path}/configmaps", {"metadata": {"name": "late"}})
        assert answer.status in (403, 404)
        await until(api, path, lambda status, _: status == 404)
