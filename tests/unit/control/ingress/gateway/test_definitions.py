"""Our definitions, as the API takes them."""

from __future__ import annotations

from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.ingress.gateway.definitions import definitions
from steersman_control.registry.custom.objects import ObjectValidator
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.fielderrors import ErrorList
from tests.unit.control.sessions.plane import Plane


async def test_the_api_takes_them() -> None:
    plane = Plane()
    for definition in definitions():
        try:
            await plane.client.create(definition)
        except ApiError as error:
            pytest.fail(f"{definition['metadata']['name']}: {error}")


def invalid_fields(kind: str, spec: dict[str, Any]) -> list[str]:
    (definition,) = (definition for definition in definitions() if definition["spec"]["names"]["kind"] == kind)
    schema = StructuralSchema.of(definition["spec"]["versions"][0]["schema"]["openAPIV3Schema"])
    document = {"metadata": {"name": "a"}, "spec": spec}
    schema.fill(document)
    errors = ErrorList()
    ObjectValidator(schema, None).create(document, errors)
    return [cause.field for cause in errors.causes]


def test_a_tls_route_has_up_to_1024_host_names() -> None:
    rules = [{"backendRefs": [{"name": "web", "port": 443}]}]
    hostnames = [f"host-{number}.example" for number in range(1025)]
    assert invalid_fields("TLSRoute", {"hostnames": hostnames[:1024], "rules": rules}) == []
    assert "spec.hostnames" in invalid_fields("TLSRoute", {"hostnames": hostnames, "rules": rules})


def test_a_listener_can_select_many_namespaces() -> None:
    expression = {"key": "team", "operator": "In", "values": [f"team-{number}" for number in range(100)]}
    namespaces = {"from": "Selector", "selector": {"matchExpressions": [expression]}}
    listener = {"name": "http", "port": 80, "protocol": "HTTP", "allowedRoutes": {"namespaces": namespaces}}
    assert invalid_fields("Gateway", {"gatewayClassName": "steersman", "listeners": [listener]}) == []


@pytest.mark.xfail(strict=True, reason="the built-in definitions lack most of the published patterns and CEL rules")
def test_a_route_that_the_published_definition_refuses_is_refused() -> None:
    redirect = {"type": "RequestRedirect", "requestRedirect": {"scheme": "https"}}
    rule = {"filters": [redirect], "backendRefs": [{"name": "web", "port": 80}]}
    assert invalid_fields("HTTPRoute", {"rules": [rule]}) == ["spec.rules[0]"]
