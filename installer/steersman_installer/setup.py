"""The steps of `steer cluster init`, and those that `steer cluster join` shares. All checks come before the first change."""

from __future__ import annotations

import shutil
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from msgspec.structs import replace

from steersman import Client
from steersman.clock import SystemClock
from steersman_cli.machine.jointokens import JoinToken
from steersman_common import strictpath
from steersman_common.components import switches
from steersman_common.network.ipfamilies import canonical, family_of, host_of
from steersman_common.network.nat import Addresses
from steersman_control.ca import files
from steersman_control.ca.certificates import ca_hash, pem_blocks
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.rotation import cluster_identity
from steersman_control.member.joining import has_log, lost_log_message
from steersman_installer import (
    agent,
    encryption,
    founding,
    member,
    move,
    preflight,
    ranges,
    reachability,
    release,
    services,
    system,
    units,
    userconfig,
)
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_installer.hostfacts import Requirements
from steersman_installer.move import Move
from steersman_installer.settings import RANGES, Settings, check_not_reserved, host_family, with_own_listeners
from steersman_installer.units import AGENT, MEMBER
from steersman_node.controlplane import credentials

DEFAULT_CLUSTER: Final = "steersman"
NODE_TOKEN_TTL_S: Final = 24 * 3600
CONTROL_TOKEN_TTL_S: Final = 3600  # short, because the token's holder controls the cluster
FIXED: Final = RANGES.names | {"--node-cidr-mask", "--store"}  # member flags that the stored data depends on


@dataclass(frozen=True, slots=True)
class Options:
    """The command-line options. An empty value keeps the installed value, or else uses the default."""

    name: str = ""
    address: str = ""
    cluster_name: str = ""
    runs_pods: bool | None = None
    control_flags: Flags = field(default_factory=Flags)
    node_flags: Flags = field(default_factory=Flags)
    unset: tuple[str, ...] = ()
    tls_sans: tuple[str, ...] = ()
    timeout_s: float = 300.0


@dataclass(frozen=True, slots=True)
class Plan:
    """A host's desired setup. `member` and `agent` are each server's flags, or None if the host does not run it."""

    name: str
    address: str
    member: Flags | None
    agent: Flags | None
    settings: Settings
    external_ip: str = ""
    servers: tuple[str, ...] = ()
    move: Move | None = None
    allows_clear_text: bool = False


def own_name_and_address(host: Host, options: Options, inherited: Flags, server: str) -> tuple[str, str]:
    """Choose this host's name and address. Raises InstallError if the options contradict the installed units."""
    member_flags, agent_flags = (units.installed_flags(host.layout, unit) or Flags() for unit in (MEMBER, AGENT))
    name = member_flags.get("--name") or agent_flags.get("--name")
    address = member.address_of(member_flags) or agent_flags.get("--address")
    if name and options.name not in ("", name):
        raise InstallError(f"this host is installed with --name {name}, and cannot be renamed: leave out --name")
    if options.address:
        preflight.check_address(options.address)
    if planned := move.planned(host, options.address):
        address = planned.target
    if not (address := address or options.address):
        address = preflight.default_address(server, host_family(inherited.updated(options.control_flags)))
    return name or options.name or preflight.default_name(), canonical(address)


