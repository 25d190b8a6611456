"""Warns when a Service is labelled as a trace collector in a namespace that may collect only its own traces."""

from __future__ import annotations

from steersman.errors import ApiError
from steersman_common.network import tracing
from steersman_common.text.shell import shell_command
from steersman_control.admission.chain import DELETE, Request, View


def validate(request: Request, view: View) -> ApiError | None:
    if request.operation == DELETE or request.subresource or not request.concerns("services"):
        return None
    if not tracing.is_collector(request.subject["metadata"].get("labels") or {}):
        return None
    namespace_labels = (view.namespace or {}).get("metadata", {}).get("labels") or {}
    if not tracing.may_collect_all(request.namespace, namespace_labels):
        request.warnings.append(
            f"label {tracing.LABEL}: this Service receives only the traces of mesh requests to namespace "
            f"{request.namespace}, and only if the cluster has no collector for all namespaces. To collect all traces, "
            f"ask an administrator to run: {shell_command('steer label namespace {} {}=true', request.namespace, tracing.LABEL)}"
        )
    return None
