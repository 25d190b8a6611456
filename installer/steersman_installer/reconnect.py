"""The steps of `steer cluster reconnect`.

Servers that were started by hand notice the files that it writes, so it needs no systemd. An installed host changes its
address with `steersman_installer.move`.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

from steersman import _interfaces
from steersman_common import strictpath
from steersman_common.cluster import relocation
from steersman_common.network.ipfamilies import canonical, family_of
from steersman_control.ca.files import PkiFolder
from steersman_installer import agent, member, move, reachability, services, units, userconfig
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_node.checks import servers
from steersman_node.checks.servers import CONTROL, Server


def reconnect(host: Host, control_hosts: Sequence[str], address: str, timeout_s: float) -> dict[str, Any]:
    """Give this host's servers the new addresses, and wait until they work. Raises InstallError and OSError."""
    local = _local_servers()
    planned = move.planned(host, address)
    locations = [_locate(server, planned.target if planned else address, may_keep=bool(planned)) for server in local]
    if planned:
        move.check(host, planned, insist=True)
    for server, location in zip(local, locations, strict=True):
        if address and not planned and host.change(f"use the address {address}"):
            location.save()
        if control_hosts and tuple(control_hosts) != location.hints and host.change("look for the control hosts"):
            relocation.save_hints(server.data_directory, control_hosts)
    if planned:
        move.carry_out(host, planned)
        local = _local_servers()
        locations = [server.location() for server in local]
    else:
        move.follow_interface(host)
    for server, location in zip(local, locations, strict=True):
        host.progress(f"waiting for {server.program} to reach the cluster")
        flags = units.relocated(Flags.parse(word for word in server.arguments if not word.startswith("$")), location)
        _wait(host, server, flags, timeout_s)
    if planned and strictpath.exists(host.layout.unit(units.AGENT)):
        reachability.check_tunnel(host)
    if (installed := units.installed_flags(host.layout, units.MEMBER)) and strictpath.exists(host.layout.cluster_file):
        with member.connect(host, [member.grpc_address(installed)]) as client:
            userconfig.add(
                host, host.layout.cluster_file.read_text().split()[0], installed, member.read_members(host, client)
            )
    return {"name": local[0].flag("--name", ""), "address": locations[0].address}


def _local_servers() -> list[Server]:
    local = sorted(servers.read(), key=lambda server: server.program)  # the agent needs the member
    if not local:
        raise InstallError("this machine has no member and no agent: run this command on a host of the cluster")
    return local


def _locate(server: Server, address: str, *, may_keep: bool) -> relocation.Location:
    """Return the server's location, at `address` if that is given. Raises InstallError.

    A server returns to the address in its flags. The host `may_keep` that address only if the flags are changed.
    """
    location, present = server.location(), _interfaces.read()
    usable = [own for own in present if own.is_stable and family_of(own.ip) is family_of(location.configured)]
    choices = ", ".join(own.ip for own in usable) or "none"
    if not address:
        if location.is_missing:
            raise InstallError(f"this host no longer has {location.address}: pass --address (it has {choices})")
    elif (chosen := _interfaces.find(canonical(address), usable)) is None:
        raise InstallError(f"--address {address} is not a usable address of this host (it has {choices})")
    elif not may_keep and _interfaces.find(location.configured, present) not in (None, chosen):
        raise InstallError(
            f"this host still has the address {location.configured}: change it in the flags of {server.program}"
        )
    else:
        location.move_to(chosen)
    return location


def _wait(host: Host, server: Server, flags: Flags, timeout_s: float) -> None:
    try:
        if server.program == CONTROL:
            pki = PkiFolder(server.path("--pki-dir"))
            flags = Flags.of(rest_listen=servers.LISTENERS[CONTROL]["--rest-listen"]) + flags
            services.wait(lambda: member.probe_readiness(pki, flags, host.request_timeout_s), timeout_s)
        else:
            services.wait(lambda: agent.health_problem(flags, host.request_timeout_s), timeout_s)
    except InstallError as error:
        raise InstallError(
            f"{error}. Check that the control hosts are running, and repeat this command with all their addresses. "
            f"`journalctl -u {servers.UNITS[server.program]}` has the details"
        ) from None
