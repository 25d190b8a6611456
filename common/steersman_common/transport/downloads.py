"""Downloads from servers outside the cluster."""

from __future__ import annotations

import urllib.request
from http.client import HTTPResponse

from steersman_common.transport.tls import client_context


def open_url(url: str, timeout_s: float) -> HTTPResponse:
    """Request an HTTP or HTTPS URL, and trust the system's CAs. Raises OSError and HTTPException."""
    context = client_context()
    context.set_alpn_protocols(["http/1.1"])  # `urlopen` announces its protocol only in a context of its own
    response: HTTPResponse = urllib.request.urlopen(url, timeout=timeout_s, context=context)  # noqa: S310 - the callers check the scheme
    return response
