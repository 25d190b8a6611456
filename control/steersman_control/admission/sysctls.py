"""Warns of a user's new unsafe sysctls. Members do not know which of them the agents allow, so none is refused."""

from __future__ import annotations

from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.pods.sysctls import IPC_PREFIXES, SAFE
from steersman_control.admission.chain import CREATE, UPDATE, Request, View
from steersman_control.admission.podsecurity import pod_spec


def validate(request: Request, _view: View) -> ApiError | None:
    if request.operation not in (CREATE, UPDATE) or request.subresource or request.caller.is_member:
        return None
    unsafe = _unsafe(request, request.subject)
    if not unsafe or unsafe <= _unsafe(request, request.old or {}):
        return None
    if of_host := sorted(name for name in unsafe if not name.startswith(("net.", *IPC_PREFIXES))):
        advice = f"{of_host[0]} is not namespaced, so every node rejects the pod: set it on the host instead"
    else:
        advice = (
            f"a node rejects the pod unless its agent runs with --allowed-unsafe-sysctls={','.join(sorted(unsafe))}"
        )
    request.warnings.append(f"securityContext.sysctls: {advice}")
    return None


def _unsafe(request: Request, document: Document) -> set[str]:
    sysctls = (pod_spec(request, document).get("securityContext") or {}).get("sysctls") or ()
    return {sysctl.get("name", "").replace("/", ".") for sysctl in sysctls} - SAFE
