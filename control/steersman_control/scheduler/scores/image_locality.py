"""ImageLocality: prefers nodes that already have the pod's images, by their size.

An image counts in proportion to the share of nodes that have it, so that the first node to pull an image does not attract
all its pods. As in Kubernetes, the pod must name the image as the node does, with its registry.
"""

from __future__ import annotations

import numpy as np

from steersman_control.scheduler.nodes import Mask, NodeTable, Scores
from steersman_control.scheduler.plugin import MAX_NODE_SCORE, Score
from steersman_control.scheduler.pod import PodInfo

MIN_BYTES = 23 * 2**20  # less than this scores 0
MAX_BYTES_PER_IMAGE = 1000 * 2**20  # this much for each of the pod's images scores MAX_NODE_SCORE


def rate(pod: PodInfo, nodes: NodeTable, among: Mask) -> Scores | float:  # noqa: ARG001 - required by Score
    present = [sizes for name in pod.images if (sizes := nodes.images.sizes(_with_tag(name), nodes.size)) is not None]
    if not present:
        return 0.0
    total = np.zeros(nodes.size, np.float64)
    for sizes in present:
        total += sizes * (np.count_nonzero(sizes) / nodes.count)
    share = (total - MIN_BYTES) / (MAX_BYTES_PER_IMAGE * len(pod.images) - MIN_BYTES)
    return MAX_NODE_SCORE * np.minimum(np.maximum(share, 0.0), 1.0)


def _with_tag(name: str) -> str:
    return name if ":" in name.rpartition("/")[2] else f"{name}:latest"


SCORE = Score("ImageLocality", rate, weight=1.0)
