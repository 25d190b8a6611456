"""AAAA and reverse records."""

from ipaddress import ip_address

from steersman.types import EndpointSlice, Service
from steersman_net.dns.entries import entry_of
from steersman_net.dns.records import AAAA, NXDOMAIN, PTR, SRV, A, Zone

NAME, POD = "web.default.svc.cluster.local", "fd00:10:244::5"


def test_a_dual_stack_service_has_records_of_both_families():
    spec = {"clusterIP": "10.96.0.7", "clusterIPs": ["10.96.0.7", "fd00:10:96::7"], "ports": [{"port": 80}]}
    service = Service.from_dict({"metadata": {"name": "web", "namespace": "default"}, "spec": spec})
    endpoints = EndpointSlice.from_dict({"addressType": "IPv6", "endpoints": [{"addresses": [POD.upper()]}]})
    zone = Zone("cluster.local", "10.96.0.0/16", ["fd00:10:244::/48", "fd00:10:96::/112"])
    zone.update(service.key, entry_of(service, [endpoints]))
    for name, kind, expected in (
        (NAME, A, ["10.96.0.7"]),
        (NAME, AAAA, ["fd00:10:96::7"]),
        (f"fd00-10-244--5.{NAME}", AAAA, [POD]),
        (f"fd00-10-244--5.{NAME}", A, []),
        ("fd00-10-244--5.default.pod.cluster.local", AAAA, [POD]),
        (ip_address("fd00:10:96::7").reverse_pointer, PTR, [NAME]),
        (ip_address(POD).reverse_pointer, PTR, [f"fd00-10-244--5.{NAME}"]),
    ):
        answer = zone.answer(name, kind)
        assert (answer.rcode, [record.data for record in answer.records]) == (0, expected)
    assert [record.type for record in zone.answer(NAME, SRV).additional] == [A, AAAA]
    assert zone.answer(ip_address("fd00:10:96::8").reverse_pointer, PTR).rcode == NXDOMAIN
    for name in (ip_address("2001:db8::1").reverse_pointer, "7.0.0.0.0.6.a.0.ip6.arpa", "x.ip6.arpa"):
        assert zone.answer(name, PTR).outside
