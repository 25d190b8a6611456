from __future__ import annotations

from steersman_net.services.ipvs import (
    Endpoints,
    IpvsState,
    VirtualServer,
    commands,
    next_state,
    parse,
    servers_of,
    split_rules,
)
from tests.unit.net.services.conftest import make_service, make_slice, rules

WEB = VirtualServer(6, "10.96.0.7", 80)


def servers(service, *slices):
    return servers_of(service, slices, node_name="node-1", zone="", dns_ip="10.96.0.10")


def test_a_services_addresses_are_virtual_servers():
    pieces = make_slice(["10.244.2.9", "10.244.1.5"])
    assert servers(make_service(), pieces) == {WEB: Endpoints(("10.244.1.5:8080", "10.244.2.9:8080"), 0)}
    assert servers(make_service(sessionAffinity="ClientIP"), pieces)[WEB].seconds == 10800
    assert servers(make_service()) == servers(None) == {}


def test_the_table_lets_them_in_and_keeps_the_rest():
    service = make_service(type="NodePort", ports=[{"name": "http", "port": 80, "nodePort": 30080}])
    found = split_rules(rules(service, make_slice(["10.244.1.5"])), [WEB])
    assert ("virtual", "10.96.0.7 . 6 . 80") in found.elements
    assert [container for container, _ in found.elements if container == "services"] == []
    ((_, chain),) = [item for item in found.elements.items() if item[0][0] == "nodeports"]
    assert found.chains.keys() == {chain.removeprefix("goto ")}


def changes(held, wanted, server=WEB):
    return [line.replace(f" {server}", "") for line in commands(server, held, next_state(server, held, wanted))]


def test_commands_are_of_what_differs():
    assert changes(None, Endpoints(("a:1",), 0)) == ["-A -s rr", "-a -r a:1 -m -w 1"]
    held = IpvsState({"a:1": 1, "b:1": 0}, 0)
    assert changes(held, Endpoints(("a:1",), 0)) == []
    assert changes(held, Endpoints(("b:1",), 60)) == ["-E -s rr -p 60", "-e -r b:1 -m -w 1", "-e -r a:1 -m -w 0"]
    assert changes(held, None) == ["-e -r a:1 -m -w 0"], "who is connected stays so"
    assert changes(held, None, WEB._replace(protocol=17)) == ["-D"]


def test_endpoints_go_with_their_last_connection():
    listing = """IP Virtual Server version 1.2.1 (size=4096)
Prot LocalAddress:Port Scheduler Flags
  -> RemoteAddress:Port           Forward Weight ActiveConn InActConn
TCP  10.96.0.7:80 rr
  -> 10.244.1.5:8080              Masq    0      0          0
  -> 10.244.1.6:8080              Masq    0      1          0
  -> 10.244.1.7:8080              Masq    1      0          0
UDP  10.96.0.10:53 rr persistent 10800
  -> 10.244.1.8:53                Masq    0      0          0
TCP  192.0.2.1:443 wlc
  -> 192.0.2.7:443                Route   1      0          0
"""
    held = parse(listing, "10.96.0.0/16")
    assert held.pop(VirtualServer(17, "10.96.0.10", 53)) == IpvsState({"10.244.1.8:53": 0}, 10800)
    assert changes(held.pop(WEB), Endpoints(("10.244.1.7:8080",), 0)) == ["-d -r 10.244.1.5:8080"]
    assert not held, "the last one is somebody else's"
