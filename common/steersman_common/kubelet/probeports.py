"""Finds the port that a probe or a hook connects to. Pure."""

from __future__ import annotations

from steersman.types.core import Container, IntOrString, LifecycleHandler, Probe


def port_number(container: Container, port: IntOrString) -> int:
    """Return a port by number or by the name that the container gives it.

    Raises:
        ValueError: the container names no such port.
    """
    if isinstance(port, int):
        return port
    for declared in container.ports:
        if declared.name == port:
            return declared.container_port
    if port.isdigit():
        return int(port)
    raise ValueError(f"couldn't find port: {port!r} in container {container.name}")


def port_problem(container: Container, action: Probe | LifecycleHandler | None) -> str:
    """Return why a probe or a hook can never be run, or ""."""
    request = (action.http_get or action.tcp_socket) if action is not None else None
    if request is None:
        return ""
    try:
        port_number(container, request.port)
    except ValueError as error:
        return str(error)
    return ""


def unknown_result(kind: str, problem: str) -> str:
    """Return the message of the event Unhealthy for a probe that could not be run."""
    return f"{kind} probe errored and resulted in unknown state: {problem}"
