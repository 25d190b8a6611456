"""Parses the etcd URL: `etcd://HOST:PORT,HOST:PORT?prefix=/steersman&compaction=off`."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path
from urllib.parse import parse_qsl, urlsplit

SCHEME = "etcd"
DEFAULT_PREFIX = "/steersman"


@dataclass(frozen=True, slots=True)
class EtcdAddress:
    """The endpoints of an etcd cluster, and the key prefix that one Steersman cluster uses there.

    Attributes:
        endpoints: host:port of etcd's members, tried in this order.
        prefix: the prefix of all keys. Clusters that share an etcd need prefixes that do not overlap.
        compact: whether the leader compacts etcd to the history budget. Compaction affects all users of etcd, so
            "off" leaves it to etcd's own settings.
    """

    endpoints: tuple[str, ...]
    prefix: str = DEFAULT_PREFIX
    compact: bool = True


@dataclass(frozen=True, slots=True)
class EtcdTls:
    """The CA that signed etcd's certificates, and this member's client certificate and key."""

    ca: Path
    certificate: Path
    key: Path


def parse(url: str) -> EtcdAddress:
    """Read an address. Raises ValueError, saying what is wrong.

    >>> parse("etcd://10.0.0.1:2379,10.0.0.2:2379").endpoints
    ('10.0.0.1:2379', '10.0.0.2:2379')
    """
    parts = urlsplit(url)
    if parts.scheme != SCHEME or parts.path not in ("", "/") or parts.fragment:
        raise ValueError(f"{url!r} is not etcd://HOST:PORT,HOST:PORT?prefix=/NAME")
    endpoints = tuple(filter(None, parts.netloc.split(",")))
    for endpoint in endpoints:
        host, _, port = endpoint.rpartition(":")
        if not host or not port.isdecimal() or not 0 < int(port) < 65536:
            raise ValueError(f"{endpoint!r} is not HOST:PORT")
    if not endpoints:
        raise ValueError(f"{url!r} lists no etcd endpoints: use etcd://HOST:PORT,…")
    options = dict(parse_qsl(parts.query, keep_blank_values=True))
    prefix = options.pop("prefix", DEFAULT_PREFIX).rstrip("/")
    if not prefix.startswith("/"):
        raise ValueError(f"prefix {prefix!r} must be '/' followed by a name")
    compaction = options.pop("compaction", "on")
    if compaction not in ("on", "off"):
        raise ValueError(f"compaction={compaction}: use on or off")
    if options:
        raise ValueError(f"unknown option {', '.join(options)}: the options are prefix and compaction")
    return EtcdAddress(endpoints, prefix, compaction == "on")
