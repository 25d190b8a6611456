"""The upgrade check of pods whose health is judged differently."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from installer.upgradecheck.state import Affected, Cluster, label
from installer.upgradecheck.workloads import KINDS
from steersman.types import KubeObject, Pod
from steersman_common.annotations import EXPECTED_UNREADY

# With these words in its readiness probe, 0.7.0 takes an unready pod for a standby.
ROLE: Final = re.compile(r"\b(?:standby|leader|lease|lock|passive|follower|secondary|primary|sealed)", re.IGNORECASE)


def standby_pods(cluster: Cluster) -> Iterator[Affected]:
    """Find the workloads of the pods that 0.7.0 calls fine although they are not ready, and that lack the annotation."""
    owners = {}
    for kind in KINDS:
        for document in cluster.all(kind.partition(".")[0]):
            owners[document["metadata"]["uid"]] = document["kind"], KubeObject.from_dict(document)
    for pod in filter(_was_excused, cluster.views("pods", Pod)):
        chain: list[tuple[str, KubeObject]] = [(pod.KIND, pod)]
        for _ in range(2):  # as in Pod, ReplicaSet, Deployment
            controller = chain[-1][1].metadata.controller
            if controller is not None and controller.uid in owners:
                chain.append(owners[controller.uid])
        if all(obj.metadata.annotations.get(EXPECTED_UNREADY) != "true" for _, obj in chain):
            yield Affected(label(*chain[-1]))


def _was_excused(pod: Pod) -> bool:
    if pod.ready or pod.finished or pod.deleting:
        return False
    if not pod.spec.node_name and pod.spec.priority < 0:
        return True
    for status in pod.status.container_statuses:
        run = status.state.terminated or status.last_state.terminated
        if pod.spec.restart_policy == "Always" and status.restart_count and run is not None and not run.exit_code:
            return True  # a worker that relies on being restarted
    probes = (container.readiness_probe for container in pod.spec.containers)
    return any(ROLE.search(str(probe.to_dict())) for probe in probes if probe is not None)
