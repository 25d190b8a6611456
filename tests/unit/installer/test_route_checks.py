"""The upgrade checks name each route and address that would stop, and nothing once their commands have run."""

from __future__ import annotations

import pytest

from steersman_common.components import switches
from steersman_common.network.nodebalancer import SERVED, SERVED_BY_NODES
from steersman_control.ingress.gateway.addresses import OWN_ADDRESS, SHARED_ADDRESS
from steersman_control.ingress.gateway.definitions import CONTROLLER
from steersman_control.ingress.nginx.values import PREFIX
from tests.support import addons
from tests.unit.installer.clusters import affected, old_cluster

ALLOW = {"allowlist-source-range": "10.0.0.0/8"}
LOGIN = {"type": "ExtensionRef", "extensionRef": {"group": "traefik.io", "kind": "Middleware", "name": "login"}}
NODE = {
    "kind": "Node",
    "metadata": {"name": "a"},
    "status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.1"}]},
}


def ingress(nginx, path="/", name="shop", namespace="default"):
    annotations = {PREFIX + key: value for key, value in nginx.items()}
    document = addons.ingress("shop", "steersman", annotations=annotations, namespace=namespace)
    document["metadata"] |= {"name": name, "resourceVersion": "1" if name == "first" else "2"}
    document["spec"]["rules"][0]["http"]["paths"][0] |= {"path": path, "pathType": "ImplementationSpecific"}
    return document


def settings(data):
    return {"kind": "ConfigMap", "metadata": {"name": "ingress-settings", "namespace": "kube-system"}, "data": data}


def route(rule):
    status = {"parents": [{"controllerName": CONTROLLER}]}
    return {
        "kind": "HTTPRoute",
        "metadata": {"name": "shop", "namespace": "default"},
        "spec": {"rules": [rule]},
        "status": status,
    }


def gateway(name, second, *, shares=False, **spec):
    metadata = {
        "name": name,
        "namespace": "default",
        "creationTimestamp": f"2026-01-01T00:00:0{second}Z",
        "annotations": {SHARED_ADDRESS: "true"} if shares else {},
    }
    spec["listeners"] = [{"name": "http", "port": 80, "protocol": "HTTP"}]
    status = {"conditions": [{"type": OWN_ADDRESS, "status": "False"}]}
    return {"kind": "Gateway", "metadata": metadata, "spec": spec, "status": status}


def service(annotations):
    document = addons.load_balancer("admin", 8443)
    document["metadata"]["annotations"] = annotations
    conditions = [{"type": SERVED_BY_NODES, "status": "True", "reason": SERVED}]
    return document | {"status": {"conditions": conditions, "loadBalancer": {"ingress": [{"ip": "10.0.0.1"}]}}}


@pytest.mark.parametrize(
    ("objects", "command"),
    [
        ([ingress({"ssl-passthrough": "true", **ALLOW})], f"{PREFIX}ssl-passthrough- "),
        ([ingress({"ssl-passthrough": "true"}), settings({"block-cidrs": "192.0.2.1"})], "ssl-passthrough- "),
        ([ingress({"use-regex": "true", **ALLOW}, "/admin(?<!x)")], '"value": "/admin"'),
        ([ingress({"auth-secret": "users"})], f"{PREFIX}auth-secret-"),
        ([ingress({"auth-url": "http://a.test/", "auth-proxy-set-headers": "a/b"})], "auth-proxy-set-headers-"),
        ([ingress({}), ingress({"canary": "true", **ALLOW}, name="next")], "steer edit ingress/next"),
        ([settings({"block-user-agents": "curl"})], '"block-user-agents": null'),
        ([route({"backendRefs": [{"name": "app", "filters": [LOGIN]}]})], "/spec/rules/0/backendRefs/0/filters/0"),
        (
            [route({"matches": [{"path": {"type": "RegularExpression", "value": "/a(?<!x)"}}], "filters": [LOGIN]})],
            "steer edit httproute/shop",
        ),
        (
            [
                ingress({}, "/admin/b", "first", "other"),
                ingress({}, name="open"),
                ingress({"use-regex": "true", **ALLOW}, "/admin/[a-z]+"),
            ],
            "steer annotate ingress/first steersman.io/share-hosts-with=default",
        ),
    ],
)
def test_a_dropped_restriction_stops_the_upgrade(objects, command):
    [finding] = affected("dropped-restrictions", old_cluster(*objects))
    assert finding.breaks
    assert command in finding.description


@pytest.mark.parametrize(
    "document",
    [
        ingress({"ssl-passthrough": "true"}),
        ingress({"backend-protocol": "HTTPS", **ALLOW}),
        ingress({"use-regex": "true"}, "/admin(?<!x)"),
        ingress({"auth-type": "basic", "auth-secret": "users"}),
        ingress({"auth-tls-secret": "ca"}),
        ingress({"allowlist-source-range": "office"}),
        settings({"whitelist-source-range": "10.0.0.0/8", "enable-modsecurity": "false"}),
        route({"filters": [LOGIN], "backendRefs": [{"name": "app"}]}),
    ],
)
def test_a_route_that_is_served_as_before_does_not(document):
    assert not affected("dropped-restrictions", old_cluster(document))


@pytest.mark.parametrize(("choice", "count"), [("", 1), (switches.ENABLED, 0)])
def test_an_ingress_beside_the_login_of_traefik_stops_the_upgrade_until_the_owner_chooses(choice, count):
    detection = switches.Detection("Traefik", installed=True, kept=frozenset(["early"]))
    annotations = {
        switches.DETECTIONS[switches.INGRESS]: detection.encode(),
        switches.CHOICES[switches.INGRESS]: choice,
    }
    system = {"kind": "Namespace", "metadata": {"name": "kube-system", "annotations": annotations}}
    cluster = old_cluster(
        system, addons.cluster_role(), addons.traefik_with_login(), addons.ingress("early", "traefik")
    )
    assert len(affected("ingresses-behind-traefik", cluster)) == count


@pytest.mark.parametrize(
    ("objects", "commands"),
    [
        ([gateway("public", 1), service({})], []),
        ([gateway("public", 1), gateway("internal", 2)], [f"gateway/internal {SHARED_ADDRESS}=true"]),
        ([gateway("public", 1), gateway("internal", 2, shares=True)], []),
        ([gateway("internal", 1, addresses=[{"value": "192.168.1.241"}])], ['"addresses": null']),
        ([gateway("public", 1, addresses=[{"value": "10.0.0.1"}])], []),
        ([service({"metallb.io/address-pool": "internal"})], ["service/admin metallb.io/address-pool-"]),
    ],
)
def test_what_would_become_pending_stops_the_upgrade(objects, commands):
    findings = affected("shared-addresses", old_cluster(NODE, *objects))
    assert len(findings) == len(commands)
    assert all(command in finding.description for finding, command in zip(findings, commands, strict=True))
