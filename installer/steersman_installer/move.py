"""Moves an installed host to another of its addresses, for `init`, `join` and `reconnect` with --address.

The servers get the new address in their units, so that they keep it. From there on, the cluster follows as it does
after any change of address (`steersman_common.cluster.relocation`).

A member's former address stays in its certificate, and open in the firewall, until every node has connected again and
learned the new one. If a server does not recover at the new address, the host moves back. The journal exists until the
move is complete, and any of the three commands continues it.

The addresses of Ingresses and LoadBalancer Services follow the host. A former address that is public becomes
`--node-external-ip` instead, so that they keep it. `init` and `join` refuse to move if another host answers pings only
from the former address, whereas `reconnect` only warns. If a node is down, the former address stays open until the
command is repeated.
"""

from __future__ import annotations

from typing import Final, NamedTuple

import msgspec

from steersman._interfaces import with_host
from steersman.errors import ApiError
from steersman.types import Node
from steersman_common import strictpath
from steersman_common.cluster.relocation import is_own_address
from steersman_common.cluster.voters import unhealthy_voters
from steersman_common.network.ipfamilies import canonical, family_of, host_of, is_private
from steersman_common.text.shell import shell_command
from steersman_control.member.joining import has_log
from steersman_installer import agent, firewall, founding, member, nodes, ranges, services, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_installer.units import AGENT, MEMBER

EXTERNAL_IP: Final = "--node-external-ip"


class Move(msgspec.Struct, frozen=True):
    origin: str
    target: str


class Reach(NamedTuple):
    """The other hosts that cannot reach the new address, and those that answer no ping at all."""

    stranded: list[str]
    untested: list[str]


def planned(host: Host, address: str) -> Move | None:
    """Return the move that --address asks for, or else an unfinished one. Raises InstallError."""
    address = canonical(address)
    if strictpath.exists(journal := host.layout.move_journal):
        unfinished = msgspec.json.decode(journal.read_bytes(), type=Move)
        if address == unfinished.origin:
            return Move(unfinished.target, address)
        return Move(unfinished.origin, address or unfinished.target)
    current = [canonical(units.own_address(flags)) for flags in _installed(host).values()]
    if not current or not address or address in current:
        return None
    if family_of(address) is not family_of(current[0]):
        raise InstallError(f"the hosts of this cluster use {family_of(current[0]).name}, but --address is {address}")
    return Move(current[0], address)


def _installed(host: Host) -> dict[str, Flags]:
    return {unit: flags for unit in (MEMBER, AGENT) if (flags := units.installed_flags(host.layout, unit))}


def flags_after(host: Host, move: Move | None) -> dict[str, Flags]:
    """Return the flags of the installed servers after a move, by unit."""
    installed = _installed(host)
    if move is None:
        return installed
    servers = {unit: units.at_address(flags, move.target) for unit, flags in installed.items()}
    if AGENT in servers:
        servers[AGENT] = _with_external_ip(servers[AGENT], move)
    if AGENT in servers and MEMBER in servers and not member.peers(host, servers[MEMBER]):
        servers[AGENT] = servers[AGENT].updated(Flags.of(server=member.grpc_address(servers[MEMBER])))
    return servers


def _with_external_ip(flags: Flags, move: Move) -> Flags:
    """Keep Ingresses and LoadBalancer Services at the public address that their clients use."""
    if canonical(flags.get(EXTERNAL_IP)) == move.target:
        return flags.without([EXTERNAL_IP])
    leaves_public_address = is_private(move.target) and not is_private(move.origin) and is_own_address(move.origin)
    if leaves_public_address and not flags.get(EXTERNAL_IP):
        return flags + Flags.of(node_external_ip=move.origin)
    return flags


