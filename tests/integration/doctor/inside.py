"""Run one check for real and print its findings as a line of JSON. Tests call this inside the namespaces they prepare."""

import json
import sys
from dataclasses import asdict, replace
from pathlib import Path

from steersman.clock import SystemClock
from steersman_lab import preflight
from steersman_lab.topology import Topology
from steersman_node.checks import addresses, cgroups, kernel, limits, resolver, servers, storage, system

machine = replace(system.read(), in_container=False)  # in a container, the fixes are for its host
CHECKS = {
    "system": lambda: system.judge(machine),
    "kernel": lambda: kernel.judge(kernel.read(machine.kernel), machine),
    "cgroups": lambda: cgroups.judge(cgroups.read(machine), machine),
    "filesystem": lambda: storage.judge_type(storage.read(Path("/mnt/not/yet/created")), machine),
    "disk": lambda: storage.judge_space(storage.read(Path("/mnt"))),
    "inotify": lambda: limits.judge_inotify(limits.read_inotify()),
    "resolver": lambda: resolver.judge(resolver.read("/mnt/resolv.conf"), machine),
    "nameservers": lambda: resolver.judge(resolver.read("/mnt/resolv.conf", query=True), machine),
    "addresses": lambda: addresses.judge(addresses.read(), preflight.ranges(Topology(), addresses.read())),
    "servers": lambda: servers.check(servers.read(), SystemClock()),
}
findings = [finding for name in sys.argv[1:] for finding in CHECKS[name]()]
Path("/run/fix").write_text("\n".join(finding.fix for finding in findings))
print(json.dumps([asdict(finding) for finding in findings]))
