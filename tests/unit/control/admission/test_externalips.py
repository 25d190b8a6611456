"""`externalIPs` cannot take an address and port that another namespace uses."""

import pytest

from steersman_control.admission import externalips
from steersman_control.admission.chain import UPDATE, Request, View
from steersman_control.registry import REGISTRY

HOLDER = {
    "metadata": {"name": "holder", "namespace": "b"},
    "spec": {"clusterIPs": ["10.96.0.9"], "externalIPs": ["2001:db8::1"], "ports": [{"port": 80}]},
    "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}},
}


@pytest.mark.parametrize("address", ["10.96.0.9", "2001:DB8:0::1", "192.0.2.1"])
@pytest.mark.parametrize(
    ("namespace", "before", "after", "outcome"),
    [("a", 0, 80, "refused"), ("a", 81, 80, "refused"), ("a", 0, 81, ""), ("a", 80, 80, ""), ("b", 0, 80, "warned")],
)
def test_a_port_in_use(address, namespace, before, after, outcome):
    def service(port):
        spec = {"externalIPs": [address], "ports": [{"port": port}]}
        return {"metadata": {"name": "web", "namespace": namespace}, "spec": spec} if port else None

    request = Request(UPDATE, REGISTRY.find(kind="Service"), service(after), service(before))
    refusal = externalips.validate(request, View(objects=lambda *_: [HOLDER]))
    assert ("refused" if refusal else "warned" if request.warnings else "") == outcome


def test_addresses_times_ports_are_limited_unless_they_are_stored():
    spec = {"externalIPs": [f"192.0.2.{n}" for n in range(250)], "ports": [{"port": n} for n in range(1, 202)]}
    service, resource = {"metadata": {"name": "web"}, "spec": spec}, REGISTRY.find(kind="Service")
    assert "combinations" in externalips.validate(Request(UPDATE, resource, service), View()).message
    assert externalips.validate(Request(UPDATE, resource, service, service), View()) is None


@pytest.mark.parametrize(("port", "refused"), [(443, True), (80, True), (30443, True), (6443, True), (8080, False)])
def test_the_ports_of_a_node(port, refused):
    proxy = {
        "metadata": {"name": "ingress", "namespace": "kube-system"},
        "spec": {"ports": [{"port": 443, "nodePort": 30443}]},
    }
    objects = {"Service": [proxy], "Node": [{"status": {"addresses": [{"address": "192.0.2.9"}]}}]}
    service = {"metadata": {"name": "web"}, "spec": {"externalIPs": ["192.0.2.9"], "ports": [{"port": port}]}}
    request = Request(UPDATE, REGISTRY.find(kind="Service"), service)
    assert bool(externalips.validate(request, View(objects=lambda kind, _: objects[kind]))) is refused


@pytest.mark.parametrize(
    ("metadata", "refused"),
    [
        ({"name": "ingress", "namespace": "kube-system"}, True),
        ({"name": "edge", "namespace": "b", "labels": {"gateway.networking.k8s.io/gateway-name": "edge"}}, True),
        ({"name": "other", "namespace": "b"}, False),
    ],
)
def test_port_80_of_an_address_at_which_the_proxies_serve_only_443(metadata, refused):
    holder = {
        "metadata": metadata,
        "spec": {"ports": [{"port": 443}]},
        "status": {"loadBalancer": {"ingress": [{"ip": "192.0.2.1"}]}},
    }
    spec = {"externalIPs": ["192.0.2.1"], "ports": [{"port": 80}]}
    request = Request(UPDATE, REGISTRY.find(kind="Service"), {"metadata": {"name": "web"}, "spec": spec})
    assert bool(externalips.validate(request, View(objects=lambda *_: [holder]))) is refused