def make_plan(
    host: Host, options: Options, shared: Settings, servers: list[str], pinned_hash: str, *, control: bool
) -> Plan:
    """Combine the installed flags, or else the cluster's, with the command line. Raises InstallError."""
    check_not_reserved((*options.control_flags.names, *options.node_flags.names, *options.unset))
    layout = host.layout
    inherited_member, inherited_agent = Flags.parse(shared.control_flags), Flags.parse(shared.node_flags)
    name, address = own_name_and_address(host, options, inherited_member, host_of(servers[0]) if servers else "")
    inherited_member = with_own_listeners(inherited_member, address)
    inherited_agent = with_own_listeners(inherited_agent, address)
    planned_move = move.planned(host, options.address)
    installed = move.flags_after(host, planned_move)
    installed_member, installed_agent = installed.get(MEMBER), installed.get(AGENT)
    if options.runs_pods is False and installed_agent is not None:
        raise InstallError(f"this host already runs pods: to keep new pods away, run `steer cordon {name}`")
    member_flags = None
    if control:
        before = installed_member or member.own_flags(layout, name, address).updated(RANGES.updated(inherited_member))
        member_flags = before.without(options.unset).updated(options.control_flags).without([encryption.OFF])
        if servers or has_log(layout.member_data):
            _check_unchanged(before, member_flags)
        if (family := host_family(member_flags)) is not family_of(address):
            raise InstallError(
                f"the hosts of this cluster use {family.name}, but --address is {address}. "
                "For a new cluster on hosts without IPv4, pass --ip-family ipv6"
            )
        servers = servers or [member.grpc_address(member_flags)]
    before = installed_agent or agent.own_flags(layout, name, address, servers, pinned_hash) + inherited_agent
    agent_flags = before.without(options.unset).updated(options.node_flags)
    identity = agent.identity(host)
    known_servers = {*agent_flags.values("--server"), *(identity.members if identity else ())}
    if not known_servers.intersection(servers):  # the cluster was restored at another address
        agent_flags = agent_flags.updated(Flags.of(server=[*agent_flags.values("--server"), *servers]))
    if unknown := set(options.unset) - before.names - (installed_member or inherited_member).names:
        host.warn(f"--unset {', '.join(sorted(unknown))} has no effect, because this host has no such flag")
    tls_sans = list(dict.fromkeys((*shared.tls_sans, *options.tls_sans)))
    settings = Settings.of(shared.cluster, member_flags or inherited_member, agent_flags, tls_sans)
    runs_pods = options.runs_pods
    if runs_pods is None:  # a control host that was installed without an agent stays so
        runs_pods = installed_agent is not None or not strictpath.exists(layout.without_agent)
    external_ip = agent_flags.get("--node-external-ip")
    return Plan(
        name,
        address,
        member_flags,
        agent_flags if runs_pods else None,
        settings,
        external_ip,
        tuple(servers),
        planned_move,
        encryption.OFF in options.control_flags.names,
    )


def _disabled(flags: Flags) -> set[str]:
    try:
        return set(switches.parse_components(flags.values("--disable")))
    except ValueError as error:
        raise InstallError(f"--disable: {error}") from None


def _check_unchanged(before: Flags, after: Flags) -> None:
    if before.get("--ip-family", "ipv4") != after.get("--ip-family", "ipv4"):
        raise InstallError(
            "--ip-family cannot be changed: `steer cluster enable-ipv6` makes an IPv4 cluster dual stack"
        )
    if _disabled(after) and _disabled(after) != _disabled(before):
        raise InstallError(f"--disable: {switches.ONLY_NEW_CLUSTERS}")
    # --dns-ip comes last, because it is derived from --service-cidr.
    for flag in sorted(FIXED, key=lambda flag: (flag == "--dns-ip", flag)):
        if before.get(flag) != after.get(flag):
            raise InstallError(
                f"{flag} cannot be changed in an existing cluster: it is {before.get(flag) or 'not set'}"
            )


def check(host: Host, plan: Plan, cluster_ahead_s: float = 0.0) -> None:
    """Run the preflight checks. `cluster_ahead_s` is how far the cluster's clock is ahead of this host's."""
    if plan.member is not None:
        preflight.check_member_flags(plan.member)
    if plan.agent is not None:
        preflight.check_agent_flags(plan.agent)
    layout = host.layout
    ports = tuple(member.ports(plan.member)) if plan.member else ()
    now = SystemClock().now().timestamp() + cluster_ahead_s
    required = Requirements(
        plan.address,
        plan.settings.cluster,
        now,
        ports,
        etc=str(layout.etc),
        data=str(layout.data),
        home=str(layout.home),
    )
    cluster_flags = Flags.parse(plan.settings.control_flags)
    overlaps = []
    unit = layout.unit(MEMBER if plan.agent is None else AGENT)
    if not strictpath.exists(unit):  # a host that runs must stay manageable
        members = list(map(host_of, plan.servers))
        overlaps = ranges.problems(cluster_flags, plan.address, members, runs_pods=plan.agent is not None)
    preflight.check_host(host, required, plan.agent, cluster_flags, overlaps)
    if plan.move:
        move.check(host, plan.move)
    gets_agent = plan.agent is not None and not strictpath.exists(layout.unit(AGENT))
    if gets_agent and plan.member and encryption.ON not in plan.member.names and not plan.allows_clear_text:
        encryption.check_control_host(host, Addresses(plan.name, plan.address), host.timeout_s)
    host.progress(f"checked this host: {plan.name}, at {plan.address}")


