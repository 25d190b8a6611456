"""Selects the HTTP proxy for a request from HTTPS_PROXY, HTTP_PROXY and NO_PROXY.

NO_PROXY lists hosts, domains (including their subdomains), addresses and CIDR ranges. All but ranges may have a port, and
`*` matches everything. Loopback requests never use a proxy. See https://pkg.go.dev/golang.org/x/net/http/httpproxy.

The variables can be in upper or lower case, and the proxy's URL can start with http:// or https://. Requests to the
cluster's own registry use no proxy.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from urllib.parse import urlsplit


def proxy_for(url: str, environment: Mapping[str, str]) -> str | None:
    """Return the proxy's URL, or None for a direct connection."""
    parts = urlsplit(url)
    host, port = (parts.hostname or "").rstrip("."), parts.port or (443 if parts.scheme == "https" else 80)
    name = f"{parts.scheme}_proxy"
    proxy = environment.get(name.upper()) or environment.get(name)
    excluded = environment.get("NO_PROXY") or environment.get("no_proxy") or ""
    if (
        not proxy
        or is_loopback(host)
        or any(_covers(entry.strip().lower(), host, port) for entry in excluded.split(","))
    ):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def _address(text: str) -> ipaddress.IPv4Address | ipaddress.IPv6Address | None:
    try:
        return ipaddress.ip_address(text)
    except ValueError:
        return None


def is_loopback(host: str) -> bool:
    address = _address(host)
    return host == "localhost" or (address is not None and address.is_loopback)


def _covers(entry: str, host: str, port: int) -> bool:
    """Whether an entry of NO_PROXY matches a host."""
    if not entry:
        return False
    if entry == "*":
        return True
    address = _address(host)
    if "/" in entry:
        try:
            return address is not None and address in ipaddress.ip_network(entry, strict=False)
        except ValueError:
            return False
    if (_address(entry.strip("[]")) is None and entry.count(":") <= 1) or entry.startswith("["):
        entry, _, entry_port = entry.rpartition(":") if entry.rpartition(":")[2].isdigit() else (entry, "", "")
        if entry_port and int(entry_port) != port:
            return False
    entry = entry.strip("[]")
    if address is not None:
        return _address(entry) == address
    domain = entry.removeprefix("*").removeprefix(".")
    return host.endswith(f".{domain}") or (host == domain and not entry.startswith((".", "*.")))
