"""Sends the request of `--raw` to the cluster's REST port, and prints the response as it arrives."""

from __future__ import annotations

import http.client
import json
import sys
from contextlib import closing, suppress
from typing import Final
from urllib.parse import quote, urlsplit

import click

from steersman.config import ClusterConfig
from steersman.errors import REASONS, ApiError
from steersman.kubeconfig import server_of
from steersman_cli.framework.output import print_warnings
from steersman_common.transport import https, networkerrors

URL_CHARACTERS: Final = "%/?&=:;,+@!$'()*[]"  # these are sent as they are


def request(cluster: ClusterConfig, method: str, path: str, body: bytes, timeout: float) -> None:
    """Send one request. A redirect is an error, so the credentials go nowhere else. Raises ApiError, ClickException."""
    server = urlsplit(server_of(cluster))
    headers = [
        ("Accept", "application/json, */*"),
        ("Content-Type", "application/json"),
        ("Content-Length", str(len(body))),
        *https.token_header(cluster).items(),
        *(cluster.login.impersonation if cluster.login else ()),
    ]
    tls = https.tls_context(cluster)
    is_sent = False
    try:
        with closing(http.client.HTTPSConnection(server.netloc, timeout=timeout, context=tls)) as connection:
            connection.putrequest(method, quote(path, safe=URL_CHARACTERS))
            for name, value in headers:
                connection.putheader(name, value.encode())
            connection.endheaders(body)
            is_sent = True
            socket = connection.sock
            response = connection.getresponse()
            print_warnings(_warning_text(header) for header in response.headers.get_all("Warning", []))
            if response.status >= http.client.MULTIPLE_CHOICES:
                raise _error_of(response)
            socket.settimeout(None)  # a watch or a log can be quiet for a long time
            _print_body(response)
    except (OSError, http.client.HTTPException) as error:
        if is_sent and isinstance(error, BrokenPipeError):  # of standard output, such as after `| head`
            raise
        raise click.ClickException(
            f"the request to {server.geturl()} failed: {networkerrors.describe(error)}"
        ) from None


def _print_body(response: http.client.HTTPResponse) -> None:
    while chunk := response.read1():
        sys.stdout.buffer.write(chunk)
        sys.stdout.buffer.flush()
    if response.length:
        raise click.ClickException(f"the connection was closed {response.length} bytes before the response's end")


def _warning_text(header: str) -> str:
    """Return the text of a header such as `299 - "text"`."""
    return header.partition('"')[2].removesuffix('"').replace('\\"', '"')


def _error_of(response: http.client.HTTPResponse) -> ApiError:
    """Read a failure from its Status. Paths such as /readyz answer with plain text."""
    text = response.read().decode(errors="replace").strip()
    with suppress(ValueError, KeyError, TypeError):
        status = json.loads(text)
        return ApiError(status["reason"], status["message"], code=response.status)
    reason = next((name for name, (code, _) in REASONS.items() if code == response.status), response.reason)
    return ApiError(reason, text or response.reason, code=response.status)
