"""The parts of an order that need no `acme` library: its errors, its keys, and the routes that answer its challenges."""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import Final, NamedTuple

import aiohttp
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import ec

from steersman.types.proxy import PathMatch, RequestMatch, Route
from steersman_common.network.ipfamilies import host_port
from steersman_common.nodes.inspections import USER_AGENT
from steersman_control.ingress.rules import FIRST, Rule

ROUTE_NAME: Final = "acme/kube-system/challenge"
PROBE_TIMEOUT_S: Final = 15.0  # long enough for a proxy's first start
PROBE_EVERY_S: Final = 0.25


class OrderError(Exception):
    """An order failed. `retry_after_s` comes from the CA's Retry-After header."""

    def __init__(self, message: str, retry_after_s: float = 0.0) -> None:
        super().__init__(message)
        self.retry_after_s = retry_after_s


class HostsFailedError(OrderError):
    """An order failed because of some of its hosts. `validated`: the CA tried to reach them."""

    def __init__(self, reasons: Mapping[str, str], *, validated: bool = False) -> None:
        host = min(reasons)
        more = f" and {len(reasons) - 1} more" if len(reasons) > 1 else ""
        hint = ". Check that its A and AAAA records lead to the cluster, and that port 80 is open" if validated else ""
        super().__init__(f"the CA {'cannot validate' if validated else 'refuses'} {host}{more}: {reasons[host]}{hint}")
        self.hosts = frozenset(reasons)


class Challenge(NamedTuple):
    """The CA expects `body` at http://HOST/PATH."""

    host: str
    path: str
    body: str

    def rule(self) -> Rule:
        """Return the challenge's route. It ranks first, so that no redirect, authentication or address filter applies."""
        match = RequestMatch(path=PathMatch(value=self.path, kind="exact"))
        return Rule(self.host, Route(name=ROUTE_NAME, match=match, status=200, body=self.body), (FIRST - 1,))


def new_key() -> bytes:
    key = ec.generate_private_key(ec.SECP256R1())
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )


async def wait_for_proxies(challenge: Challenge, port: int, addresses: Collection[str]) -> list[str]:
    """Wait until the nodes at `addresses` answer a challenge, and return those that did not in time.

    The host name is not resolved, because many routers do not let a network reach its own public address.
    """
    waiting = set(addresses)
    # Until a node has the challenge's route, a probe takes the application's. There it must not wait for a pod, or wake one.
    headers = {"Host": challenge.host, "User-Agent": USER_AGENT}

    async def probe(session: aiohttp.ClientSession, address: str) -> None:
        url, expected = f"http://{host_port(address, port)}{challenge.path}", challenge.body.encode()
        while True:
            with suppress(aiohttp.ClientError):
                async with session.get(url, headers=headers, allow_redirects=False) as response:
                    if await response.content.read(len(expected) + 1) == expected:
                        waiting.discard(address)
                        return
            await asyncio.sleep(PROBE_EVERY_S)

    with suppress(TimeoutError):
        async with aiohttp.ClientSession() as session, asyncio.timeout(PROBE_TIMEOUT_S):
            await asyncio.gather(*(probe(session, address) for address in addresses))
    return sorted(waiting)
