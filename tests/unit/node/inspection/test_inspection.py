"""What an agent reports about sockets, names, routes and certificates."""

from __future__ import annotations

import datetime as dt
import socket
from pathlib import Path

import pytest

from steersman.types import Pod, Secret
from steersman.types.proxy import Chain, PathMatch, ProxyHost, RequestMatch, Route, TextMatch
from steersman_common.nodes.inspections import ListSockets, Lookup, Outcome, Resolve, Url
from steersman_node.inspection import names, proxy, sockets
from steersman_node.pods.host import ClusterFacts
from steersman_node.state.assignments import Assignments
from tests.support.objects import pod
from tests.unit.control.insight.why.tls import tls_secret


def test_on_the_host_network_only_the_ports_in_question_are_listed_and_programs_only_on_request() -> None:
    with (
        socket.create_server(("127.0.0.1", 0)) as server,
        socket.create_server(("127.0.0.1", 0)),
        socket.socket() as idle,
    ):
        idle.bind(("127.0.0.1", 0))
        assert sockets.connect([server.getsockname(), idle.getsockname()]) == [Outcome.CONNECTED, Outcome.REFUSED]
        for name_programs in (False, True):
            question = ListSockets("default", "web", (server.getsockname()[1],), True, name_programs)
            (holder,) = sockets.listening(question, {}, on_host=True)
            assert (holder.address, holder.foreign, "pid" in holder.program) == ("127.0.0.1", True, name_programs)


@pytest.mark.parametrize(
    ("hosts", "config", "lookup"),
    [
        ("", "nameserver 10.96.0.10\nsearch corp.example default.svc.cluster.local", Lookup.RESOLVED),
        ("", "nameserver 10.96.0.10\nsearch corp.example", Lookup.FULL_NAME_ONLY),
        ("", "nameserver 192.0.2.53\nnameserver 10.96.0.10", Lookup.OTHER_NAMESERVER),
        ("# web\n\n10.0.0.9\tweb", "nameserver 10.96.0.10", Lookup.HOSTS_FILE),
    ],
)
def test_only_the_clusters_nameserver_is_asked_and_only_for_the_clusters_names(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, hosts: str, config: str, lookup: Lookup
) -> None:
    def query(nameserver: str, name: str, _kind: str) -> tuple[str, ...]:
        assert (nameserver, name) == ("10.96.0.10", "web.default.svc.cluster.local")
        return ("10.96.0.7",)

    monkeypatch.setattr(names, "_query", query)
    (tmp_path / "hosts").write_text(hosts)
    (tmp_path / "resolv.conf").write_text(config)
    question = Resolve("default", "shell", "default", "web")
    assert names.resolve(question, tmp_path, ClusterFacts(dns_ip="10.96.0.10")).lookup is lookup


@pytest.mark.parametrize(
    ("path", "name"),
    [("/a", "exact"), ("/%61/b", "prefix"), ("/ab", "rest"), ("/V2/x", "regex"), ("/?beta=1", "query"), ("/", "rest")],
)
def test_the_first_matching_route_is_found(path: str, name: str) -> None:
    matches = {
        "header": RequestMatch(headers=(TextMatch(name="canary", value="always"),)),
        "post": RequestMatch(method="POST"),
        "query": RequestMatch(query=(TextMatch(name="beta", value="1"),)),
        "exact": RequestMatch(path=PathMatch(value="/a", kind="exact")),
        "prefix": RequestMatch(path=PathMatch(value="/a")),
        "regex": RequestMatch(path=PathMatch(value=r"/v\d/.*", kind="regex", ignore_case=True)),
        "rest": RequestMatch(),
    }
    host = ProxyHost(routes=tuple(Route(name=key, match=match) for key, match in matches.items()))
    assert proxy.first_match(host, Url.parse(f"http://a.example{path}")) == Route(name=name, match=matches[name])


def test_the_certificate_that_covers_the_host_is_described() -> None:
    expiry = dt.datetime(2030, 1, 1, tzinfo=dt.UTC)
    secrets = {"shop/wild": Secret.from_dict(tls_secret("wild", "*.example", expiry))}
    chain = Chain(name="any", tls=True, certificates=("shop/missing", "shop/wild"))
    certificate = proxy.certificate(chain, "a.example", secrets)
    assert (certificate.secret, certificate.not_after, certificate.self_signed) == ("shop/wild", expiry, True)
    assert not proxy.certificate(chain, "a.b.example", secrets).exists


def test_a_host_port_hides_the_proxy() -> None:
    assignments = Assignments()
    traefik = pod("traefik", namespace="edge", container={"ports": [{"containerPort": 8000, "hostPort": 80}]})
    assignments.objects["Pod"]["edge/traefik"] = Pod.from_dict(traefik)
    assert "pod edge/traefik takes port 80" in proxy.hidden_by_host_port(80, assignments, name_pod=True)
    assert "traefik" not in proxy.hidden_by_host_port(80, assignments, name_pod=False)
    assert not proxy.hidden_by_host_port(443, assignments, name_pod=True)
