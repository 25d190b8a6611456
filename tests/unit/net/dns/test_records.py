from __future__ import annotations

import pytest

from steersman.types import EndpointSlice, Service
from steersman_net.dns.entries import Entry, entry_of
from steersman_net.dns.records import AAAA, ANY, CNAME, NOERROR, NS, NXDOMAIN, PTR, SOA, SRV, TXT, A, Zone


@pytest.fixture
def zone():
    zone = Zone("cluster.local", "10.96.0.0/16", ["10.244.0.0/16"], "10.96.0.10")
    zone.namespaces = {"default", "quiet"}
    ports = [{"name": "http", "port": 80}, {"name": "", "port": 81}]
    add(zone, "web", {"clusterIP": "10.96.0.7", "ports": ports})
    endpoints = [
        {"addresses": ["10.244.1.5"], "hostname": "db-0"},
        {"addresses": ["10.244.2.6"], "conditions": {"ready": True}},
        {"addresses": ["10.244.2.7"], "hostname": "db-2", "conditions": {"ready": False}},
    ]
    add(zone, "db", {"clusterIP": "None", "ports": [{"name": "sql", "port": 5432}]}, endpoints)
    add(zone, "busy", {"clusterIP": "10.96.0.8", "ports": [{"name": "x", "port": 1}]}, [{"addresses": ["10.244.1.9"]}])
    add(zone, "away", {"type": "ExternalName", "externalName": "Example.org."})
    return zone


def add(zone, name, spec, endpoints=(), namespace="default"):
    service = Service.from_dict({"metadata": {"name": name, "namespace": namespace}, "spec": spec})
    piece = EndpointSlice.from_dict(
        {
            "metadata": {"name": name, "namespace": namespace},
            "ports": [{"name": "sql", "port": 5433}],
            "endpoints": list(endpoints),
        }
    )
    zone.update(f"{namespace}/{name}", entry_of(service, [piece] if endpoints else []))


def data(answer):
    return [record.data for record in answer.records]


@pytest.mark.parametrize(
    ("name", "kind", "expected"),
    [
        ("web.default.svc.cluster.local", A, ["10.96.0.7"]),
        ("web.default.svc.cluster.local", ANY, ["10.96.0.7"]),
        ("db.default.svc.cluster.local", A, ["10.244.2.6", "10.244.1.5"]),
        ("_http._tcp.web.default.svc.cluster.local", A, ["10.96.0.7"]),
        ("_sql._tcp.db.default.svc.cluster.local", A, ["10.244.2.6", "10.244.1.5"]),
        ("10-244-1-9.busy.default.svc.cluster.local", A, ["10.244.1.9"]),
        ("db-0.db.default.svc.cluster.local", A, ["10.244.1.5"]),
        ("10-244-2-6.db.default.svc.cluster.local", A, ["10.244.2.6"]),
        ("away.default.svc.cluster.local", A, ["example.org"]),
        ("_http._tcp.web.default.svc.cluster.local", SRV, [(0, 100, 80, "web.default.svc.cluster.local")]),
        (
            "_sql._tcp.db.default.svc.cluster.local",
            SRV,
            [
                (0, 50, 5433, "10-244-2-6.db.default.svc.cluster.local"),
                (0, 50, 5433, "db-0.db.default.svc.cluster.local"),
            ],
        ),
        (
            "web.default.svc.cluster.local",
            SRV,
            [(0, 50, 80, "web.default.svc.cluster.local"), (0, 50, 81, "web.default.svc.cluster.local")],
        ),
        ("db-0.db.default.svc.cluster.local", SRV, [(0, 100, 5433, "db-0.db.default.svc.cluster.local")]),
        ("10-244-1-5.default.pod.cluster.local", A, ["10.244.1.5"]),
        ("9.1.244.10.in-addr.arpa", PTR, ["10-244-1-9.busy.default.svc.cluster.local"]),
        ("ns.dns.cluster.local", A, ["10.96.0.10"]),
        ("cluster.local", NS, ["ns.dns.cluster.local"]),
        ("7.0.96.10.in-addr.arpa", PTR, ["web.default.svc.cluster.local"]),
        ("5.1.244.10.in-addr.arpa", PTR, ["db-0.db.default.svc.cluster.local"]),
        ("dns-version.cluster.local", TXT, ["1.1.0"]),
    ],
)
def test_names_of_the_specification_are_answered(zone, name, kind, expected):
    answer = zone.answer(name, kind)
    assert answer.rcode == NOERROR
    assert data(answer) == expected


