"""The transport layer: carries calls to a control plane over gRPC, with retries and failover between members.

`GrpcTransport` keeps one channel per member and talks to one of them until it fails. A call that a member refused
without acting on it (`ServiceUnavailable`: no leader yet) or that never reached one is tried again at the next
member, with back-off, until the caller's deadline. A write whose connection broke under way may have been applied; it
is repeated only when that does no harm, which the caller declares (`idempotent`).

When the retries end, a member's answer is reported in preference to another member's connection error. Without a quorum,
most members are unreachable, and only the answer of a surviving member says that the cluster has no leader.
"""

from __future__ import annotations

import asyncio
import math
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable, Sequence
from contextlib import aclosing, suppress
from importlib import import_module
from pathlib import Path
from typing import Any, Protocol

import grpc
import grpc.aio
from google.protobuf.message import Message

from steersman import _proxies, _tlsfiles, _validity
from steersman._contexts import Login
from steersman._tokens import LoginError
from steersman.clock import Clock, Entropy, SystemClock, SystemEntropy
from steersman.config import ClusterConfig, ConfigError
from steersman.errors import DETAILS_KEY, ApiError
from steersman.v1 import objects_pb2 as _objects_pb2

DEFAULT_TIMEOUT_S = 30.0
FIRST_BACKOFF_S = 0.02  # a leader change takes about a second, so the first retries come quickly
MAX_BACKOFF_S = 1.0
CONNECT_TIMEOUT_S = 3.0  # a frozen host accepts connections and stays silent
MAX_RETIRED = 4  # replaced channels that stay open for their streams; beyond this, the oldest is closed

CHANNEL_OPTIONS = (
    ("grpc.max_receive_message_length", 64 << 20),  # a list of 10,000 objects in one answer
    ("grpc.max_send_message_length", 64 << 20),
    ("grpc.keepalive_time_ms", 5_000),  # notice a dead member under an idle watch
    ("grpc.keepalive_timeout_ms", 3_000),
    ("grpc.http2.ping_timeout_ms", 3_000),  # without this, gRPC waits a minute for a frozen member
    ("grpc.keepalive_permit_without_calls", 0),
    ("grpc.http2.max_pings_without_data", 0),
    ("grpc.initial_reconnect_backoff_ms", 100),
    ("grpc.max_reconnect_backoff_ms", 1_000),
    ("grpc.min_reconnect_backoff_ms", round(CONNECT_TIMEOUT_S * 1000)),  # gRPC uses it as the connection timeout
    ("grpc.use_local_subchannel_pool", 1),
)

# gRPC sends even loopback connections to the proxy in $https_proxy. kubectl does not.
_NO_PROXY = (("grpc.enable_http_proxy", 0),)

# Disable automatic window sizing. It sends a ping after nearly every isolated message, which adds two round trips to
# each heartbeat.
FIXED_WINDOW = (("grpc.http2.bdp_probe", 0), ("grpc.http2.lookahead_bytes", 4 << 20))

# For agents, which detect a dead leader by heartbeats. When all agents connect at once, each handshake is slow, and
# restarting it would be slower still. They dial the other members in parallel.
PATIENT_OPTIONS = tuple(
    {
        **dict(CHANNEL_OPTIONS),
        **dict(FIXED_WINDOW),
        "grpc.keepalive_time_ms": 60_000,
        "grpc.min_reconnect_backoff_ms": 20_000,
        "grpc.keepalive_timeout_ms": 10_000,
        "grpc.http2.ping_timeout_ms": 10_000,
        "grpc.client_idle_timeout_ms": 30_000,  # close an unused connection before a NAT gateway forgets it
    }.items()
)

# The module in `steersman.v1` with each service's stub. It is imported on first use, because most clients use one service.
_STUB_MODULES = {
    "Objects": "objects_pb2_grpc",
    "Streams": "streams_pb2_grpc",
    "Cluster": "cluster_pb2_grpc",
    "Encryption": "encryption_pb2_grpc",
    "NodeGateway": "node_pb2_grpc",
    "Scheduling": "scheduling_pb2_grpc",
    "Simulation": "simulation_pb2_grpc",
}


