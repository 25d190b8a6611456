"""Opens a connection to a registry: name resolution, TCP, the proxy's tunnel and TLS, each with its own error."""

from __future__ import annotations

import base64
import errno
import http.client
import itertools
import os
import selectors
import socket
import ssl
import threading
from concurrent.futures import Future
from contextlib import suppress
from typing import Any, Final
from urllib.parse import SplitResult, unquote, urlsplit

from steersman.clock import SystemClock
from steersman_common.images.errors import Cause, RegistryError
from steersman_common.network.ipfamilies import host_port
from steersman_common.transport import networkerrors
from steersman_common.transport.tls import client_context

NEXT_ADDRESS_S: Final = 0.25  # the delay before also trying a host's next address (RFC 8305)
_UNKNOWN_ISSUER: Final = (2, 18, 19, 20, 21)  # OpenSSL's X509_V_ERR codes for a chain that ends at no trusted CA
_IN_PROGRESS: Final = (0, errno.EINPROGRESS, errno.EWOULDBLOCK)

_clock = SystemClock()


def describe(error: BaseException) -> str:
    """An error's text without its number."""
    if isinstance(error, ssl.SSLError):
        return networkerrors.describe(error)
    return getattr(error, "strerror", None) or str(error) or type(error).__name__


def dial(host: str, port: int, timeout_s: float) -> socket.socket:
    """A TCP connection to the first of a host's addresses that answers. Raises RegistryError."""
    deadline = _clock.monotonic() + timeout_s
    try:
        addresses = _resolve(host, port, timeout_s)
    except (OSError, UnicodeError) as error:
        reason = "the DNS server did not respond" if isinstance(error, TimeoutError) else describe(error)
        raise RegistryError(f"{Cause.DNS.value} {host}: {reason}", Cause.DNS) from error
    try:
        connection = _first_to_answer(addresses, deadline)
    except OSError as error:
        raise unreachable(host_port(host, port), error) from error
    connection.settimeout(timeout_s)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def unreachable(address: str, error: BaseException) -> RegistryError:
    """The error for a connection that could not be made or was lost."""
    message = f"{Cause.UNREACHABLE.value} {address}: {describe(error)}"
    return RegistryError(message, Cause.UNREACHABLE, retryable=True)


def _resolve(host: str, port: int, timeout_s: float) -> list[Any]:
    """Return the host's addresses, alternating between families. getaddrinfo has no timeout, so it runs in a thread."""
    answer: Future[list[Any]] = Future()

    def ask() -> None:
        try:
            answer.set_result(socket.getaddrinfo(host, port, type=socket.SOCK_STREAM))
        except (OSError, UnicodeError) as error:
            answer.set_exception(error)

    threading.Thread(target=ask, name="resolve", daemon=True).start()
    families: dict[int, list[Any]] = {}
    for address in answer.result(timeout_s):
        families.setdefault(address[0], []).append(address)
    return [address for turn in itertools.zip_longest(*families.values()) for address in turn if address]


def _first_to_answer(addresses: list[Any], deadline: float) -> socket.socket:
    """Connect to the addresses in parallel, with staggered starts, and return the first connection (Happy Eyeballs)."""
    failures: list[OSError] = []
    pending: list[socket.socket] = []
    with selectors.DefaultSelector() as selector:
        try:
            while addresses or pending:
                if addresses:
                    try:
                        pending.append(_begin(addresses.pop(0)))
                    except OSError as error:
                        failures.append(error)
                        continue
                    selector.register(pending[-1], selectors.EVENT_WRITE, pending[-1])
                left_s = deadline - _clock.monotonic()
                ready = selector.select(min(left_s, NEXT_ADDRESS_S) if addresses else left_s)
                if not ready and _clock.monotonic() >= deadline:
                    raise TimeoutError("the connection timed out")
                for key, _ in ready:
                    attempt: socket.socket = key.data
                    selector.unregister(attempt)
                    pending.remove(attempt)
                    code = attempt.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR)
                    if not code:
                        return attempt
                    attempt.close()
                    failures.append(OSError(code, os.strerror(code)))
        finally:
            for attempt in pending:
                attempt.close()
    # Prefer any error other than ENETUNREACH, which a machine without IPv6 gets for every IPv6 address.
    raise next((error for error in failures if error.errno != errno.ENETUNREACH), failures[0])


def _begin(address: Any) -> socket.socket:
    """Start a non-blocking connect to one result of getaddrinfo."""
    family, kind, protocol, _, target = address
    attempt = socket.socket(family, kind, protocol)
    attempt.setblocking(False)
    code = attempt.connect_ex(target)
    if code not in _IN_PROGRESS:
        attempt.close()
        raise OSError(code, os.strerror(code))
    return attempt


