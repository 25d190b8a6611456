"""The checks of `init`, `join` and `upgrade`, which run before anything is changed."""

from __future__ import annotations

import re
import socket
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, Final

import click

from steersman.clock import SystemClock
from steersman_cli.machine import debian, packages
from steersman_common import strictpath
from steersman_common.checks.findings import Finding, Status, error, problems
from steersman_common.network.ipfamilies import IPV4, Family, canonical, family_of
from steersman_control.config.member import ConfigError
from steersman_installer import hostfacts, interpreter, packing, services, system, units
from steersman_installer.flags import Flags
from steersman_installer.host import Host, InstallError
from steersman_installer.overlaps import LOCAL_BRIDGE
from steersman_installer.settings import address_plan
from steersman_net.view import DualStack
from steersman_node.checks import addresses, envoy, kernel, ports, runtime
from steersman_node.checks import host as host_checks
from steersman_node.checks import system as system_checks
from steersman_node.checks.servers import NODE, Server
from steersman_node.pods.checkpoint import NetworkRecord

# These services conflict with the agent, because they also use the VXLAN port.
RIVALS: Final = ("kubelet", "k3s", "k3s-agent", "rke2-server", "rke2-agent", "k0sworker")
IPV6_ADDR_PREFERENCES, IPV6_PREFER_SRC_PUBLIC = 72, 2


def default_name() -> str:
    """The host name without its domain, as a valid name for a node and a member."""
    return re.sub(r"[^a-z0-9]+", "-", socket.gethostname().partition(".")[0].lower()).strip("-")


def default_address(server: str = "", family: Family = IPV4) -> str:
    """The host's address on the route to `server`, or else on its default route. Raises InstallError."""
    if server:
        with socket.socket(family_of(server).socket_family, socket.SOCK_DGRAM) as probe:
            if ":" in server:  # avoid a temporary address
                probe.setsockopt(socket.IPPROTO_IPV6, IPV6_ADDR_PREFERENCES, IPV6_PREFER_SRC_PUBLIC)
            probe.connect((server, 9))  # only looks up the route
            return str(probe.getsockname()[0])
    links = [
        link for link in hostfacts.interfaces() or () if link["name"] != "lo" and family_of(link["address"]) is family
    ]
    if not links and family is IPV4:
        raise InstallError("found no IPv4 address on this host: pass --address, or --ip-family ipv6")
    return choose_address(hostfacts.default_routes(family is not IPV4), links)


def choose_address(default_routes: list[dict[str, Any]], links: list[dict[str, str]]) -> str:
    """The address of the default route's interface, or else the host's only address. Raises InstallError.

    An address behind a hypervisor's NAT is the last resort, because no other machine can reach it.
    """
    nat_address = ""
    for route in sorted(default_routes, key=lambda route: route.get("metric", 0)):
        link = next((link for link in links if link["name"] == route.get("dev")), None)
        if link is None:
            continue
        address = str(route.get("prefsrc") or link["address"])
        if not hostfacts.is_behind_nat(address, [route]):
            return address
        nat_address = nat_address or address
    candidates = [link["address"] for link in links if not LOCAL_BRIDGE.match(link["name"])]
    if nat_address:
        candidates = [address for address in candidates if not hostfacts.NAT_ADDRESS.match(address)] or [nat_address]
    if len(candidates) == 1:
        return candidates[0]
    choices = ", ".join(candidates)
    if nat_address:
        raise InstallError(
            f"other machines cannot reach {nat_address}, which is behind the NAT of VirtualBox or QEMU: pass --address "
            f"with one of {choices}"
        )
    raise InstallError(f"this host has no default route, so pass --address: its addresses are {choices or 'unknown'}")


def check_address(address: str) -> None:
    if not canonical(address):
        raise InstallError(f"--address {address!r} is not an IP address")


def check_member_flags(flags: Flags) -> None:
    """Validate the flags as `steer-control run` would. Raises InstallError."""
    from steersman_control import main  # noqa: PLC0415 - a host without a member does not need to load it

    options = _parse(main.run, flags, "steer-control run")
    del options["log_level"]
    for name, value in options.items():
        if isinstance(value, Path) and name not in ("data_dir", "pki_dir"):
            _check_member_file(f"--{name.replace('_', '-')}", value)
    try:
        main.member_config(**options)
    except ConfigError as problem:
        raise InstallError(str(problem)) from None


def _check_member_file(flag: str, path: Path) -> None:
    if not path.is_absolute() or any(map(path.is_relative_to, units.HIDDEN_FROM_MEMBER)):
        raise InstallError(f"{flag} {path}: the member's sandbox hides this path. Put the file in /etc/steersman")
    if not strictpath.exists(path):
        raise InstallError(f"{flag} {path} does not exist: every control host needs its own copy of this file")


