"""Reads one entry of `x-ports`: a string in Uncloud's syntax, or the long form. Pure."""

from __future__ import annotations

import ipaddress
import re
from difflib import get_close_matches
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_cli.compose.conversion._ingresses import INGRESS_PREFIX

ROOT: Final = "/"
_KEYS: Final = ("host", "port", "path", "allow", "login")
_MAX_HOST_LENGTH: Final = 253 - len(INGRESS_PREFIX)
_LABEL: Final = re.compile(r"[a-z0-9](?:[-a-z0-9]{0,61}[a-z0-9])?")
_PORT: Final = re.compile(r"[0-9]{1,5}")
_SEGMENT: Final = re.compile(r"[-A-Za-z0-9._~@]+")
_WITHOUT_LOGIN: Final = "/.well-known/acme-challenge"  # the proxies ask for no password on a path that begins so
_EXAMPLE: Final = "app.example.com:8000/https"


class Host(NamedTuple):
    """A host name and a path that lead to a port of the container.

    Attributes:
        allow: the address ranges of the only clients that are served. Empty: all clients.
        login: the secret with the users and their passwords.
    """

    name: str
    port: int
    path: str = ROOT
    allow: tuple[str, ...] = ()
    login: str | None = None


def parse(entry: object) -> Host | Document:
    """Return an entry's host, or the entry of `ports` that it stands for. Raises ValueError."""
    if isinstance(entry, dict):
        return _long_form(entry)
    if not isinstance(entry, str | int) or isinstance(entry, bool):
        raise ValueError(f"write each entry as {_EXAMPLE}")
    rest, at, mode = str(entry).partition("@")
    address, _, protocol = rest.partition("/")
    *front, port = address.rsplit(":", 2)
    if at:
        return _host_port(front, port, protocol, mode)
    if len(front) == 1 and _PORT.fullmatch(front[0]) and protocol in ("", "tcp", "udp"):
        return _published(front[0], port, protocol)
    if not front and not _PORT.fullmatch(port):
        raise ValueError(f"it needs the container's port, as in {_EXAMPLE}")
    if not front or not front[0] or _PORT.fullmatch(front[0]):
        raise ValueError(
            f"it needs a host name, as in {_EXAMPLE}. For a plain port, write {_ports(front, port, protocol)}"
        )
    if protocol not in ("", "https") or front[1:] not in ([], ["443"]):
        raise ValueError(
            f"a host is published only with HTTPS on port 443. For a plain port, write {_ports(front[1:], port, protocol)}"
        )
    return Host(host_name(front[0]), _port(port))


def _host_port(front: list[str], port: str, protocol: str, mode: str) -> Document:
    """Read [ADDRESS:]PUBLISHED:PORT[/PROTOCOL]@host."""
    if mode != "host" or not front or protocol not in ("", "tcp", "udp"):
        raise ValueError(f"write it as 8080:80/tcp@host, or as {_ports(front, port, protocol)}")
    if front[:-1] not in ([], ["0.0.0.0"], ["[::]"]):
        raise ValueError(f"a port is not published on one address only. See what {_ports(front, port, protocol)} does")
    return _published(front[-1], port, protocol)


def _published(published: str, target: str, protocol: str) -> Document:
    return {"published": str(_port(published)), "target": _port(target), "protocol": protocol or "tcp"}


def _ports(front: list[str], port: str, protocol: str) -> str:
    """Return the key `ports` that is nearest to an entry."""
    parts = [*filter(None, front)] or [port]
    return f'`ports: ["{":".join(parts)}:{port}{"/udp" if protocol == "udp" else ""}"]`'


def _long_form(entry: Document) -> Host:
    for key in map(str, entry):
        if key not in _KEYS:
            similar = get_close_matches(key.lower(), _KEYS, n=1)
            advice = f"did you mean {similar[0]}?" if similar else f"use {', '.join(_KEYS)}"
            raise ValueError(f"the key {key} is unknown: {advice}")
    for key in ("host", "port"):
        if key not in entry:
            raise ValueError(f"it needs a {key}, as in {{host: app.example.com, port: 8000}}")
    login = entry.get("login")
    if "login" in entry and not (isinstance(login, str) and login):
        raise ValueError("login must be the name of a secret")
    allow = _ranges(entry["allow"]) if "allow" in entry else ()
    return Host(host_name(entry["host"]), _port(entry["port"]), _path(entry.get("path", ROOT)), allow, login)


def host_name(value: object) -> str:
    """Return a host in lower case. Raises ValueError."""
    host = value.lower() if isinstance(value, str) else ""
    labels = host.split(".")
    is_name = len(labels) > 1 and all(map(_LABEL.fullmatch, labels)) and not labels[-1].isdecimal()
    if not is_name or len(host) > _MAX_HOST_LENGTH:
        raise ValueError("the host must be a DNS name such as app.example.com, without a wildcard")
    return host


def _port(value: object) -> int:
    if not _PORT.fullmatch(str(value)) or not 0 < int(str(value)) < 1 << 16:
        raise ValueError("a port must be a number from 1 to 65535")
    return int(str(value))


def _path(value: object) -> str:
    path = str(value)
    segments = path.removesuffix("/").split("/")[1:]
    if not path.startswith("/") or not all(_SEGMENT.fullmatch(each) and each not in (".", "..") for each in segments):
        raise ValueError("path must be a prefix such as /api, without a wildcard")
    if path.startswith(_WITHOUT_LOGIN):
        raise ValueError(f"the cluster answers {_WITHOUT_LOGIN} itself, to get the certificate")
    return ROOT + "/".join(segments)


def _ranges(value: object) -> tuple[str, ...]:
    texts = [value] if isinstance(value, str) else value
    if not isinstance(texts, list) or not texts:
        raise ValueError("allow must be a list of addresses and ranges, such as [192.0.2.7, 10.0.0.0/8]")
    ranges = set()
    for text in texts:
        try:
            ranges.add(str(ipaddress.ip_network(str(text).replace("%", " "))))  # a zone means nothing to a proxy
        except ValueError as error:
            raise ValueError(f"allow needs addresses and ranges, such as 10.0.0.0/8: {error}") from None
    return tuple(sorted(ranges))
