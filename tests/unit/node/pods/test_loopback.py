"""Probes and hooks of hostNetwork pods go to the node's address, and to 127.0.0.1 only for pods that need that."""

from __future__ import annotations

from typing import Any

import pytest

from node.pods import httpclient
from node.pods.httprequest import Request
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


@pytest.mark.parametrize(("address", "warnings"), [(NODE_IP, 0), (LOOPBACK, 1)])
async def test_probes_and_hooks_reach_the_pod_at_either_address(
    node: Any, listeners: Listeners, address: str, warnings: int
) -> None:
    listeners.healthy[address] = True
    worker = await node.start(host_pod())
    await node.time.advance(3)
    assert is_ready(worker)
    worker.stop(30)
    await settle()
    assert listeners.received.count((address, "/stop")) == 1
    assert len(node.messages("ListensOnLoopback")) == warnings


async def test_another_program_at_127_0_0_1_does_not_hide_a_failure(node: Any, listeners: Listeners) -> None:
    listeners.healthy = {NODE_IP: False, LOOPBACK: True}
    worker = await node.start(host_pod())
    assert not is_ready(worker)
    listeners.healthy[NODE_IP] = True
    await node.time.advance(1)
    del listeners.healthy[NODE_IP]
    await node.time.advance(1)
    assert not is_ready(worker)
    assert node.messages("Unhealthy")[-1] == f"Readiness probe failed: {NODE_IP} refused"


async def test_a_probe_with_its_own_host_gets_no_warning(node: Any, listeners: Listeners) -> None:
    listeners.healthy[LOOPBACK] = True
    assert is_ready(await node.start(host_pod(host=LOOPBACK)))
    assert node.messages("ListensOnLoopback") == []


async def test_an_upgrade_keeps_a_pod_ready_that_answers_only_local_clients(node: Any, listeners: Listeners) -> None:
    listeners.healthy[LOOPBACK] = True
    worker = await node.start(host_pod())
    worker.local.containers["main"].probed_at_pod_ip = False  # as in an earlier release's checkpoint
    await node.checkpoint.save(worker.document, worker.local)
    listeners.healthy[NODE_IP] = False
    (worker,) = (await node.restart()).values()
    await node.time.advance(3)
    assert is_ready(worker)
    worker.stop(30)
    await settle()
    assert [address for address, path in listeners.received if path == "/stop"] == [LOOPBACK]
