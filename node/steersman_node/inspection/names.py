"""Resolves a Service's name as a pod does, in the network namespace of the calling thread. All calls block.

A pod's author chooses its nameservers and search domains. So only the cluster's DNS server is queried, and only for names
in the cluster's domain, which that server never forwards.
"""

from __future__ import annotations

import socket
from contextlib import suppress
from pathlib import Path
from typing import Final

from dnslib import QTYPE, DNSError, DNSHeader, DNSQuestion, DNSRecord

from steersman_common.network.ipfamilies import family_of
from steersman_common.nodes.inspections import Lookup, Resolution, Resolve
from steersman_net.dns.failures import INSPECTION_ID
from steersman_net.dns.resolvconf import parse_resolv_conf
from steersman_node.pods.host import ClusterFacts

DNS_PORT: Final = 53
ATTEMPTS: Final = 2
QUERY_TIMEOUT_S: Final = 1.5
MAX_FILE_BYTES: Final = 64 << 10  # containers can write to these files
MAX_SEARCHES: Final = 32


def resolve(question: Resolve, directory: Path, cluster: ClusterFacts) -> Resolution:
    """Resolve a Service's name with the pod's hosts and resolv.conf files in `directory`. Raises OSError."""
    qualified = f"{question.service}.{question.service_namespace}"
    name = question.service if question.namespace == question.service_namespace else qualified
    full_name = f"{qualified}.svc.{cluster.cluster_domain}"
    for line in _read(directory / "hosts").splitlines():
        address, *aliases = line.partition("#")[0].split() or [""]
        if name in aliases:
            return Resolution(Lookup.HOSTS_FILE, name, full_name, addresses=(address,))
    config = parse_resolv_conf(_read(directory / "resolv.conf"))
    nameserver = config.nameservers[0] if config.nameservers else "127.0.0.1"
    if nameserver != cluster.dns_ip:
        return Resolution(Lookup.OTHER_NAMESERVER, name, full_name, nameserver)
    searched = [f"{name}.{domain}" for domain in config.searches[:MAX_SEARCHES]]
    for candidate in dict.fromkeys((*searched, full_name)):
        if not candidate.endswith(f".{cluster.cluster_domain}"):
            continue
        addresses = _query(nameserver, candidate, "A")
        if addresses is None:
            return Resolution(Lookup.NO_RESPONSE, name, full_name, nameserver)
        if addresses := addresses + (_query(nameserver, candidate, "AAAA") or ()):
            lookup = Lookup.RESOLVED if candidate in searched else Lookup.FULL_NAME_ONLY
            return Resolution(lookup, name, full_name, nameserver, addresses)
    return Resolution(Lookup.NO_RECORD, name, full_name, nameserver)


def search_domains(directory: Path) -> tuple[str, ...]:
    """The search domains in a pod's resolv.conf. Raises OSError."""
    return tuple(parse_resolv_conf(_read(directory / "resolv.conf")).searches[:MAX_SEARCHES])


def _read(path: Path) -> str:
    with path.open(encoding="utf-8", errors="replace") as file:
        return file.read(MAX_FILE_BYTES)


def _query(nameserver: str, name: str, kind: str) -> tuple[str, ...] | None:
    """The A or AAAA records of a name. None: the server does not respond."""
    try:
        query = DNSRecord(DNSHeader(id=INSPECTION_ID, rd=1), q=DNSQuestion(name, getattr(QTYPE, kind))).pack()
    except (DNSError, UnicodeError):
        return ()
    with socket.socket(family_of(nameserver).socket_family, socket.SOCK_DGRAM) as sock:
        sock.settimeout(QUERY_TIMEOUT_S)
        for _ in range(ATTEMPTS):
            with suppress(OSError, DNSError):
                sock.connect((nameserver, DNS_PORT))
                sock.send(query)
                records = DNSRecord.parse(sock.recv(65535)).rr
                return tuple(str(record.rdata) for record in records if record.rtype == getattr(QTYPE, kind))
    return None
