"""Services, their endpoints, and the resulting rules."""

from __future__ import annotations

from steersman.types import EndpointSlice, Service
from steersman_net.services.rules import rules_of

DNS_IP = "10.96.0.10"


def make_service(name="web", cluster_ip="10.96.0.7", **spec):
    ports = spec.pop("ports", [{"name": "http", "port": 80}])
    return Service.from_dict(
        {"metadata": {"name": name, "namespace": "default"}, "spec": {"clusterIP": cluster_ip, "ports": ports, **spec}}
    )


def make_slice(endpoints, port=8080, name="http", protocol="TCP"):
    """Endpoints are addresses, or dictionaries."""
    written = [{"addresses": [e], "conditions": {"ready": True}} if isinstance(e, str) else e for e in endpoints]
    return EndpointSlice.from_dict(
        {
            "metadata": {"name": "x", "namespace": "default"},
            "addressType": "IPv4",
            "ports": [{"name": name, "port": port, "protocol": protocol}],
            "endpoints": written,
        }
    )


def rules(service, *slices):
    return rules_of(
        service, slices, node_name="node-1", pod_cidr="10.244.1.0/24", cluster_cidrs=["10.244.0.0/16"], dns_ip=DNS_IP
    )
