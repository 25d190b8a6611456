"""Three members that know tokens of a file and of an OIDC issuer, and that issuer."""

from __future__ import annotations

import ssl
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any

import pytest
from aiohttp import web
from cryptography.hazmat.primitives.asymmetric import rsa

from steersman.clock import SystemClock
from steersman_control.ca import files
from steersman_control.ca.service_account_keys import ServiceAccountKeys
from steersman_control.config.member import OidcConfig
from tests.integration.served import InProcessCluster, Rest
from tests.support.ports import free_ports


class Issuer:
    """An OIDC provider on loopback."""

    def __init__(self, folder: Path) -> None:
        self.keys = ServiceAccountKeys(rsa.generate_private_key(65537, 2048))
        self._folder = folder
        (self._port,) = free_ports(1)
        self.url = f"https://127.0.0.1:{self._port}"
        files.create_ca(folder / "issuer-ca", SystemClock())
        files.create_member(folder / "issuer", folder / "issuer-ca", "issuer", ["127.0.0.1"], SystemClock())
        self._runner: web.AppRunner | None = None

    @property
    def ca_pem(self) -> str:
        return (self._folder / "issuer-ca" / "ca.crt").read_text()

    async def start(self) -> None:
        app = web.Application()

        async def configuration(_request: web.Request) -> web.Response:
            return web.json_response({"issuer": self.url, "jwks_uri": f"{self.url}/keys"})

        async def keys(_request: web.Request) -> web.Response:
            return web.json_response(self.keys.jwks())

        app.add_routes([web.get("/.well-known/openid-configuration", configuration), web.get("/keys", keys)])
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self._folder / "issuer" / "member.crt", self._folder / "issuer" / "member.key")
        self._runner = web.AppRunner(app)
        await self._runner.setup()
        await web.TCPSite(self._runner, "127.0.0.1", self._port, ssl_context=tls).start()

    async def stop(self) -> None:
        if self._runner is not None:
            await self._runner.cleanup()

    def token(self, **claims: Any) -> str:
        expires = int(SystemClock().now().timestamp()) + 300
        return self.keys.sign({"iss": self.url, "aud": "cluster", "sub": "jane", "exp": expires, **claims})


class Callers:
    """The cluster, seen by whoever shows what."""

    def __init__(self, cluster: InProcessCluster, issuer: Issuer) -> None:
        self.cluster = cluster
        self.issuer = issuer
        self.admin: Rest = cluster.rest()
        self.strangers = [cluster.rest(number, "") for number in range(len(cluster.members))]

    async def whoami(self, member: int = 0, **headers: str) -> Any:
        """The user that a member sees."""
        body = {"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"}
        path = "/apis/authentication.k8s.io/v1/selfsubjectreviews"
        answer = await self.strangers[member].ask("POST", path, body, **headers)
        return answer.json["status"]["userInfo"] if answer.status == 201 else answer.status


@pytest.fixture(scope="module")
async def world(tmp_path_factory: pytest.TempPathFactory) -> AsyncIterator[Callers]:
    folder = tmp_path_factory.mktemp("authentication")
    issuer = Issuer(folder)
    (folder / "tokens.csv").write_text('hush,joe,7,"dev,ops"\n')
    oidc = OidcConfig(issuer_url=issuer.url, client_id="cluster", groups_claim="groups", ca_pem=issuer.ca_pem)
    cluster = InProcessCluster(folder, 3, token_auth_file=folder / "tokens.csv", oidc=oidc)
    await issuer.start()
    try:
        await cluster.start()
        yield Callers(cluster, issuer)
    finally:
        await cluster.stop()
        await issuer.stop()
