"""A route is judged by its parents' conditions, its Gateways and its backends."""

import pytest

from steersman_control.ingress.gateway.definitions import CONTROLLER, GROUP, definitions
from steersman_control.ingress.takenports import PORT_TAKEN
from steersman_control.insight.state import HealthMetrics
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


@pytest.mark.parametrize("kind", ["HTTPRoute", "GRPCRoute"])
async def test_metric_gives_a_failing_route_the_origin_of_its_service(cluster, kind):  # noqa: F811
    """The alerts then send one message for both."""
    for definition in definitions():
        if definition["spec"]["names"]["kind"] in ("Gateway", kind):
            await cluster.define(definition)
    labels = {"app": "web"}
    template = {
        "metadata": {"labels": labels},
        "spec": {"nodeName": "absent", "containers": [{"name": "web", "image": "web"}]},
    }
    route = {"parentRefs": [{"name": "web"}], "rules": [{"backendRefs": [{"name": "web", "port": 80}]}]}
    for api_version, own_kind, spec in (
        ("apps/v1", "Deployment", {"selector": {"matchLabels": labels}, "template": template}),
        ("v1", "Service", {"clusterIP": "None", "selector": labels, "ports": [{"port": 80}]}),
        (f"{GROUP}/v1", "Gateway", {"gatewayClassName": "other", "listeners": [LISTENER]}),
        (f"{GROUP}/v1", kind, route),
    ):
        metadata = {"name": "web", "namespace": "default"}
        await cluster.client.create({"apiVersion": api_version, "kind": own_kind, "metadata": metadata, "spec": spec})
    context = cluster.context
    metrics = HealthMetrics(context.registry, lambda each: context.store.present(each.prefix).kvs, context.clock)
    (series,) = (line for line in (await metrics.text()).decode().splitlines() if f'kind="{kind}"' in line)
    assert 'state="wrong"' in series
    assert f'object="{kind.lower()}/web",origin="deployment/web"' in series


async def test_why_names_the_service_that_has_a_listeners_port(cluster):  # noqa: F811
    for definition in definitions():
        if definition["spec"]["names"]["kind"] in ("Gateway", "HTTPRoute"):
            await cluster.define(definition)
    client = cluster.client

    async def create(api_version, kind, name, spec, status):
        metadata = {"name": name, "namespace": "default"}
        await client.create({"apiVersion": api_version, "kind": kind, "metadata": metadata, "spec": spec})
        await client.patch(kind, name, {"status": status}, "default", subresource="status")

    await create("v1", "Service", "nginx", {"ports": [{"port": 80}], "externalIPs": ["192.0.2.1"]}, {})
    taken = {**condition("Programmed", "False"), "reason": PORT_TAKEN}
    listener = {"name": "http", "attachedRoutes": 1, "supportedKinds": [], "conditions": [taken]}
    status = {"addresses": [{"value": "192.0.2.1"}], "listeners": [listener]}
    await create(f"{GROUP}/v1", "Gateway", "edge", {"gatewayClassName": "steersman", "listeners": [LISTENER]}, status)
    parent = {
        "parentRef": {"name": "edge"},
        "controllerName": CONTROLLER,
        "conditions": [condition("Accepted", "True")],
    }
    await create(f"{GROUP}/v1", "HTTPRoute", "shop", {"parentRefs": [{"name": "edge"}]}, {"parents": [parent]})
    for plural, name in (("gateways", "edge"), ("httproutes", "shop")):
        answer = await client.why(plural, name, "default")
        assert (answer.state, answer.cause) == (
            "wrong",
            "Service nginx has port 80 at 192.0.2.1, and gets the requests",
        )


async def test_the_fix_of_a_pending_gateway_is_its_controllers_advice(cluster):  # noqa: F811
    await cluster.define(next(one for one in definitions() if one["spec"]["names"]["kind"] == "Gateway"))
    spec = {"gatewayClassName": "other", "listeners": [LISTENER]}
    metadata = {"name": "edge", "namespace": "default"}
    await cluster.client.create({"apiVersion": f"{GROUP}/v1", "kind": "Gateway", "metadata": metadata, "spec": spec})
    message = "no node has the address 192.0.2.9. To use the nodes' addresses, remove it"
    pending = {**condition("Programmed", "False"), "reason": "AddressNotUsable", "message": message}
    waiting = {**pending, "reason": "Pending"}
    listener = {"name": "http", "attachedRoutes": 0, "supportedKinds": [], "conditions": [waiting]}
    status = {"conditions": [pending], "listeners": [listener]}
    await cluster.client.patch("gateways", "edge", {"status": status}, "default", subresource="status")
    answer = await cluster.client.why("gateways", "edge", "default")
    assert answer.cause.endswith("no node has the address 192.0.2.9")
    assert answer.fix == "to use the nodes' addresses, remove it"
