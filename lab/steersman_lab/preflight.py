"""Checks that this machine can run a lab: before `steer lab up` creates anything, and for `steer doctor`."""

from __future__ import annotations

import os
from collections.abc import Sequence
from ipaddress import IPv4Network
from typing import Final

from steersman.clock import SystemClock
from steersman_cli.machine import packages
from steersman_cli.machine.progress import Progress
from steersman_common.checks.findings import Finding, Status, error, ok, problems
from steersman_lab import imagedisk
from steersman_lab.topology import SEGMENT, STATE_ROOT, UPLINK_NETWORK, LabError, Topology
from steersman_node.checks import addresses, envoy, host, kernel, limits, resolver, runtime, system
from steersman_node.checks.addresses import Range, Route

# Memory of an idle host, with some headroom. A node runs the agent, its DNS server and containerd.
CONTROL_BYTES: Final = 160 << 20
NODE_BYTES: Final = 220 << 20
# The defaults of steer-control.
DEFAULT_RANGES: Final = {"--cluster-cidr": "10.244.0.0/16", "--service-cidr": "10.96.0.0/16"}
TUN: Final = "/dev/net/tun"
WITHOUT_A_LAB: Final = (
    "These work without a lab: steer and the SDK with a cluster on another machine, "
    "steersman.testing.simulated_cluster, and `./check lint commit`."
)


def check(topology: Topology, progress: Progress) -> None:
    """Report warnings through `progress`. Raises LabError if the lab would not start or could not run pods."""
    failed = problems(findings(topology))
    errors = [finding for finding in failed if finding.status == Status.ERROR]
    for finding in failed[len(errors) :]:
        progress(f"warning: {finding}")
    if errors:
        raise LabError(
            "this machine cannot run a lab:" + "".join(f"\n  {finding}" for finding in (*errors, WITHOUT_A_LAB))
        )


def findings(topology: Topology, *, running: bool = False) -> list[Finding]:
    """Check whether this machine can run the lab. Set `running` if the lab is up, and so already has its memory."""
    machine = system.read()
    needed = len(topology.controls) * CONTROL_BYTES + len(topology.workers) * NODE_BYTES
    smaller = "steer lab up --control 1 --nodes 1" if needed > CONTROL_BYTES + NODE_BYTES and not running else ""
    images_directory = None if imagedisk.is_used(STATE_ROOT) else STATE_ROOT
    results = [
        *host.check(machine, STATE_ROOT, images_directory, SystemClock(), has_peers=False),
        *limits.judge_memory(limits.read_memory(), machine, NODE_BYTES if running else needed, smaller),
        *envoy.check(),
        _programs(topology),
        *runtime.judge(runtime.read(), machine),
    ]
    if topology.encrypt_pod_traffic or "--encrypt-pod-traffic" in topology.control_flags:
        results += kernel.require_wireguard(kernel.read(machine.kernel), machine)
    if not topology.offline:
        routes = addresses.read()
        results += [
            judge_tun(_tun_problem(), machine),
            *resolver.judge(resolver.read(), machine),
            *addresses.judge(routes, ranges(topology, routes or ())),
        ]
    return results


def _programs(topology: Topology) -> Finding:
    missing = missing_programs(topology)
    if not missing:
        return ok("programs", "all programs that a lab needs are installed")
    fix = packages.install_command(packages.packages_of(missing))
    if packages.package_manager() is None:
        fix = f"run this distribution's equivalent of `{fix}`"
    if missing == ["slirp4netns"]:
        fix += "  # or use `steer lab up --offline`"
    return error("programs", f"a lab needs programs that are not installed: {', '.join(missing)}", fix)


def _tun_problem() -> str:
    """Why the TUN device cannot be opened, or "". Opening it creates no interface."""
    try:
        os.close(os.open(TUN, os.O_RDWR))
    except OSError as problem:
        if not isinstance(problem, PermissionError) or os.geteuid() == 0:  # labs run as root
            return problem.strerror or str(problem)
    return ""


def judge_tun(problem: str, machine: system.System) -> Finding:
    if not problem:
        return ok("uplink", f"{TUN} is available")
    fix = f"start the container with --device {TUN}" if machine.in_container else "sudo modprobe tun"
    message = f"a lab's internet access needs {TUN}, which cannot be opened ({problem})"
    return error("uplink", message, f"{fix}  # or use `steer lab up --offline`")


def configured_ranges(topology: Topology) -> dict[str, str]:
    """The pod range and the Service range of a lab, by flag."""
    return {flag: topology.control_flag(flag, default) for flag, default in DEFAULT_RANGES.items()}


def ranges(topology: Topology, routes: Sequence[Route]) -> list[Range]:
    """The address ranges of a lab, each with the flags that move it to a free range."""
    configured = configured_ranges(topology)
    try:
        pods, services = (IPv4Network(configured[flag]) for flag in DEFAULT_RANGES)
    except ValueError:  # steer-control reports it
        pods, services = map(IPv4Network, DEFAULT_RANGES.values())
    for_pods = addresses.free_range(routes, [SEGMENT, UPLINK_NETWORK, pods, services]) or pods
    for_services = addresses.free_range(routes, [SEGMENT, UPLINK_NETWORK, pods, services, for_pods]) or services
    new_lab = "create a new lab with steer lab up"  # a lab keeps the ranges that it was created with
    fixed = "if pods need those machines, move that network; the lab's range cannot be changed"
    return [
        Range("the lab's pod range", pods, f"{new_lab} --control-flag=--cluster-cidr={for_pods}"),
        Range(
            "the lab's Service range",
            services,
            f"{new_lab} --control-flag=--service-cidr={for_services} --control-flag=--dns-ip={for_services[10]}",
        ),
        Range("the lab's host network", SEGMENT, fixed),
        Range("the lab's uplink network", UPLINK_NETWORK, fixed),
    ]


def missing_programs(topology: Topology, *, path: str | None = None) -> list[str]:
    """The programs that such a lab needs and that are not installed. `path` replaces the PATH."""
    is_needed = {
        "etcd": topology.store == "etcd",
        "slirp4netns": not topology.offline,
        "prometheus": topology.monitoring,
    }
    return [
        program
        for program in packages.PROGRAMS
        if is_needed.get(program, True) and packages.find(program, path) is None
    ]
