from __future__ import annotations

from base64 import b64encode
from dataclasses import replace

import msgspec

from steersman.types import Secret
from steersman_node.envoy import holding, routes
from steersman_node.envoy.api import cluster_pb2, endpoint_pb2, listener_pb2, route_pb2, tls_pb2
from steersman_node.envoy.resources import CLUSTERS, ENDPOINTS, LISTENERS, ROUTES, SECRETS
from tests.unit.node.envoy.conftest import OTHER, OWN, inputs, piece, service, unpacked


def addresses(snapshot) -> list[str]:
    assignment = unpacked(snapshot[ENDPOINTS]["default/web:http"], endpoint_pb2.ClusterLoadAssignment)
    found = [one.endpoint.address.socket_address for locality in assignment.endpoints for one in locality.lb_endpoints]
    return [f"{one.address}:{one.port_value}" for one in found]


def test_ready_endpoints_are_used_and_ending_ones_only_without_any(configuration):
    ready = {"addresses": ["10.0.0.1"]}
    ending = {"addresses": ["10.0.0.2"], "conditions": {"ready": False, "serving": True, "terminating": True}}
    gone = {"addresses": ["10.0.0.3"], "conditions": {"ready": False, "serving": False}}
    assert addresses(configuration.snapshot(inputs(slices=(piece(ready, ending, gone),)))) == ["10.0.0.1:8080"]
    assert addresses(configuration.snapshot(inputs(slices=(piece(ending, gone),)))) == ["10.0.0.2:8080"]
    assert addresses(configuration.snapshot(inputs(service=None))) == []


def test_held_route_changes_no_listener_and_nothing_of_another_route(configuration):
    plain = inputs(hosts=("a",))
    before = configuration.snapshot(plain)
    both = inputs()
    held = msgspec.structs.replace(both.hosts["t/b"].routes[0], name="ingress/default/b", hold=30.0)
    hosts = {**plain.hosts, "t/b": msgspec.structs.replace(both.hosts["t/b"], routes=(held,))}
    after = configuration.snapshot(
        replace(both, hosts=hosts, phases=dict.fromkeys(holding.held_clusters(held), holding.Phase.HOLDING))
    )
    for kind in (LISTENERS, CLUSTERS, ENDPOINTS):
        assert {name: after[kind][name] for name in before[kind]} == before[kind]
    [first], [second, gated] = (
        unpacked(snapshot[ROUTES]["t"], route_pb2.RouteConfiguration).virtual_hosts for snapshot in (before, after)
    )
    assert first == second
    assert b"steersman.gate" in gated.SerializeToString()


def test_how_a_service_is_spoken_to(configuration):
    def cluster(**fields):
        return unpacked(
            configuration.snapshot(inputs(service=service(**fields)))[CLUSTERS]["default/web:http"], cluster_pb2.Cluster
        )

    assert not cluster().HasField("transport_socket")
    assert cluster(port={"appProtocol": "https"}).HasField("transport_socket")
    plain, grpc = cluster(), cluster(port={"appProtocol": "kubernetes.io/h2c"})
    assert plain.typed_extension_protocol_options != grpc.typed_extension_protocol_options


def test_envoy_gets_the_addresses_of_an_external_name_and_never_the_name(configuration):
    external = inputs(service=service(type="ExternalName", externalName="db.example"))
    snapshot = configuration.snapshot(replace(external, resolve=lambda _backend, _host, _port: ["192.0.2.7"]))
    assert addresses(snapshot) == ["192.0.2.7:80"]
    assert b"db.example" not in snapshot[CLUSTERS]["default/web:http"].body.value


def test_a_certificate_that_is_missing_or_wrong_is_replaced(configuration):
    def shown(secrets):
        secret = configuration.snapshot(inputs(secrets=secrets))[SECRETS]["certificate/default/cert"]
        return unpacked(secret, tls_pb2.Secret).tls_certificate.certificate_chain.inline_bytes

    def holding(chain, key):
        return {"default/cert": Secret(data={"tls.crt": b64encode(chain).decode(), "tls.key": b64encode(key).decode()})}

    assert shown(holding(OTHER.chain, OTHER.key)) == OTHER.chain
    for secrets in ({}, holding(OTHER.chain, OWN.key), holding(b"none", b"none")):
        assert shown(secrets) == OWN.chain


def test_a_change_rebuilds_only_what_it_affects(configuration):
    before = inputs()
    first, second = configuration.snapshot(before), configuration.snapshot(before)
    assert all(second[kind][name] is first[kind][name] for kind in first for name in first[kind])
    third = configuration.snapshot(inputs(hosts=("a", "b", "c")))
    assert third[ROUTES]["t"].version != first[ROUTES]["t"].version
    assert third[LISTENERS]["tcp-443"] is first[LISTENERS]["tcp-443"]


def test_what_cannot_be_made_harms_no_other(configuration, monkeypatch):
    before = configuration.snapshot(inputs(hosts=("a", "b")))
    real = routes.virtual_host
    monkeypatch.setattr(routes, "virtual_host", lambda host: real(host) if host.name != "b" else 1 / 0)
    after = configuration.snapshot(inputs(hosts=("a", "b", "c")))
    found = unpacked(after[ROUTES]["t"], route_pb2.RouteConfiguration)
    assert [host.name for host in found.virtual_hosts] == ["a", "b", "c"]
    assert before[LISTENERS] == after[LISTENERS]


def test_clients_of_a_name_have_a_chain_of_their_own(configuration):
    listener = unpacked(configuration.snapshot(inputs())[LISTENERS]["tcp-443"], listener_pb2.Listener)
    assert list(listener.filter_chains[0].filter_chain_match.server_names) == ["a"]
    assert listener.listener_filters[0].name == "envoy.filters.listener.tls_inspector"
