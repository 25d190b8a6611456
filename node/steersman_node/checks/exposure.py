"""Names the cluster's own ports that this host's firewall leaves open to everyone.

That is a problem only if the host has a private address in the cluster, and can also be reached from elsewhere.
Applications' ports are meant to be open, and WireGuard answers only authenticated peers, so neither is named.
"""

from __future__ import annotations

import subprocess
from collections.abc import Collection, Sequence
from typing import Final

from steersman import _interfaces
from steersman_common.checks.findings import Finding, ok, warning
from steersman_common.network.ipfamilies import canonical, is_private
from steersman_net.firewall import listings
from steersman_net.firewall.listings import PortRule
from steersman_node.checks import firewall
from steersman_node.checks.ports import Port

CHECK: Final = "open ports"
FIX: Final = 'admit only the private network: see "Private clusters" in docs/operating/firewalls.md'


def check(address: str, external_ip: str, ports: Sequence[Port], opened_by_agent: Collection[int]) -> list[Finding]:
    """`ports` are those that the servers listen on. The agent opens some of them to everyone by itself."""
    suspects = firewall.read(("input",))
    if suspects is None or not canonical(address):  # the check `firewall` says why
        return []
    listening = sorted({port.number for port in ports if _listens_in_public(port.address)})
    is_filtered = any(suspect.denies_by_default for suspect in suspects)
    if is_filtered:
        allowed = listings.covered(listening, (rule for rule in _rules() if rule.admits_everyone))
        listening = [port for port in listening if port in allowed or port in opened_by_agent]
    public = [own.ip for own in _interfaces.read() if not is_private(own.ip)]
    return [judge(listening, address, [*filter(None, [external_ip]), *public], is_filtered=is_filtered)]


def judge(exposed: Sequence[int], address: str, public_addresses: Sequence[str], *, is_filtered: bool) -> Finding:
    if not exposed:
        return ok(CHECK, "neither Steersman, ufw nor firewalld opens a port of the cluster to everyone")
    message = f"open to everyone: TCP {', '.join(map(str, exposed))}"
    message += "" if is_filtered else ", unless a firewall outside this host blocks them"
    if not is_private(address) or not (public_addresses or is_filtered):
        return ok(CHECK, message)
    where = f", and this host also has {public_addresses[0]}" if public_addresses else ""
    return warning(CHECK, f"{message}. The cluster uses the private address {address}{where}", FIX)


def _listens_in_public(listen_address: str) -> bool:
    return listen_address != "localhost" and not (canonical(listen_address) and is_private(listen_address))


def _rules() -> list[PortRule]:
    status = _output("ufw", "status", "verbose")
    if status.startswith(listings.UFW_ACTIVE):
        return list(listings.ufw_rules(status))
    default_zone = _output("firewall-cmd", "--get-default-zone").strip()
    if not default_zone:
        return []
    zones = listings.firewalld_zones(_output("firewall-cmd", "--list-all-zones"))
    # The pods' interfaces are in a zone too, and a zone with only sources does not handle everyone.
    of_interfaces = "".join(
        listing
        for name, listing in zones.items()
        if name == default_zone
        or any(not link.startswith(_interfaces.OWN_PREFIX) for link in listings.values(listing, "interfaces"))
    )
    return list(listings.firewalld_rules(of_interfaces, lambda name: _output("firewall-cmd", f"--info-service={name}")))


def _output(*command: str) -> str:
    environment = {"PATH": "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin", "LC_ALL": "C.UTF-8"}
    try:
        return subprocess.run(command, capture_output=True, text=True, env=environment, check=False).stdout
    except OSError:
        return ""
