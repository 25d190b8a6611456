"""Computes the READY, STATUS and RESTARTS columns of a pod's table row.

STATUS is the most informative word available, looked for in this order: being deleted; the first init container that is
not done; the first container (in the order of the spec) that waits or has ended; the pod's own reason; its phase.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from steersman_control.registry.kinds.pods.lifecycle import FINISHED
from steersman_control.registry.resources import Column
from steersman_control.registry.tables import NONE, age, created

COLUMNS = (
    Column("Name", format="name", description="Name of the object, unique in its namespace"),
    Column("Ready", description="Ready containers out of the total"),
    Column("Status", description="Summary of the state of the pod and its containers"),
    Column("Restarts", description="Number of container restarts, and the time since the last"),
    Column("Age", description="Time since the object was created"),
    Column("IP", priority=1, description="IP address of the pod"),
    Column("Node", priority=1, description="The node that the pod is bound to"),
    Column("Nominated Node", priority=1, description="The node on which pods are being preempted for this pod"),
    Column("Readiness Gates", priority=1, description="Satisfied readiness gates out of the total"),
)


@dataclass(slots=True)
class Summary:
    """The values of the columns."""

    status: str
    ready: int = 0
    total: int = 0
    restarts: int = 0
    last_restart: str = ""  # the time of the latest restart (RFC 3339)


def summarize(pod: Mapping[str, Any]) -> Summary:
    """READY, STATUS and RESTARTS of a pod."""
    spec, status = pod.get("spec", {}), pod.get("status", {})
    init_specs = {container["name"]: container for container in spec.get("initContainers", ())}
    sidecars = {name for name, container in init_specs.items() if container.get("restartPolicy") == "Always"}
    summary = Summary(status.get("reason") or status.get("phase") or "Unknown")
    summary.total = len(spec.get("containers", ())) + len(sidecars)
    if _condition(status, "PodScheduled", "False", "SchedulingGated"):
        summary.status = "SchedulingGated"
    initializing = _summarize_init(summary, status.get("initContainerStatuses", ()), sidecars, len(init_specs))
    if not initializing or _condition(status, "Initialized", "True"):
        _summarize_main(summary, status, sidecars)
    if pod["metadata"].get("deletionTimestamp"):
        if status.get("reason") == "NodeLost":
            summary.status = "Unknown"
        elif status.get("phase") not in FINISHED:
            summary.status = "Terminating"
    return summary


def _summarize_init(summary: Summary, statuses: Any, sidecars: set[str], total: int) -> bool:
    """Add the init containers to the summary. Return whether the pod is still initializing."""
    for index, status in enumerate(statuses):
        _count_restarts(summary, status)
        state = status.get("state", {})
        terminated, waiting = state.get("terminated"), state.get("waiting")
        if terminated is not None and terminated.get("exitCode") == 0:
            continue
        if status.get("name") in sidecars and status.get("started"):
            summary.ready += bool(status.get("ready"))
            continue
        if terminated is not None:
            summary.status = f"Init:{_end(terminated)}"
        elif waiting is not None and waiting.get("reason") not in (None, "", "PodInitializing"):
            summary.status = f"Init:{waiting['reason']}"
        else:
            summary.status = f"Init:{index}/{total}"
        return True
    return False


def _summarize_main(summary: Summary, status: Mapping[str, Any], sidecars: set[str]) -> None:
    # After initialization, restarts of init containers count only for sidecars.
    summary.restarts, summary.last_restart = 0, ""
    for init in status.get("initContainerStatuses", ()):
        if init.get("name") in sidecars:
            _count_restarts(summary, init)
    running, failure = False, ""
    for container in reversed(status.get("containerStatuses", ())):
        _count_restarts(summary, container)
        state = container.get("state", {})
        waiting, terminated = state.get("waiting"), state.get("terminated")
        if waiting is not None and waiting.get("reason"):
            summary.status = waiting["reason"]
        elif terminated is not None:
            summary.status = _end(terminated)
            if terminated.get("exitCode"):
                failure = summary.status
        elif container.get("ready") and "running" in state:
            running = True
            summary.ready += 1
    if summary.status != "Completed":
        return
    if running and _condition(status, "Ready", "True"):  # some containers have succeeded, and others still run
        summary.status = "Running"
    elif failure or running:
        summary.status = failure or "NotReady"


def _end(terminated: Mapping[str, Any]) -> str:
    """Return the STATUS text for a terminated container."""
    if terminated.get("reason"):
        return str(terminated["reason"])
    if terminated.get("signal"):
        return f"Signal:{terminated['signal']}"
    return f"ExitCode:{terminated.get('exitCode', 0)}"


def _count_restarts(summary: Summary, status: Mapping[str, Any]) -> None:
    summary.restarts += status.get("restartCount", 0)
    ended = status.get("lastState", {}).get("terminated", {}).get("finishedAt") or ""
    summary.last_restart = max(summary.last_restart, ended)


def _condition(status: Mapping[str, Any], kind: str, value: str, reason: str = "") -> bool:
    """Whether the pod has a condition with this type and status, and with this reason if one is given."""
    return any(
        condition.get("type") == kind and condition.get("status") == value and reason in ("", condition.get("reason"))
        for condition in status.get("conditions", ())
    )


def row(pod: dict[str, Any], now: dt.datetime) -> list[Any]:
    """The cells of a pod's row."""
    summary, spec, status = summarize(pod), pod.get("spec", {}), pod.get("status", {})
    restarts = str(summary.restarts)
    if summary.restarts and summary.last_restart:
        restarts = f"{restarts} ({age(summary.last_restart, now)} ago)"
    gates = [gate.get("conditionType", "") for gate in spec.get("readinessGates", ())]
    satisfied = sum(_condition(status, gate, "True") for gate in gates)
    return [
        pod["metadata"]["name"],
        f"{summary.ready}/{summary.total}",
        summary.status,
        restarts,
        created(pod, now),
        status.get("podIP") or NONE,
        spec.get("nodeName") or NONE,
        status.get("nominatedNodeName") or NONE,
        f"{satisfied}/{len(gates)}" if gates else NONE,
    ]
