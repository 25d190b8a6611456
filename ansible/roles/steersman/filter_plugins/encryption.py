"""Decides whether the members encrypt pod traffic, as `steersman_installer.encryption` does for `steer cluster init`.

The playbook decides this itself, because it may install an older release. Ansible's Python cannot import Steersman.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from ipaddress import ip_address, ip_network
from typing import Any

ON = "--encrypt-pod-traffic"
OFF = "--no-encrypt-pod-traffic"
PRIVATE_RANGES = ("10.0.0.0/8", "172.16.0.0/12", "192.168.0.0/16", "100.64.0.0/10", "fc00::/7")


def is_public(address: str) -> bool:
    """Whether the internet can reach an address. The preflight checks report an invalid one."""
    try:
        ip = ip_address(str(address))
    except ValueError:
        return False
    return not (ip.is_loopback or ip.is_link_local or any(ip in ip_network(cidr) for cidr in PRIVATE_RANGES))


def with_encryption(flags: Sequence[str], hosts: Sequence[Mapping[str, Any]]) -> list[str]:
    """Return the members' flags. `hosts` has the variables of each control host and node."""
    words = " ".join(flags).split()
    if OFF in words:
        return [line.replace(OFF, "") for line in flags]
    return [*flags, ON] if ON not in words and _encrypts(hosts) else list(flags)


def _encrypts(hosts: Sequence[Mapping[str, Any]]) -> bool:
    """An existing cluster stays as it is. If its control hosts were reinstalled, its nodes tell how that was.

    Raises ValueError if --limit hides hosts that decide it.
    """
    examined = [host["common_look"] for host in hosts if "common_look" in host]
    members = [facts for facts in examined if facts["has_member"]]
    nodes = [facts for facts in examined if facts["has_joined"]]
    if members or nodes:
        return any(facts["encrypts"] for facts in members or nodes)
    if not any(is_public(host["steersman_address"]) for host in hosts):
        return False
    if len(examined) < len(hosts):
        raise ValueError(
            f"cannot tell whether this cluster encrypts pod traffic: leave out --limit, or put {ON} or {OFF} into control_flags"
        )
    return all(facts["has_wireguard"] for facts in examined)


class FilterModule:
    def filters(self) -> dict[str, object]:
        return {"steersman_is_public": is_public, "steersman_with_encryption": with_encryption}
