"""The local server of `steer ui`. It forwards the browser's requests to a member, using the user's client
certificate.

    browser ── http://127.0.0.1:PORT ──► DashboardServer ── TLS, client certificate ──► a member's REST port

The browser therefore needs neither the cluster's CA nor a certificate. Every local program and every open web page can
reach the port, so these measures protect it:

- The page signs in with a single-use code in the URL's fragment, which browsers never send. In exchange it gets a key,
  which it keeps in its tab. The key is valid until this proxy exits.
- The page sends the key in a header. A cookie would be sent to every port of this host, and with other pages' requests.
- Requests for another host name are refused, so pointing a DNS name here gains nothing.
- One request is forwarded for each connection, without a body. Further bytes pass only after the member has accepted
  the WebSocket of a request that had the key.
- Requests that a browser marks as coming from another origin are refused, even with the key.
- Only reads and terminals are forwarded. Changes go through `DashboardCalls`. In read-only mode there are neither
  terminals nor changes, whatever the holder of the key sends.
- Other local accounts can read a browser's command line. The code that is passed there is therefore a separate code, which
  on Linux only the user's own account can redeem.

A client certificate in the browser would need two imports, and would be presented for other sites' requests too. An
injected script could read the key, so the content security policy allows only the dashboard's own files. `steer ui`
makes changes itself, so that the forecast and the change run the same code.
"""

from __future__ import annotations

import asyncio
import base64
import hmac
import json
import os
import re
import ssl
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import unquote, urlsplit

from steersman.clock import Entropy
from steersman.config import ConfigError
from steersman.errors import ApiError
from steersman_cli.commands.insight.dashboardcalls import DashboardCalls
from steersman_cli.commands.insight.localpeer import peer_uid
from steersman_common.process.cancellation import cancel_all
from steersman_common.transport.httpserver import Head, Response, read_head

HOSTS: Final = ("127.0.0.1", "localhost", "[::1]")
DASHBOARD_PATH: Final = "/ui/"  # its static files hold no cluster data, so they need no key
_FILE: Final = re.compile(rf"{DASHBOARD_PATH}(?!api/)((?:[\w-]+/)*[\w-][\w.-]*)?")  # no dot segments and no escapes
SESSION: Final = "/ui/session"  # POST with the code: returns the key
CALLS: Final = "/ui/local/"  # POST: see `DashboardCalls`
_TERMINAL: Final = re.compile(r"/api/v1/namespaces/[a-z0-9-]+/pods/[a-z0-9][a-z0-9.-]*/exec")
# A GET of other subresources, such as exec, has side effects.
READ_ONLY_SUBRESOURCES: Final = ("", "log", "scale", "status")
SUBPROTOCOL: Final = "base64url.bearer.authorization.k8s.io."  # how pages send a token where they cannot set headers
# Headers that are not passed on.
DROPPED_HEADERS: Final = (
    "authorization",
    "connection",
    "cookie",
    "host",
    "origin",
    "sec-websocket-protocol",
    "content-length",
    "transfer-encoding",
    "upgrade",
)
CODE_LENGTH: Final = 32
HEAD_S: Final = 10.0  # how long a client may take to send a request's head, or its body
CONNECT_S: Final = 10.0
BODY_LIMIT: Final = 8 << 20  # an edit holds two copies of an object
CHUNK: Final = 256 << 10


class RequestHead(Head):
    """The head of a browser's request."""

    @property
    def path(self) -> str:
        """The target without its query."""
        return self.target.partition("?")[0]

    @property
    def subprotocols(self) -> list[str]:
        """The WebSocket subprotocols that the client offers."""
        return [word.strip() for word in self.get("sec-websocket-protocol").split(",") if word.strip()]

    @property
    def is_cross_origin(self) -> bool:
        """Whether a page of another origin sent the request. WebSockets have only the Origin header."""
        own_origin = f"http://{self.get('host')}"
        return self.get("origin") not in ("", own_origin) or self.get("sec-fetch-site") in ("cross-site", "same-site")

    @property
    def key(self) -> str:
        """The request's bearer token, or ""."""
        scheme, _, token = self.get("authorization").partition(" ")
        if scheme.lower() == "bearer":
            return token.strip()
        for word in self.subprotocols:
            if word.startswith(SUBPROTOCOL):
                encoded = word.removeprefix(SUBPROTOCOL)
                return base64.urlsafe_b64decode(encoded + "=" * (-len(encoded) % 4)).decode("latin-1")
        return ""


def is_read(path: str) -> bool:
    """Whether a GET of this path only reads.

    >>> is_read("/api/v1/namespaces/a/pods/exec"), is_read("/api/v1/namespaces/a/pods/web/%65xec")
    (True, False)
    """
    parts = [unquote(part) for part in path.split("/")[1:]]
    if parts[0] not in ("api", "apis"):
        return True
    resource_path = parts[2 if parts[0] == "api" else 3 :]
    if resource_path[:1] == ["watch"]:
        resource_path = resource_path[1:]
    if resource_path[:1] == ["namespaces"] and len(resource_path) > 2:
        resource_path = resource_path[2:]
    return len(resource_path) < 3 or resource_path[2] in READ_ONLY_SUBRESOURCES


