"""PublishedPorts: keeps a Compose service with published ports on the node whose address its clients know.

Kubernetes has no such plug-in. A pod gets the node that has served the ports most recently, or else one that clients can
reach. A node that already has a pod of the same revision gets no preference, so replicas still spread. This is only a
score: if the node is lost or full, the pod runs elsewhere.
"""

from __future__ import annotations

import numpy as np

from steersman.types import Service
from steersman_common.foreign.values import ENABLE_LB
from steersman_common.network.publishedports import is_published_ports, recent_nodes
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_control.scheduler.nodes import Mask, NodeTable, Scores
from steersman_control.scheduler.plugin import MAX_NODE_SCORE, Score
from steersman_control.scheduler.pod import PodInfo

WEIGHT = 100.0  # outweighs all other scores together


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores | float:
    service = _published_ports(pod, nodes)
    if service is None or (siblings := nodes.siblings.of(pod)) is None:
        return 0.0
    candidates = among & _serves_load_balancers(nodes) & (nodes.active(siblings) == 0)
    for name in recent_nodes(service):
        row = nodes.rows.get(name)
        if row is not None and candidates[row]:
            return MAX_NODE_SCORE * (np.arange(nodes.size) == row)
    public = candidates & nodes.has_public_address
    return MAX_NODE_SCORE * (public if public.any() else candidates)


def _published_ports(pod: PodInfo, nodes: NodeTable) -> Service | None:
    """Return the Service of a pod's published ports, if they answer only on its own node."""
    if COMPOSE_PROJECT not in pod.labels:
        return None
    for service in nodes.siblings.services(pod):
        # A release gives the Service its policy after it has replaced the pods. Only a lab names an address.
        is_on_machines = is_published_ports(service) and not service.spec.load_balancer_ip
        if is_on_machines and service.spec.selector.items() <= pod.labels.items():
            return service
    return None


def _serves_load_balancers(nodes: NodeTable) -> Mask:
    mask: Mask = nodes.codes(EXCLUDED)[0] < 0
    if nodes.codes(ENABLE_LB)[1]:  # once any node has the label, the others do not serve
        mask &= nodes.having(ENABLE_LB, ["true"])
    return mask


SCORE = Score("PublishedPorts", rate, weight=WEIGHT)
