"""Lists listening sockets and tries TCP connections, in the network namespace of the calling thread. All calls block."""

from __future__ import annotations

import errno
import socket
from collections.abc import Collection, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from msgspec.structs import replace

from steersman_common.network import ingressproxy
from steersman_common.nodes.inspections import CONNECT_TIMEOUT_S, ListSockets, Outcome, Socket
from steersman_common.process.names import program_name
from steersman_node.checks import ports, processes
from steersman_node.checks.system import read_text
from steersman_node.host.listeners import Listener

MAX_SOCKETS: Final = 64  # limits only the sockets on ports that were not asked about
ALL_PORTS: Final = range(65536)
SERVERS: Final = ("steer-control", "steer-node", "steer-dns")
OUTCOMES: Final = {
    errno.ECONNREFUSED: Outcome.REFUSED,
    errno.ECONNRESET: Outcome.CONNECTED,  # accepted, and closed at once
    errno.EHOSTUNREACH: Outcome.NO_ROUTE,
    errno.ENETUNREACH: Outcome.NO_ROUTE,
    errno.EPERM: Outcome.PROHIBITED,
    errno.EACCES: Outcome.PROHIBITED,
}


def connect(targets: Sequence[tuple[str, int]]) -> list[Outcome]:
    """Try all targets at once. New threads inherit the network namespace. Raises OSError."""
    with ThreadPoolExecutor(len(targets) or 1) as pool:
        return list(pool.map(_connect, targets))


def _connect(target: tuple[str, int]) -> Outcome:
    try:
        socket.create_connection(target, CONNECT_TIMEOUT_S).close()
    except TimeoutError:
        return Outcome.TIMED_OUT
    except OSError as error:
        if error.errno not in OUTCOMES:
            raise
        return OUTCOMES[error.errno]
    return Outcome.CONNECTED


def listening(question: ListSockets, containers: Mapping[str, str], *, on_host: bool) -> tuple[Socket, ...]:
    """List a pod's listening sockets. `containers` maps its container IDs to their names.

    For a pod on the host's network, only the ports of the question are listed.
    """
    if on_host:
        asked = _read(question.ports, owners=question.owners)
        others = []
    else:
        listeners = _read(ALL_PORTS, owners=False)
        others = [listener for listener in listeners if listener.port not in question.ports]
        if question.owners:
            asked = _read(question.ports, owners=True)
        else:
            asked = [listener for listener in listeners if listener.port in question.ports]
    sockets = [_with_owner(listener, containers, name_programs=question.name_programs) for listener in asked]
    sockets += [_without_owner(listener) for listener in others[:MAX_SOCKETS]]
    return tuple(dict.fromkeys(sockets))


def ports_to_try(question: ListSockets, sockets: Sequence[Socket]) -> list[int]:
    open_to_all = {entry.port for entry in sockets if entry.protocol == "TCP" and entry.address in ("0.0.0.0", "::")}
    return [port for port in question.ports if question.connect_to_all or port not in open_to_all]


def _read(numbers: Collection[int], *, owners: bool) -> list[Listener]:
    """Each call scans the connection table of the whole host, which takes milliseconds."""
    return ports.read(numbers, owners=owners, network_of="thread-self")


def _without_owner(listener: Listener) -> Socket:
    return Socket(protocol=listener.protocol.upper(), address=str(listener.address), port=listener.port)


def _with_owner(listener: Listener, containers: Mapping[str, str], *, name_programs: bool) -> Socket:
    """Add the pod's container that owns the socket, or else describe its process outside the pod."""
    entry = _without_owner(listener)
    cgroups = read_text(f"/proc/{listener.pid}/cgroup") if listener.pid else ""
    if not cgroups:
        return entry
    for container_id, name in containers.items():
        if container_id in cgroups:
            return replace(entry, container=name)
    program = ports.describe(listener) if name_programs else ""
    return replace(entry, foreign=True, program=program, is_cluster=_is_cluster(listener))


def _is_cluster(listener: Listener) -> bool:
    arguments = processes.arguments(Path(f"/proc/{listener.pid}"))
    return listener.uid == ingressproxy.USER or any(program_name(word) in SERVERS for word in arguments)
