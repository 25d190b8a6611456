"""A DNS server with records."""

from __future__ import annotations

from steersman.clock import ManualClock
from steersman.types import EndpointSlice, Service
from steersman_net.dns.entries import entry_of
from steersman_net.dns.records import Zone
from steersman_net.dns.server import DnsServer
from steersman_net.dns.upstream import Upstream


def make_server(upstream=()):
    zone = Zone("cluster.local", "10.96.0.0/16", ["10.244.0.0/16"])
    add(zone, "web", {"clusterIP": "10.96.0.7", "ports": [{"name": "http", "port": 80}]})
    many = [{"addresses": [f"10.244.{n // 250}.{n % 250 + 1}"]} for n in range(120)]
    add(zone, "crowd", {"clusterIP": "None"}, many)
    add(zone, "near", {"type": "ExternalName", "externalName": "web.default.svc.cluster.local"})
    return DnsServer(zone, Upstream(lambda: upstream), ManualClock()), zone


def add(zone, name, spec, endpoints=()):
    service = Service.from_dict({"metadata": {"name": name, "namespace": "default"}, "spec": spec})
    piece = EndpointSlice.from_dict({"metadata": {"name": "c", "namespace": "default"}, "endpoints": list(endpoints)})
    zone.update(f"default/{name}", entry_of(service, [piece]))
