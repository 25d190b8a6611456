"""The upgrade checks of volumes, disks and Compose services that hold data."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from installer.upgradecheck.state import Affected, Cluster, label
from installer.upgradecheck.workloads import workloads
from steersman.types import KubeObject
from steersman_cli.compose.convert import PROJECT
from steersman_common.volumes.builder import mismatch

KINDS: Final = ("persistentvolumes", "storageclasses.storage.k8s.io")


def unshared_volumes(cluster: Cluster) -> Iterator[Affected]:
    """Find the clones and restored volumes of a shared class that only one node can use."""
    classes = {document["metadata"]["name"]: document for document in cluster.all("storageclasses")}
    for volume in cluster.all("persistentvolumes"):
        if not mismatch(volume, classes.get(volume["spec"].get("storageClassName"))):
            continue
        if claim := volume["spec"].get("claimRef"):
            yield Affected(f"pvc/{claim['name']} -n {claim['namespace']}")
        else:
            yield Affected(label("pv", KubeObject.from_dict(volume)))


def compose_volumes(cluster: Cluster) -> Iterator[Affected]:
    """Find the workloads of `steer compose`. Only their nodes know whether an image has a VOLUME."""
    for name, pod, _ in workloads(cluster):
        if PROJECT in pod.metadata.labels:
            yield Affected(name)
