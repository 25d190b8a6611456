"""What is refused until it may be: streams to who may only read, and APIs whose server is not there."""

from __future__ import annotations

import pytest

from tests.integration.served import InProcessCluster, Rest

UPGRADE = {
    "Connection": "Upgrade",
    "Upgrade": "websocket",
    "Sec_WebSocket_Version": "13",
    "Sec_WebSocket_Key": "c3RlZXI=",
}


@pytest.mark.parametrize("stream", ["exec", "attach", "portforward"])
async def test_a_stream_is_created_also_by_get(cluster: InProcessCluster, rest: Rest, place: str, stream: str) -> None:
    group = f"/apis/rbac.authorization.k8s.io/v1/{place.removeprefix('/api/v1/')}"
    rule = {"apiGroups": [""], "resources": [f"pods/{stream}"], "verbs": ["get"]}
    await rest.made(f"{group}/roles", {"metadata": {"name": "r"}, "rules": [rule]})
    role = {"apiGroup": "rbac.authorization.k8s.io", "kind": "Role", "name": "r"}
    subject = {"apiGroup": "rbac.authorization.k8s.io", "kind": "User", "name": "alice"}
    await rest.made(f"{group}/rolebindings", {"metadata": {"name": "b"}, "roleRef": role, "subjects": [subject]})
    client = cluster.rest(user="alice")
    path = f"{place}/pods/none/{stream}?command=date&stdout=true&ports=80"
    refused = await client.until(path, lambda answer: "cannot create" in answer.message, **UPGRADE)
    assert refused.status == 403
    changed = {"metadata": {"name": "r"}, "rules": [rule | {"verbs": ["create"]}]}
    assert (await rest.ask("PUT", f"{group}/roles/r", changed)).status == 200
    assert (await client.until(path, lambda answer: answer.status != 403, **UPGRADE)).status == 404


async def test_a_group_whose_server_is_not_there_is_unavailable(rest: Rest) -> None:
    services = "/apis/apiregistration.k8s.io/v1/apiservices"
    spec = {
        "group": "absent.example.com",
        "version": "v1",
        "service": {"namespace": "default", "name": "absent"},
        "groupPriorityMinimum": 100,
        "versionPriority": 10,
        "insecureSkipTLSVerify": True,
    }
    await rest.made(services, {"metadata": {"name": "v1.absent.example.com"}, "spec": spec})
    answer = await rest.until("/apis/absent.example.com/v1/things", lambda answer: answer.status != 404)
    assert (answer.status, answer.message) == (503, "service unavailable")
    response = await rest.until(
        f"{services}/v1.absent.example.com", lambda answer: "conditions" in answer.json["status"]
    )
    (condition,) = response.json["status"]["conditions"]
    assert (condition["type"], condition["status"], condition["reason"]) == ("Available", "False", "ServiceNotFound")
    assert (await rest.ask("DELETE", f"{services}/v1.absent.example.com")).status == 200
