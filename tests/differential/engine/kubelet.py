"""Plays the kubelet on nodes that do not exist.

A container whose image starts with `bad` never starts. A pod with the annotation `hold` never finishes terminating.
"""

from __future__ import annotations

import json
import re
import time
import zlib

from tests.differential.engine.client import STRATEGIC_PATCH, Cluster
from tests.differential.engine.documents import Json

SIGTERM_EXIT_CODE = 143
_WAITING_REASONS = {"pending": "ErrImagePull", "crashed": "CrashLoopBackOff"}


def image_of(item: Json) -> str:
    """Return the first image of a pod, a workload or a ControllerRevision."""
    match = re.search(r'"image": "([^"]*)"', json.dumps(item.get("spec") or item.get("data")))
    return match[1] if match else ""


def is_ready(pod: Json) -> bool:
    conditions = pod["status"].get("conditions", ())
    return any(condition["type"] == "Ready" and condition["status"] == "True" for condition in conditions)


def stable_name(resource: str, item: Json) -> str:
    """Return a name without hashes and random suffixes, which is therefore the same in both clusters."""
    metadata = item["metadata"]
    labels = metadata.get("labels", {})
    if resource == "controllerrevisions" or "pod-template-hash" in labels:
        return image_of(item)
    if "generateName" not in metadata or "statefulset.kubernetes.io/pod-name" in labels:
        return metadata["name"]
    if "pod-template-generation" in labels:  # a DaemonSet's pod
        return metadata["generateName"] + item["spec"].get("nodeName", "")
    return metadata["generateName"]


def sync_pods(cluster: Cluster, pods: list[Json]) -> None:
    """Start the new pods, and finish those that are being deleted."""
    for pod in pods:
        metadata = pod["metadata"]
        if not pod["spec"].get("nodeName"):
            continue
        if "deletionTimestamp" not in metadata:
            if "startTime" not in pod["status"]:
                _report(cluster, pod, "pending" if _never_starts(pod) else "ready")
        elif "hold" not in metadata.get("annotations", {}) and metadata.get("deletionGracePeriodSeconds"):
            if _is_active(pod):
                _report(cluster, pod, "exited", SIGTERM_EXIT_CODE)
            cluster.request("DELETE", _path(pod), {"gracePeriodSeconds": 0, "preconditions": {"uid": metadata["uid"]}})


def change_pods(cluster: Cluster, namespace: str, to: str, first: int = 0, code: int = 0, count: int = 1) -> None:
    """Change `count` active pods, from number `first` in an order that is the same in both clusters.

    `to` is a state that `_report` takes, or deleted, relabelled, held (deleted, but it keeps terminating) or released.
    """
    pods = []
    for pod in cluster.items(f"/api/v1/namespaces/{namespace}/pods"):
        is_terminating = "deletionTimestamp" in pod["metadata"]
        if _is_active(pod) and pod["spec"].get("nodeName") and is_terminating == (to == "released"):
            pods.append(pod)
    pods.sort(key=_order)
    for offset in range(min(count, len(pods))):
        pod = pods[(first + offset) % len(pods)]
        match to:
            case "held":
                cluster.merge(_path(pod), {"metadata": {"annotations": {"hold": ""}}})
                cluster.request("DELETE", _path(pod))
            case "released":
                cluster.merge(_path(pod), {"metadata": {"annotations": {"hold": None}}})
            case "deleted":
                cluster.request("DELETE", _path(pod))
            case "relabelled":
                cluster.merge(_path(pod), {"metadata": {"labels": {"app": "other"}}})
            case _ if not _never_starts(pod):
                _report(cluster, pod, to, code)


def _order(pod: Json) -> tuple[str, str, bool, str]:
    return stable_name("pods", pod), image_of(pod), is_ready(pod), pod["metadata"].get("labels", {}).get("app", "")


def _path(pod: Json) -> str:
    return f"/api/v1/namespaces/{pod['metadata']['namespace']}/pods/{pod['metadata']['name']}"


def _is_active(pod: Json) -> bool:
    return pod["status"]["phase"] in ("Pending", "Running")


def _never_starts(pod: Json) -> bool:
    return image_of(pod).startswith("bad")


def _pod_ip(pod: Json) -> str:
    number = zlib.crc32(pod["metadata"]["name"].encode())
    return f"10.244.{number >> 8 & 255}.{number % 250 + 2}"


def _report(cluster: Cluster, pod: Json, state: str, exit_code: int = 0) -> None:
    """Write a pod's status. The state is pending, ready, unready, crashed, exited or disrupted."""
    now = time.strftime("%FT%TZ", time.gmtime())
    restarts = sum(container["restartCount"] for container in pod["status"].get("containerStatuses", ()))
    container: Json = {
        "name": "c",
        "image": image_of(pod),
        "imageID": "",
        "ready": state == "ready",
        "restartCount": restarts + (state == "crashed"),
        "resources": {},  # without this field, Kubernetes refuses to resize the pod
    }
    phase = "Pending" if state == "pending" else "Running"
    if state in ("exited", "disrupted"):
        phase = "Failed" if exit_code else "Succeeded"
        container["state"] = {"terminated": {"exitCode": exit_code, "startedAt": now, "finishedAt": now}}
    elif state in _WAITING_REASONS:
        container["state"] = {"waiting": {"reason": _WAITING_REASONS[state]}}
    else:
        container["state"] = {"running": {"startedAt": now}}
    conditions = {"Ready": state == "ready", "ContainersReady": state == "ready"}
    if state == "disrupted":
        conditions["DisruptionTarget"] = True
    status = {
        "phase": phase,
        "startTime": pod["status"].get("startTime", now),
        "podIP": _pod_ip(pod),
        "podIPs": [{"ip": _pod_ip(pod)}],
        "containerStatuses": [container],
        "conditions": [
            {"type": name, "status": str(holds), "lastTransitionTime": now} for name, holds in conditions.items()
        ],
    }
    patch = {"metadata": {"uid": pod["metadata"]["uid"]}, "status": status}
    cluster.request("PATCH", f"{_path(pod)}/status", patch, content_type=STRATEGIC_PATCH)
