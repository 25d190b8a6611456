"""Three members order certificates from pebble. A small server stands in for the proxies, with the leader's routes."""

from __future__ import annotations

import asyncio
import json
import ssl
from base64 import b64decode, urlsafe_b64decode
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, suppress
from typing import Any

import pytest
from aiohttp import web
from cryptography import x509

from steersman import ApiError
from steersman.types.proxy import ProxyHost
from steersman_control.ca import files
from steersman_control.ca.certificates import server_names
from steersman_control.ingress.acme import issuer, ledger
from steersman_control.ingress.acme.client import Account
from steersman_control.ingress.acme.orders import OrderError, new_key
from steersman_control.ingress.acme.settings import AcmeSettings
from steersman_control.ingress.acme.storage import Storage
from tests.integration.served import CLOCK, InProcessCluster
from tests.support.patience import until
from tests.support.ports import free_ports
from tests.world.pebble import BLOCKED_HOST, pebble

LIFETIME_S = 18
LONG_HOST = f"{'a' * 63}.example"  # too long for a common name


def ingress(name: str, *hosts: str) -> dict[str, Any]:
    backend = {"service": {"name": "web", "port": {"number": 80}}}
    rules = [
        {"host": host, "http": {"paths": [{"path": "/", "pathType": "Prefix", "backend": backend}]}} for host in hosts
    ]
    return {
        "apiVersion": "networking.k8s.io/v1",
        "kind": "Ingress",
        "metadata": {"name": name, "namespace": "default"},
        "spec": {"tls": [{"hosts": list(hosts), "secretName": name}], "rules": rules},
    }


@asynccontextmanager
async def serving(handler: Any, port: int, tls: ssl.SSLContext | None = None) -> AsyncIterator[None]:
    runner = web.ServerRunner(web.Server(handler, access_log=None))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", port, ssl_context=tls).start()
    try:
        yield
    finally:
        await runner.cleanup()


@pytest.fixture
def pki(tmp_path):
    files.create_ca(tmp_path / "web-ca", CLOCK)
    files.create_member(tmp_path / "web", tmp_path / "web-ca", "acme", ["127.0.0.1"], CLOCK)
    return files.PkiFolder(tmp_path / "web")


@pytest.mark.release
async def test_a_new_leader_renews_with_the_same_account_and_keeps_the_back_off(tmp_path, pki, monkeypatch):
    monkeypatch.setattr(issuer, "SETTLE_S", 0.0)
    # An order that an unplanned election interrupts is repeated at once, and a refused order only after an hour.
    fail = ledger.Ledger.fail
    monkeypatch.setattr(ledger, "BACKOFF_S", (1,))
    monkeypatch.setattr(
        ledger.Ledger, "fail", lambda self, key, message, now, _after: fail(self, key, message, now, 3600)
    )
    [port] = free_ports(1)

    def leader():
        return next((member for member in running if member.leadership.is_self), None)

    async def proxy(request):
        feeds = leader().sessions.gateway().feeds
        published = feeds.get(ProxyHost.KIND, f"http-80/{request.host.partition(':')[0]}")
        route = ProxyHost.decode(published.raw).routes[0]
        reachable = route.match.path.value == request.path and "broken" not in request.host
        return web.Response(text=route.body, status=route.status) if reachable else web.Response(status=404)

    async def ask(call):
        """Ask whichever member leads."""

        async def attempt():
            with suppress(ApiError):
                return leader() and await call(leader().client)

        return await until(attempt)

    async def apply(*documents):
        async def accepted(client):
            return all(result.error is None for result in await client.apply(documents))

        await ask(accepted)

    async def chain(name="shop", other_than=b""):
        async def read(client):
            current = b64decode((await client.get("secrets", name, "default"))["data"]["tls.crt"])
            return current != other_than and current

        return await ask(read)

    async def explained(name, text):
        async def read(client):
            return text in (await client.why("ingresses", name, "default")).answer

        await ask(read)

    with pebble(
        tmp_path, (pki.certificate, pki.key), listen="127.0.0.1", validate_at=("127.0.0.1", port), lifetime_s=LIFETIME_S
    ) as ca:
        settings = AcmeSettings("admin@example.com", f"https://127.0.0.1:{ca.port}/dir", pki.ca_certificate)
        async with serving(proxy, port), InProcessCluster(tmp_path, 3, acme=settings) as cluster:
            running = cluster.members
            await apply(ingress("shop", "shop.example", "broken.example"), ingress("bad", BLOCKED_HOST, LONG_HOST))
            assert server_names(await chain()) == ["shop.example"]
            assert server_names(await chain("bad")) == [LONG_HOST]
            await explained("shop", "cannot validate broken.example")
            await explained("bad", "forbidden by policy")
            await apply(ingress("shop", "shop.example"))

            former = await until(leader)
            running.remove(former)
            await former.stop()
            stopped_at = CLOCK.now().timestamp()
            first = await chain()
            old, new = map(x509.load_pem_x509_certificate, (first, await chain(other_than=first)))
            assert new.not_valid_before_utc > old.not_valid_before_utc
            assert new.public_key() != old.public_key()
            assert ca.count("There are now 2 accounts") == 0 < ca.count("There are now 1 accounts")
            stored = await ask(lambda client: Storage(client).load_ledger())
            refusals = [failure for failure in stored.failures.values() if "forbidden by policy" in failure.message]
            assert [failure.at < stopped_at for failure in refusals] == [True]


