"""Checks passwords for routes with `auth-type: basic`. Envoy calls this server from `routescript.lua`.

Envoy caches successful checks, so users notice nothing when the agent is briefly down. They are cached here too,
because good password hashes are slow by design.
"""

from __future__ import annotations

import asyncio
import base64
import binascii
import socket
from collections.abc import Callable
from contextlib import closing
from importlib import import_module
from pathlib import Path
from typing import TYPE_CHECKING, Final
from urllib.parse import parse_qs, urlencode

from steersman.types import Secret
from steersman.types.proxy import BasicAuth
from steersman_node.envoy import sandbox
from steersman_node.envoy.passwords import matches
from steersman_node.host.isolation import in_thread

if TYPE_CHECKING:
    from aiohttp import web

SOCKET: Final = "passwords.sock"
CACHE_SIZE: Final = 10_000
STOP_TIMEOUT_S: Final = 5.0  # for checks in progress


def check_path(auth: BasicAuth) -> str:
    """Return the path that Envoy requests to check a password for this route."""
    query = {"realm": auth.realm or "Authentication Required"} | ({"by_user": "1"} if auth.by_user else {})
    return f"/{auth.secret}?{urlencode(query)}"


def stored_password(secret: Secret, user: str, *, by_user: bool) -> str:
    """Return a user's password hash from the Secret, or "" for an unknown user.

    With `by_user`, the Secret has one key per user. Otherwise its key `auth` holds an htpasswd file.
    """
    if by_user:
        return _text(secret.data.get(user, ""))
    lines = _text(secret.data.get("auth", "")).splitlines()
    entries = (line.partition(":") for line in lines if not line.startswith("#"))
    return next((password.strip() for name, _, password in entries if name == user), "")


def _text(encoded: str) -> str:
    try:
        return base64.b64decode(encoded).decode().strip()
    except (binascii.Error, UnicodeDecodeError):
        return ""


def credentials(header: str) -> tuple[str, str] | None:
    """Parse the user and password from an Authorization header. Return None unless it is valid basic authentication."""
    scheme, _, encoded = header.partition(" ")
    user, colon, password = _text(encoded).partition(":")
    return (user, password) if scheme.lower() == "basic" and colon else None


class BasicAuthServer:
    """An HTTP server that returns 200 for a valid password, 401 otherwise, and 503 if the Secret is missing.

    `secret` looks up a Secret by "namespace/name".
    """

    def __init__(self, secret: Callable[[str], Secret | None]) -> None:
        self._secret = secret
        self._verified: set[tuple[str, str]] = set()  # (password, hash) pairs that matched
        self._hash_lock = asyncio.Lock()  # libcrypt has a single result buffer
        self._serving: asyncio.Task[None] | None = None
        self._http: web.Server | None = None

    async def start(self, folder: Path) -> None:
        listener = await in_thread(_bind, folder / SOCKET)
        listener.listen(socket.SOMAXCONN)
        self._serving = asyncio.create_task(self._serve(listener), name="envoy-passwords")
        self._serving.add_done_callback(lambda _: listener.close())

    async def stop(self) -> None:
        if self._serving is not None:
            self._serving.cancel()
            await asyncio.wait([self._serving])
        if self._http is not None:
            self._http.pre_shutdown()  # closes idle connections
            await self._http.shutdown(STOP_TIMEOUT_S)

    async def _serve(self, listener: socket.socket) -> None:
        """Load aiohttp when the first connection arrives, and then serve until cancelled."""
        loop = asyncio.get_running_loop()
        has_client = asyncio.Event()
        loop.add_reader(listener, has_client.set)
        try:
            await has_client.wait()
        finally:
            loop.remove_reader(listener)
        await in_thread(import_module, "aiohttp.web")
        from aiohttp import web  # noqa: PLC0415 - 8 MB that only routes with passwords need

        self._http = web.Server(self._answer, access_log=None)
        # Since Python 3.13, `create_unix_server` would stat and remove the socket's file on the event loop.
        with closing(await loop.create_server(self._http, sock=listener)):
            await asyncio.Future()

    async def _answer(self, request: web.BaseRequest) -> web.Response:
        from aiohttp import web  # noqa: PLC0415

        query = parse_qs(request.query_string)
        if self._secret(request.path.strip("/")) is None:
            return web.Response(status=503, headers={"x-secret-missing": "true"})
        if await self._authenticate(
            request.path.strip("/"), request.headers.get("authorization", ""), by_user="by_user" in query
        ):
            return web.Response()
        realm = query.get("realm", [""])[0].replace('"', "'")
        return web.Response(status=401, headers={"WWW-Authenticate": f'Basic realm="{realm}"'})

    async def _authenticate(self, key: str, header: str, *, by_user: bool) -> bool:
        secret, login = self._secret(key), credentials(header)
        if secret is None or login is None:
            return False
        user, password = login
        password_hash = stored_password(secret, user, by_user=by_user)
        if not password_hash or (password, password_hash) in self._verified:
            return bool(password_hash)
        async with self._hash_lock:
            valid = bool(await in_thread(matches, password, password_hash))
        if valid:
            self._verified = self._verified if len(self._verified) < CACHE_SIZE else set()
            self._verified.add((password, password_hash))
        return valid


def _bind(path: Path) -> socket.socket:
    """Return a Unix socket that Envoy may connect to. Raises OSError."""
    path.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.bind(str(path))
        sandbox.grant(path)
    except OSError:
        listener.close()
        raise
    return listener