def check(host: Host, move: Move, *, insist: bool = False) -> None:
    """Raise InstallError if the move is unsafe. With `insist`, hosts that cannot reach the new address are accepted."""
    if overlaps := ranges.problems(ranges.installed(host), move.target, [], runs_pods=False):
        raise InstallError(f"nothing was changed, because {overlaps[0]}")
    flags = _installed(host).get(MEMBER)
    if flags and member.has_raft(flags) and not has_log(host.layout.member_data):
        raise InstallError(
            f"the member at {move.origin} has no Raft log, so it cannot move: repeat this command without --address, or "
            "run `steer cluster uninstall --force` first"
        )
    if strictpath.exists(host.layout.move_journal) or not is_own_address(move.origin):
        return
    if flags and not member.readiness_problem(host, flags):
        with member.connect(host, [member.grpc_address(flags)]) as client:
            unhealthy = set(unhealthy_voters(member.read_members(host, client))) - {flags.get("--name")}
        if unhealthy:
            raise InstallError(
                f"nothing was changed, because the member {min(unhealthy)} is unhealthy: see `steer cluster members`"
            )
    reach = _test_reach(host, move)
    if reach.stranded and not insist:
        raise InstallError(
            f"nothing was changed, because {_listed(reach.stranded)} cannot exchange packets with {move.target}: connect "
            "them to its network. If you are going to move them there too, run "
            f"`{shell_command('steer cluster reconnect --address {}', move.target)}` instead. Pod traffic to them may "
            "then fail until they have moved"
        )
    if reach.untested:
        host.warn(f"cannot test whether {_listed(reach.untested)} can reach {move.target}: they answer no ping")


def _test_reach(host: Host, move: Move) -> Reach:
    others = [address for address in _other_hosts(host) if not is_own_address(address)]
    if not others:
        return Reach([], [])
    try:
        silent = nodes.unanswered(move.target, others)
        untested = nodes.unanswered(move.origin, silent)
    except OSError:
        return Reach([], sorted(others))
    return Reach(sorted(silent - untested), sorted(untested))


def _other_hosts(host: Host) -> set[str]:
    """Return the addresses that this host knows. Only a control host may list the nodes."""
    flags, identity = _installed(host).get(MEMBER), agent.identity(host)
    if flags is None:
        return set(map(host_of, identity.members if identity else ()))
    addresses = set(map(host_of, member.peers(host, flags)))
    if not member.readiness_problem(host, flags):
        with member.connect(host, [member.grpc_address(flags)]) as client:
            listed = services.retry(lambda: client.list(Node), host.timeout_s)
        addresses.update(node.internal_ip for node in listed if node.ready and node.internal_ip)
    return addresses


def carry_out(host: Host, move: Move) -> None:
    """Restart the servers at the new address, and wait until the cluster has followed. Raises InstallError."""
    keeps_origin = is_own_address(move.origin)
    host.write(host.layout.move_journal, msgspec.json.encode(move))
    host.progress(f"moving from {move.origin} to {move.target}")
    if flags := _installed(host).get(MEMBER):
        # A host that has only lost its address goes on admitting whom it has admitted.
        firewall.follow(host, move.target, member.ports(flags), public=() if keeps_origin else None)
    if keeps_origin and strictpath.exists(host.layout.unit(AGENT)):
        agent.keep_ports_private(host, move.target)
    before = {unit: units.at_address(flags, move.origin) for unit, flags in _installed(host).items()}
    servers = flags_after(host, move)
    try:
        _restart_servers(host, move, servers)
    except InstallError as error:
        if keeps_origin:
            _move_back(host, move, before, error)
        raise
    if MEMBER in servers and keeps_origin:
        _warn_about_shared_addresses(host, move, servers[MEMBER])
    if AGENT in servers and keeps_origin:
        _explain_application_address(host, move, servers[AGENT])
    left_behind = keeps_origin and _warn_about_other_hosts(host, move)
    if not keeps_origin and MEMBER in servers:
        host.progress(
            f"other nodes that do not reconnect need `{shell_command('steer cluster reconnect {}', move.target)}`"
        )
    if left_behind and firewall.has_former(host):
        host.warn(f"the member's ports stay open at {move.origin} for those hosts: to close them, repeat this command")
        return
    firewall.close_former(host)
    host.remove(host.layout.move_journal)