@pytest.mark.parametrize(("header", "seconds"), [({"Retry-After": "7200"}, 7200), ({}, 3600)])
async def test_a_rate_limit_carries_the_time_that_the_ca_asks_for(pki, header, seconds):
    """Pebble has no rate limits."""

    async def refuse(_request):
        problem = {"type": "urn:ietf:params:acme:error:rateLimited", "detail": "too many requests"}
        return web.json_response(problem, status=429, headers=header, content_type="application/problem+json")

    [port], tls = free_ports(1), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pki.certificate, pki.key)
    account = Account(
        AcmeSettings("a@example.com", f"https://127.0.0.1:{port}/dir", pki.ca_certificate), new_key(), CLOCK
    )
    async with serving(refuse, port, tls):
        with pytest.raises(OrderError, match=r"too many requests \(rateLimited\)") as refused:
            await account.order(["shop.example"], lambda _challenges: asyncio.sleep(0))
        account.close()
    assert refused.value.retry_after_s == seconds


@pytest.mark.parametrize(
    ("trusted", "outcome"),
    [
        ("ca_certificate", "over TLS"),
        ("certificate", "over TLS"),
        ("by the system", "over TLS"),
        ("", "(?i)certificate"),
    ],
)
async def test_the_ca_is_verified_alike_in_every_python(pki, trusted, outcome, monkeypatch):
    """With urllib3's own settings, a certificate that is not a root is trusted only since Python 3.13.

    Pythons from conda and uv have their own list of CAs.
    """
    if trusted == "by the system":
        monkeypatch.delenv("SSL_CERT_FILE", raising=False)
        monkeypatch.setattr("steersman_common.transport.tls.SYSTEM_BUNDLES", (str(pki.ca_certificate),))

    async def refuse(_request):
        problem = {"type": "urn:ietf:params:acme:error:malformed", "detail": "over TLS"}
        return web.json_response(problem, status=400, content_type="application/problem+json")

    [port], tls = free_ports(1), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pki.certificate, pki.key)
    pki.certificate.write_bytes(pki.certificate.read_bytes().removesuffix(pki.ca_certificate.read_bytes()))
    settings = AcmeSettings("a@example.com", f"https://127.0.0.1:{port}/dir", getattr(pki, trusted, None))
    account = Account(settings, new_key(), CLOCK)
    async with serving(refuse, port, tls):
        with pytest.raises(OrderError, match=outcome):
            await account.order(["shop.example"], lambda _challenges: asyncio.sleep(0))
        account.close()


async def test_an_address_that_the_ca_refuses_is_left_out_of_the_account(pki):
    """Pebble accepts every domain. Let's Encrypt answers as this server does."""
    [port], tls = free_ports(1), ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(pki.certificate, pki.key)
    url = f"https://127.0.0.1:{port}"

    async def answer(request):
        headers = {"Replay-Nonce": "bm9uY2U", "Location": f"{url}/account/1"}
        if request.method != "POST":
            directory = {"newNonce": f"{url}/nonce", "newAccount": f"{url}/account", "newOrder": f"{url}/order"}
            return web.json_response(directory, headers=headers)
        payload = json.loads(urlsafe_b64decode((await request.json())["payload"] + "=="))
        if request.path == "/account" and not payload.get("contact"):
            return web.json_response({"status": "valid"}, status=201, headers=headers)
        kind, detail = ("invalidContact", "forbidden domain") if payload.get("contact") else ("malformed", "an order")
        problem = {"type": f"urn:ietf:params:acme:error:{kind}", "detail": detail}
        return web.json_response(problem, status=400, headers=headers, content_type="application/problem+json")

    account = Account(AcmeSettings("you@example.com", f"{url}/dir", pki.ca_certificate), new_key(), CLOCK)
    async with serving(answer, port, tls):
        with pytest.raises(OrderError, match="an order"):
            await account.order(["shop.example"], lambda _challenges: asyncio.sleep(0))
        account.close()
