"""Converts a service's `dns`, `dns_search` and `dns_opt`.

As with Docker, `dns` names the servers for outside names, and the cluster's DNS server still answers first. On the
host's network, Docker has no server in front of them, so they go into /etc/resolv.conf.
"""

from __future__ import annotations

from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.compose.conversion.notes import Notes
from steersman_common.network.ipfamilies import canonical

MAX_NAMESERVERS: Final = 3  # Docker and glibc ignore any further ones


def upstreams(service: Document, services: Document, notes: Notes) -> tuple[str, ...]:
    """Return the value of the container option `dns`. A fixed address of one of `services` becomes its name."""
    addresses = _addresses(service)
    for entry in service.get("dns") or ():
        if entry and not canonical(entry):
            notes.leave_out(f"{entry!r} is not an IP address", "dns", unsafe=True)
    if not addresses or service.get("network_mode") in ("host", "none"):
        return ()
    names = {}
    for name, other in services.items():
        for network in (other.get("networks") or {}).values():
            for key in ("ipv4_address", "ipv6_address"):
                names[canonical((network or {}).get(key) or "")] = object_name(name)
    return tuple(names.get(address, address) for address in addresses)


def pod_fields(service: Document) -> Document:
    """Return a pod's `dnsPolicy` and `dnsConfig`. Either may be empty."""
    policy, nameservers = None, []
    if service.get("network_mode") == "host":
        nameservers = _addresses(service)
        policy = "None" if nameservers else "ClusterFirstWithHostNet"
    options = (option.partition(":") for option in service.get("dns_opt") or ())
    config = {
        "nameservers": nameservers,
        "searches": service.get("dns_search"),
        "options": [{"name": name} | ({"value": value} if value else {}) for name, _, value in options],
    }
    return {"dnsPolicy": policy, "dnsConfig": {key: value for key, value in config.items() if value}}


def _addresses(service: Document) -> list[str]:
    addresses = filter(None, map(canonical, service.get("dns") or ()))
    return list(dict.fromkeys(addresses))[:MAX_NAMESERVERS]
