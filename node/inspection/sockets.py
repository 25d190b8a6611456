"""Lists listening sockets and tries TCP connections, in the network namespace of the calling thread. All calls block."""

from __future__ import annotations

import errno
import socket
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Final

from node.checks import ports, processes
from node.checks.system import read_text
from node.host.listeners import Listener
from steersman_common.network import ingressproxy
from steersman_common.nodes.inspections import CONNECT_TIMEOUT_S, ListSockets, Outcome, Socket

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
    """List a pod's listening sockets. `containers` maps its container IDs to their names."""
    # Each read scans the connection table of the whole host, which takes milliseconds.
    listeners = [] if on_host else ports.read(ALL_PORTS, owners=False, network_of="thread-self")
    asked = (
        ports.read(question.ports, owners=question.owners, network_of="thread-self")
        if on_host or question.owners
        else [listener for listener in listeners if listener.port in question.ports]
    )
    sockets = [_with_owner(listener, containers, name_programs=question.name_programs) for listener in asked]
    sockets += [
        Socket(listener.protocol.upper(), str(listener.address), listener.port)
        for listener in listeners
        if listener.port not in question.ports
    ][:MAX_SOCKETS]
    return tuple(dict.fromkeys(sockets))


def ports_to_try(question: ListSockets, sockets: Sequence[Socket]) -> list[int]:
    open_to_all = {entry.port for entry in sockets if entry.protocol == "TCP" and entry.address in ("0.0.0.0", "::")}
    return [port for port in question.ports if question.connect_to_all or port not in open_to_all]


def _with_owner(listener: Listener, containers: Mapping[str, str], *, name_programs: bool) -> Socket:
    cgroups = read_text(f"/proc/{listener.pid}/cgroup") if listener.pid else ""
    container = next((name for container_id, name in containers.items() if container_id in cgroups), "")
    foreign = bool(cgroups) and not container
    program = ports.describe(listener) if foreign and name_programs else ""
    is_cluster = foreign and _is_cluster(listener)
    return Socket(
        listener.protocol.upper(), str(listener.address), listener.port, container, foreign, program, is_cluster
    )


def _is_cluster(listener: Listener) -> bool:
    arguments = processes.arguments(Path(f"/proc/{listener.pid}"))
    return listener.uid == ingressproxy.USER or any(Path(word).name in SERVERS for word in arguments)
