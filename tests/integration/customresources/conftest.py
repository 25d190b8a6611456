"""A real member, asked over HTTPS, and real webhook servers with certificates of a CA of their own."""

from __future__ import annotations

import base64
import ssl
from collections.abc import AsyncIterator, Callable
from pathlib import Path

import pytest
from aiohttp import web

from steersman.clock import SystemClock
from steersman.document import Document
from steersman_control.ca.certificates import CertificateAuthority
from tests.integration.served import InProcessCluster, Rest
from tests.support.ports import free_ports

CLOCK = SystemClock()
Handler = Callable[[Document], Document]


class Webhook:
    """A server that answers reviews; `answers` is by path, `asked` what came."""

    def __init__(self) -> None:
        self.answers: dict[str, Handler] = {}
        self.asked: list[tuple[str, Document]] = []
        self.bundle = ""
        self.url = ""

    async def start(self, folder: Path, names: list[str]) -> web.AppRunner:
        authority, pair = CertificateAuthority.create(CLOCK, "webhook-ca")
        issued = authority.issue_member("webhook", ["127.0.0.1", *names])
        (folder / "hook.crt").write_bytes(issued.certificate)
        (folder / "hook.key").write_bytes(issued.key)
        self.bundle = base64.b64encode(pair.certificate).decode()
        self.folder = folder
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(folder / "hook.crt", folder / "hook.key")
        app = web.Application()
        app.router.add_post("/{path}", self._serve)
        runner = web.AppRunner(app)
        await runner.setup()
        (port,) = free_ports(1)
        await web.TCPSite(runner, "127.0.0.1", port, ssl_context=tls).start()
        self.url = f"https://127.0.0.1:{port}"
        self.port = port
        return runner

    async def _serve(self, request: web.Request) -> web.Response:
        review = await request.json()
        self.asked.append((request.match_info["path"], review["request"]))
        answer = self.answers[request.match_info["path"]](review["request"])
        return web.json_response(
            {
                **{key: review[key] for key in ("apiVersion", "kind")},
                "response": {"uid": review["request"]["uid"], **answer},
            }
        )

    def config(self, path: str) -> Document:
        return {"url": f"{self.url}/{path}", "caBundle": self.bundle}


@pytest.fixture(scope="module")
async def cluster(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[InProcessCluster]:
    """One member for a module's tests."""
    async with InProcessCluster(tmp_path_factory.mktemp("member"), 1) as one:
        yield one


@pytest.fixture(scope="module")
async def api(cluster: InProcessCluster) -> Rest:
    """The administrator."""
    return cluster.rest()


@pytest.fixture(scope="module")
async def webhook(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Webhook]:
    made = Webhook()
    runner = await made.start(tmp_path_factory.mktemp("hook"), ["hooks.default.svc", "hooks.kube-system.svc"])
    yield made
    await runner.cleanup()
