"""The Gateway controller with definitions that a user has changed. `tests/peers/gitops` installs the published ones."""

from __future__ import annotations

import json
from collections.abc import Callable
from typing import Any

import pytest

from steersman import AsyncClient
from steersman.document import Document
from steersman_control.ingress.gateway.definitions import definitions
from tests.integration.served import Answer, InProcessCluster, Rest

API_VERSION = "gateway.networking.k8s.io/v1"
CLASS = f"/apis/{API_VERSION}/gatewayclasses/steersman"
GATEWAYS = f"/apis/{API_VERSION}/namespaces/default/gateways"
DEFINITIONS = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions"


async def install(api: Rest, plural: str, change: Callable[[Document], object] = lambda _: None) -> None:
    """Apply a built-in definition, after `change` has edited the properties of each version's schema."""
    definition = next(definition for definition in definitions() if definition["spec"]["names"]["plural"] == plural)
    definition = json.loads(json.dumps(definition))  # the schemas share their parts
    for version in definition["spec"]["versions"]:
        change(version["schema"]["openAPIV3Schema"]["properties"])
    path = f"{DEFINITIONS}/{definition['metadata']['name']}?fieldManager=user"
    answer = await api.ask("PATCH", path, definition, Content_Type="application/apply-patch+yaml")
    assert answer.status in (200, 201), answer.body


async def create_gateway(api: Rest, name: str, **spec: Any) -> None:
    await api.until(CLASS, is_accepted)
    listener = {"name": "http", "port": 80, "protocol": "HTTP", "hostname": f"{name}.example"}
    spec |= {"gatewayClassName": "steersman", "listeners": [listener]}
    await api.made(GATEWAYS, {"apiVersion": API_VERSION, "kind": "Gateway", "metadata": {"name": name}, "spec": spec})


def is_accepted(answer: Answer) -> bool:
    conditions = answer.json["status"].get("conditions", ()) if answer.status == 200 else ()
    return any((condition["type"], condition["status"]) == ("Accepted", "True") for condition in conditions)


async def warning(api: Rest, name: str, reason: str) -> str:
    path = f"/api/v1/events?fieldSelector=involvedObject.name={name},reason={reason}"
    answer = await api.until(path, lambda answer: bool(answer.json["items"]))
    return answer.json["items"][0]["message"]


async def test_a_status_leaves_out_the_fields_that_the_definition_lacks(api: Rest) -> None:
    await install(api, "gateways", lambda fields: fields["status"]["properties"].pop("attachedListenerSets"))
    await create_gateway(api, "older")
    await api.until(f"{GATEWAYS}/older", is_accepted)


@pytest.mark.release
async def test_a_refused_status_is_reported_and_written_later(api: Rest) -> None:
    rule = {"rule": "!has(self.listeners)", "message": "no listeners here"}
    await install(api, "gateways", lambda fields: fields["status"].update({"x-kubernetes-validations": [rule]}))
    await create_gateway(api, "refused")
    assert "no listeners here" in await warning(api, "refused", "StatusNotWritten")
    await install(api, "gateways")
    await api.until(f"{GATEWAYS}/refused", is_accepted)


@pytest.mark.release
async def test_why_names_a_refused_status_until_it_is_written(api: Rest, cluster: InProcessCluster) -> None:
    def refuse(fields: Document) -> None:
        rule = {"rule": "!has(self.listeners)", "message": "not now"}
        is_route = "parents" in fields["status"]["properties"]
        fields["status"]["x-kubernetes-validations"] = [
            rule | {"rule": "size(self.parents) == 0"} if is_route else rule
        ]

    routes = f"/apis/{API_VERSION}/namespaces/default/httproutes"
    await install(api, "gateways", refuse)
    await install(api, "httproutes", refuse)
    await create_gateway(api, "gateways")
    await api.made(routes, {"metadata": {"name": "httproutes"}, "spec": {"parentRefs": [{"name": "gateways"}]}})
    async with AsyncClient.connect(path=cluster.kubeconfig()) as client:
        for plural, path in (("gateways", GATEWAYS), ("httproutes", routes)):
            await warning(api, plural, "StatusNotWritten")
            assert "cannot be written" in (await client.why(plural, plural)).answer
            await install(api, plural)
            await api.until(f"{path}/{plural}", lambda answer: "observedGeneration" in str(answer.json.get("status")))
            assert "cannot be written" not in (await client.why(plural, plural)).answer


async def test_a_field_that_is_not_implemented_gets_a_warning(api: Rest) -> None:
    await install(api, "gateways", lambda fields: fields["spec"]["properties"].update(defaultScope={"type": "string"}))
    await create_gateway(api, "newer", defaultScope="All")
    assert "spec.defaultScope: ignored" in await warning(api, "newer", "UnsupportedSetting")


async def test_the_built_in_class_returns_with_its_definition(api: Rest) -> None:
    await api.until(CLASS, is_accepted)
    definition = f"{DEFINITIONS}/gatewayclasses.gateway.networking.k8s.io"
    await api.ask("DELETE", definition)
    await api.until(definition, lambda answer: answer.status == 404)
    await install(api, "gatewayclasses")
    await api.until(CLASS, is_accepted)


async def test_kubectl_finds_objects_although_it_remembers_the_built_in_version(api: Rest) -> None:
    older = next(each for each in definitions() if each["spec"]["names"]["plural"] == "referencegrants")
    older["spec"]["versions"] = [older["spec"]["versions"][1] | {"storage": True}]
    path = f"{DEFINITIONS}/{older['metadata']['name']}?fieldManager=user"
    assert (await api.ask("PATCH", path, older, Content_Type="application/apply-patch+yaml")).status == 200
    grants = f"/apis/{API_VERSION}/namespaces/default/referencegrants"
    await api.until(grants, lambda answer: answer.status == 404)
    answer = await api.ask("GET", grants, User_Agent="kubectl/v1.34.0 (linux/amd64)")
    assert (answer.status, answer.json["apiVersion"]) == (200, f"{API_VERSION}beta1")