def prepare(host: Host, plan: Plan) -> None:
    """Install a release, prepare the system, and move an installed host to its new address.

    An installed host keeps its release until `steer cluster upgrade`.
    """
    if strictpath.exists(host.layout.unit(MEMBER)) or strictpath.exists(host.layout.unit(AGENT)):
        directory = release.in_use(host) or release.install_running(host)
    else:
        directory = release.install_running(host)
    system.prepare(host, plan.settings.cluster, runs_pods=plan.agent is not None, runs_member=plan.member is not None)
    release.activate(host, directory)
    if plan.agent is None:
        host.write(host.layout.without_agent, "")
    else:
        host.remove(host.layout.without_agent)
    if plan.move:
        move.carry_out(host, plan.move)
    else:
        move.follow_interface(host)


def init(host: Host, options: Options) -> dict[str, Any]:
    """Create a cluster on this host, or apply changed options to this control host. Raises InstallError."""
    layout = host.layout
    if strictpath.exists(layout.unit(AGENT)) and not strictpath.exists(layout.unit(MEMBER)):
        raise InstallError("this host is a node of a cluster: run `steer cluster uninstall` before you create another")
    keys = existing_keys(host) or _new_keys(host)
    cluster_name = options.cluster_name or recorded_cluster(host).partition(" ")[0] or DEFAULT_CLUSTER
    shared = replace(Settings.read(host) or Settings(""), cluster=f"{cluster_name} {cluster_identity(keys['ca.crt'])}")
    if _creates_cluster(host):
        _, address = own_name_and_address(host, options, Flags(), "")
        defaults = ranges.choose(host, options.control_flags) + encryption.default_flags(address)
        shared = replace(shared, control_flags=defaults.words)
    plan = make_plan(host, options, shared, [], ca_hash(pem_blocks(keys["ca.crt"])[0]), control=True)
    assert plan.member is not None
    must_rejoin = member.has_raft(plan.member) and not has_log(layout.member_data) and not founding.is_allowed(host)
    peers = member.peers(host, plan.member) if must_rejoin else []
    if must_rejoin and not peers:
        raise InstallError(
            f"{lost_log_message(plan.name, layout.member_data)}. To start over with an empty cluster, run `steer "
            "cluster uninstall --force` first"
        )
    check(host, plan)
    system.install_required(host, runs_pods=plan.agent is not None)
    initial_cluster = f"{plan.name}={plan.member.get('--raft-listen')}"
    member.set_first_start(host, plan.member, initial_cluster=initial_cluster, servers=peers)
    install_member(host, plan, keys)
    if must_rejoin:
        host.progress(f"{layout.member_data} has no Raft log: joining the cluster through {', '.join(peers)}")
        member.join(host, plan.member, peers, options.timeout_s)
    else:
        member.apply(host, plan.member, options.timeout_s)
    host.progress("the control plane is ready")
    with member.connect(host, [member.grpc_address(plan.member)]) as client:
        members = member.read_members(host, client).members
        if any(other.name == plan.name and other.role == other.LEARNER for other in members):
            member.join(host, plan.member, [member.grpc_address(plan.member)], options.timeout_s)  # resume the join
        result = finish_control_host(host, plan, client, options.timeout_s)
        for key, control, ttl_s in (("join", False, NODE_TOKEN_TTL_S), ("joinControl", True, CONTROL_TOKEN_TTL_S)):
            create = partial(
                client.create_join_token, ttl_seconds=ttl_s, control=control, description="steer cluster init"
            )
            created = services.retry(create, options.timeout_s)
            token = JoinToken(created.ca_hash, created.token)
            command = token.command(member.grpc_address(plan.member), control=control)
            result[key] = {"token": str(token), "expires": created.expires, "command": command}
    return result


