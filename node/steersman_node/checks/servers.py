"""The checks for a host on which `steer-node` or `steer-control` is installed. Their flags say what to check."""

from __future__ import annotations

import os
import re
import shlex
import socket
from contextlib import suppress
from dataclasses import dataclass
from itertools import pairwise
from pathlib import Path
from typing import Final

import msgspec

from steersman import _validity
from steersman.clock import Clock
from steersman_common.checks import certificates
from steersman_common.checks.findings import Finding, error, ok, skipped, warning
from steersman_common.cluster import relocation
from steersman_common.network import proxyhealth
from steersman_common.process.names import program_name
from steersman_common.transport import http2library
from steersman_net.dns import resolvconf
from steersman_net.firewall.privateports import has_private_ports
from steersman_node.checks import (
    addresses,
    clock,
    envoy,
    exposure,
    firewall,
    host,
    limits,
    ports,
    processes,
    python,
    readiness,
    resolver,
    runtime,
    storage,
    system,
)
from steersman_node.checks.system import read_text
from steersman_node.controlplane.credentials import BOOTSTRAP_PORT_OFFSET, IdentityFile, split_address
from steersman_node.pods.checkpoint import NetworkRecord
from steersman_node.settings import listening

NODE, CONTROL = "steer-node", "steer-control"
UNITS: Final = {NODE: "steersman-node", CONTROL: "steersman-control"}  # as the installer names them
UNIT_DIRECTORY: Final = Path("/etc/systemd/system")
DATA_DIRECTORY: Final = "/var/lib/steersman"
JOIN_FLAG: Final = "--bootstrap-listen"
LISTENERS: Final = {  # flag -> its default
    NODE: listening.DEFAULTS,
    CONTROL: {"--grpc-listen": "0.0.0.0:7443", "--raft-listen": "", "--rest-listen": "0.0.0.0:6443", JOIN_FLAG: ""},
}
CONNECT_TIMEOUT_S: Final = 2.0
SPARE_MEMORY: Final = 256 << 20


@dataclass(frozen=True, slots=True)
class Server:
    program: str
    arguments: tuple[str, ...]
    pid: int = 0  # 0: not running

    def flag(self, name: str, default: str) -> str:
        words = [part for argument in self.arguments for part in argument.split("=", 1)]
        return dict(pairwise(words)).get(name, default)

    @property
    def data_directory(self) -> Path:
        return self.path("--data-dir", DATA_DIRECTORY)

    def path(self, flag: str, default: str = "") -> Path:
        """A flag's path. A relative path starts at the server's working directory, or at / if this user cannot see that."""
        directory = f"/proc/{self.pid}/cwd"
        return Path(directory if system.exists(directory) else "/") / self.flag(flag, default)

    def location(self) -> relocation.Location:
        member_host = relocation.member_host(self.flag("--raft-listen", ""), self.flag("--advertise-grpc", ""))
        return relocation.Location(self.data_directory, self.flag("--address", member_host))

    @property
    def ports(self) -> list[ports.Port]:
        values = {flag: self.flag(flag, default).rpartition(":") for flag, default in LISTENERS[self.program].items()}
        listening = [
            ports.Port(address.strip("[]"), int(port), flag)
            for flag, (address, _, port) in values.items()
            if port.isdecimal()
        ]
        grpc = next((port for port in listening if port.flag == "--grpc-listen"), None)
        if grpc and not self.flag(JOIN_FLAG, ""):
            listening.append(ports.Port(grpc.address, grpc.number + BOOTSTRAP_PORT_OFFSET, JOIN_FLAG))
        return listening


def read() -> list[Server]:
    """Return the servers that run on this host or have a systemd unit.

    Processes in other PID namespaces, such as a lab's servers, are ignored.
    """
    servers: dict[str, Server] = {}
    for unit in UNITS.values():
        if server := from_unit(read_text(UNIT_DIRECTORY / f"{unit}.service")):
            servers[server.program] = server
    for process in processes.directories():
        server = from_arguments(processes.arguments(process), int(process.name))
        if server and f"NSpid:\t{server.pid}\n" in read_text(process / "status"):
            servers[server.program] = server
    return list(servers.values())


def from_unit(text: str) -> Server | None:
    for line in text.replace("\\\n", " ").splitlines():
        if line.startswith("ExecStart="):
            try:
                return from_arguments(shlex.split(line.removeprefix("ExecStart=")))
            except ValueError:
                return None
    return None


def from_arguments(arguments: list[str], pid: int = 0) -> Server | None:
    """The server that a command line runs. An interpreter, with its options or a script, may precede the program's name."""
    for index, argument in enumerate(arguments[:4]):
        program = program_name(argument)
        started_by_python = index == 0 or "python" in arguments[0].rpartition("/")[2]
        if program in UNITS and arguments[index + 1 : index + 2] == ["run"] and started_by_python:
            return Server(program, tuple(arguments[index + 2 :]), pid)
    return None


