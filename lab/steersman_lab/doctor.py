"""The part of `steer doctor` that needs the full installation: the checks of this machine, and the state of its labs."""

from __future__ import annotations

from steersman.clock import SystemClock
from steersman.config import ClusterConfig
from steersman_cli.machine import invoker, packages
from steersman_common.checks.findings import Finding, error, ok, warning
from steersman_common.text.shell import shell_command
from steersman_lab import cgroups, cluster, preflight, startup
from steersman_lab import ports as lab_ports
from steersman_lab.topology import LOCALHOST, STATE_ROOT, LabError, Topology
from steersman_node.checks import ports, servers
from steersman_node.checks.system import exists


def check_machine(config: ClusterConfig | None) -> list[Finding]:
    """Check a cluster's host for what its servers need, and any other machine for what a lab needs."""
    packages.complete_path()
    topology = _lab_of(config) if config else None
    if installed := servers.read():
        findings = servers.check(installed, SystemClock())
        for_lab = _check_for_lab(topology) if topology else []
        return [*findings, *(finding for finding in for_lab if finding not in findings)]
    if topology is None:
        offline = invoker.current().environment.get("STEERSMAN_OFFLINE", "").strip().lower() in startup.TRUE
        return preflight.findings(Topology(offline=offline))
    return _check_for_lab(topology)


def _check_for_lab(topology: Topology) -> list[Finding]:
    if cluster.is_running(topology):
        return preflight.findings(topology, running=True)
    return [*preflight.findings(topology), *_check_ports(topology)]


def check_lab(config: ClusterConfig) -> Finding | None:
    """Return a finding if the cluster is a lab on this machine that is not running."""
    topology = _lab_of(config)
    if topology is None:
        if config.ca.is_relative_to(STATE_ROOT) and not exists(STATE_ROOT / config.name):
            return error(
                "lab", f"the lab {config.name!r} was deleted", shell_command("steer lab up --name {}", config.name)
            )
        return None
    if not cluster.is_running(topology):
        message = f"the lab {config.name!r} is stopped, by `steer lab stop` or a reboot; its data is kept"
        return error("lab", message, shell_command("steer lab start --name {}", config.name))
    for host in topology.controls:
        group = f"{topology.cgroup}/{host.name}"
        if cgroups.processes(group) and not cgroups.is_frozen(group):
            return None
    first = topology.controls[0].name
    verb = "resume" if cgroups.is_frozen(f"{topology.cgroup}/{first}") else "start"
    fix = shell_command("steer lab {} {} --name {}", verb, first, config.name)
    return error("lab", f"no control host of the lab {config.name!r} is running", fix)


def _lab_of(config: ClusterConfig) -> Topology | None:
    """The lab that a cluster's configuration points to."""
    try:
        topology = cluster.load(config.name)
    except LabError:
        return None
    return topology if f"{LOCALHOST}:{topology.grpc_port}" in config.members else None


def _check_ports(topology: Topology) -> list[Finding]:
    """Check that no other program has taken the ports of a stopped lab."""
    numbers = list(lab_ports.of(topology).values())
    listeners = ports.read(numbers)
    findings = []
    for number in numbers:
        if listener := ports.holder(listeners, ports.Port(LOCALHOST, number, "")):
            message = f"{ports.describe(listener)} is using port {number} of the stopped lab {topology.name!r}"
            findings.append(
                warning(ports.CHECK, message, f"stop that program; `sudo ss -ltnp sport = :{number}` shows it")
            )
    return findings or [ok(ports.CHECK, f"the lab's ports {', '.join(map(str, numbers))} are free")]
