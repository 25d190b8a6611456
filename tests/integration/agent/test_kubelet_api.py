"""The kubelet API of an agent, with a real leader, over real TLS."""

from __future__ import annotations

import asyncio
import ssl
from collections.abc import AsyncIterator
from functools import partial
from pathlib import Path
from typing import Any

import aiohttp
import pytest

from steersman.types import Node
from steersman_common.transport import httpserver
from steersman_common.wellknown import CONTROL_PLANE_LABEL
from steersman_control.api import kubeletaccess
from steersman_control.api.authentication.authenticator import Authenticator
from steersman_control.api.authentication.tokens import StaticTokens
from steersman_control.api.authorization import ClusterAuthorizer
from steersman_control.ca.identity import holder_of
from steersman_control.ca.users import UserRecord, UserRecords
from steersman_node.kubeletapi import certificate, server
from tests.integration.agent.conftest import Host, Plane, eventually

RBAC = "rbac.authorization.k8s.io"
ROLES = {"prometheus": "nodes/metrics", "proxy": "nodes/proxy", "logs": "nodes/pods", "tenant": "pods"}


class Api:
    def __init__(self, plane: Plane, port: int) -> None:
        self.plane = plane
        self.port = port

    async def request(self, path: str, token: str = "", *, user: str = "", method: str = "GET") -> tuple[int, str]:
        """With verification of the node's certificate, as Prometheus and metrics-server do by default."""
        tls = ssl.create_default_context(cafile=self.plane.pki.ca_certificate)
        if user:
            tls.load_cert_chain(self.plane.users / f"{user}.crt", self.plane.users / f"{user}.key")
        headers = {"Authorization": f"Bearer {token}"} if token else {}
        url = f"https://127.0.0.1:{self.port}{path}"
        async with aiohttp.ClientSession() as session, session.request(method, url, headers=headers, ssl=tls) as reply:
            return reply.status, await reply.text()

    async def is_trusted(self) -> bool:
        try:
            return bool(await self.request("/"))
        except aiohttp.ClientConnectorCertificateError:
            return False


async def grant(plane: Plane, user: str, resource: str) -> None:
    common = {"apiVersion": f"{RBAC}/v1", "metadata": {"name": user}}
    rules = [{"apiGroups": [""], "resources": [resource], "verbs": ["get"]}]
    await plane.client.create({**common, "kind": "ClusterRole", "rules": rules})
    subjects, role = [{"kind": "User", "name": user}], {"apiGroup": RBAC, "kind": "ClusterRole", "name": user}
    await plane.client.create({**common, "kind": "ClusterRoleBinding", "subjects": subjects, "roleRef": role})


@pytest.fixture
async def api(plane: Plane, host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> AsyncIterator[Api]:
    """Node and member share 127.0.0.1, so the node gets its certificate only as a control host."""
    monkeypatch.setattr(certificate, "CHECK_PERIOD_S", 0.02)
    (tmp_path / "tokens").write_text("".join(f"{user}-token,{user},1\n" for user in ROLES))
    authenticator = Authenticator(static=StaticTokens.read(tmp_path / "tokens"), revocations=plane.revocations)
    plane.review_access = partial(kubeletaccess.review, authenticator, ClusterAuthorizer(plane.store))
    for user, resource in ROLES.items():
        await grant(plane, user, resource)
    with httpserver.listen("127.0.0.1", 0) as listener:
        serving = asyncio.ensure_future(server.run(listener, host.agent.parts, host.enrolment.cluster_ca))
        api = Api(plane, listener.getsockname()[1])

        async def warnings() -> list[Any]:
            events = await plane.client.list("events", "default")
            return [event for event in events.items if event["reason"] == "ServingCertificateNotIssued"]

        assert "is also an address of the API" in (await eventually(warnings))[0]["message"]
        assert not await api.is_trusted()
        await plane.client.patch(Node, "node-1", {"metadata": {"labels": {CONTROL_PLANE_LABEL: ""}}})
        await eventually(api.is_trusted)
        yield api
        serving.cancel()
        await asyncio.wait([serving])


async def test_each_path_needs_the_permission_that_the_kubelet_requires(api: Api) -> None:
    expected = {
        ("/metrics", ""): 401,
        ("/healthz", ""): 401,
        ("/metrics", "unknown"): 401,
        ("/metrics", "prometheus"): 200,
        ("/metrics/cadvisor", "prometheus"): 200,
        ("/metrics/probes", "prometheus"): 200,
        ("/metrics/resource", "prometheus"): 200,
        ("/stats/summary", "prometheus"): 403,
        ("/pods", "prometheus"): 403,
        ("/pods/", "logs"): 200,
        ("/healthz", "proxy"): 200,
        ("/configz", "proxy"): 200,
        ("/metrics", "proxy"): 403,
        ("/volumes", "proxy"): 404,
        ("/pods", "tenant"): 403,
        ("/no-such-page", "tenant"): 403,
    }
    actual = {(path, user): (await api.request(path, user and f"{user}-token"))[0] for path, user in expected}
    assert actual == expected
    assert await api.request("/metrics", "prometheus-token", method="HEAD") == (200, "")
    assert await api.request("/run/default/web/main", "proxy-token", method="POST") == (
        403,
        "Forbidden (user=proxy, verb=create, resource=nodes, subresource(s)=[proxy])\n",
    )


async def test_a_client_certificate_works_until_it_is_revoked(api: Api, plane: Plane) -> None:
    assert (await api.request("/stats/summary", user="admin"))[0] == 200
    assert (await api.request("/run/default/web/main", user="admin", method="POST"))[0] == 405
    successor = holder_of(plane.authority.issue_user("admin", []).certificate)
    await UserRecords(plane.store).change(
        "admin", lambda _: UserRecord().keeping_only(successor, plane.clock.now()), "test"
    )
    assert (await api.request("/pods", user="admin"))[0] == 401


@pytest.mark.release
async def test_pods_are_listed_with_the_ids_of_their_containers(api: Api, plane: Plane) -> None:
    await plane.run_pod("web")
    pod = await eventually(lambda: plane.ready("web"))
    assert pod.status.container_statuses[0].container_id in (await api.request("/pods", "logs-token"))[1]


@pytest.mark.release
async def test_idle_connections_do_not_keep_a_scraper_out(api: Api, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(httpserver, "MAX_CONNECTIONS", 3)
    monkeypatch.setattr(httpserver, "REQUEST_TIMEOUT_S", 3600)
    idle = [await asyncio.open_connection("127.0.0.1", api.port) for _ in range(4)]
    assert await idle[0][0].read() == b"", "the oldest connection is closed"
    assert (await api.request("/metrics", "prometheus-token"))[0] == 200
    for _, writer in idle:
        writer.close()
