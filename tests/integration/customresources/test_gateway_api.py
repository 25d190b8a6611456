"""The Gateway API's kinds come with the cluster, and its objects get a status."""

from __future__ import annotations

from typing import Any

from steersman_control.ingress.gateway.definitions import definitions
from tests.integration.served import Answer, Rest

GROUP = "/apis/gateway.networking.k8s.io/v1"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


def conditions(answer: Answer, *path: Any) -> dict[str, str]:
    """Status by type of the conditions under a path in an object's status."""
    found = answer.json.get("status", {}) if answer.status == 200 else {}
    try:
        for part in path:
            found = found[part]
    except (KeyError, IndexError):
        return {}
    return {one["type"]: one["status"] for one in found.get("conditions", ())}


async def test_a_gateway_and_its_route_are_accepted(api: Rest) -> None:
    await api.until(f"{GROUP}/gatewayclasses/steersman", lambda answer: conditions(answer).get("Accepted") == "True")
    namespace = f"{GROUP}/namespaces/default"
    listeners = [{"name": "http", "port": 80, "protocol": "HTTP"}]
    spec: dict[str, Any] = {"gatewayClassName": "steersman", "listeners": listeners}
    made = await api.made(
        f"{namespace}/gateways",
        {"apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "metadata": {"name": "edge"}, "spec": spec},
    )
    assert made["spec"]["listeners"][0]["allowedRoutes"] == {"namespaces": {"from": "Same"}}
    spec = {"parentRefs": [{"name": "edge"}], "rules": [{"backendRefs": [{"name": "kubernetes", "port": 443}]}]}
    made = await api.made(
        f"{namespace}/httproutes",
        {"apiVersion": "gateway.networking.k8s.io/v1", "kind": "HTTPRoute", "metadata": {"name": "web"}, "spec": spec},
    )
    assert made["spec"]["rules"][0]["matches"] == [{"path": {"type": "PathPrefix", "value": "/"}}]
    accepted = {"Accepted": "True", "ResolvedRefs": "True"}
    route = await api.until(f"{namespace}/httproutes/web", lambda answer: conditions(answer, "parents", 0) == accepted)
    await api.until(f"{namespace}/gateways/edge", lambda answer: conditions(answer).get("Accepted") == "True")
    again = await api.get(f"{namespace}/httproutes/web")
    assert again.json["metadata"]["resourceVersion"] == route.json["metadata"]["resourceVersion"], "written once"


async def test_a_gateways_service_follows_its_listeners_and_is_restored(api: Rest) -> None:
    await api.until(f"{GROUP}/gatewayclasses/steersman", lambda answer: conditions(answer).get("Accepted") == "True")
    gateways, service = f"{GROUP}/namespaces/default/gateways", "/api/v1/namespaces/default/services/dns-steersman"
    listeners = [{"name": protocol.lower(), "port": 53, "protocol": protocol} for protocol in ("TCP", "UDP")]

    async def patch(changes: dict[str, Any]) -> None:
        answer = await api.ask("PATCH", f"{gateways}/dns", changes, Content_Type="application/merge-patch+json")
        assert answer.status == 200

    async def has_ports(*names: str) -> None:
        await api.until(
            service,
            lambda answer: tuple(port["name"] for port in answer.json.get("spec", {}).get("ports", ())) == names,
        )

    metadata = {"name": "dns", "annotations": {"steersman.io/shared-address": "false"}}
    spec = {"gatewayClassName": "steersman", "listeners": listeners}
    await api.made(
        gateways, {"apiVersion": "gateway.networking.k8s.io/v1", "kind": "Gateway", "metadata": metadata, "spec": spec}
    )
    await has_ports("tcp-53", "udp-53")
    await patch({"spec": {"listeners": listeners[1:]}})
    await has_ports("udp-53")
    assert (await api.ask("DELETE", service)).status == 200
    await has_ports("udp-53")
    await patch({"metadata": {"annotations": {"steersman.io/shared-address": "true"}}})
    await api.until(service, lambda answer: answer.status == 404)


def brought(plural: str, version: str) -> dict[str, Any]:
    """A definition as another release of the Gateway API has it."""
    definition = next(one for one in definitions() if one["spec"]["names"]["plural"] == plural)
    definition["metadata"]["annotations"]["gateway.networking.k8s.io/bundle-version"] = "v1.2.1"
    definition["spec"]["versions"] = [{**definition["spec"]["versions"][0], "name": version}]
    return definition


async def apply(api: Rest, definition: dict[str, Any], manager: str) -> Answer:
    path = f"{DEFINITIONS}/{definition['metadata']['name']}?fieldManager={manager}"
    return await api.ask("PATCH", path, definition, Content_Type="application/apply-patch+yaml")


async def test_an_unused_definition_is_recreated_in_any_version_once(api: Rest) -> None:
    await api.until(f"{GROUP}/referencegrants", lambda answer: answer.status == 200)
    made = await api.made(DEFINITIONS, brought("referencegrants", "v1beta1"))
    assert made["status"]["storedVersions"] == ["v1beta1"]
    await api.until(f"{GROUP}/referencegrants", lambda answer: answer.status == 404)
    assert (await api.get(f"{GROUP}beta1/referencegrants")).status == 200
    assert (await api.ask("POST", DEFINITIONS, brought("referencegrants", "v1"))).status == 409


async def test_a_definition_in_use_is_applied_without_a_conflict_and_keeps_its_objects(api: Rest) -> None:
    routes = f"{GROUP}/namespaces/default/grpcroutes"
    await api.until(routes, lambda answer: answer.status == 200)
    kind = {"apiVersion": "gateway.networking.k8s.io/v1", "kind": "GRPCRoute"}
    await api.made(routes, {**kind, "metadata": {"name": "shop"}, "spec": {}})
    assert (await api.ask("POST", DEFINITIONS, brought("grpcroutes", "v1"))).status == 409
    assert b"storedVersions" in (await apply(api, brought("grpcroutes", "v1alpha2"), "first")).body
    assert (await apply(api, brought("grpcroutes", "v1"), "first")).status == 200
    assert (await api.get(f"{routes}/shop")).status == 200
    assert (await apply(api, brought("grpcroutes", "v2"), "second")).status == 409, "it is somebody's now"
