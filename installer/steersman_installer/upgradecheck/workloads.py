"""The workloads of a cluster, for the checks of pods and their templates."""

from __future__ import annotations

import copy
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Final, NamedTuple

from steersman.document import Document
from steersman.types import KubeObject, Pod
from steersman_common.pods.confinement import WORKLOADS, is_finished
from steersman_control.registry.kinds.pods import lifecycle
from steersman_installer.upgradecheck.state import Cluster, label

KINDS: Final = WORKLOADS


class Workload(NamedTuple):
    """A top-level object that runs pods, such as a Deployment or a standalone Pod.

    `label` names the object in the report. `pod` is built from its template, and `nodes` are where its pods run now.
    """

    label: str
    pod: Pod
    nodes: set[str]


def running_pods(cluster: Cluster) -> list[Pod]:
    """Return the pods that are bound to a node and have not finished."""
    return [Pod.from_dict(pod) for pod in cluster.all("pods") if pod["spec"].get("nodeName") and not is_finished(pod)]


def workloads(cluster: Cluster) -> Iterator[Workload]:
    """Yield the unfinished workloads that no other workload controls.

    A pod counts towards its top-level owner, which is at most two levels up, as in Pod, ReplicaSet, Deployment.
    """
    documents = {document["metadata"]["uid"]: document for document in _documents_of(cluster, KINDS)}
    objects = {uid: KubeObject.from_dict(document) for uid, document in documents.items()}
    owners = {}
    for uid, obj in objects.items():
        controller = obj.metadata.controller
        if controller and controller.uid in objects:
            owners[uid] = controller.uid
    nodes = defaultdict(set)
    for pod in running_pods(cluster):
        parent = owners.get(pod.uid, pod.uid)
        top_level = owners.get(parent, parent)
        nodes[top_level].add(pod.spec.node_name)
    for uid, document in documents.items():
        if uid not in owners and not is_finished(document):
            yield Workload(label(document["kind"], objects[uid]), _pod_of(document), nodes[uid])


def _documents_of(cluster: Cluster, kinds: Iterable[str]) -> Iterator[Document]:
    for kind in kinds:
        plural = kind.partition(".")[0]
        yield from cluster.all(plural)


def _pod_of(workload: Document) -> Pod:
    """Return a pod as the workload would create it. A standalone Pod is its own template."""
    spec = workload["spec"].get("jobTemplate", workload)["spec"]
    template = {"metadata": {}} | copy.deepcopy(spec.get("template", workload))
    lifecycle.prepare(template)
    return Pod.from_dict(template)