class DashboardServer:
    """Serves the dashboard on loopback and forwards its requests to the cluster.

    Args:
        server: URL of the REST interface.
        tls: the TLS context, with the user's certificate.
        about: sent to the page when it signs in.
        headers: added to each forwarded request.
        token_header: returns the current Authorization header, if any. It may block, and raises ConfigError.
        calls: answers the calls under /ui/local/. Without it, the dashboard is read-only.
    """

    def __init__(
        self,
        server: str,
        tls: ssl.SSLContext,
        entropy: Entropy,
        about: Mapping[str, object],
        headers: Sequence[tuple[str, str]] = (),
        token_header: Callable[[], Mapping[str, str]] = dict,
        calls: DashboardCalls | None = None,
    ) -> None:
        parts = urlsplit(server)
        self._host, self._port = parts.hostname or "", parts.port or 443
        self._server = parts.netloc
        self._tls = tls
        self._about = about
        self._headers = headers
        self._token_header = token_header
        self._calls = calls
        self._read_only = calls is None or calls.read_only
        self._key = entropy.token(CODE_LENGTH)
        self._listener: asyncio.Server | None = None
        self._serving: set[asyncio.Task[None]] = set()
        self.code = entropy.token(CODE_LENGTH)  # the single-use sign-in code; "" once it has been used
        self._launch_code = entropy.token(CODE_LENGTH)  # valid as long as `code` is
        self.port = 0

    async def start(self, port: int = 0) -> None:
        """Listen on loopback. Raises OSError."""
        self._listener = await asyncio.start_server(self._accept, "127.0.0.1", port)
        self.port = self._listener.sockets[0].getsockname()[1]

    async def stop(self) -> None:
        """Stop listening and cancel the open requests and commands."""
        if self._listener is not None:
            self._listener.close()
        await cancel_all(*self._serving)
        if self._calls is not None:
            await self._calls.stop()

    @property
    def address(self) -> str:
        """The dashboard's URL, with the single-use sign-in code."""
        return f"http://127.0.0.1:{self.port}{DASHBOARD_PATH}#code={self.code}"

    @property
    def launch_address(self) -> str:
        """The URL for a browser's command line. Its code signs in only this user's own programs."""
        return f"http://127.0.0.1:{self.port}{DASHBOARD_PATH}#code={self._launch_code}"

    async def _accept(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        task = asyncio.current_task()
        assert task is not None
        self._serving.add(task)
        try:
            async with asyncio.timeout(HEAD_S):
                head = RequestHead(*await read_head(reader))
            await self._answer(head, reader, writer)
        except (TimeoutError, EOFError, asyncio.LimitOverrunError, ConnectionError):
            pass  # the client disconnected or timed out
        except ValueError:
            writer.write(_refusal(400, "malformed request"))
        except asyncio.CancelledError:  # asyncio would report the cancellation as a failure
            writer.transport.abort()
        finally:
            self._serving.discard(task)
            writer.close()

    async def _answer(self, head: RequestHead, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        host = head.get("host")
        if (host if host.endswith("]") else host.rpartition(":")[0] or host) not in HOSTS:
            writer.write(_refusal(421, f"unexpected Host header {host}: use 127.0.0.1 or localhost"))
            return
        is_file = head.method in ("GET", "HEAD") and _FILE.fullmatch(head.path) and not head.get("upgrade")
        if not is_file and head.is_cross_origin:
            writer.write(_refusal(403, "cross-site request refused: only the dashboard's own page may send requests"))
            return
        if (head.method, head.path) == ("POST", SESSION):
            writer.write(await self._sign_in(head.key, writer))
            return
        if not is_file and not hmac.compare_digest(head.key.encode(), self._key.encode()):
            writer.write(_refusal(401, "not signed in: run `steer ui` and open the URL that it prints"))
            return
        if self._calls is not None and head.method == "POST" and head.path.startswith(CALLS):
            writer.write(await _call(self._calls, head, reader))
            await writer.drain()
        elif head.method in ("GET", "HEAD") and (is_read(head.path) or self._allows_terminal(head)):
            await self._forward(head, reader, writer)
        elif self._read_only:
            writer.write(_refusal(403, "the dashboard is read-only"))
        else:
            writer.write(_refusal(403, "the dashboard forwards only reads and terminals"))

    def _allows_terminal(self, head: RequestHead) -> bool:
        return not self._read_only and _TERMINAL.fullmatch(head.path) is not None

    async def _sign_in(self, code: str, writer: asyncio.StreamWriter) -> bytes:
        is_launch_code = hmac.compare_digest(code.encode(), self._launch_code.encode())
        if is_launch_code and not await _is_own_account(writer):
            return _refusal(401, "this browser runs under another account: open the URL that `steer ui` printed")
        if not self.code or not (is_launch_code or hmac.compare_digest(code.encode(), self.code.encode())):
            return _refusal(401, "this sign-in URL has already been used or has expired: run `steer ui` again")
        self.code = ""
        return _response(
            200, {"key": self._key, **self._about, "local": bool(self._calls), "canAct": not self._read_only}
        )

    async def _forward(self, head: RequestHead, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        upgrades = head.get("upgrade").lower() == "websocket"
        lines = [f"{head.method} {head.target} HTTP/1.1", f"Host: {self._server}"]
        lines += ["Connection: Upgrade", "Upgrade: websocket"] if upgrades else ["Connection: close"]
        lines += [f"{name}: {value}" for name, value in (*head.headers, *self._headers) if name not in DROPPED_HEADERS]
        if offered := [word for word in head.subprotocols if not word.startswith(SUBPROTOCOL)]:
            lines.append(f"Sec-WebSocket-Protocol: {', '.join(offered)}")
        try:
            lines += [f"{name}: {value}" for name, value in (await asyncio.to_thread(self._token_header)).items()]
        except ConfigError as error:
            writer.write(_refusal(502, str(error)))
            return
        try:
            async with asyncio.timeout(CONNECT_S):
                from_member, to_member = await asyncio.open_connection(
                    self._host, self._port, ssl=self._tls, limit=CHUNK
                )
        except (OSError, TimeoutError) as error:
            writer.write(_refusal(502, f"cannot connect to {self._server}: {str(error) or 'timed out'}"))
            return
        try:
            to_member.write("\r\n".join((*lines, "", "")).encode("latin-1"))
            if upgrades:
                async with asyncio.timeout(CONNECT_S):
                    response = await from_member.readuntil(b"\r\n\r\n")
                if not response.startswith(b"HTTP/1.1 101 "):
                    writer.write(await _refused_upgrade(response, from_member))
                    return
                writer.write(response)
            from_client = _relay(reader, to_member) if upgrades else _discard(reader)
            relays = [asyncio.ensure_future(from_client), asyncio.ensure_future(_relay(from_member, writer))]
            try:
                await asyncio.wait(relays, return_when=asyncio.FIRST_COMPLETED)
            finally:
                await cancel_all(*relays)
        finally:
            to_member.transport.abort()


async def _is_own_account(writer: asyncio.StreamWriter) -> bool:
    """Whether the client runs as this user, or as the user who ran sudo. Only Linux can tell."""
    if sys.platform == "linux":
        uid = await asyncio.to_thread(peer_uid, writer.get_extra_info("peername"), writer.get_extra_info("sockname"))
        return uid is not None and str(uid) in (str(os.getuid()), os.environ.get("SUDO_UID"))
    else:
        return True  # macOS and Windows do not show the URL to other accounts


async def _call(calls: DashboardCalls, head: RequestHead, reader: asyncio.StreamReader) -> bytes:
    """Read a call's body, and return the response. The call finishes even if the browser leaves."""
    length = int(head.get("content-length") or 0)
    if not 0 <= length <= BODY_LIMIT:
        return _refusal(413, f"the request is larger than {BODY_LIMIT >> 20} MiB: use `steer apply -f`")
    async with asyncio.timeout(HEAD_S):
        body = await reader.readexactly(length)
    try:
        return _response(200, await calls.answer(head.path.removeprefix(CALLS), body))
    except ApiError as error:
        return _refusal(error.code, error.message)
    except ConfigError as error:
        return _refusal(502, str(error))


async def _refused_upgrade(head: bytes, from_member: asyncio.StreamReader) -> bytes:
    """Read the member's refusal of a WebSocket upgrade, and return it with `Connection: close`.

    The member keeps its connection open, but this proxy closes the browser's connection.
    """
    status, *lines = head.removesuffix(b"\r\n\r\n").split(b"\r\n")
    headers = {name.lower(): value for name, _, value in (line.partition(b":") for line in lines)}
    body = await from_member.readexactly(int(headers.get(b"content-length", 0)))
    forwarded = [
        name + b":" + value for name, value in headers.items() if name not in (b"connection", b"transfer-encoding")
    ]
    return b"\r\n".join([status, *forwarded, b"Connection: close", b"", body])


async def _discard(source: asyncio.StreamReader) -> None:
    """Wait until the client is gone."""
    with suppress(ConnectionError):
        while await source.read(CHUNK):
            pass


async def _relay(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    """Copy bytes until either side disconnects."""
    try:
        while data := await source.read(CHUNK):
            target.write(data)
            await target.drain()
    except (ConnectionError, ssl.SSLError):
        pass


def _response(status: int, document: Mapping[str, object]) -> bytes:
    return Response(status, "application/json", json.dumps(document).encode(), ["Cache-Control: no-store"]).encode()


def _refusal(status: int, message: str) -> bytes:
    """An error response in the API's own format."""
    return _response(status, {"kind": "Status", "status": "Failure", "code": status, "message": message})
