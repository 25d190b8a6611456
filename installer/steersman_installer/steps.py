"""The installer's steps for the Ansible roles, which order them across hosts (`ansible/library/steersman_step.py`).

One request is read from standard input as JSON, and the result is written to standard output.
"""

from __future__ import annotations

import json
import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

import msgspec

from steersman.clock import SystemClock
from steersman.errors import ApiError
from steersman_cli.machine.jointokens import JoinToken
from steersman_common import strictpath
from steersman_common.cluster.relocation import is_own_address
from steersman_common.network.ipfamilies import host_of
from steersman_common.network.nat import Addresses
from steersman_control.ca import files
from steersman_control.ca.certificates import CertificateError, server_names
from steersman_control.config.member import ConfigError
from steersman_control.member.joining import has_log
from steersman_installer import (
    agent,
    firewall,
    join,
    member,
    preflight,
    release,
    rollback,
    services,
    system,
    units,
    upgradeorder,
)
from steersman_installer.bootstrap import Bootstrap
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError, Layout, prepare_environment, run
from steersman_installer.settings import Settings, check_not_reserved
from steersman_installer.units import AGENT, MEMBER
from steersman_node.controlplane.credentials import split_address


class Request(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """The inventory's settings for one host. Each step reads some of them."""

    step: str
    check: bool = False
    home: str
    etc: str
    data: str
    name: str
    address: str
    servers: list[str]  # the gRPC addresses of all members
    timeout_s: float = 300.0
    release: str = ""  # the name of the release's directory
    cluster: str = ""
    runs_pods: bool = False
    modules: list[str] | None = None
    sysctls: dict[str, Any] | None = None
    ports: dict[str, int] = {}  # rest, grpc and raft
    control_flags: list[str] = []
    node_flags: list[str] = []
    tls_sans: list[str] = []
    open_firewall: bool = True
    initial_cluster: str = ""  # empty: the cluster exists
    keys: dict[str, bytes | None] = {}  # the files that all members share; empty: the file must not exist
    restart: bool = False  # the playbook has changed a file that the member reads
    new_key: bool = False
    ca_hash: str = ""
    token: str = ""
    pods_cgroup: str = units.PODS_CGROUP
    nodes: dict[str, str] = {}  # for a new node with a public address: the addresses of the inventory's nodes, by name


def prepare(host: Host, request: Request) -> None:
    """Prepare the operating system, and the release that the playbook has unpacked."""
    modules = system.MODULES if request.modules is None else request.modules
    sysctls = system.SYSCTLS if request.sysctls is None else request.sysctls
    runs_member = any(host_of(server) == request.address for server in request.servers)
    if current := _replaced_release(host, request):
        rollback.save_system_files(host, current)
    system.prepare(
        host, request.cluster, runs_pods=request.runs_pods, runs_member=runs_member, modules=modules, sysctls=sysctls
    )
    if not host.dry_run:
        release.compile_bytecode(host.layout.releases / request.release)


def _replaced_release(host: Host, request: Request) -> Path | None:
    current = release.in_use(host)
    return current if current and current.name != request.release else None


def _activate(host: Host, request: Request) -> None:
    directory = host.layout.releases / request.release
    if current := _replaced_release(host, request):
        rollback.save(host, current)
    host.remove(host.layout.upgrade_journal)
    release.activate(host, directory)
    rollback.forget_system_files(host, directory)
    release.remove_unused(host)


def _inventory_flags(lines: list[str]) -> Flags:
    flags = Flags.from_lines(lines)
    check_not_reserved(flags.names)
    return flags


def configure_member(host: Host, request: Request) -> None:
    """Write the member's files, and start the member unless it must join the cluster first.

    This step does not wait for readiness, because no member is ready until a majority has started.
    """
    flags = member.own_flags(host.layout, request.name, request.address, **request.ports)
    flags += _inventory_flags(request.control_flags)
    if not host.dry_run:
        preflight.check_member_flags(flags)
        upgradeorder.check(host, host.layout.releases / request.release)
    others = [server for server in request.servers if server != member.grpc_address(flags)]
    node_flags = Flags.from_lines(request.node_flags)
    settings = Settings.of(request.cluster, flags, node_flags, request.tls_sans)
    _activate(host, request)
    member.set_first_start(host, flags, initial_cluster=request.initial_cluster, servers=others)
    member.install_keys(host, request.keys)
    if request.restart:
        host.change("mark the member for a restart", restart=[MEMBER])
    external_ip = node_flags.get("--node-external-ip")
    # The playbooks need the API from the workstation, which may use steersman_client_address.
    api_ports = [split_address(read(flags))[1] for read in (member.rest_address, member.grpc_address)]
    public_ports = api_ports if set(request.tls_sans) - {request.address} else []
    installed = units.installed_flags(host.layout, MEMBER)
    if installed and member.address_of(installed) != request.address:
        keeps_origin = is_own_address(member.address_of(installed))
        firewall.follow(host, request.address, member.ports(flags), public_ports if keeps_origin else None)
    member.configure(host, flags, settings, external_ip, open_ports=request.open_firewall, public_ports=public_ports)
    if host.needs_restart(MEMBER) and not host.dry_run:
        run("systemctl", "daemon-reload")  # a member that keeps exiting gets its corrected flags at once
    if request.initial_cluster or has_log(host.layout.member_data):
        services.start(host, MEMBER)


def apply_member(host: Host, request: Request) -> None:
    """Join or restart the member if necessary, and wait until it is ready. For one host at a time."""
    if request.new_key and host.change("replace the member's key", restart=[MEMBER]):
        pki = files.PkiFolder(host.layout.pki)
        files.replace_member(pki, request.name, server_names(pki.read(pki.certificate)), SystemClock())
    member.join(host, _installed_flags(host, MEMBER), request.servers, request.timeout_s)
    firewall.close_former(host)


def _check_join(host: Host, request: Request, flags: Flags) -> None:
    members = Bootstrap(
        request.servers[0], JoinToken(request.ca_hash, request.token), request.name, host.request_timeout_s
    )
    try:
        offer = members.offer(control=False, has_joined=True)
    except InstallError as error:  # the agent tries every member
        if request.nodes:
            raise InstallError(f"cannot find out whether this host's pod traffic would be encrypted: {error}") from None
        host.warn(f"cannot check for NAT between this host and the others: {error}")
        return
    own = Addresses(request.name, request.address, flags.get("--node-external-ip"))
    if not strictpath.exists(host.layout.unit(MEMBER)):
        join.check_nat(host, own, offer, control=False, runs_pods=True)
    join.check_encryption(host, own, offer, [Addresses(*node) for node in request.nodes.items()])


def configure_agent(host: Host, request: Request) -> dict[str, bool]:
    """Write the agent's files, and start it unless it is serving. Without a usable certificate, ask for a token."""
    flags = agent.own_flags(
        host.layout, request.name, request.address, request.servers, request.ca_hash, request.pods_cgroup
    )
    flags += _inventory_flags(request.node_flags)
    if not request.token and agent.needs_token(host, request.name):
        host.changes.append("join the cluster")
        return {"needs_token": True}
    if request.token and not host.dry_run and (request.nodes or not strictpath.exists(host.layout.unit(MEMBER))):
        _check_join(host, request, flags)
    if not host.dry_run:  # in check mode, the members have not been upgraded either
        upgradeorder.check(host, host.layout.releases / request.release)
    _activate(host, request)
    agent.configure(host, flags, request.token, request.pods_cgroup)
    if host.dry_run:
        return {}
    if host.needs_restart(AGENT):
        preflight.check_agent_flags(flags)
        if not request.token and services.is_active(AGENT):
            return {"needs_restart": True}
    apply_agent(host, request)
    return {}


def apply_agent(host: Host, request: Request) -> None:
    """Restart the agent if necessary, and wait until the node is Ready. With a token, the node gets a new key."""
    flags = _installed_flags(host, AGENT)
    if request.new_key:
        agent.announce_restart(host, request.name)  # while the node has a certificate
        agent.configure(host, flags, request.token, request.pods_cgroup)
        host.remove(host.layout.agent_data / "identity.json")
    agent.apply(host, flags, request.timeout_s)
    if strictpath.exists(host.layout.unit(MEMBER)):
        with member.connect(host, request.servers) as client:
            agent.label_control_host(host, client, request.name)


def _installed_flags(host: Host, unit: str) -> Flags:
    flags = units.installed_flags(host.layout, unit)
    if flags is None:
        raise InstallError(f"the unit {unit} is not installed: run site.yml first")
    return flags


STEPS: Final[dict[str, Callable[[Host, Request], dict[str, bool] | None]]] = {
    step.__name__: step for step in (prepare, configure_member, apply_member, configure_agent, apply_agent)
}


def main() -> None:
    prepare_environment()
    host = Host()
    result: dict[str, Any] = {}
    try:
        request = msgspec.json.decode(sys.stdin.buffer.read(), type=Request, strict=False)
        layout = Layout(Path(request.home), Path(request.etc), Path(request.data))
        host = Host(layout, dry_run=request.check, timeout_s=request.timeout_s)
        with host.locked():
            result |= STEPS[request.step](host, request) or {}
    except (InstallError, ApiError, CertificateError, ConfigError, OSError, msgspec.MsgspecError) as error:
        result = {"failed": True, "msg": str(error)}
    warnings = [*host.warnings, *host.notices]
    print(json.dumps(result | {"changed": bool(host.changes), "changes": host.changes, "warnings": warnings}))


if __name__ == "__main__":
    main()
