"""Probes and hooks of hostNetwork pods go to the node's address, as under the kubelet."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_node.pods import httpclient
from steersman_node.pods.httprequest import Request
from tests.unit.node.conftest import make_pod, settle

NODE_IP, LOOPBACK = "172.29.0.101", "127.0.0.1"


class Listeners:
    """Stands in for the HTTP client. `healthy` has the answer at each address where a server listens."""

    def __init__(self) -> None:
        self.healthy: dict[str, bool] = {}
        self.received: list[tuple[str, str]] = []

    async def get(self, request: Request, *_: Any, **__: Any) -> httpclient.Response:
        address = request.hostname
        if address not in self.healthy:
            raise httpclient.DialError(f"{address} refused")
        self.received.append((address, request.target))
        return httpclient.Response(200 if self.healthy[address] else 500)


@pytest.fixture
def listeners(monkeypatch: pytest.MonkeyPatch) -> Listeners:
    listeners = Listeners()
    monkeypatch.setattr(httpclient, "get", listeners.get)
    return listeners


def host_pod(**http_get: Any) -> dict[str, Any]:
    main = {
        "name": "main",
        "image": "busybox",
        "readinessProbe": {"httpGet": {"port": 80, **http_get}, "periodSeconds": 1, "failureThreshold": 1},
        "lifecycle": {"preStop": {"httpGet": {"port": 80, "path": "/stop"}}},
    }
    return make_pod(hostNetwork=True, containers=[main])


def is_ready(worker: Any) -> bool:
    return bool(worker.status()["containerStatuses"][0]["ready"])


async def test_probes_and_hooks_go_to_the_nodes_address(node: Any, listeners: Listeners) -> None:
    listeners.healthy = {NODE_IP: True, LOOPBACK: False}
    worker = await node.start(host_pod())
    assert is_ready(worker)
    worker.stop(30)
    await settle()
    assert listeners.received == [(NODE_IP, "/"), (NODE_IP, "/stop")]


async def test_a_program_at_127_0_0_1_does_not_pass_a_probe(node: Any, listeners: Listeners) -> None:
    listeners.healthy[LOOPBACK] = True
    assert not is_ready(await node.start(host_pod()))
    assert node.messages("Unhealthy")[-1] == f"Readiness probe failed: {NODE_IP} refused"


async def test_a_probe_can_name_its_own_host(node: Any, listeners: Listeners) -> None:
    listeners.healthy[LOOPBACK] = True
    assert is_ready(await node.start(host_pod(host=LOOPBACK)))
