"""kube-proxy's health check on port 10256: when a node serves it, and what it answers."""

from __future__ import annotations

import asyncio
import json
import socket
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

import msgspec
import pytest

from steersman.types import Namespace, Node, ObjectMeta, Pod
from steersman_common.kubelet.events import EventRecorder
from steersman_common.network import proxyhealth
from steersman_common.network.proxyhealth import ProxyHealth
from steersman_control.sessions.documents import NodeDocument
from steersman_net.services.healthcheck import HealthChecks
from steersman_node.network.addresses import AddressBook
from steersman_node.network.networking import Networking
from steersman_node.network.proxyhealth import CHECK_EVERY_S, MAX_FAILED_SYNCS, ProxyHealthCheck
from steersman_node.pods.checkpoint import Checkpoint, NetworkRecord
from steersman_node.pods.host import ClusterFacts
from steersman_node.state.assignments import Assignments
from tests.unit.node.conftest import ManualTime, make_pod


class Host:
    """The agent's decision and the DNS process's server, on a free port."""

    def __init__(self) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.port: int = listener.getsockname()[1]
        self.time, self.assignments, self.changed = ManualTime(), Assignments(), Mock()
        self.events: list[bytes] = []
        recorder = EventRecorder("node-1", self.time.clock, self.events.append)
        self.check = ProxyHealthCheck("node-1", self.assignments, recorder, self.changed, self.time.sleep, self.port)
        self.server = HealthChecks(self.time.clock)
        system = Namespace(metadata=ObjectMeta(annotations={proxyhealth.ENABLED: "true"}))
        self.assignments.objects["Namespace"]["kube-system"] = system
        self.set_node()

    def set_node(self, metadata: Any = None, spec: Any = None) -> None:
        """Give the agent its Node in the reduced form that a session sends."""
        document = {"metadata": {"name": "node-1", **(metadata or {})}, "spec": spec or {}}
        sent = NodeDocument.decode(msgspec.json.encode(document)).for_nodes
        self.assignments.objects["Node"]["node-1"] = Node.decode(sent)

    async def get(self, path: str, failed_syncs: int = 0) -> tuple[int, bytes]:
        await self.server.follow({}, self.check.state(failed_syncs))
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port)
        writer.write(f"GET {path} HTTP/1.1\r\n\r\n".encode())
        head, _, body = (await reader.read()).partition(b"\r\n\r\n")
        writer.close()
        return int(head.split()[1]), body


@pytest.fixture
async def host() -> AsyncIterator[Host]:
    host = Host()
    checking = asyncio.create_task(host.check.run())
    yield host
    checking.cancel()
    host.server.close()


async def test_a_healthy_node_answers_as_kube_proxy_does(host: Host) -> None:
    status, body = await host.get("/healthz")
    answer = json.loads(body)
    assert (status, answer["healthy"], answer["nodeEligible"]) == (200, True, True)
    assert answer["lastUpdated"] == answer["currentTime"]


@pytest.mark.parametrize(
    ("metadata", "spec", "healthz"),
    [
        ({}, {"unschedulable": True, "taints": [{"key": "other", "effect": "NoExecute"}]}, 200),
        ({}, {"taints": [{"key": proxyhealth.TO_BE_DELETED, "effect": "NoSchedule"}]}, 503),
        ({"deletionTimestamp": "2026-01-01T00:00:00Z"}, {}, 503),
    ],
)
async def test_a_node_that_is_being_removed_fails_only_healthz(
    host: Host, metadata: Any, spec: Any, healthz: int
) -> None:
    host.set_node(metadata, spec)
    assert [(await host.get(path))[0] for path in ("/healthz", "/livez")] == [healthz, 200]


async def test_both_paths_fail_while_the_rules_cannot_be_written(host: Host) -> None:
    assert [(await host.get(path, MAX_FAILED_SYNCS))[0] for path in ("/healthz", "/livez")] == [503, 503]


async def test_the_check_recovers_as_soon_as_the_rules_are_written(host: Host, tmp_path: Path) -> None:
    network = AsyncMock()
    network.sync.side_effect = [OSError("refused")] * MAX_FAILED_SYNCS + [None, None]
    parts = (ClusterFacts(), AddressBook(), host.assignments, Checkpoint(tmp_path), Mock(), host.time.sleep)
    networking = Networking(lambda _facts: network, *parts, proxy_health=host.check.state)
    await networking.set_ranges(NetworkRecord("10.244.1.0/24", "10.244.0.0/16", "10.96.0.0/16", "", ""))
    networking.outdated()
    running = asyncio.create_task(networking.run())
    await host.time.advance(2 * MAX_FAILED_SYNCS)
    running.cancel()
    assert [call.args[0].proxy_health.healthy for call in network.sync.await_args_list[-3:]] == [True, False, True]


def test_an_upgraded_cluster_does_not_serve_the_port() -> None:
    host = Host()
    host.assignments.objects["Namespace"]["kube-system"] = Namespace()
    assert host.check.state(0) is None


async def test_a_port_that_a_program_has_is_reported_once_and_served_when_it_is_free(host: Host) -> None:
    with socket.create_server(("127.0.0.1", host.port)):
        assert host.check.state(0) is None
        await host.time.advance(3 * CHECK_EVERY_S)
    (event,) = host.events
    assert b"PortUnavailable" in event
    await host.time.advance(CHECK_EVERY_S)
    host.changed.assert_called_once()
    assert (await host.get("/healthz"))[0] == 200


async def test_the_nodes_own_listener_is_no_conflict(host: Host) -> None:
    await host.get("/healthz")
    await host.time.advance(CHECK_EVERY_S)
    assert host.check.state(0) == ProxyHealth(host.port, healthy=True, node_eligible=True)


async def test_a_pod_with_that_host_port_gets_the_port(host: Host) -> None:
    await host.get("/healthz")
    container = {"name": "main", "ports": [{"containerPort": host.port, "hostPort": host.port}]}
    host.assignments.pods["default/web"] = Pod.from_dict(make_pod(containers=[container], hostNetwork=True))
    await host.time.advance(CHECK_EVERY_S)
    assert host.check.state(0) is None
