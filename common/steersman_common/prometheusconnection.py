"""The Secret that connects the autoscaler to a Prometheus.

Installers write it, and every member reads it. It is a Secret because the URL may contain USER:PASSWORD. A host of the
form NAME.NAMESPACE.svc, with or without the cluster's domain, names a Service.
"""

from __future__ import annotations

import base64
import binascii
from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any, Final, NamedTuple
from urllib.parse import unquote, urlsplit

NAMESPACE: Final = "kube-system"
NAME: Final = "autoscaler-prometheus"
KEY: Final = "url"
EXAMPLE: Final = "http://prometheus.monitoring.svc:9090"
# A member that gets this request queries Prometheus. It answers 200 if that works, 503 with the reason if it does not,
# and 404 if no Prometheus is connected.
PROBE_PATH: Final = "/apis/custom.metrics.k8s.io/v1beta2/namespaces/kube-system/pods/*/up"
DEFAULT_PORTS: Final = {"http": 80, "https": 443}


class InvalidConnectionError(ValueError):
    """The URL or its Secret cannot be used. The message never quotes the URL, which may contain a password."""


class ServiceName(NamedTuple):
    """The Service that a URL names."""

    namespace: str
    name: str


@dataclass(frozen=True, slots=True)
class Connection:
    """The address of a Prometheus, and its login.

    Attributes:
        url: the URL without credentials and without a final slash. It is safe to print.
        path: the prefix of Prometheus' routes, or "".
        login: the username and the password, if there are any.
    """

    url: str
    scheme: str
    host: str
    port: int
    path: str
    login: tuple[str, str] | None = field(default=None, repr=False)

    @property
    def service(self) -> ServiceName | None:
        """The Service that the host names, or None for any other host."""
        match self.host.split("."):
            case [name, namespace, "svc", *_]:
                return ServiceName(namespace, name)
        return None


def parse(url: str) -> Connection:
    """Parse a Prometheus URL. Raises InvalidConnectionError.

    >>> parse("https://ann:secret@example.org/prometheus/").url
    'https://example.org/prometheus'
    """
    url = url.strip()
    if not url.isprintable() or " " in url:
        raise InvalidConnectionError("the URL contains a space or a control character")
    try:
        parts = urlsplit(url)
        port = parts.port
    except ValueError:
        raise InvalidConnectionError(
            "the URL has an invalid host or port; percent-encode special characters in a password"
        ) from None
    if parts.scheme not in DEFAULT_PORTS or not parts.hostname:
        raise InvalidConnectionError(f"the URL needs http:// or https:// and a host, as in {EXAMPLE}")
    if "?" in url or "#" in url or "@" in parts.path:
        raise InvalidConnectionError(
            "the URL must end with its port or path; percent-encode special characters in a password"
        )
    login = None
    if parts.username is not None:
        login = (unquote(parts.username), unquote(parts.password or ""))
    path = parts.path.rstrip("/")
    printable = f"{parts.scheme}://{parts.netloc.rpartition('@')[2]}{path}"
    return Connection(printable, parts.scheme, parts.hostname, port or DEFAULT_PORTS[parts.scheme], path, login)


def secret(url: str) -> dict[str, Any]:
    """Build the Secret for a URL. Raises InvalidConnectionError."""
    parse(url)
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": NAME, "namespace": NAMESPACE},
        "data": {KEY: base64.b64encode(url.encode()).decode()},
    }


def from_secret(document: Mapping[str, Any]) -> Connection:
    """Read the connection from its Secret. Raises InvalidConnectionError."""
    encoded = (document.get("data") or {}).get(KEY)
    if not encoded:
        raise InvalidConnectionError(f'the key "{KEY}" is missing or empty')
    try:
        url = base64.b64decode(encoded).decode()
    except (binascii.Error, UnicodeDecodeError):
        raise InvalidConnectionError("the URL is not text") from None
    return parse(url)