def _restart_servers(host: Host, move: Move, servers: dict[str, Flags]) -> None:
    if flags := servers.get(MEMBER):
        member.issue_certificate(host, flags)
        if joined_through := founding.join_servers(host):
            founding.join_through(host, [with_host(server, move.origin, move.target) for server in joined_through])
        member.write_unit(host, flags)
        member.apply(host, flags, host.timeout_s)
        services.wait(lambda: _membership_problem(host, flags), host.timeout_s, unit=MEMBER)
    if AGENT in servers:
        agent_flags = servers[AGENT]
        agent.write_unit(host, agent_flags)
        if not agent.needs_token(host, agent_flags.get("--name")):  # otherwise it starts when it has a token
            agent.apply(host, agent_flags, host.timeout_s)
            services.wait(lambda: _node_problem(host, agent_flags), host.timeout_s, unit=AGENT)


def _membership_problem(host: Host, flags: Flags) -> str:
    name = flags.get("--name")
    with member.connect(host, [member.grpc_address(flags)]) as client:
        own = [other for other in client.members().members if other.name == name]
    is_recorded = all(other.grpc_address == member.grpc_address(flags) for other in own)
    if member.has_raft(flags):
        is_recorded &= all(other.raft_address == flags.get("--raft-listen") for other in own)
    return "" if is_recorded else f"the other members have not reached {name} at {flags.get('--raft-listen')}"


def _node_problem(host: Host, flags: Flags) -> str:
    name, identity = flags.get("--name"), agent.identity(host)
    assert identity is not None
    with agent.connect(host, identity) as client:
        reported = client.get(Node, name).internal_ip
    return "" if reported == flags.get("--address") else f"node {name} still has the address {reported}"


def _move_back(host: Host, move: Move, servers: dict[str, Flags], error: InstallError) -> None:
    """Raises InstallError, which says where the host is now."""
    host.progress(f"the move failed; going back to {move.origin}")
    try:
        _restart_servers(host, Move(move.target, move.origin), servers)
    except (InstallError, ApiError) as second:
        raise InstallError(f"{error}\nThe move back to {move.origin} failed too: {second}") from None
    firewall.close_new(host)
    host.remove(host.layout.move_journal)
    raise InstallError(
        f"{error}\nThis host is back at {move.origin}. Check that the other hosts can reach {move.target}"
    ) from None


def _warn_about_shared_addresses(host: Host, move: Move, flags: Flags) -> None:
    for name in ("--api-address", "--load-balancer-addresses"):
        if value := flags.get(name):
            host.warn(f"{name} is still {value}: it must be in the network of {move.target}, or its clients lose it")


def _explain_application_address(host: Host, move: Move, flags: Flags) -> None:
    if external_ip := flags.get(EXTERNAL_IP):
        host.progress(f"Ingresses and LoadBalancer Services of this node use {external_ip}, its {EXTERNAL_IP}")
    else:
        host.notify(
            f"Ingresses and LoadBalancer Services of this node now use {move.target}. If their clients need "
            f"{move.origin}, set {EXTERNAL_IP}"
        )


def _warn_about_other_hosts(host: Host, move: Move) -> bool:
    """Return whether a host may still need the former address."""
    missing: list[str] = []
    if flags := _installed(host).get(MEMBER):
        missing = nodes.missing(host, lambda: member.connect(host, member.leader_first(host, flags)), host.timeout_s)
    if missing:
        command = shell_command("steer cluster reconnect {}", move.target)
        host.warn(f"{_listed(missing)} did not connect, and may not know the new address: run `{command}` there")
    if stranded := _test_reach(host, move).stranded:
        host.warn(
            f"{_listed(stranded)} cannot exchange packets with {move.target}, so pod traffic to them may fail: move them "
            "to its network with `steer cluster reconnect --address NEW_ADDRESS`"
        )
    return bool(missing or stranded)


def follow_interface(host: Host) -> None:
    """Take our firewall rules to the interface to which a member has followed its host by itself."""
    if (flags := _installed(host).get(MEMBER)) and not strictpath.exists(host.layout.move_journal):
        firewall.follow(host, member.address_of(flags), member.ports(flags))
        firewall.close_former(host)


def _listed(names: list[str]) -> str:
    return ", ".join(names)
