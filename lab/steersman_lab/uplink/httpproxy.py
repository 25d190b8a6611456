"""Translates the machine's HTTP proxy variables for use inside a lab. Does no I/O."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final
from urllib.parse import urlsplit

from steersman_lab.topology import LAB_REGISTRY, MACHINE_ADDRESS, MACHINE_NAME, SEGMENT

SCHEMES: Final = ("http_proxy", "https_proxy")
LOOPBACK_NAMES: Final = ("localhost", "127.0.0.1", "0.0.0.0", "::1")
# Destinations that bypass the proxy: the lab's hosts, the default pod and Service ranges, and the names of Services.
# Not every program understands a range, so the address of the Service `kubernetes` is listed too.
DIRECT: Final = (
    "localhost",
    "127.0.0.1",
    MACHINE_NAME,
    MACHINE_ADDRESS,
    LAB_REGISTRY,
    ".svc",
    ".cluster.local",
    str(SEGMENT),
    "10.244.0.0/16",
    "10.96.0.0/16",
    "10.96.0.1",
)


def variables(environment: Mapping[str, str]) -> dict[str, str]:
    """The proxy variables for nodes and pods, in lower and upper case; empty if the machine uses no proxy."""

    def value_of(name: str) -> str:
        return (environment.get(name) or environment.get(name.upper(), "")).strip()

    translated = {name: _from_inside(value_of(name)) for name in SCHEMES if value_of(name)}
    if not translated or value_of("no_proxy") == "*":
        return {}
    exceptions = value_of("no_proxy").replace(",", " ").split()
    translated["no_proxy"] = ",".join(dict.fromkeys((*exceptions, *DIRECT)))
    return translated | {name.upper(): value for name, value in translated.items()}


def _from_inside(url: str) -> str:
    """Return a proxy's URL as seen from the lab, where MACHINE_ADDRESS stands for the machine's loopback."""
    url = url if "://" in url else f"http://{url}"
    try:
        parts = urlsplit(url)
        port = f":{parts.port}" if parts.port else ""
    except ValueError:  # the node reports the invalid URL when it pulls
        return url
    if parts.hostname not in LOOPBACK_NAMES:
        return url
    login, at, _ = parts.netloc.rpartition("@")
    return parts._replace(netloc=f"{login}{at}{MACHINE_ADDRESS}{port}").geturl()
