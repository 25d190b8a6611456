"""Explains a pod that its node rejected, is about to reject, or terminated."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from steersman.types import Pod
from steersman_common.annotations import EVENT_CAUSE
from steersman_control.insight.health.pods import delayed_rejection
from steersman_control.insight.health.workloads import OF_NODE
from steersman_control.insight.why.cause import quoted
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Field, as_clause, finding_of, warnings, wrong
from steersman_control.insight.why.fixes import Fix, advise_check

# The advice for a fault in the pod's own spec, by the start of its status.reason. Other reasons concern the node.
ADVICE: Final = {
    "NotAttached": "run the command again, and keep its client running",
    "Evicted": "raise that limit, or make the program write less",
    "DeadlineExceeded": "increase activeDeadlineSeconds, or make the pod finish sooner",
    "SysctlForbidden": "remove the sysctl, or allow it on each node (docs/operating/hardening.md#unsafe-sysctls)",
    "PodOS": "nodes run only Linux pods: change os.name and the label kubernetes.io/os to linux",
    "NodePorts": "remove hostPort, or let the scheduler choose the node",
    "AppArmor": "enable AppArmor on the node, or remove appArmorProfile",
    "OutOf": "lower the request, or remove nodeName",
}


def ended(view: View, pod: Pod, workload: str) -> Explanation:
    state = "was evicted" if pod.status.reason == "Evicted" else "failed"
    return _explain(pod, pod.status.message or pod.status.reason, workload).behind(state, *warnings(view, pod))


def delayed(view: View, pod: Pod, workload: str) -> Explanation | None:
    """Explain a pod that stays Pending, because its node backs off after rejecting the pod's predecessors."""
    event = delayed_rejection(pod, cluster_of(view))
    if event is None:
        return None
    message = event.metadata.annotations.get(EVENT_CAUSE, event.message)
    return _explain(pod, message, workload).behind("cannot start", finding_of(event))


def _explain(pod: Pod, message: str, workload: str) -> Explanation:
    """Quote the node's message, which names the limit or the setting."""
    text = next((text for reason, text in ADVICE.items() if pod.status.reason.startswith(reason)), "")
    remedy = Fix(text, workload) if text else advise_check("check the node", "steer why node/{}", pod.spec.node_name)
    if pod.status.reason == "Evicted" and message.startswith(OF_NODE):
        text = "free that resource on the node, or set resource requests that cover the pod's needs"
        remedy = advise_check(text, "steer why node/{}", pod.spec.node_name)
    fields = [Field("activeDeadlineSeconds")] if pod.status.reason == "DeadlineExceeded" else []
    clause = as_clause(message)
    cause = quoted("evicted-by-node", clause) if pod.status.reason == "Evicted" else quoted("rejected-by-node", clause)
    if pod.status.reason == "DeadlineExceeded":
        cause = quoted("deadline-exceeded", clause)
    return replace(wrong("", cause, remedy, *fields), error=message)
