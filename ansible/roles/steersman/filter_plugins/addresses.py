"""Filters for addresses of both IP families. Ansible's Python cannot import Steersman."""

from __future__ import annotations

from collections.abc import Mapping


def host_port(host: str, port: int | str) -> str:
    """Join a host and a port, or an NFS path, with an IPv6 address in brackets."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def for_clients(variables: Mapping[str, str]) -> str:
    """Return the address at which the administrator reaches the host that has these variables."""
    return variables.get("steersman_client_address") or variables["steersman_address"]


def ranges(setting: str, ip_family: str, ipv6_default: str) -> list[str]:
    """Return the ranges that a setting such as steersman_cluster_cidr stands for, in a cluster of this IP family."""
    cidrs = [cidr.strip() for cidr in setting.split(",")]
    if ip_family != "ipv4" and ":" not in setting:
        cidrs.append(ipv6_default)
    return [cidr for cidr in cidrs if ip_family != "ipv6" or ":" in cidr]


class FilterModule:
    def filters(self) -> dict[str, object]:
        return {"steersman_host_port": host_port, "steersman_for_clients": for_clients, "steersman_ranges": ranges}
