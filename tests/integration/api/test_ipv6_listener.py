"""A member that listens on 0.0.0.0 serves REST over IPv6 too, if the cluster has the default `api-over-ipv6`."""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman_common.settings import API_OVER_IPV6
from tests.integration.api.conftest import AskedMember, ControlPlane
from tests.support.patience import wait_until

ADDRESSES = Path("/proc/net/if_inet6")
pytestmark = pytest.mark.skipif(not (ADDRESSES.exists() and ADDRESSES.read_text()), reason="needs IPv6")


@pytest.fixture(scope="module")
def plane(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    plane = ControlPlane(tmp_path_factory.mktemp("ipv6"), 1)
    (member,) = plane.members
    try:
        member.start("--rest-listen", f"0.0.0.0:{port_of(member)}", "--audit-log-path", str(plane.folder / "audit.log"))
        plane.start()
        yield plane
    finally:
        plane.stop()


def port_of(member: AskedMember) -> int:
    return int(member.rest.rpartition(":")[2])


def listens_on_ipv6(member: AskedMember) -> bool:
    with socket.socket(socket.AF_INET6) as client:
        return client.connect_ex(("::1", port_of(member))) == 0


async def annotate(plane: ControlPlane, value: str | None) -> None:
    async with plane.client() as client:
        await client.patch("namespaces", "kube-system", {"metadata": {"annotations": {API_OVER_IPV6: value}}})


def test_a_new_cluster_answers_both_families_and_audits_each_clients_own_address(plane, monkeypatch):
    (member,) = plane.members
    wait_until(lambda: listens_on_ipv6(member), plane.logs)
    assert member.ask("/api/v1/namespaces/default/secrets", "admin")[0] == 200
    monkeypatch.setattr(member, "rest", f"[::1]:{port_of(member)}")
    assert member.ask("/api/v1/namespaces/default/secrets", "admin")[0] == 200

    def sources() -> set[str]:
        entries = map(json.loads, (plane.folder / "audit.log").read_text().split("\n")[:-1])
        return {entry["sourceIPs"][0] for entry in entries if entry["requestURI"].endswith("/secrets")}

    wait_until(lambda: sources() == {"127.0.0.1", "::1"}, lambda: str(sources()))


async def test_an_older_cluster_listens_once_it_adopts_the_default_and_the_port_is_free(plane):
    (member,) = plane.members
    await annotate(plane, None)
    wait_until(lambda: not listens_on_ipv6(member), plane.logs)
    with socket.create_server(("::1", port_of(member)), family=socket.AF_INET6):
        await annotate(plane, "true")
        wait_until(lambda: "served only over IPv4" in member.text(), plane.logs)
        assert member.ready()
    wait_until(lambda: listens_on_ipv6(member), plane.logs)
