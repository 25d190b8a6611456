"""A route is judged by its parents' conditions, its Gateways and its backends."""

import pytest

from control.ingress.gateway.definitions import CONTROLLER, GROUP, definitions
from tests.unit.control.api.customresources.conftest import cluster  # noqa: F401 - a fixture

LISTENER = {"name": "http", "protocol": "HTTP", "port": 80}


def condition(kind, status):
    return {"type": kind, "status": status, "reason": "A", "message": "a", "lastTransitionTime": "2020-01-01T00:00:00Z"}


@pytest.mark.parametrize("kind", ["HTTPRoute", "GRPCRoute"])
async def test_why_explains_the_health_of_routes(cluster, kind):  # noqa: F811
    for definition in definitions():
        if definition["spec"]["names"]["kind"] in ("Gateway", kind):
            await cluster.define(definition)
    client = cluster.client

    async def create(api_version, own_kind, name, spec):
        return await client.create(
            {
                "apiVersion": api_version,
                "kind": own_kind,
                "metadata": {"name": name, "namespace": "default"},
                "spec": spec,
            }
        )

    await create(f"{GROUP}/v1", "Gateway", "edge", {"gatewayClassName": "other", "listeners": [LISTENER]})
    await create("v1", "Service", "alias", {"type": "ExternalName", "externalName": "example.com"})
    await create("v1", "Service", "empty", {"clusterIP": "None", "selector": {"app": "none"}, "ports": [{"port": 80}]})
    cases = {
        "works": ("edge", "alias", "True", ("fine", "Healthy", "")),
        "refused": ("edge", "alias", "False", ("wrong", "NotServed", "route-not-accepted")),
        "orphan": ("absent", "alias", "True", ("wrong", "NotServed", "not-found")),
        "no-pods": ("edge", "empty", "True", ("wrong", "NoBackends", "selector-matches-nothing")),
    }
    plural = f"{kind.lower()}s"
    for name, (gateway, backend, accepted, expected) in cases.items():
        spec = {"parentRefs": [{"name": gateway}], "rules": [{"backendRefs": [{"name": backend, "port": 80}]}]}
        await create(f"{GROUP}/v1", kind, name, spec)
        parent = {
            "parentRef": {"name": gateway},
            "controllerName": CONTROLLER,
            "conditions": [condition("Accepted", accepted)],
        }
        await client.patch(plural, name, {"status": {"parents": [parent]}}, "default", subresource="status")
        answer = await client.why(plural, name, "default")
        assert (answer.state, answer.reason, answer.code) == expected