def check(servers: list[Server], time: Clock) -> list[Finding]:
    machine = system.read()
    agent = next((server for server in servers if server.program == NODE), None)
    if agent is None:
        findings = [
            ok(system.CHECK, f"{machine.name} on {machine.architecture}"),
            *storage.judge_space(storage.read(servers[0].data_directory), runs_pods=False),
            *clock.judge(clock.read(time), machine, has_peers=True),
        ]
    else:
        findings = [
            *host.check(machine, agent.data_directory, runtime.images_directory(), time, has_peers=True),
            *runtime.judge(runtime.read(), machine),
            *(() if agent.flag("--envoy-path", "") else envoy.check()),
            *_check_network(agent, machine),
            *_check_certificate(agent, time),
        ]
    findings += limits.judge_memory(limits.read_memory(), machine, SPARE_MEMORY)
    unit = read_text(UNIT_DIRECTORY / f"{UNITS[servers[0].program]}.service")
    if release := re.search(r'^ExecStart="?(/.+/current)/bin/steer-', unit, re.MULTILINE):
        findings += python.check(Path(release[1]))
    for server in servers:
        findings += _check_location(server)
        sockets = ports.read({port.number for port in server.ports})
        findings += [judge_running(server), *ports.judge(sockets, server.ports, server.program, server.pid)]
        if server.program == NODE and server.pid:
            findings += readiness.check(
                next((port for port in server.ports if port.flag == listening.METRICS_FLAG), None)
            )
        if server.program == NODE:
            managed = "--no-manage-firewall" not in server.arguments
            findings += firewall.judge_node(firewall.read(("input", "forward")), managed=managed)
        else:
            numbers = sorted(port.number for port in server.ports)
            findings += firewall.judge_control(firewall.read(("input",)), numbers, server.location().address)
            findings.append(check_http2_library())
    return findings + _check_exposure(servers, agent)


def _check_exposure(servers: list[Server], agent: Server | None) -> list[Finding]:
    if os.geteuid() != 0:
        return []
    address = servers[0].location().address
    listeners = [port for server in servers for port in server.ports]
    opened_by_agent = []
    if agent and ports.read({proxyhealth.PORT}, owners=False):
        listeners.append(ports.Port("", proxyhealth.PORT, ""))
        if "--no-manage-firewall" not in agent.arguments and not has_private_ports(agent.data_directory, address):
            opened_by_agent.append(proxyhealth.PORT)
    return exposure.check(address, agent.flag("--node-external-ip", "") if agent else "", listeners, opened_by_agent)


def check_http2_library() -> Finding:
    if http2library.find() is None:
        return warning("http2", http2library.MISSING, http2library.REMEDY)
    return ok("http2", "libnghttp2 is installed")


def judge_running(server: Server) -> Finding:
    if server.pid:
        return ok("services", f"{server.program} is running (pid {server.pid})")
    unit = UNITS[server.program]
    return error(
        "services", f"{server.program} is not running", f"sudo systemctl start {unit}; sudo journalctl -n 20 -u {unit}"
    )


def _check_location(server: Server) -> list[Finding]:
    """Check that the host has the server's address, and that an agent's members are where it looks for them."""
    name = "host address"
    if os.geteuid() != 0:
        return [skipped(name, f"reading the current address of {server.program} needs root")]
    location = server.location()
    if location.is_missing:
        message = f"{server.program} uses {location.address}, but this host does not have that address"
        return [error(name, message, relocation.CHOOSE_ADDRESS)]
    moved = f", which replaced {location.configured}" if location.address != location.configured else ""
    findings = [ok(name, f"{server.program} uses {location.address}{moved}")]
    if server.program == NODE and (identity := IdentityFile(server.data_directory).load()):
        members = list(dict.fromkeys((*identity.members, server.flag("--server", ""))))
        members += location.alternatives(members)
        if not any(map(_accepts, members)):
            fix = f"start the control hosts; {relocation.FIND_MEMBERS}"
            findings.append(error("control plane", f"no member responds at {', '.join(members)}", fix))
    return findings


def _accepts(address: str) -> bool:
    with suppress(OSError, ValueError), socket.create_connection(split_address(address), CONNECT_TIMEOUT_S):
        return True
    return False


def _check_network(agent: Server, machine: system.System) -> list[Finding]:
    path = agent.flag("--resolv-conf", resolvconf.DEFAULT_PATH)
    findings = resolver.judge(resolver.read(path, query=True), machine) if path else []
    try:
        network = msgspec.json.decode(read_text(agent.data_directory / "network.json"), type=NetworkRecord)
    except msgspec.MsgspecError:
        return [
            *findings,
            skipped(
                addresses.CHECK, "the cluster's address ranges can be read only by root, after the node has joined"
            ),
        ]
    return findings + host.check_addresses(network)


def _check_certificate(agent: Server, time: Clock) -> list[Finding]:
    try:
        identity = IdentityFile(agent.data_directory).load()
    except OSError:
        return [skipped(certificates.CHECK, "reading the node's certificate needs root")]
    if identity is None:
        return [skipped(certificates.CHECK, "the node has no certificate yet: it has not joined")]
    validity = _validity.validity_of_pem(identity.certificate.decode())
    renew = "the agent renews it when it reaches the leader: look for the error with `journalctl -u steersman-node`"
    notice = (validity.not_after - validity.not_before) / 4  # the agent normally renews it at half of its lifetime
    return certificates.judge([certificates.Certificate("the node's certificate", validity, renew, notice)], time.now())
