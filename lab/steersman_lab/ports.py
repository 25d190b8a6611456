"""Chooses and checks the ports of 127.0.0.1 on which a lab is published.

A port belongs to the lab whose lab.json names it, also while that lab is stopped or still starting. Callers hold
`cluster.machine_lock` from choosing ports until lab.json is saved, so two labs never get the same port.
"""

from __future__ import annotations

import socket
from collections.abc import Iterable, Mapping
from dataclasses import replace
from typing import Any, Final

from steersman_lab.topology import LOCALHOST, MAX_PORT, LabError, Topology

FIELDS: Final = ("grpc_port", "rest_port", "prometheus_port")
STEP: Final = 10  # further labs get ports with the same last digit: 7443, 7453, …


def of(topology: Topology) -> dict[str, int]:
    """The lab's ports, by field."""
    return {field: getattr(topology, field) for field in FIELDS if getattr(topology, field)}


def reserved_by(labs: Iterable[Topology]) -> dict[int, str]:
    """The name of the lab that has each port."""
    return {port: lab.name for lab in labs for port in of(lab).values()}


def choose(topology: Topology, fields: Iterable[str], reserved: Mapping[int, str]) -> Topology:
    """Move the ports of these fields up by the same amount, until all of them are free. Raises LabError."""
    ports = of(topology)
    movable = {field: ports.pop(field) for field in fields if field in ports}
    unavailable = {*reserved, *ports.values()}
    for offset in range(0, MAX_PORT - max(movable.values(), default=0), STEP):
        moved: dict[str, Any] = {field: port + offset for field, port in movable.items()}
        if not any(port in unavailable or _bind_error(port) for port in moved.values()):
            return replace(topology, **moved)
    raise LabError(f"there is no free port on {LOCALHOST}")


def check(topology: Topology, reserved: Mapping[int, str]) -> None:
    """Check that the lab's ports are free.

    Raises LabError when one of the lab's ports belongs to another lab or program.
    """
    for field, port in of(topology).items():
        other_port = f"choose another port with --{field.replace('_', '-')}"
        if port in reserved:
            raise LabError(f"{LOCALHOST}:{port} is in use by the lab {reserved[port]!r}: {other_port}")
        if error := _bind_error(port):
            raise LabError(
                f"{LOCALHOST}:{port} is in use ({error}): stop the program that `ss -ltnp sport = :{port}` shows, "
                f"or run `steer lab up` and {other_port}"
            )


def _bind_error(port: int) -> str:
    """Why nothing can listen on a port of 127.0.0.1 now, or ""."""
    with socket.socket() as probe:
        probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        try:
            probe.bind((LOCALHOST, port))
        except OSError as error:
            return error.strerror or str(error)
    return ""
