"""Default tolerations: how long a pod stays bound to a node that is not ready or unreachable.

A pod gets a NoExecute toleration for each of the two taints, unless one of its own tolerations already covers that
taint. The durations come from `Config`. Kubernetes' plug-in is called DefaultTolerationSeconds.

A toleration of an unreachable node that nobody chose is marked, so that the node lifecycle controller can tell it from
an equal one that the user wrote. A pod without a controller needs no mark, because it is never evicted from such a node.
"""

from __future__ import annotations

from typing import Any

from steersman.errors import ApiError
from steersman_common.pods import failover
from steersman_common.wellknown import NOT_READY_TAINT, UNREACHABLE_TAINT
from steersman_control.admission.chain import DELETE, Request, View


def admit(request: Request, view: View) -> ApiError | None:
    if request.operation == DELETE or not request.concerns("pods") or request.subresource:
        return None
    assert request.document is not None
    spec = request.document["spec"]
    existing = spec.get("tolerations", [])
    unreachable_seconds = view.config.unreachable_seconds
    if unreachable_seconds is None:
        unreachable_seconds = failover.REPLACE_AFTER_S
        if not any(_covers(toleration, UNREACHABLE_TAINT) for toleration in existing):
            _mark(request.document["metadata"])
    added = [
        {"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": seconds}
        for key, seconds in ((NOT_READY_TAINT, view.config.not_ready_seconds), (UNREACHABLE_TAINT, unreachable_seconds))
        if not any(_covers(toleration, key) for toleration in existing)
    ]
    if added:
        spec["tolerations"] = [*existing, *added]
    return None


def _mark(metadata: dict[str, Any]) -> None:
    if any(owner.get("controller") for owner in metadata.get("ownerReferences", ())):
        metadata["annotations"] = {**metadata.get("annotations", {}), failover.DEFAULT_TOLERATION: "true"}


def _covers(toleration: dict[str, Any], key: str) -> bool:
    return toleration.get("key", "") in ("", key) and toleration.get("effect", "") in ("", "NoExecute")
