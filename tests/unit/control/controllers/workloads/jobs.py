"""Builds a Job and its pods."""

from __future__ import annotations

from typing import Any

import msgspec

from steersman_control.controllers.workloads.job_pods import FINALIZER, INDEX
from steersman_control.views.kinds import Job, Pod
from tests.support.objects import stored_pod

BEGAN = "2026-01-01T11:00:00Z"


def job(status: Any = None, meta: Any = None, restart: str = "Never", **spec: Any) -> Job:
    labels = {"job-name": "work"}
    template = {
        "metadata": {"labels": labels},
        "spec": {"restartPolicy": restart, "containers": [{"name": "c"}], "futureField": 1},
    }
    if "parallelism" not in spec:
        spec.setdefault("completions", 1)
    document = {
        "metadata": {"name": "work", "namespace": "default", "uid": "uid-work", "resourceVersion": "7", **(meta or {})},
        "spec": {"selector": {"matchLabels": labels}, "template": template, **spec},
        "status": {"startTime": BEGAN, **(status or {})},
    }
    return Job.decode(msgspec.json.encode(document))


def job_pod(
    name: str, phase: str = "Running", *, index: int | None = None, code: int | None = None, **more: Any
) -> Pod:
    annotations = more.pop("annotations", {}) | ({} if index is None else {INDEX: str(index)})
    owner = {"apiVersion": "batch/v1", "kind": "Job", "name": "work", "uid": "uid-work"}
    finalizers = [FINALIZER] if more.pop("tracked", True) else []
    meta = {"annotations": annotations, "finalizers": finalizers, "creationTimestamp": BEGAN, **more.pop("meta", {})}
    status: dict[str, Any] = {"phase": phase, **more.pop("status", {})}
    if code is not None or phase in ("Succeeded", "Failed"):
        ended = {"exitCode": int(phase == "Failed") if code is None else code, "finishedAt": more.pop("at", BEGAN)}
        status["containerStatuses"] = [{"name": "c", "state": {"terminated": ended}}]
    return Pod.from_dict(stored_pod(name, labels={"job-name": "work"}, owner=owner, metadata=meta, status=status))


def gone(grace: int = 30) -> dict[str, Any]:
    return {"deletionTimestamp": "2026-01-01T12:00:30Z", "deletionGracePeriodSeconds": grace}
