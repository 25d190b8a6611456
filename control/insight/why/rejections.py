"""Explains a pod that its node rejected, is about to reject, or terminated."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace

from control.insight.why.explanation import Explanation, Field, as_clause, finding_of, warnings, wrong
from control.insight.why.fixes import Fix, Remedy
from control.insight.why.view import View
from steersman.types import Event, Pod


def ended(view: View, pod: Pod, workload: str) -> Explanation:
    state = "was evicted" if pod.status.reason == "Evicted" else "failed"
    return _explain(pod, pod.status.message or pod.status.reason, workload).behind(state, *warnings(view, pod))


def delayed(pod: Pod, events: Sequence[Event], workload: str) -> Explanation | None:
    """Explain a pod that stays Pending, because its node backs off after rejecting the pod's predecessors."""
    if any(event.reason in ("Pulling", "Pulled", "Started") for event in events):
        return None
    event = next(
        (event for event in events if event.reason == "BackOff" and not event.involved_object.field_path), None
    )
    return _explain(pod, event.message, workload).behind("cannot start", finding_of(event)) if event else None


def _explain(pod: Pod, message: str, workload: str) -> Explanation:
    """Quote the node's message, which names the limit or the setting."""
    remedy: Remedy = Fix(f"change the setting that the message names, or check node {pod.spec.node_name}", workload)
    if pod.status.reason == "Evicted":
        remedy = Fix("raise the limit that it exceeded, or set resource requests that cover its needs", workload)
    elif pod.status.reason == "SysctlForbidden":
        remedy = "remove the sysctl, or allow it on each node (docs/operating/security.md#unsafe-sysctls)"
    fields = [Field("activeDeadlineSeconds")] if pod.status.reason == "DeadlineExceeded" else []
    return replace(wrong("", as_clause(message), remedy, *fields), error=message)
