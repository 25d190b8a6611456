"""Describes TLS and socket errors in words, without OpenSSL's codes, error numbers or Python's reprs."""

from __future__ import annotations

import errno
import os
import socket
import ssl
from typing import Final

from steersman_common.network.ipfamilies import host_port

# OpenSSL's reasons for a reply that is no TLS record. The second is that of OpenSSL 3.2 and newer.
NOT_TLS: Final = ("WRONG_VERSION_NUMBER", "RECORD_LAYER_FAILURE", "PACKET_LENGTH_TOO_LONG")
_NO_COMMON_VERSION: Final = "the server supports no TLS version that this client accepts"
_TLS_REASONS: Final = {
    **dict.fromkeys(NOT_TLS, "the server answered with plain HTTP or another protocol, not with TLS"),
    "UNSUPPORTED_PROTOCOL": _NO_COMMON_VERSION,
    "TLSV1_ALERT_PROTOCOL_VERSION": _NO_COMMON_VERSION,
    "TLSV13_ALERT_CERTIFICATE_REQUIRED": "the server requires a client certificate",
    "TLSV1_ALERT_UNKNOWN_CA": "the server does not trust the client certificate's CA",
    "TLSV1_UNRECOGNIZED_NAME": "the server has no certificate for this name",
    "KEY_VALUES_MISMATCH": "the private key does not belong to the certificate",
}
_MAX_DEPTH: Final = 8  # of errors that wrap each other


def describe(error: BaseException) -> str:
    """Say why a connection failed. An HTTP library's error is described by the error that it wraps."""
    text = _text(_root_cause(error)) or str(error) or type(error).__name__
    host, port = getattr(error, "host", None), getattr(error, "port", None)  # aiohttp's errors name the server
    return f"dial tcp {host_port(host, port)}: {text}" if host and port else text


def _root_cause(error: BaseException) -> BaseException:
    """Return the first error in a chain of wrappers that the socket or OpenSSL raised, or else the last error."""
    for _ in range(_MAX_DEPTH):
        inner = error.__cause__ or (None if error.__suppress_context__ else error.__context__)
        is_original = type(error).__module__ in ("builtins", "socket", "ssl")
        if inner is None or is_original:
            break
        error = inner
    return error


def _text(error: BaseException) -> str:
    if isinstance(error, ssl.SSLError):
        return f"tls: {_tls_text(error)}"
    if isinstance(error, socket.gaierror):
        return "no such host" if error.errno == socket.EAI_NONAME else f"DNS lookup failed: {error.strerror}"
    if isinstance(error, OSError) and error.errno:
        # Go's wording, which people search for. asyncio replaces `strerror` with "Connect call failed".
        return "i/o timeout" if error.errno == errno.ETIMEDOUT else os.strerror(error.errno).lower()
    if isinstance(error, TimeoutError) and not str(error):
        return "i/o timeout"
    if isinstance(error, ConnectionResetError) and not str(error):  # asyncio's error for EOF in a TLS handshake
        return "the server closed the connection"
    return ""


def _tls_text(error: ssl.SSLError) -> str:
    if isinstance(error, ssl.SSLCertVerificationError):
        return f"failed to verify certificate: {getattr(error, 'verify_message', None) or error.args[-1]}"
    if isinstance(error, ssl.SSLEOFError):
        return "the server closed the connection"
    reason = getattr(error, "reason", None)
    if not reason:
        return str(error.args[-1]).partition(" (_ssl.c")[0] if error.args else "the handshake failed"
    return _TLS_REASONS.get(reason) or reason.lower().replace("_", " ")