class Duplex(Protocol):
    """A bidirectional stream of frames."""

    async def send(self, frame: Message) -> None:
        """Send a frame. Raises ApiError."""
        ...

    async def receive(self) -> Any:
        """The next frame, or None at the end. Raises ApiError."""
        ...

    def cancel(self) -> None:
        """Cancel the stream."""
        ...


class Transport(Protocol):
    """The interface that `AsyncClient` sends its calls through, by service and method name."""

    async def unary(
        self,
        service: str,
        method: str,
        request: Message,
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
        idempotent: bool = True,
    ) -> Any:
        """Make a call with one response. Raises ApiError, with the reason `Timeout` if the deadline is exceeded."""
        ...

    def stream(self, service: str, method: str, request: Message) -> AsyncIterator[Any]:
        """Make a call with a stream of responses. Raises ApiError, and never resumes by itself."""
        ...

    def duplex(self, service: str, method: str) -> Duplex:
        """Open a bidirectional stream."""
        ...

    async def close(self) -> None:
        """Close all connections."""
        ...


class GrpcTransport:
    """A gRPC transport with TLS that fails over between members.

    Args:
        members: gRPC addresses, host:port.
        credentials: see `credentials`.
        connect_timeout_s: how long a connection may take, with its TLS handshake, before another one is tried.
        login: the token, impersonation and server name of a kubeconfig.
    """

    _lost_replies = 0  # how many calls were repeated although they may have been performed

    def __init__(
        self,
        members: Sequence[str],
        credentials: grpc.ChannelCredentials,
        *,
        metadata: Sequence[tuple[str, str]] = (),
        clock: Clock | None = None,
        entropy: Entropy | None = None,
        limit_s: float = math.inf,
        patience_s: float = math.inf,
        connect_timeout_s: float = CONNECT_TIMEOUT_S,
        login: Login | None = None,
    ) -> None:
        if not members:
            raise ValueError("at least one member address is needed")
        self._members = list(members)
        self._credentials = credentials
        self._files: _tlsfiles.TlsFiles | None = None
        self._metadata = tuple(metadata)
        self._tokens = login.tokens if login else None
        if login and not any(key.startswith("impersonate-") for key, _ in metadata):
            self._metadata += login.impersonation
        self._clock = clock or SystemClock()
        self._entropy = entropy or SystemEntropy()
        self._limit_s = limit_s
        self._patience_s = patience_s
        self._options: tuple[tuple[str, Any], ...] = tuple(
            {**dict(CHANNEL_OPTIONS), "grpc.min_reconnect_backoff_ms": round(connect_timeout_s * 1000)}.items()
        )
        if login and (server_name := login.presented_name or login.server_name):
            self._options += (("grpc.ssl_target_name_override", server_name),)
        self._channels: dict[str, grpc.aio.Channel] = {}
        self._retired: list[grpc.aio.Channel] = []
        self._stubs: dict[tuple[str, str], Any] = {}
        self._member_index = 0

    @classmethod
    def from_config(
        cls,
        config: ClusterConfig,
        *,
        metadata: Sequence[tuple[str, str]] = (),
        limit_s: float = math.inf,
        patience_s: float = math.inf,
        connect_timeout_s: float = CONNECT_TIMEOUT_S,
    ) -> GrpcTransport:
        """Create a transport from a cluster's configuration. `metadata` is sent with every call.

        `limit_s` caps the timeout of every unary call. `patience_s` limits how long a call is retried without a
        connection, so that interactive commands can fail quickly. Every member is tried at least once, even if that
        takes longer than `patience_s`.

        Raises:
            ConfigError: a certificate file cannot be read, or the client certificate has expired.
        """
        _validity.check_not_expired(config.certificate)
        files = _tlsfiles.TlsFiles(config.ca, config.certificate, config.key)
        transport = cls(
            config.members,
            credentials(config.ca, config.certificate, config.key),
            metadata=metadata,
            limit_s=limit_s,
            patience_s=patience_s,
            connect_timeout_s=connect_timeout_s,
            login=config.login,
        )
        transport._files = files
        return transport

    @property
    def member(self) -> str:
        """The address that the next call goes to."""
        return self._members[self._member_index % len(self._members)]

    def use_members(self, members: Sequence[str]) -> None:
        """Send new calls to these addresses (host:port). Open streams are not affected.

        Raises:
            ValueError: `members` is empty.
        """
        if not members:
            raise ValueError("at least one member address is needed")
        current = self.member
        self._members = list(members)
        self._member_index = self._members.index(current) if current in self._members else 0

    def _stub(self, member: str, service: str) -> Any:
        stub = self._stubs.get((member, service))
        if stub is None:
            channel = self._channels.get(member)
            if channel is None:
                options = (*self._options, *(_NO_PROXY if member.startswith(_proxies.LOOPBACK_PREFIXES) else ()))
                channel = grpc.aio.secure_channel(member, self._credentials, options=options)
                self._channels[member] = channel
            module = import_module(f"steersman.v1.{_STUB_MODULES[service]}")
            stub = self._stubs[member, service] = getattr(module, f"{service}Stub")(channel)
        return stub

    async def _next_member(self, failed: str, channel: grpc.aio.Channel | None) -> None:
        """Fail over to the next member, unless another call has done so already.

        A single address may be a load balancer, where only a new connection reaches another member. A channel with no
        connection is kept, because it reconnects by itself. Each replacement would add TLS handshakes, and a slow
        member would never catch up with them.
        """
        if self._files is not None and (renewed := self._files.renewed()) is not None:
            self._retired += self._channels.values()
            self._credentials, self._channels, self._stubs = renewed, {}, {}
        if self.member != failed:
            return
        self._member_index += 1
        if self.member != failed or self._channels.get(failed) is not channel or channel is None:
            return
        if channel.get_state() in (grpc.ChannelConnectivity.CONNECTING, grpc.ChannelConnectivity.TRANSIENT_FAILURE):
            return
        del self._channels[failed]
        self._stubs = {key: stub for key, stub in self._stubs.items() if key[0] != failed}
        self._retired.append(channel)
        if len(self._retired) > MAX_RETIRED:
            await self._retired.pop(0).close()

    def _token_now(self) -> str:
        """The bearer token, or "" if there is none. May block while an exec plug-in runs. Raises ApiError."""
        try:
            return self._tokens.current().token if self._tokens is not None else ""
        except LoginError as error:
            raise ApiError("Unauthorized", str(error)) from None

    async def _token(self) -> str:
        if self._tokens is None or self._tokens.is_cached:
            return self._token_now()
        return await asyncio.to_thread(self._token_now)

    async def _has_newer_token(self, problem: ApiError, sent: str) -> bool:
        """Whether a call was refused for its token, and can be repeated with another."""
        if self._tokens is None or problem.reason != "Unauthorized":
            return False
        self._tokens.refused(sent)
        return await self._token() != sent

    def _metadata_with(self, token: str) -> tuple[tuple[str, str], ...]:
        return (*self._metadata, ("authorization", f"Bearer {token}")) if token else self._metadata

    async def unary(
        self,
        service: str,
        method: str,
        request: Message,
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
        idempotent: bool = True,
    ) -> Any:
        token = await self._token()
        try:
            return await self._unary(service, method, request, token, timeout=timeout, idempotent=idempotent)
        except ApiError as problem:
            if not await self._has_newer_token(problem, token):
                raise
        return await self._unary(service, method, request, await self._token(), timeout=timeout, idempotent=idempotent)

    async def _unary(
        self, service: str, method: str, request: Message, token: str, *, timeout: float, idempotent: bool
    ) -> Any:
        """Make a call with retries and failover, as the module's docstring describes."""
        timeout = min(timeout, self._limit_s)
        began = self._clock.monotonic()
        deadline = began + timeout
        backoff = FIRST_BACKOFF_S
        best_error: ApiError | None = None
        server_errors: dict[str, ApiError] = {}  # from the members that responded to their latest attempt
        attempts = 0
        while True:
            attempts += 1
            member = self.member
            call = getattr(self._stub(member, service), method)
            channel = self._channels.get(member)
            remaining_s = deadline - self._clock.monotonic()
            try:
                return await call(request, timeout=max(remaining_s, 0.001), metadata=self._metadata_with(token))
            except grpc.aio.AioRpcError as error:
                problem = ApiError.from_rpc(error)
                from_server = any(key == DETAILS_KEY for key, _ in error.trailing_metadata() or ())
                if not from_server:
                    problem = _connection_error(problem, member, timeout)
                if problem.reason in ("ServiceUnavailable", "Timeout"):
                    await self._next_member(member, channel)
                if problem.reason == "Timeout" and idempotent and best_error is not None and remaining_s < timeout / 2:
                    raise best_error from None  # the last attempt was cut short, so the earlier error says more
                if problem.reason != "ServiceUnavailable" or not (from_server or idempotent or _never_sent(error)):
                    raise problem from None
                if from_server:
                    server_errors[member] = problem
                else:
                    server_errors.pop(member, None)
                    self._lost_replies += not _never_sent(error)
                best_error = problem if from_server else next(iter(server_errors.values()), problem)
                pause = backoff * (0.5 + self._entropy.jitter() / 2)
                backoff = min(backoff * 2, MAX_BACKOFF_S)
                now = self._clock.monotonic()
                out_of_patience = attempts >= len(self._members) and now - began >= self._patience_s
                if now + pause >= deadline or (_never_sent(error) and out_of_patience):
                    raise best_error from None
                await asyncio.sleep(pause)

    async def stream(self, service: str, method: str, request: Message) -> AsyncIterator[Any]:
        token, started = await self._token(), False
        try:
            async with aclosing(self._stream(service, method, request, token)) as messages:
                async for message in messages:
                    started = True
                    yield message
        except ApiError as problem:
            if started or not await self._has_newer_token(problem, token):
                raise
            async with aclosing(self._stream(service, method, request, await self._token())) as messages:
                async for message in messages:
                    yield message

    async def _stream(self, service: str, method: str, request: Message, token: str) -> AsyncGenerator[Any, None]:
        member = self.member
        call = getattr(self._stub(member, service), method)(request, metadata=self._metadata_with(token))
        channel = self._channels.get(member)
        try:
            async for message in call:
                yield message
        except grpc.aio.AioRpcError as error:
            problem = ApiError.from_rpc(error)
            if problem.reason == "ServiceUnavailable":
                await self._next_member(member, channel)
            if not any(key == DETAILS_KEY for key, _ in error.trailing_metadata() or ()):
                problem = _connection_error(problem, member, 0.0)
            raise problem from None
        finally:
            call.cancel()

    def duplex(self, service: str, method: str) -> Duplex:
        def call(token: str) -> Duplex:
            start = getattr(self._stub(self.member, service), method)
            return GrpcDuplex(start(metadata=self._metadata_with(token)), self.member)

        async def call_with_accepted_token() -> Duplex:
            # A stream cannot be retried, so make a unary call first, which renews the token if necessary.
            await self.unary("Objects", "Kinds", _objects_pb2.KindsRequest())
            return call(await self._token())

        return call("") if self._tokens is None else _LazyDuplex(call_with_accepted_token)

    async def close(self) -> None:
        """Close every channel; calls under way fail."""
        channels = [*self._channels.values(), *self._retired]
        self._channels, self._retired, self._stubs = {}, [], {}
        for channel in channels:
            with suppress(Exception):
                await channel.close()


