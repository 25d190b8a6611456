"""The steps of `steer cluster join`. All checks come before the first change."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from msgspec.structs import replace

from steersman import _interfaces
from steersman.clock import SystemClock, parse_time
from steersman_cli.machine.jointokens import JoinToken
from steersman_common import strictpath
from steersman_common.network import nat
from steersman_common.network.ipfamilies import host_of
from steersman_control.ca.rotation import cluster_identity
from steersman_installer import agent, bootstrap, encryption, founding, member, natcheck, reachability, setup, system
from steersman_installer.bootstrap import Bootstrap, Offer
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_installer.settings import Settings
from steersman_installer.setup import Options
from steersman_installer.units import AGENT
from steersman_node.controlplane import credentials


def join(host: Host, options: Options, server: str, token: JoinToken, *, control: bool) -> dict[str, Any]:
    """Add this host to a cluster, or apply changed options if it has joined before. Raises InstallError.

    A host that has joined needs no valid token, so the same command can be repeated after its token has expired.
    """
    server = bootstrap.resolve(server)
    name, _ = setup.own_name_and_address(host, options, Flags(), host_of(server))
    keys = setup.existing_keys(host)
    identity = agent.identity(host)
    trusted = setup.trusted_ca_hashes(host)
    if trusted and token.ca_hash not in trusted:
        raise InstallError(
            f"this host belongs to another cluster ({setup.recorded_cluster(host)}): run `steer cluster uninstall` first"
        )
    control = control or bool(keys)
    if not control and (options.control_flags or options.tls_sans or options.runs_pods is False):
        raise InstallError("the options of a control host need --control")
    shared, cluster_ahead_s = Settings.read(host), 0.0
    servers = founding.join_servers(host) if server in founding.join_servers(host) else [server]
    is_new = shared is None if control else agent.needs_token(host, name)
    members, offer = Bootstrap(server, token, name, host.request_timeout_s), None
    if is_new:
        offer = members.offer(control=control, has_joined=identity is not None)
        answer, servers = offer.response, offer.servers
        if not answer.settings and control:
            raise InstallError(f"{server} was not installed by `steer cluster init` or Ansible: add the member by hand")
        cluster = (
            setup.recorded_cluster(host) if trusted else f"{setup.DEFAULT_CLUSTER} {cluster_identity(answer.ca_pem)}"
        )
        shared = Settings.decode(answer.settings) if answer.settings else Settings(cluster)
        if control:  # members use only each other's own addresses
            servers = [other for other in servers if other in answer.members] or servers
        elif answer.protection.encrypt:
            shared = replace(shared, control_flags=[*shared.control_flags, encryption.ON])
        cluster_ahead_s = (parse_time(answer.time) - SystemClock().now()).total_seconds()
    plan = setup.make_plan(
        host, options, shared or Settings(setup.recorded_cluster(host)), servers, token.ca_hash, control=control
    )
    if offer is not None:
        own = nat.Addresses(plan.name, plan.address, plan.external_ip)
        check_nat(host, own, offer, control=plan.member is not None, runs_pods=plan.agent is not None)
        if plan.agent is not None and not plan.allows_clear_text:
            check_encryption(host, own, offer)
        address, port = credentials.split_address(server)
        is_raft_peer = plan.member is not None and member.has_raft(plan.member) and server in servers
        bootstrap.check_ports(address, member.ports(plan.member) if plan.member and is_raft_peer else [port])
    setup.check(host, plan, cluster_ahead_s)
    member_flags = plan.member or member.own_flags(host.layout, plan.name, plan.address)
    reachability.check_outbound(host, member_flags, servers, control=control)
    system.install_required(host, runs_pods=plan.agent is not None)
    if plan.member is None:
        setup.prepare(host, plan)
        setup.start_agent(host, plan, token.secret if is_new else "", options.timeout_s)
        return setup.summary(plan)
    keys = keys or members.keys(servers)
    member.set_first_start(host, plan.member, servers=servers)
    setup.install_member(host, plan, keys)
    member.join(host, plan.member, servers, options.timeout_s)
    with member.connect(host, [member.grpc_address(plan.member)]) as client:
        reachability.check_inbound(host, client, plan.name)
        return setup.finish_control_host(host, plan, client, options.timeout_s)


def check_nat(host: Host, own: nat.Addresses, offer: Offer, *, control: bool, runs_pods: bool) -> None:
    """Raises InstallError if NAT would keep this host from working."""
    host_addresses = [address.ip for address in _interfaces.read()]
    observed = nat.observed_address(offer.response.source_address, host_addresses, is_direct=not offer.gateway)
    situation = natcheck.Situation(own._replace(observed=observed), offer.response, offer.gateway)
    if control:
        natcheck.check_member(situation)
    if runs_pods:
        for warning in natcheck.check_node(situation, is_installed=strictpath.exists(host.layout.unit(AGENT))):
            host.warn(warning)


def check_encryption(host: Host, own: nat.Addresses, offer: Offer, arriving: Iterable[nat.Addresses] = ()) -> None:
    """Raises InstallError if a new node would expose pod traffic. `arriving` are nodes that may join at the same time."""
    answer = offer.response
    if not (answer.protection.encrypt or answer.allows_clear_text or strictpath.exists(host.layout.unit(AGENT))):
        encryption.check_new_node(own, [*natcheck.Situation(own, answer).nodes, *arriving])
