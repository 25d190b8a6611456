"""Decides which servers a client trusts, as kubectl does: by a CA, by the system's trust store, or not at all."""

from __future__ import annotations

import base64
import os
import re
import socket
import ssl
import sys
from contextlib import suppress
from pathlib import Path
from typing import Any, Final, NamedTuple
from urllib.parse import SplitResult, unquote, urlsplit

from steersman import _der, _proxies
from steersman._cabundles import SYSTEM_BUNDLES

HANDSHAKE_TIMEOUT_S: Final = 10.0
SYSTEM_DIRECTORIES: Final = ("/etc/ssl/certs", "/etc/pki/tls/certs")
_CERTIFICATE: Final = re.compile(f"{ssl.PEM_HEADER}[^-]*{ssl.PEM_FOOTER}")


class Presented(NamedTuple):
    certificates: bytes  # PEM
    name: str  # one that the server's certificate is valid for


class Context(ssl.SSLContext):
    """Expects `server_name` in the server's certificate instead of the URL's host, if it is set."""

    server_name = ""

    def wrap_socket(self, sock: Any, *arguments: Any, **options: Any) -> ssl.SSLSocket:
        return super().wrap_socket(sock, *arguments, **self._named(options))

    def wrap_bio(self, incoming: Any, outgoing: Any, *arguments: Any, **options: Any) -> ssl.SSLObject:
        return super().wrap_bio(incoming, outgoing, *arguments, **self._named(options))

    def _named(self, options: dict[str, Any]) -> dict[str, Any]:
        return options | {"server_hostname": self.server_name} if self.server_name else options


def context(ca: Path, server_name: str = "") -> Context:
    """Return a client's TLS settings that verify the server with the certificates in `ca`. Raises OSError."""
    tls = Context(ssl.PROTOCOL_TLS_CLIENT)
    tls.server_name = server_name
    tls.load_verify_locations(ca)
    tls.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN  # like Go and gRPC, accept an intermediate CA as the anchor
    return tls


def unverified_context(server_name: str = "") -> Context:
    """Return a client's TLS settings that accept any server."""
    tls = Context(ssl.PROTOCOL_TLS_CLIENT)
    tls.server_name = server_name
    tls.check_hostname = False
    tls.verify_mode = ssl.CERT_NONE
    return tls


def system_certificates() -> bytes:
    """Return the system's trusted certificates as PEM. As in Go, SSL_CERT_FILE and SSL_CERT_DIR say where they are."""
    bundles = filter(os.path.isfile, (*SYSTEM_BUNDLES, ssl.get_default_verify_paths().openssl_cafile))
    files = [Path(os.environ.get("SSL_CERT_FILE") or next(bundles, os.devnull))]
    directories = os.environ.get("SSL_CERT_DIR")
    for directory in directories.split(os.pathsep) if directories else SYSTEM_DIRECTORIES:
        with suppress(OSError):
            files += sorted(Path(directory).iterdir())
    certificates = []
    for file in files:
        with suppress(OSError):
            certificates += _CERTIFICATE.findall(file.read_text(encoding="ascii", errors="replace"))
    if sys.platform == "win32":
        certificates += map(ssl.DER_cert_to_PEM_cert, ssl.create_default_context().get_ca_certs(binary_form=True))
    return "".join(f"{certificate}\n" for certificate in dict.fromkeys(certificates)).encode()


def presented(host: str, port: int, server_name: str) -> Presented:
    """Fetch a server's certificates without verifying them. Raises OSError and ValueError.

    gRPC cannot skip the verification. It gets these certificates to trust instead, and a name that they are valid for.
    The chain includes the CA, so the other members behind a load balancer are accepted too.
    """
    wanted = server_name or host
    with (
        _connect(host, port) as connection,
        unverified_context().wrap_socket(connection, server_hostname=wanted) as tls,
    ):
        chain = unverified_chain(tls)
    names = _der.alternative_names(chain[0])
    name = wanted if wanted in names or not names else names[0].replace("*", "any")
    return Presented("".join(map(ssl.DER_cert_to_PEM_cert, chain)).encode(), name)


def _connect(host: str, port: int) -> socket.socket:
    """Connect to a server by the way that gRPC will take: directly, or through a proxy."""
    address = f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
    variable = "" if address.startswith(_proxies.LOOPBACK_PREFIXES) else _proxies.grpc_variable(host, os.environ)
    proxy = urlsplit(os.environ[variable] if variable else "")
    if proxy.scheme != "http":  # gRPC ignores other proxies
        return socket.create_connection((host, port), HANDSHAKE_TIMEOUT_S)
    try:
        return _tunnel(proxy, address)
    except OSError as error:
        raise OSError(f"the proxy in {variable} failed: {error}") from None


def _tunnel(proxy: SplitResult, address: str) -> socket.socket:
    """Return a connection to `address` through an HTTP proxy. Raises OSError."""
    from http.client import HTTPException, HTTPResponse  # noqa: PLC0415 - slow to load, and rarely needed

    request = f"CONNECT {address} HTTP/1.1\r\nHost: {address}\r\n"
    if credentials := unquote(proxy.netloc.rpartition("@")[0]):
        request += f"Proxy-Authorization: Basic {base64.b64encode(credentials.encode()).decode()}\r\n"
    try:
        port = proxy.port or 443  # gRPC's default
    except ValueError:  # its message could quote a part of the password
        raise OSError("its URL has an invalid port") from None
    with socket.create_connection((proxy.hostname or "", port), HANDSHAKE_TIMEOUT_S) as connection:
        connection.sendall(f"{request}\r\n".encode())
        with HTTPResponse(connection, method="CONNECT") as response:
            try:
                response.begin()
            except HTTPException:
                raise OSError("it sent no HTTP response") from None
        if response.status // 100 != 2:
            raise OSError(f"{response.status} {response.reason}")
        return connection.dup()


def unverified_chain(tls: ssl.SSLSocket) -> list[bytes]:
    """Return the certificates that the server sent, as DER."""
    if sys.version_info >= (3, 13):
        return tls.get_unverified_chain()
    chain = tls._sslobj.get_unverified_chain()  # type: ignore[attr-defined]  # noqa: SLF001 - public since 3.13
    return [ssl.PEM_cert_to_DER_cert(certificate.public_bytes()) for certificate in chain or ()]