def check_agent_flags(flags: Flags) -> None:
    """Validate the flags as `steer-node run` would. Raises InstallError."""
    from steersman_node import main  # noqa: PLC0415 - as above
    from steersman_node.flags import pressure, pulls, registration  # noqa: PLC0415

    options = _parse(main.run, flags, "steer-node run")
    if not re.fullmatch(r"[a-z0-9]([-a-z0-9.]{0,50}[a-z0-9])?", options["name"]):
        raise InstallError(f"--name {options['name']!r}: use at most 52 lowercase letters, digits, '-' and '.'")
    if options["token"]:
        raise InstallError("--token would show the token to every user of this host: remove it")
    try:
        for read in (registration.pop_settings, pressure.pop_settings, pulls.check):
            read(options)
        main.parse_interval(options["metrics_interval"])
    except click.ClickException as problem:
        raise InstallError(f"invalid flag for `steer-node run`: {problem.format_message()}") from None


def _parse(command: click.Command, flags: Flags, name: str) -> dict[str, Any]:
    if "--help" in flags.names:
        raise InstallError(f"--help is not a setting: run `{name} --help`")
    try:
        return dict(command.make_context(name, units.expanded(flags).words).params)
    except click.ClickException as problem:
        raise InstallError(f"invalid flag for `{name}`: {problem.format_message()}") from None


def check_host(
    host: Host, required: hostfacts.Requirements, agent: Flags | None, ranges: Flags, overlaps: Sequence[str] = ()
) -> None:
    """Report warnings. Raises InstallError with every reason not to install here.

    `agent` has the agent's flags if the host is to run pods. `ranges` has the members' flags, and
    `overlaps` the reasons why this host cannot use them.
    """
    facts = hostfacts.read(required)
    reasons = [*hostfacts.judge(facts, required), *overlaps]
    if facts["is_behind_nat"]:
        host.warn(
            f"other machines cannot reach {required.address}, which is behind the NAT of VirtualBox or QEMU. For a "
            "cluster of several hosts, add a private or bridged network, and install with --address in that network"
        )
    if not facts["version"]:
        try:
            interpreter.find(packing.Platform.native())
        except InstallError as problem:
            reasons.append(str(problem))
    if agent is not None and facts["has_systemd"]:
        for finding in problems(_node_findings(host, agent, ranges)):
            if finding.status == Status.ERROR:
                reasons.append(str(finding))
            elif not (overlaps and finding.check == addresses.CHECK):
                host.warn(str(finding))
    if reasons:
        raise InstallError(
            "cannot install on this host, and nothing was changed:" + "".join(f"\n  {reason}" for reason in reasons)
        )


def _node_findings(host: Host, agent: Flags, ranges: Flags) -> Iterator[Finding]:
    machine = system_checks.read()
    findings = host_checks.check(machine, host.layout.data, runtime.images_directory(), SystemClock(), has_peers=False)
    yield from (finding for finding in findings if finding.check != "inotify")  # the installer raises those limits
    yield from runtime.judge(runtime.read(), machine)
    if "--encrypt-pod-traffic" in ranges.names:
        yield from kernel.require_wireguard(kernel.read(machine.kernel), machine)
    if not agent.get("--envoy-path"):
        yield from envoy.check()
    missing = system.missing_programs(runs_pods=True)
    if missing and not debian.can_install():
        yield error(
            "programs", f"{', '.join(missing)} must be installed", "install them with the system's package manager"
        )
    unit_state = services.properties("containerd")["LoadState"] if packages.find("containerd") else ""
    if unit_state == "masked":
        yield error("runtime", "the unit containerd is masked", "sudo systemctl unmask containerd")
    if unit_state == "not-found":
        yield error(
            "runtime", "containerd is installed without a systemd unit", "install containerd.service from its release"
        )
    for rival in filter(services.is_active, RIVALS):
        yield error(
            "services", f"another Kubernetes is running here ({rival})", f"sudo systemctl disable --now {rival}"
        )
    if not strictpath.exists(host.layout.unit(units.AGENT)):
        listeners = Server(NODE, tuple(agent.words)).ports
        yield from ports.judge(ports.read({port.number for port in listeners}), listeners, NODE, 0)
    if ranges.get("--cluster-cidr"):
        plan = address_plan(ranges)
        ipv6 = DualStack("", second.cluster_cidr, second.service_cidr) if (second := plan.get("dual_stack")) else None
        yield from host_checks.check_addresses(
            NetworkRecord("", plan["cluster_cidr"], plan["service_cidr"], "", "", dual_stack=ipv6)
        )