@pytest.mark.parametrize(
    ("name", "kind"),
    [
        ("web.default.svc.cluster.local", AAAA),
        ("away.default.svc.cluster.local", TXT),
        ("default.svc.cluster.local", A),
        ("quiet.svc.cluster.local", A),
        ("svc.cluster.local", A),
        ("_tcp.web.default.svc.cluster.local", SRV),
        ("_http._tcp.web.default.svc.cluster.local", TXT),
        ("7.0.96.10.in-addr.arpa", A),
        ("cluster.local", A),
    ],
)
def test_a_name_that_exists_without_such_a_record_is_no_error_and_no_answer(zone, name, kind):
    answer = zone.answer(name, kind)
    assert (answer.rcode, answer.records, answer.negative) == (NOERROR, (), True)


@pytest.mark.parametrize(
    "name",
    [
        "nope.default.svc.cluster.local",
        "web.other.svc.cluster.local",
        "other.svc.cluster.local",
        "db-2.db.default.svc.cluster.local",
        "x.web.default.svc.cluster.local",
        "_nope._tcp.web.default.svc.cluster.local",
        "_._tcp.web.default.svc.cluster.local",
        "x.away.default.svc.cluster.local",
        "1-2-3.default.pod.cluster.local",
        "1-2-3-4.other.pod.cluster.local",
        "example.org.default.svc.cluster.local",
        "9.0.96.10.in-addr.arpa",
        "example.org.cluster.local",
        "..svc.cluster.local",
    ],
)
def test_a_name_that_does_not_exist_is_said_not_to(zone, name):
    answer = zone.answer(name, A)
    assert (answer.rcode, answer.negative) == (NXDOMAIN, True)


@pytest.mark.parametrize(
    "name", ["example.org", "", "local", "notcluster.local", "8.8.8.8.in-addr.arpa", "x.in-addr.arpa"]
)
def test_other_names_are_not_ours(zone, name):
    assert zone.answer(name, A).outside


def test_a_service_that_goes_takes_its_names_with_it(zone):
    serial = zone.serial
    zone.update("default/web", None)
    assert zone.serial > serial
    assert zone.answer("web.default.svc.cluster.local", A).rcode == NXDOMAIN
    assert zone.answer("7.0.96.10.in-addr.arpa", PTR).rcode == NXDOMAIN
    zone.update("default/db", None)
    assert zone.answer("5.1.244.10.in-addr.arpa", PTR).rcode == NXDOMAIN


def test_an_address_shared_by_two_services_keeps_the_name_of_the_one_that_stays(zone):
    add(zone, "db2", {"clusterIP": "None"}, [{"addresses": ["10.244.1.5"], "hostname": "db-0"}])
    zone.update("default/db", None)
    assert data(zone.answer("5.1.244.10.in-addr.arpa", PTR)) == ["db-0.db2.default.svc.cluster.local"]


def test_endpoints_that_are_not_ready_are_published_where_the_service_wants_it(zone):
    add(
        zone,
        "all",
        {"clusterIP": "None", "publishNotReadyAddresses": True},
        [{"addresses": ["10.244.2.7"], "hostname": "db-2", "conditions": {"ready": False}}],
    )
    assert data(zone.answer("db-2.all.default.svc.cluster.local", A)) == ["10.244.2.7"]


def test_the_soa_stands_at_the_top(zone):
    assert [record.type for record in zone.answer("cluster.local", SOA).records] == [SOA]
    assert zone.answer("away.default.svc.cluster.local", AAAA).records[0].type == CNAME


