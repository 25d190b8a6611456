"""Pods that mount a host path at /data."""

from __future__ import annotations

from pathlib import Path
from typing import Any

from steersman.document import Document
from steersman.types import Pod
from tests.e2e.raised import Lab, pod


def host_path(path: Path | str, kind: str = "") -> Document:
    return {"hostPath": {"path": str(path), "type": kind}}


def mounting(source: Document, **mount: Any) -> Document:
    """Return the arguments for `pod` that mount a volume."""
    return {
        "container": {"volumeMounts": [{"name": "data", "mountPath": "/data", **mount}]},
        "volumes": [{"name": "data", **source}],
    }


def run(lab: Lab, namespace: str, source: Document, script: str, *, node: str = "node-1", **mount: Any) -> list[str]:
    """Run a script in a new pod, and return its output."""
    document = pod("script", script, node=node, restartPolicy="Never", **mounting(source, **mount))
    document["metadata"] = {"generateName": "script-", "namespace": namespace}
    name = lab.client.create(document)["metadata"]["name"]
    finished = lab.wait(Pod, name, lambda pod: pod.finished, namespace)
    output = lab.log(namespace, name)
    assert finished.status.phase == "Succeeded", output
    lab.client.delete(Pod, name, namespace)
    return output


def hand_made(lab: Lab, namespace: str, name: str, source: Document) -> Document:
    """Create a volume on node-1 with its claim, and return the claim as a pod's source."""
    modes, size = ["ReadWriteOnce"], {"storage": "1Mi"}
    term = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": ["node-1"]}]}
    volume = {"accessModes": modes, "capacity": size, "nodeAffinity": {"required": {"nodeSelectorTerms": [term]}}}
    claim = {"accessModes": modes, "resources": {"requests": size}, "storageClassName": "", "volumeName": name}
    lab.apply(
        {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": volume | source},
        {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": claim},
        namespace=namespace,
    )
    return {"persistentVolumeClaim": {"claimName": name}}


def files(directory: Path) -> dict[str, str]:
    """Return all that is below a directory of the machine, with the text of each file."""
    return {
        str(path.relative_to(directory)): path.read_text() if path.is_file() else "" for path in directory.rglob("*")
    }
