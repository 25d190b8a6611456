"""The extra configuration of the proxy of a node in the mesh."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest
from msgspec.structs import replace as changed

from steersman.types import ObjectMeta
from steersman.types.proxy import ProxyHost, ProxyPorts, Route
from steersman_common.network.mesh import EJECT_AFTER, ENABLED, MAX_REQUESTS
from steersman_node.envoy import mesh
from steersman_node.envoy.api import cluster_pb2, endpoint_pb2, listener_pb2, route_pb2, upstream_http_pb2
from steersman_node.envoy.replacement import LINGER_S
from steersman_node.envoy.resources import CLUSTERS, ENDPOINTS, LISTENERS, ROUTES, SECRETS
from tests.unit.node.envoy.conftest import OTHER, OWN, inputs, piece, service, unpacked

TABLE = "mesh-default.web-80"


def joined(*, annotations=None, secured=(), **fields):
    """The node's configuration with one Service in the mesh."""
    web = service(clusterIP="10.96.0.7", **fields)
    web = changed(web, metadata=changed(web.metadata, annotations=annotations or {}))
    member = mesh.Member(
        node="node-1",
        bridge="10.244.1.1",
        namespaces=Path("/run/mesh"),
        domain="cluster.local",
        authority=OWN.chain,
        own=OWN,
        modes={"default/web": ENABLED},
        secured=mesh.Ranges(secured),
        identities={"10.244.1.5": OTHER},
    )
    return replace(inputs(service=web, slices=(piece({"addresses": ["10.244.2.5"]}),)), member=member)


def cluster(snapshot) -> cluster_pb2.Cluster:
    [name] = [name for name in snapshot[CLUSTERS] if name.startswith("default/web:80")]
    return unpacked(snapshot[CLUSTERS][name], cluster_pb2.Cluster)


def test_a_service_in_the_mesh_has_its_own_chain_and_routes(configuration):
    found = configuration.snapshot(joined())
    [chain] = unpacked(found[LISTENERS][mesh.OUT], listener_pb2.Listener).filter_chains
    assert chain.filter_chain_match.prefix_ranges[0].address_prefix == "10.96.0.7"
    [host] = unpacked(found[ROUTES][TABLE], route_pb2.RouteConfiguration).virtual_hosts
    assert [route.name for route in host.routes] == ["service/default/web"]
    assert {mesh.NODE, "10.244.1.5"} <= found[SECRETS].keys()


def test_what_is_no_http_is_passed_on(configuration):
    found = configuration.snapshot(joined(port={"name": "tcp-db"}))
    assert TABLE not in found[ROUTES]
    [chain] = unpacked(found[LISTENERS][mesh.OUT], listener_pb2.Listener).filter_chains
    assert chain.filters[-1].name == "envoy.filters.network.tcp_proxy"


@pytest.mark.parametrize("secured", [(), ("10.244.2.0/24",)])
def test_only_nodes_that_take_part_are_spoken_to_by_tls(configuration, secured):
    found = configuration.snapshot(joined(secured=secured))
    [name] = [name for name in found[ENDPOINTS] if name.startswith("default/web:80")]
    [locality] = unpacked(found[ENDPOINTS][name], endpoint_pb2.ClusterLoadAssignment).endpoints
    [endpoint] = locality.lb_endpoints
    assert bool(endpoint.metadata.filter_metadata) == bool(secured)


def test_bounds_and_ejection_are_the_services_own(configuration):
    usual = cluster(configuration.snapshot(joined()))
    assert usual.outlier_detection.consecutive_5xx.value == 5
    bounded = cluster(configuration.snapshot(joined(annotations={MAX_REQUESTS: "7", EJECT_AFTER: "0"})))
    assert {one.max_requests.value for one in bounded.circuit_breakers.thresholds} == {7}
    assert not bounded.HasField("outlier_detection")


def test_an_address_is_found_in_its_block():
    ranges = mesh.Ranges(["10.244.2.0/24", "172.29.0.101/32"])
    assert [one in ranges for one in ("10.244.2.9", "172.29.0.101", "10.244.3.1", "no address")] == [
        True,
        True,
        False,
        False,
    ]


def test_consumer_routes_apply_only_to_the_pods_of_their_namespace(configuration):
    table = f"{TABLE}@shop"
    host = ProxyHost(metadata=ObjectMeta(name="*", namespace=table), routes=(Route(name="consumer", status=418),))
    given = joined()
    member = replace(given.member, clients={"shop": ["10.244.1.5"], "default": ["10.244.1.6"]})
    given = replace(given, member=member, hosts={host.key: host}, ports=ProxyPorts(hosts=(host.key,)))
    snapshot = configuration.snapshot(given)
    general, consumer = unpacked(snapshot[LISTENERS][mesh.OUT], listener_pb2.Listener).filter_chains
    assert not general.filter_chain_match.source_prefix_ranges
    assert [block.address_prefix for block in consumer.filter_chain_match.source_prefix_ranges] == ["10.244.1.5"]
    assert snapshot[ROUTES].keys() == {TABLE, table}


def test_connections_to_other_proxies_are_renewed_before_a_replaced_one_is_stopped(configuration):
    [options] = cluster(configuration.snapshot(joined())).typed_extension_protocol_options.values()
    common = upstream_http_pb2.HttpProtocolOptions.FromString(options.value).common_http_protocol_options
    assert 0 < common.max_connection_duration.seconds < LINGER_S
