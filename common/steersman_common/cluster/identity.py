"""A cluster's origin, and the error for an agent and a control plane that share a CA but belong to different clusters.

A cluster is identified by the UID of its namespace kube-system, which a restored or recovered control plane keeps.
"""

from __future__ import annotations

from typing import Final

from steersman.errors import ApiError

CREATED_BY_VERSION: Final = "steersman.io/created-by-version"  # an annotation of kube-system; older clusters lack it
FOREIGN_CLUSTER: Final = "ForeignCluster"  # never Unauthorized, which makes an agent stop its pods


def foreign_cluster(node: str, node_cluster_uid: str, member_cluster_uid: str) -> ApiError:
    return ApiError(
        FOREIGN_CLUSTER,
        f'node "{node}" belongs to a different cluster ({node_cluster_uid}) than this control plane '
        f"({member_cluster_uid}), so the node keeps its pods and volumes. A member was probably started with an empty "
        "data directory: stop it, and bring back its data or restore a backup. To move the node to the new cluster "
        "instead, which stops its pods, delete cluster-uid and identity.json in the agent's data directory, and restart "
        "the agent with a new join token",
        code=403,
    )
