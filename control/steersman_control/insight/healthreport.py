"""The health of all objects that one caller may list, for the dashboard."""

from __future__ import annotations

from functools import cache
from typing import Any

from steersman_control.insight.health import Cluster, judged_kinds, survey
from steersman_control.insight.health.result import HEALTHY
from steersman_control.insight.health.snapshot import NAMED_KINDS, Snapshot, name_of, needed_kinds
from steersman_control.insight.why.cluster.view import View


def report(view: View, own_namespace: str) -> dict[str, Any]:
    """Return the kinds that were judged, and the objects that are not plainly healthy.

    A kind that the caller may not list in all namespaces is read in `own_namespace`.
    """
    stored = []
    limited = set()
    for resource in needed_kinds(view.kinds()):
        if resource.kind in NAMED_KINDS and not resource.is_custom:
            continue  # listing Secrets is audited, and few of these objects are needed
        if resource.namespaced and not view.may_list(name_of(resource), ""):
            limited.add(name_of(resource))
        stored.append((resource, view.stored(resource, own_namespace if name_of(resource) in limited else "")))

    @cache
    def was_read(kind: str, namespace: str) -> bool:
        return (kind not in limited or namespace == own_namespace) and view.may_list(kind, namespace)

    snapshot = Snapshot(stored, was_read, view)
    cluster = Cluster(snapshot, view.now)
    kinds = []
    objects = []
    for resource in judged_kinds(view.kinds()):
        kind = {"apiVersion": resource.api_version, "kind": resource.kind}
        kinds.append(kind)
        for namespace in snapshot.by_namespace(name_of(resource)):
            for subject, health in survey(resource, namespace, cluster):
                if health != HEALTHY:
                    result = {"state": health.state, "reason": health.reason, "message": health.message}
                    objects.append({**kind, "namespace": namespace, "name": subject.name, **result})
    return {"revision": view.revision, "kinds": kinds, "objects": objects}