def handshake(connection: socket.socket, tls: ssl.SSLContext, name: str) -> ssl.SSLSocket:
    """Start TLS with the server called `name`. A failure closes the connection. Raises RegistryError."""
    try:
        return tls.wrap_socket(connection, server_hostname=name)
    except ssl.SSLCertVerificationError as error:
        cause = Cause.UNKNOWN_CA if error.verify_code in _UNKNOWN_ISSUER else Cause.TLS
        raise RegistryError(f"{name}: {cause.value}: {error.verify_message}", cause) from error
    except ssl.SSLEOFError as error:
        raise unreachable(name, ConnectionError("it closed the connection")) from error
    except ssl.SSLError as error:
        if error.reason in networkerrors.NOT_TLS:
            raise RegistryError(f"{name}: {Cause.PLAIN_HTTP.value}", Cause.PLAIN_HTTP) from error
        raise RegistryError(f"{name}: {Cause.TLS.value}: {describe(error)}", Cause.TLS) from error
    except OSError as error:
        raise unreachable(name, error) from error
    finally:
        connection.close()  # after a successful handshake, the TLS socket owns the descriptor


# --- proxies ---


def parse_proxy(url: str) -> SplitResult:
    """A proxy's URL. The error does not quote it, because it may hold a password. Raises RegistryError."""
    with suppress(ValueError):
        proxy = urlsplit(url)
        if proxy.hostname and proxy.port != 0 and url.count("@") == proxy.netloc.count("@"):
            return proxy
    problem = "its URL is invalid; special characters in a password must be percent-encoded"
    raise RegistryError(f"{Cause.PROXY.value}: {problem}", Cause.PROXY)


def proxy_headers(proxy: SplitResult) -> dict[str, str]:
    """The credentials in a proxy's URL, as a header."""
    if proxy.username is None:
        return {}
    pair = f"{unquote(proxy.username)}:{unquote(proxy.password or '')}"
    return {"Proxy-Authorization": f"Basic {base64.b64encode(pair.encode()).decode()}"}


def proxy_error(proxy: SplitResult, problem: str, *, retryable: bool = False) -> RegistryError:
    """A failure of the proxy. The message leaves out the proxy's password."""
    address = proxy.netloc.rpartition("@")[2]
    return RegistryError(f"{Cause.PROXY.value}: {address}: {problem}", Cause.PROXY, retryable=retryable)


def dial_proxy(proxy: SplitResult, timeout_s: float) -> socket.socket:
    """A connection to a proxy. Raises RegistryError."""
    if proxy.scheme not in ("http", "https"):
        raise proxy_error(proxy, f"{proxy.scheme}:// proxies are not supported: use an http:// or https:// proxy")
    try:
        connection = dial(proxy.hostname or "", proxy.port or (443 if proxy.scheme == "https" else 80), timeout_s)
        return handshake(connection, client_context(), proxy.hostname or "") if proxy.scheme == "https" else connection
    except RegistryError as error:
        raise proxy_error(proxy, str(error), retryable=error.retryable) from error


def tunnel(proxy: SplitResult, host: str, port: int, timeout_s: float) -> socket.socket:
    """A connection to a host through a proxy (CONNECT). Raises RegistryError."""
    connection = dial_proxy(proxy, timeout_s)
    target = host_port(host, port)
    headers = "".join(f"{name}: {value}\r\n" for name, value in {"Host": target, **proxy_headers(proxy)}.items())
    try:
        connection.sendall(f"CONNECT {target} HTTP/1.1\r\n{headers}\r\n".encode())
        with http.client.HTTPResponse(connection, method="CONNECT") as response:
            response.begin()
    except (OSError, http.client.HTTPException) as error:
        connection.close()
        raise proxy_error(proxy, f"no response to CONNECT {target}: {describe(error)}", retryable=True) from error
    if response.status // 100 != 2:
        connection.close()
        problem = f"CONNECT {target} returned {response.status} {response.reason}"
        raise proxy_error(proxy, problem, retryable=response.status >= 500)
    return _as_plain_socket(connection) if isinstance(connection, ssl.SSLSocket) else connection


def _as_plain_socket(outer: ssl.SSLSocket) -> socket.socket:
    """One end of a socket pair that is relayed to `outer`, because Python cannot start TLS inside a TLS socket."""
    near, far = socket.socketpair()
    near.settimeout(outer.gettimeout())

    def relay() -> None:
        with outer, far, selectors.DefaultSelector() as selector, suppress(OSError):
            selector.register(outer, selectors.EVENT_READ, (outer, far))
            selector.register(far, selectors.EVENT_READ, (far, outer))
            while True:
                for key, _ in selector.select():
                    source, target = key.data
                    data = source.recv(1 << 16)  # more than a TLS record, so nothing stays in OpenSSL's buffer
                    if not data:
                        return
                    target.sendall(data)

    threading.Thread(target=relay, name="proxy-tunnel", daemon=True).start()
    return near