def _creates_cluster(host: Host) -> bool:
    """Whether the defaults are still open. Keys that were put here by hand may belong to a cluster in an external etcd."""
    if Settings.read(host) or strictpath.exists(host.layout.unit(MEMBER)) or not founding.is_allowed(host):
        return False
    return founding.is_under_way(host) or not existing_keys(host)


def recorded_cluster(host: Host) -> str:
    return host.layout.cluster_file.read_text().strip() if strictpath.exists(host.layout.cluster_file) else ""


def existing_keys(host: Host) -> dict[str, bytes]:
    pki = PkiFolder(host.layout.pki)
    return pki.shared_files() if strictpath.exists(pki.ca_certificate) else {}


def trusted_ca_hashes(host: Host) -> list[str]:
    """Return the hashes of the CAs that this host's member trusts, and of those that its agent has ever trusted."""
    hashes = [ca_hash(pem) for pem in pem_blocks(existing_keys(host).get("ca.crt", b""))]
    if identity := agent.identity(host):
        hashes += [f"sha256:{known}" for known in credentials.known_hashes(identity)]
    return hashes


def _new_keys(host: Host) -> dict[str, bytes]:
    if has_log(host.layout.member_data):
        raise InstallError(
            f"{host.layout.member_data} has a cluster's data, but its keys in {host.layout.pki} are missing: restore "
            "them from a backup or another control host, or delete the data with `steer cluster uninstall --force`"
        )
    directory = host.layout.run / "new-keys"
    shutil.rmtree(directory, ignore_errors=True)  # left by an interrupted run
    files.create_ca(directory, SystemClock())
    keys = PkiFolder(directory).shared_files()
    shutil.rmtree(directory)
    return keys


def install_member(host: Host, plan: Plan, keys: dict[str, bytes]) -> None:
    assert plan.member is not None
    member.install_keys(host, keys)
    plan.settings.write(host, member.USER)  # from here on, a repeated join needs no valid token
    prepare(host, plan)
    open_ports = "--no-manage-firewall" not in plan.settings.node_flags
    member.configure(host, plan.member, plan.settings, plan.external_ip, open_ports=open_ports)


def finish_control_host(host: Host, plan: Plan, client: Client, timeout_s: float) -> dict[str, Any]:
    """Start the agent, and configure the users."""
    assert plan.member is not None
    if plan.allows_clear_text:
        encryption.allow_clear_text(host, client, timeout_s)
    if plan.agent is not None:
        token = ""
        if agent.needs_token(host, plan.name):
            create = partial(client.create_join_token, ttl_seconds=CONTROL_TOKEN_TTL_S, uses=1, description=plan.name)
            token = services.retry(create, timeout_s).token
        start_agent(host, plan, token, timeout_s)
        agent.label_control_host(host, client, plan.name)
    members = member.read_members(host, client)
    member.warn_if_even(host, members.voters)
    server = member.server_url(plan.member)
    written = userconfig.add(host, plan.settings.cluster.split()[0], plan.member, members)
    encrypts = encryption.ON in plan.member.names
    return summary(plan) | {"server": server, "configFiles": list(map(str, written)), "encryptsPodTraffic": encrypts}


def start_agent(host: Host, plan: Plan, token: str, timeout_s: float) -> None:
    assert plan.agent is not None
    agent.configure(host, plan.agent, token)
    agent.apply(host, plan.agent, timeout_s)
    host.progress(f"node {plan.name} is Ready")
    reachability.check_tunnel(host)


def summary(plan: Plan) -> dict[str, Any]:
    roles = [role for role, flags in (("member", plan.member), ("node", plan.agent)) if flags is not None]
    return {"cluster": plan.settings.cluster.split()[0], "name": plan.name, "address": plan.address, "roles": roles}
