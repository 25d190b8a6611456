"""Connects to the cluster's configured addresses without gRPC, which retries and hides why a connection fails."""

from __future__ import annotations

import asyncio
import datetime as dt
import os
import re
import socket
import ssl
from contextlib import suppress
from dataclasses import dataclass
from email.utils import parsedate_to_datetime
from typing import Final
from urllib.parse import urlsplit

from steersman import _https, _validity
from steersman._validity import Validity
from steersman.clock import Clock
from steersman.config import ClusterConfig
from steersman_common.checks.certificates import SET_CLOCK
from steersman_common.checks.findings import Finding, Status, ok, warning

CHECK: Final = "connection"
TIMEOUT_S: Final = 3.0  # connection timeout for each address; all addresses are tried at once
MAX_SKEW: Final = dt.timedelta(seconds=30)
# OpenSSL's certificate verification codes (X509_V_ERR_…).
NOT_YET_VALID, EXPIRED, NAME_MISMATCHES = 9, 10, (62, 64)


@dataclass(frozen=True, slots=True)
class Endpoint:
    """The outcome of one TLS connection."""

    address: str
    problem: str = ""
    verify_code: int = 0  # OpenSSL's error code, if the server's certificate was refused
    validity: Validity | None = None  # the validity period of the server's certificate
    skew: dt.timedelta | None = None  # how far this machine's clock is ahead of the server's


def tls_context(config: ClusterConfig) -> ssl.SSLContext:
    """The TLS settings for a cluster. Raises OSError if a file cannot be read, or the key does not match the
    certificate.
    """
    context = _https.tls_context(config)
    context.set_alpn_protocols(["http/1.1", "h2"])
    return context


def split(address: str) -> tuple[str, int]:
    """Host and port of HOST:PORT or of a URL. Raises ValueError."""
    parts = urlsplit(address if "://" in address else f"//{address}")
    if not parts.hostname:
        raise ValueError("no host")
    return parts.hostname, parts.port or 443


async def probe(address: str, context: ssl.SSLContext, clock: Clock) -> Endpoint:
    """Do a TLS handshake with HOST:PORT. Given a URL, also ask the server for its time."""
    try:
        host, port = split(address)
    except ValueError:
        return Endpoint(address, "not a valid address")
    try:
        async with asyncio.timeout(TIMEOUT_S):
            reader, writer = await asyncio.open_connection(host, port, ssl=context)
            try:
                validity = _validity.validity_of(writer.get_extra_info("ssl_object").getpeercert(binary_form=True))
                server_time = await _server_time(host, reader, writer) if "://" in address else None
            finally:
                writer.transport.abort()
    except ssl.SSLCertVerificationError as problem:
        return Endpoint(
            address, f"its certificate was rejected ({problem.verify_message.rstrip('.')})", problem.verify_code
        )
    except TimeoutError:
        return Endpoint(address, f"no response within {TIMEOUT_S:g} s")
    except socket.gaierror:
        return Endpoint(address, f"the name {host} does not resolve")
    except (ssl.SSLError, ConnectionResetError, asyncio.IncompleteReadError, asyncio.LimitOverrunError, ValueError):
        return Endpoint(address, "the port is open, but the TLS connection failed")
    except OSError as problem:
        return Endpoint(address, os.strerror(problem.errno).lower() if problem.errno else str(problem))
    return Endpoint(address, validity=validity, skew=clock.now() - server_time if server_time else None)


async def _server_time(host: str, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> dt.datetime | None:
    writer.write(f"GET /version HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
    head = (await reader.readuntil(b"\r\n\r\n")).decode("latin-1")
    if date := re.search(r"^date: (.*GMT)", head, re.IGNORECASE | re.MULTILINE):
        with suppress(ValueError):
            return parsedate_to_datetime(date[1])
    return None


def judge_members(endpoints: list[Endpoint], config_file: str) -> list[Finding]:
    """Report unreachable gRPC addresses. They are errors only if all addresses fail."""
    failed = [endpoint for endpoint in endpoints if endpoint.problem]
    status = Status.ERROR if len(failed) == len(endpoints) else Status.WARNING
    return [
        Finding(CHECK, status, f"{endpoint.address}: {endpoint.problem}", _fix(endpoint, config_file))
        for endpoint in failed
    ]


def judge_rest(endpoint: Endpoint, config_file: str) -> list[Finding]:
    """Report an unreachable REST address, or the clock skew against the member behind it."""
    if endpoint.problem:
        message = f"kubectl and `steer image` cannot use {endpoint.address}: {endpoint.problem}"
        return [warning(CHECK, message, _fix(endpoint, config_file))]
    if endpoint.skew is None:
        return []
    if abs(endpoint.skew) <= MAX_SKEW:
        return [ok("clock skew", f"this machine's clock is within {MAX_SKEW.seconds} s of the control plane's")]
    direction = "ahead of" if endpoint.skew > dt.timedelta() else "behind"
    message = (
        f"this machine's clock is {abs(endpoint.skew).total_seconds():.0f} s {direction} the control plane's: "
        "ages are shown wrong, and new certificates and tokens may be refused"
    )
    return [warning("clock skew", message, f"{SET_CLOCK}; on Linux: sudo timedatectl set-ntp true")]


def _fix(endpoint: Endpoint, config_file: str) -> str:
    new_certificate = (
        "on that host, run `steer-control pki member --dir PKI_DIR --ca-dir PKI_DIR --name MEMBER --address"
    )
    if endpoint.verify_code == NOT_YET_VALID:
        return SET_CLOCK
    if endpoint.verify_code == EXPIRED:
        return (
            "check this machine's clock and the member's; a member renews an expired certificate when it is restarted"
        )
    if endpoint.verify_code in NAME_MISMATCHES:
        host, _ = split(endpoint.address)
        return f"use the member's own address in {config_file}, or remove member.crt and member.key {new_certificate} {host}`"
    if endpoint.verify_code:
        return (
            "a different cluster is at this address, or this cluster was recreated: correct the address or "
            f"`ca` in {config_file}"
        )
    return (
        f"check the address in {config_file} and the firewall in between; "
        "on that host, run `sudo systemctl status steersman-control` and `steer doctor`; "
        "after a change of address, `steer cluster reconnect` updates a control host's configuration"
    )
