"""Explains a pod that its node rejected, is about to reject, or terminated."""

from __future__ import annotations

import re
from collections.abc import Sequence

from control.insight.why.explanation import Explanation, Grade, as_clause, finding_of, warnings
from control.insight.why.fixes import Fix, Reason, Remedy, advise
from control.insight.why.view import View
from steersman.types import Event, Pod


def ended(view: View, pod: Pod, workload: str) -> Explanation:
    cause, remedy = _reason(pod, pod.status.message or pod.status.reason, workload)
    state = "was evicted" if pod.status.reason == "Evicted" else "failed"
    return Explanation(grade=Grade.WRONG, state=state, cause=cause, remedy=remedy, findings=warnings(view, pod))


def delayed(pod: Pod, events: Sequence[Event], workload: str) -> Explanation | None:
    """Explain a pod that stays Pending, because its node backs off after rejecting the pod's predecessors."""
    if any(event.reason in ("Pulling", "Pulled", "Started") for event in events):
        return None
    for event in events:
        if message := event.message.partition("before rejecting another pod: ")[2]:
            cause, remedy = _reason(pod, message, workload)
            return Explanation(
                grade=Grade.WRONG, state="cannot start", cause=cause, remedy=remedy, findings=(finding_of(event),)
            )
    return None


def _reason(pod: Pod, message: str, workload: str) -> Reason:
    node = pod.spec.node_name
    if sysctl := re.search(r'forbidden sysctl: "([^"]+)"', message):
        cause = f"node {node} does not allow the sysctl {sysctl[1]}"
        if flag := re.search(r"--allowed-unsafe-sysctls=\S+", message):
            return cause, (
                f"remove it from {workload}, or repeat `steer cluster join` or `init` on each node with "
                f"--node-flag={flag[0]} (docs/operating/security.md#unsafe-sysctls)"
            )
        return cause, Fix("remove the sysctl, and set it on the host", workload)
    remedies: dict[str, Remedy] = {  # by the start of the reason
        "Evicted": _eviction_remedy(message, workload),
        "DeadlineExceeded": "increase activeDeadlineSeconds, or make the pod finish sooner",
        "PodOSNotSupported": Fix("nodes run only Linux pods: change os.name to linux, with Linux images", workload),
        "PodOSSelector": Fix("nodes run only Linux pods: remove the pod's label kubernetes.io/os", workload),
        "NodePorts": "remove hostPort, or let the scheduler choose the node",
        "AppArmor": Fix("enable AppArmor on the node, or remove appArmorProfile", workload),
        "OutOf": Fix("lower the request, or remove nodeName", workload),
    }
    matching = (remedy for reason, remedy in remedies.items() if pod.status.reason.startswith(reason))
    return as_clause(message), next(matching, node and advise("check the node", "steer why node/{}", node))


def _eviction_remedy(message: str, workload: str) -> str:
    """A pod that exceeded its own limit needs a higher limit. Requests matter only when the node runs low."""
    if message.startswith("Usage of EmptyDir volume"):
        return f"raise that volume's sizeLimit in {workload}, or write less to it"
    if "ephemeral local storage usage exceeds" in message or "local ephemeral storage limit" in message:
        return f"raise resources.limits.ephemeral-storage in {workload}, or write less to its files, logs and emptyDirs"
    return "reduce its usage, or set resource requests that cover its needs"
