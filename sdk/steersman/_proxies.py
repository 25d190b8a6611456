"""Decides which connections gRPC sends through an HTTP proxy. It reads the variables differently from kubectl."""

from __future__ import annotations

import ipaddress
from collections.abc import Mapping
from typing import Final

GRPC_VARIABLES: Final = ("grpc_proxy", "https_proxy", "http_proxy")  # the first that is set counts; lower case only
LOOPBACK_PREFIXES: Final = ("127.", "localhost:", "[::1]:")  # of addresses for which the SDK turns the proxy off


def grpc_variable(host: str, environment: Mapping[str, str]) -> str:
    """Return the variable that sends gRPC connections to this host through a proxy, or ""."""
    variable = next((name for name in GRPC_VARIABLES if name in environment), "")
    if not environment.get(variable):
        return ""
    exempt = environment.get("no_grpc_proxy", environment.get("no_proxy", ""))
    entries = filter(None, (entry.strip().lower() for entry in exempt.split(",")))
    return "" if any(_in_domain(host, entry) or _in_range(host, entry) for entry in entries) else variable


def _in_domain(host: str, entry: str) -> bool:
    return f".{host.lower()}".endswith(f".{entry.removeprefix('.')}")


def _in_range(host: str, entry: str) -> bool:
    try:
        return "/" in entry and ipaddress.ip_address(host) in ipaddress.ip_network(entry, strict=False)
    except ValueError:
        return False