def _never_sent(error: grpc.aio.AioRpcError) -> bool:
    """Return whether the call failed before it was sent, so that even a non-idempotent write can be retried."""
    text = (error.debug_error_string() or error.details() or "").lower()
    return any(sign in text for sign in ("failed to connect", "connection refused", "handshake failed"))


def _connection_error(problem: ApiError, member: str, timeout: float) -> ApiError:
    """Add the address and advice to an error that did not come from a server."""
    if problem.reason == "Timeout" and timeout > 0:
        return ApiError("Timeout", f"{member} did not respond within {timeout:g} s")
    if problem.reason == "ServiceUnavailable":
        detail = problem.message.rpartition("last error: ")[2]
        if "certificate has expired" in detail:
            advice = (
                "check the clock, and renew the certificate. It must be current even with insecure-skip-tls-verify."
            )
        elif "CERTIFICATE_VERIFY_FAILED" in detail:
            advice = "check that the configured CA certificate belongs to this cluster, and that the clock is correct."
        elif "WRONG_VERSION_NUMBER" in detail:
            detail = "the server answered with plain HTTP or another protocol, not with TLS"
            advice = "check the address and its port."
        elif "ALPN" in detail:
            advice = "the server must be Steersman, not Kubernetes, and a load balancer must pass TLS through."
        # Under TLS 1.3, a rejected client certificate looks the same as a server that exits.
        elif "Socket closed" in detail:
            advice = "check that the cluster is running, and that its CA signed the client certificate."
        else:
            advice = "check that the cluster is running at this address."
            if member.startswith(_proxies.LOOPBACK_PREFIXES):
                advice += " After a reboot or `steer lab stop`, resume a lab with `steer lab start`."
        return ApiError(
            "ServiceUnavailable",
            f"no connection to {member} ({detail}): {advice}",
            retry_after=problem.retry_after,
        )
    return _explained(problem, member)