def test_each_endpoint_is_listed_with_its_own_ports(zone):
    service = Service.from_dict({"metadata": {"name": "mix", "namespace": "default"}, "spec": {"clusterIP": "None"}})
    pieces = [
        EndpointSlice.from_dict(
            {
                "metadata": {"name": f"mix-{number}", "namespace": "default"},
                "ports": [{"name": "http", "port": number}],
                "endpoints": [{"addresses": [f"10.244.3.{number}"]}],
            }
        )
        for number in (80, 81)
    ]
    zone.update("default/mix", entry_of(service, pieces))
    assert data(zone.answer("_http._tcp.mix.default.svc.cluster.local", SRV)) == [
        (0, 50, number, f"10-244-3-{number}.mix.default.svc.cluster.local") for number in (80, 81)
    ]


def test_endpoints_of_silent_nodes_are_named_where_no_other_is(zone):
    silent = {"ready": False, "serving": True, "terminating": False}
    endpoints = [
        {"addresses": ["10.244.1.5"], "hostname": "db-0", "conditions": silent},
        {"addresses": ["10.244.2.6"], "hostname": "db-1"},
    ]
    add(zone, "db", {"clusterIP": "None"}, endpoints)
    assert data(zone.answer("db.default.svc.cluster.local", A)) == ["10.244.2.6"]
    assert data(zone.answer("db-0.db.default.svc.cluster.local", A)) == ["10.244.1.5"]
    add(zone, "db", {"clusterIP": "None"}, endpoints[:1])
    assert data(zone.answer("db.default.svc.cluster.local", A)) == ["10.244.1.5"]


def test_an_alias_resolves_to_all_its_services_and_hides_no_other_name(zone):
    def alias(name, address, aliases):
        metadata = {"name": name, "namespace": "default", "annotations": {"steersman.io/dns-aliases": aliases}}
        zone.update(
            f"default/{name}",
            entry_of(
                Service.from_dict({"metadata": metadata, "spec": {"clusterIP": address, "ports": [{"port": 1}]}}), []
            ),
        )

    alias("a", "10.96.0.21", "My_DB, cache.web,web")
    alias("b", "10.96.0.22", "my_db,my_db")
    assert data(zone.answer("my_db.default.svc.cluster.local", A)) == ["10.96.0.21", "10.96.0.22"]
    assert zone.answer("my_db.default.svc.cluster.local", AAAA).rcode == NOERROR
    assert data(zone.answer("cache.web.default.svc.cluster.local", A)) == ["10.96.0.21"]
    assert data(zone.answer("web.default.svc.cluster.local", A)) == ["10.96.0.7"]
    assert zone.answer("my_db.quiet.svc.cluster.local", A).rcode == NXDOMAIN
    zone.update("default/b", None)
    alias("a", "10.96.0.21", "")
    assert zone.answer("my_db.default.svc.cluster.local", A).rcode == NXDOMAIN


def test_shared_aliases_resolve_only_between_the_namespaces_of_their_group():
    zone = Zone("cluster.local", "10.96.0.0/16", [])
    for number, (namespace, name) in enumerate([("shop", "api"), ("stranger", "api"), ("own", "orders")], 1):
        aliases = ("edge/orders",) if name == "api" else ()
        entry = Entry(name, namespace, False, (f"10.96.0.{number}",), (("", "tcp", 80),), aliases=aliases)
        zone.update(f"{namespace}/{name}", entry)
    zone.set_groups(dict.fromkeys(("shop", "proxy", "own"), ("edge",)))

    def addresses(namespace):
        return [record.data for record in zone.answer(f"orders.{namespace}.svc.cluster.local", A).records]

    assert [addresses(namespace) for namespace in ("proxy", "own", "stranger")] == [["10.96.0.1"], ["10.96.0.3"], []]
    zone.update("shop/api", None)
    assert addresses("proxy") == []


def test_external_name_ignores_the_slices_of_its_earlier_type():
    service = Service.from_dict({"spec": {"type": "ExternalName", "externalName": "db.example.test"}})
    left = EndpointSlice.from_dict({"addressType": "IPv4", "endpoints": [{"addresses": ["10.244.1.1"]}]})
    assert entry_of(service, [left]) == entry_of(service, [])
