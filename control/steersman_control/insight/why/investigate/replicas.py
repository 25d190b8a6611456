"""Compares a failing pod with a replica that works."""

from __future__ import annotations

from typing import NamedTuple

import msgspec

from steersman.document import Document
from steersman.types import Pod
from steersman_common.changes import Change, changes
from steersman_control.insight.why.clues import composevariables, graph
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.investigate.programs import files
from steersman_control.insight.why.observe.objects import configuration
from steersman_control.insight.why.observe.pods import pods


class Replica(NamedTuple):
    """A pod that works, and how the failing pod differs from it."""

    pod: Pod
    differences: list[Change]


def working(view: View, pod: Pod) -> Replica | None:
    """Return the most similar replica that works."""
    workload, _ = graph.template_of(view, graph.key(view, "Pod", pod.namespace, pod.name))
    document = graph.last_state(view, workload)
    has_images = any(status.image_id for status in pod.status.container_statuses)
    has_node = bool(pod.spec.node_name)
    candidates = [
        Replica(
            other, changes(*(_traits(view, each, has_images=has_images, has_node=has_node) for each in (other, pod)))
        )
        for other in (pods.running(view, document) if document and not pods.works(view, pod) else ())
        if pods.works(view, other)
    ]
    return min(candidates, key=lambda candidate: len(candidate.differences), default=None)


def proves_template(view: View, pod: Pod, replica: Replica) -> bool:
    """Whether a replica shows that the new template is at fault.

    It does not if the two pods compete for a volume or for the host's ports, or if the replica read older configuration.
    Nor does it before a container has run, because the node may only be slow.
    """
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    if not any(status.state.running or status.state.terminated or status.restart_count for status in statuses):
        return False
    competes = pod.spec.host_network or any(any(files.co_users(view, pod, each)) for each in pod.spec.containers)
    is_outdated = any(configuration.outdated(view, replica.pod, ""))
    return any(change.path.startswith("spec.") for change in replica.differences) and not (competes or is_outdated)


def _traits(view: View, pod: Pod, *, has_images: bool, has_node: bool) -> Document:
    """What can differ between replicas, without the generated names. The node comes last, because it usually differs."""
    document = composevariables.inlined(view, pod.namespace, msgspec.json.decode(pod.encode()))
    spec: Document = document["spec"] | {"hostname": "", "nodeName": ""}
    for holder in (spec, *spec["containers"], *spec.get("initContainers", ())):
        for name in holder.keys() & {"volumes", "volumeMounts"}:
            holder[name] = [item for item in holder[name] if not item["name"].startswith("kube-api-access")]
    digests = {status.name: status.image_id[-12:] for status in pod.status.container_statuses}
    return {"spec": spec, "imageID": digests if has_images else {}, "node": pod.spec.node_name if has_node else ""}