def _explained(problem: ApiError, address: str) -> ApiError:
    from steersman._otherservers import explained  # noqa: PLC0415 - only for errors

    return explained(problem, address)


class GrpcDuplex:
    """A bidirectional call driven by explicit writes: a generator of requests would outlive a dead call."""

    def __init__(self, call: Any, address: str = "this address") -> None:
        self._call = call
        self._address = address
        # If a write races with the server's refusal, gRPC replaces the call's status with "Internal error from Core".
        # So keep the first status.
        self._failures = failures = list[grpc.aio.AioRpcError]()
        call.add_done_callback(lambda finished: failures.append(_status_of(finished)))

    async def send(self, frame: Message) -> None:
        try:
            await self._call.write(frame)
        except grpc.aio.AioRpcError as error:
            raise self._error(error) from None

    async def receive(self) -> Any:
        try:
            frame = await self._call.read()
        except grpc.aio.AioRpcError as error:
            raise self._error(error) from None
        return None if frame is grpc.aio.EOF else frame

    def cancel(self) -> None:
        self._call.cancel()

    def _error(self, latest: grpc.aio.AioRpcError) -> ApiError:
        first = self._failures[0] if self._failures else latest
        problem = ApiError.from_rpc(latest if first.code() is grpc.StatusCode.OK else first)
        return _explained(problem, self._address)


