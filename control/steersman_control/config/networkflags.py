"""Resolves `--ip-family`, and the lists in `--cluster-cidr` and `--service-cidr`, into a member's settings. Pure."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import IPv6Network
from typing import Any, Final

from steersman_common.network.ipfamilies import DNS_OFFSET, IPV4, IPV6, canonical, family_of
from steersman_control.ranges import dualstack

IPV4_DEFAULTS: Final = {"cluster_cidr": "10.244.0.0/16", "service_cidr": "10.96.0.0/16", "dns_ip": "10.96.0.10"}


def resolve(ip_family: str, flags: Mapping[str, Any]) -> dict[str, Any]:
    """Return the fields of `MemberConfig` that depend on the families. Raises ValueError.

    An empty `ip_family` follows `--cluster-cidr`, as in Kubernetes.
    """
    ranges = {name: _split(name, flags[name]) for name in ("cluster_cidr", "service_cidr")}
    pods = ranges["cluster_cidr"]
    ip_family = ip_family or ("dual" if len(pods) > 1 else family_of(pods[0]).name.lower())
    unused = {"ipv4": IPV6, "ipv6": IPV4}.get(ip_family)
    for name, cidrs in ranges.items():
        if unused and (cidr := unused.first(cidrs)) not in ("", IPV4_DEFAULTS[name]):
            raise ValueError(
                f"{_flag(name)} {cidr} is an {unused.name} range, but the cluster has no {unused.name}: "
                "remove it, or use --ip-family dual"
            )
    if ip_family == "ipv4":
        return {}
    ipv6 = dualstack.parse(*map(IPV6.first, ranges.values()))
    if ip_family == "dual":
        return {"dual_stack": ipv6} | {name: IPV4.first(cidrs) or IPV4_DEFAULTS[name] for name, cidrs in ranges.items()}
    dns_ip = canonical(flags["dns_ip"]) or flags["dns_ip"]
    if dns_ip == IPV4_DEFAULTS["dns_ip"]:
        dns_ip = str(IPv6Network(ipv6.service_cidr)[DNS_OFFSET])
    settings = {"cluster_cidr": ipv6.cluster_cidr, "service_cidr": ipv6.service_cidr, "dns_ip": dns_ip}
    for name in flags.keys() & {"grpc_listen", "rest_listen"}:
        host, _, port = flags[name].rpartition(":")
        settings[name] = f"[::]:{port}" if host == IPV4.unspecified else flags[name]
    return settings


def _split(name: str, text: str) -> list[str]:
    cidrs = [part.strip() for part in text.split(",")]
    if len(cidrs) > 1 and list(map(family_of, cidrs)) != [IPV4, IPV6]:
        raise ValueError(f"{_flag(name)} {text}: list one IPv4 range and then one IPv6 range")
    return cidrs


def _flag(name: str) -> str:
    return "--" + name.replace("_", "-")
