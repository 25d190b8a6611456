"""Recognizes pods that are unready on purpose. Only their owner can know that, so it takes an annotation.

Without the annotation, a pod that fails its readiness probe is `wrong`. One that exits with 0 after ten seconds or more
and is restarted is `unknown`, and so is one that finds no node and has a negative priority.
"""

from __future__ import annotations

from typing import NamedTuple

from steersman.selectors import Selector, from_labels
from steersman.types import Pod, Service
from steersman.types.meta import OwnerReference, PartialObject
from steersman_common.annotations import EXPECTED_UNREADY
from steersman_common.wellknown import CONTROLLER_REVISION_HASH
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.relations import services_of, workload_of

Template = tuple[OwnerReference | None, str | None]  # a pod's controller, and the hash of its revision


class Peer(NamedTuple):
    """A ready pod behind one of another pod's Services."""

    service: Service
    pod: Pod


def is_declared(pod: Pod, cluster: Cluster) -> bool:
    """Whether a pod, its controller or that one's controller has the annotation. A new template would restart pods."""
    return pod.metadata.annotations.get(EXPECTED_UNREADY) == "true" or cluster.shared(
        _is_declared_by, pod.namespace, pod.metadata.controller
    )


def _is_declared_by(namespace: str, owner: OwnerReference | None, cluster: Cluster) -> bool:
    for _ in range(2):
        document = owner and cluster.objects.get(f"{owner.api_version}/{owner.kind}", namespace, owner.name)
        if not document:
            break
        metadata = PartialObject.from_dict(document).metadata
        if metadata.annotations.get(EXPECTED_UNREADY) == "true":
            return True
        owner = metadata.controller
    return False


def is_standby(pod: Pod, cluster: Cluster) -> bool:
    """Whether a pod may fail its readiness probe. The annotation does not excuse a Service that is down."""
    if not is_declared(pod, cluster):
        return False
    return not services_of(pod, cluster) or active_peer(pod, cluster) is not None


def active_peer(pod: Pod, cluster: Cluster) -> Peer | None:
    """Return a pod that answers for one of this pod's Services. An older version does not count: that is a rollout."""
    peers = []
    for service in services_of(pod, cluster):
        ready = cluster.shared(_ready_by_template, pod.namespace, from_labels(service.spec.selector))
        if pod.metadata.controller and (twin := ready.get(_template_of(pod))):
            return Peer(service, twin)
        peers += [Peer(service, other) for other in ready.values()]
    workload = workload_of(pod, cluster)
    if not peers or any(workload_of(peer.pod, cluster) == workload for peer in peers):
        return None
    return peers[0]


def _ready_by_template(namespace: str, selector: Selector, cluster: Cluster) -> dict[Template, Pod]:
    """Return one ready pod for each template of the selected pods."""
    ready: dict[Template, Pod] = {}
    for pod in cluster.objects.list(Pod, namespace, selector):
        if pod.ready and not pod.deleting:
            ready.setdefault(_template_of(pod), pod)
    return ready


def _template_of(pod: Pod) -> Template:
    return pod.metadata.controller, pod.metadata.labels.get(CONTROLLER_REVISION_HASH)