def _status_of(finished: Any) -> grpc.aio.AioRpcError:
    """The status of a finished call, read before anything else can run. Its getters are coroutines that do not wait."""
    values = []
    for getter in (finished.code(), finished.trailing_metadata(), finished.details()):
        try:
            getter.send(None)
        except StopIteration as returned:
            values.append(returned.value)
    code, metadata, details = values
    return grpc.aio.AioRpcError(code, grpc.aio.Metadata(), metadata, details)


class _LazyDuplex:
    """A bidirectional call that is opened when it is first used."""

    def __init__(self, open_call: Callable[[], Awaitable[Duplex]]) -> None:
        self._open_call = open_call
        self._opening = asyncio.Lock()
        self._duplex: Duplex | None = None
        self._cancelled = False

    async def _opened(self) -> Duplex:
        async with self._opening:
            if self._duplex is None:
                self._duplex = await self._open_call()
                if self._cancelled:
                    self._duplex.cancel()
        return self._duplex

    async def send(self, frame: Message) -> None:
        await (await self._opened()).send(frame)

    async def receive(self) -> Any:
        return await (await self._opened()).receive()

    def cancel(self) -> None:
        self._cancelled = True
        if self._duplex is not None:
            self._duplex.cancel()


def credentials(ca: Path, certificate: Path | None, key: Path | None) -> grpc.ChannelCredentials:
    """Load TLS credentials from PEM files. Without a client certificate, calls need a token.

    Raises:
        ConfigError: a file cannot be read.
    """
    contents = []
    for description, path in (("CA certificate", ca), ("client certificate", certificate), ("client key", key)):
        try:
            contents.append(path.read_bytes() if path is not None else None)
        except OSError as error:
            raise ConfigError(f"cannot read the {description} {path}: {error.strerror}") from error
    return grpc.ssl_channel_credentials(contents[0], contents[2], contents[1])
