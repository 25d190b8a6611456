"""Real members in this process, asked over HTTPS by aiohttp's client."""

from __future__ import annotations

import asyncio
import json
import ssl
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any, Self

import aiohttp

from steersman.clock import SystemClock, SystemEntropy
from steersman_control.ca import files
from steersman_control.config.member import MemberConfig
from steersman_control.member.member import Member
from tests.support.kubeconfig import write_kubeconfig
from tests.support.patience import PATIENCE_S, Backoff
from tests.support.ports import free_ports

CLOCK = SystemClock()


class Answer:
    """An answer, read whole."""

    def __init__(self, status: int, headers: Any, body: bytes) -> None:
        self.status = status
        self.headers = headers
        self.body = body

    @property
    def json(self) -> Any:
        return json.loads(self.body) if self.body else None

    @property
    def message(self) -> str:
        """Of a Status."""
        return str(self.json["message"])


class Rest:
    """Asks one port as one user."""

    def __init__(self, port: int, tls: ssl.SSLContext) -> None:
        self.port = port
        self.tls = tls
        self.base = f"https://127.0.0.1:{port}"
        self.session = aiohttp.ClientSession(
            connector=aiohttp.TCPConnector(ssl=tls), auto_decompress=True, headers={"User-Agent": "tester/1"}
        )

    async def ask(self, method: str, path: str, body: Any = None, **headers: str) -> Answer:
        """Send a request; header names with _ for -."""
        named = {key.replace("_", "-"): value for key, value in headers.items()}
        data = body if isinstance(body, bytes | str) or body is None else json.dumps(body)
        if data is not None:
            named.setdefault("Content-Type", "application/json")
        url = self.base + path
        async with self.session.request(method, url, data=data, headers=named, allow_redirects=False) as answer:
            return Answer(answer.status, answer.headers, await answer.read())

    async def get(self, path: str, **headers: str) -> Answer:
        return await self.ask("GET", path, **headers)

    async def made(self, path: str, body: Any) -> dict[str, Any]:
        """Create what must be created."""
        answer = await self.ask("POST", path, body)
        assert answer.status == 201, answer.body
        return answer.json

    async def until(self, path: str, condition: Callable[[Answer], bool], **headers: str) -> Answer:
        """Read until a condition holds."""
        backoff = Backoff()
        async with asyncio.timeout(PATIENCE_S):
            while True:
                answer = await self.get(path, **headers)
                if condition(answer):
                    return answer
                await asyncio.sleep(backoff.next_pause())

    @asynccontextmanager
    async def watch(self, path: str, **headers: str) -> AsyncIterator[Watch]:
        """Follow; the answer must have begun."""
        named = {key.replace("_", "-"): value for key, value in headers.items()}
        timeout = aiohttp.ClientTimeout(total=PATIENCE_S)
        async with self.session.get(self.base + path, headers=named, timeout=timeout) as answer:
            assert answer.status == 200, await answer.read()
            yield Watch(answer)

    async def raw(self, data: bytes) -> bytes:
        """What the port answers to bytes, until it closes the connection."""
        reader, writer = await asyncio.open_connection("127.0.0.1", self.port, ssl=self.tls)
        try:
            writer.write(data)
            async with asyncio.timeout(PATIENCE_S):
                return await reader.read()
        finally:
            writer.close()


class Watch:
    """Events as they come."""

    def __init__(self, answer: aiohttp.ClientResponse) -> None:
        self.answer = answer

    async def next(self) -> dict[str, Any] | None:
        """The next event; None: the answer ended."""
        line = await self.answer.content.readline()
        return json.loads(line) if line else None

    async def next_summary(self) -> tuple[str, str]:
        """Type and name of the next event."""
        event = await self.next()
        assert event is not None
        return event["type"], event["object"]["metadata"].get("name", "")


class InProcessCluster:
    """Members of one cluster in this process; `async with` starts and stops them."""

    def __init__(self, folder: Path, size: int, **flags: Any) -> None:
        self.folder = folder
        files.create_ca(folder / "ca", CLOCK)
        for user, group in (("admin", "system:masters"), ("alice", "dev")):
            files.create_user(folder, folder / "ca", user, [group], CLOCK)
        ports = free_ports(4 * size)
        names = [f"control-{number + 1}" for number in range(size)]
        cluster = {name: f"127.0.0.1:{ports[4 * n]}" for n, name in enumerate(names)}
        self.members: list[Member] = []
        self.clients: list[Rest] = []
        self._rest = [ports[4 * n + 2] for n in range(size)]
        for n, name in enumerate(names):
            files.create_member(folder / name, folder / "ca", name, ["127.0.0.1"], CLOCK)
            raft, grpc, rest, join = (f"127.0.0.1:{port}" for port in ports[4 * n : 4 * n + 4])
            config = MemberConfig(
                name=name,
                data_dir=folder / f"{name}-data",
                pki_dir=folder / name,
                raft_listen=raft,
                grpc_listen=grpc,
                rest_listen=rest,
                bootstrap_listen=join,
                initial_cluster=cluster,
                **flags,
            )
            self.members.append(Member(config, CLOCK, SystemEntropy()))

    async def __aenter__(self) -> Self:
        try:
            await self.start()
        except BaseException:
            await self.stop()
            raise
        return self

    async def __aexit__(self, *_: object) -> None:
        await self.stop()

    def tls(self, user: str = "admin") -> ssl.SSLContext:
        """A client's context; with no user's certificate when there is no user."""
        tls = ssl.create_default_context(cafile=str(self.folder / "ca" / "ca.crt"))
        if user:
            tls.load_cert_chain(str(self.folder / f"{user}.crt"), str(self.folder / f"{user}.key"))
        return tls

    def rest(self, member: int = 0, user: str = "admin") -> Rest:
        """A client of a member."""
        client = Rest(self._rest[member], self.tls(user))
        self.clients.append(client)
        return client

    def kubeconfig(self, namespace: str = "default") -> Path:
        """The administrator's kubeconfig for the first member."""
        path = self.folder / f"{namespace}.kubeconfig"
        return write_kubeconfig(path, self.clients[0].base, self.folder, namespace=namespace)

    async def start(self) -> None:
        await asyncio.gather(*(member.start() for member in self.members))
        async with asyncio.timeout(PATIENCE_S):
            for number in range(len(self.members)):
                await self.rest(number).until("/readyz", lambda answer: answer.status == 200)

    async def stop(self) -> None:
        for client in self.clients:
            await client.session.close()
        servers = [member.servers.rest._server for member in self.members if member.servers is not None]
        left = [_below_tls(one.transport) for server in servers if server is not None for one in server.connections]
        await asyncio.gather(*(member.stop() for member in self.members))
        for transport in filter(None, left):
            transport.abort()  # of clients that never say farewell, for which TLS waits longer than this loop lives
        await asyncio.sleep(0.01)


def _below_tls(transport: Any) -> asyncio.Transport | None:
    """The TCP transport of a connection that is still open. asyncio cannot abort a TLS transport that was closed twice."""
    return getattr(getattr(transport, "_ssl_protocol", None), "_transport", None)


def config_map(name: str, **labels: str) -> dict[str, Any]:
    return {"metadata": {"name": name, "labels": labels}, "data": {"key": "value"}}
