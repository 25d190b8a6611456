"""The agent's test of whether a ready pod listens, through a real Envoy."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import AsyncIterator, Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from steersman.clock import SystemClock
from steersman.types.proxy import ProxyPorts
from steersman_common.network.ingressproxy import USER
from steersman_node.envoy.probes import Address, Outcome
from steersman_node.envoy.serving import ConfigurationServer
from tests.integration.envoy.conftest import Node
from tests.integration.envoy.heldroutes import SITE, Site, digest, held, site_on
from tests.support.patience import until
from tests.support.ports import free_ports

pytestmark = pytest.mark.release


@pytest.fixture
async def site(node: Node) -> AsyncIterator[Site]:
    async with site_on(node) as site:
        yield site
    assert not node.events


@contextmanager
def silent_port() -> Iterator[int]:
    """Yield a port at which connections time out, because its queue is full."""
    with socket.create_server(("127.0.0.1", 0), backlog=0) as server, socket.create_connection(server.getsockname()):
        yield server.getsockname()[1]


def client_users(port: int) -> set[int]:
    """Return the owners of the sockets that are connecting to a port."""
    syn_sent = "02"
    rows = (line.split() for line in Path("/proc/net/tcp").read_text().splitlines())
    return {int(row[7]) for row in rows if row[2] == f"0100007F:{port:04X}" and row[3] == syn_sent}


async def test_probe_has_the_user_by_which_network_policies_recognize_the_proxy(site: Site) -> None:
    with silent_port() as port:
        site.node.service("web", port)
        await site.serve(held())
        await until(lambda: client_users(port), "the agent probes")
        assert client_users(port) == {USER}


async def test_request_does_not_wait_for_a_probe_that_times_out(site: Site) -> None:
    await site.serve(held())
    request = site.send()
    await site.until_waiting(1)
    with silent_port() as site.port:
        site.node.service("web", site.port)
        await site.until_waiting(0)
    await site.listen()
    assert await request == (200, digest(), None)


async def test_silent_endpoint_does_not_delay_the_wake(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("steersman_node.envoy.probes.TIMEOUT_S", 3600)
    await site.serve(held())
    await site.listen()
    with silent_port() as port:
        site.node.service("web", port, site.port)
        await site.until_gate(is_on=False)


async def test_timeout_of_a_replaced_pod_releases_no_request(site: Site, monkeypatch: pytest.MonkeyPatch) -> None:
    probed: asyncio.Queue[asyncio.Future[Outcome]] = asyncio.Queue()

    async def connect(_address: Address) -> Outcome:
        outcome = asyncio.get_running_loop().create_future()
        probed.put_nowait(outcome)
        return await outcome

    monkeypatch.setattr("steersman_node.envoy.probes._connect", connect)
    await site.serve(held())
    request = site.send()
    await site.until_waiting(1)
    site.node.service("web", *free_ports(1))
    of_old_pod = await probed.get()
    await site.start_pod()
    await site.serve(held())
    of_old_pod.set_result(Outcome.UNKNOWN)
    of_new_pod = await probed.get()
    await site.serve(held())
    assert site.node.proxy.waiting_requests() == {SITE: 1}
    of_new_pod.set_result(Outcome.ACCEPTED)
    assert await request == (200, digest(), None)


async def test_node_that_serves_no_ingress_does_not_probe(site: Site, tmp_path: Path) -> None:
    """Such a node runs Envoy only for the mesh."""
    site.node.service("web", site.port)
    await site.serve(held())
    await site.node.stop()
    before = asyncio.all_tasks()
    server = ConfigurationServer(tmp_path, site.node.assignments, ProxyPorts, SystemClock(), print, lambda: None)
    await server.publish()
    started = {task.get_name() for task in asyncio.all_tasks() - before}
    await server.stop()
    assert "envoy-probe" not in started
