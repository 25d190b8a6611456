"""Takes snapshots of what the controllers have decided, without hashes, random names and times."""

from __future__ import annotations

import json
import re

from tests.differential.engine.client import Cluster
from tests.differential.engine.documents import Json
from tests.differential.engine.kubelet import image_of, is_ready, stable_name, sync_pods

_INCOMPARABLE_FIELDS = {
    "uid",
    "resourceVersion",
    "managedFields",
    "message",
    "namespace",
    "controller-uid",
    "batch.kubernetes.io/controller-uid",
}
_POD_FIELDS_SET_BY_CONTROLLERS = (
    "hostname",
    "subdomain",
    "affinity",
    "tolerations",
    "priority",
    "activeDeadlineSeconds",
)


def take(cluster: Cluster, paths: list[str]) -> Json:
    """Return the objects of some collections by resource and stable name, and let the kubelet handle the pods.

    A path may end with `?` and a label selector.
    """
    collections = {}
    for path in paths:
        path, _, selector = path.partition("?")
        collections[path.rsplit("/", 1)[1]] = cluster.items(path, labelSelector=selector, resourceVersion="0")
    sync_pods(cluster, collections.get("pods", []))
    images = _images_by_hash(collections)
    snapshot = {}
    for resource, items in collections.items():
        groups: dict[str, list[Json]] = {}
        for item in items:
            name = _group_name(resource, item)
            text = json.dumps(_summary(resource, item))
            for template_hash, image in images.items():
                text = text.replace(template_hash, f"<{image}>")
            groups.setdefault(name, []).append(json.loads(text))
        snapshot[resource] = {name: _normalize(group) for name, group in groups.items()}
    for pods in snapshot.get("pods", {}).values():
        pods.sort(key=lambda pod: pod["state"])
    return snapshot


def _group_name(resource: str, item: Json) -> str:
    if resource == "endpointslices":
        return json.dumps(_normalize(item.get("ports")), sort_keys=True)
    return stable_name(resource, item)


def _images_by_hash(collections: dict[str, list[Json]]) -> dict[str, str]:
    """The clusters hash templates differently. Templates differ only in their image, which can stand for the hash."""
    images = {}
    for revision in collections.get("controllerrevisions", ()):
        images[revision["metadata"]["name"].rsplit("-", 1)[1]] = image_of(revision)
    for item in (*collections.get("replicasets", ()), *collections.get("pods", ())):
        for key in ("pod-template-hash", "controller-revision-hash"):
            if label := item["metadata"].get("labels", {}).get(key):
                images.setdefault(label.rsplit("-", 1)[-1], image_of(item))
    return images


def _summary(resource: str, item: Json) -> Json:
    metadata = item["metadata"]
    for owner in metadata.get("ownerReferences", ()):
        del owner["name"]
    if stable_name(resource, item) != metadata["name"]:
        del metadata["name"]
    if resource == "controllerrevisions":
        return {"metadata": metadata, "revision": item["revision"]}
    if resource == "pods":
        return _pod_summary(item)
    if status := item.get("status"):
        status["conditions"] = _conditions(status)
    if resource not in ("persistentvolumeclaims", "persistentvolumes"):
        item["spec"] = {"replicas": item.get("spec", {}).get("replicas")}
    return item


def _pod_summary(pod: Json) -> Json:
    spec, is_terminating = pod["spec"], "deletionTimestamp" in pod["metadata"]
    claims = [volume.get("persistentVolumeClaim") for volume in spec.get("volumes", ())]
    return {
        "state": f"{image_of(pod)} {pod['status']['phase']} ready={is_ready(pod)} terminating={is_terminating}",
        "metadata": pod["metadata"],
        "spec": {key: spec.get(key) for key in _POD_FIELDS_SET_BY_CONTROLLERS},
        "env": spec["containers"][0].get("env"),
        "claims": [claim["claimName"] for claim in claims if claim],
        "conditions": _conditions(pod["status"]),
    }


def _conditions(status: Json) -> dict[str, str]:
    return {
        condition["type"]: f"{condition['status']} {condition.get('reason', '')}".strip()
        for condition in status.get("conditions") or ()
    }


def _normalize(value: Json) -> Json:
    """Drop empty values, sort lists and replace times."""
    if isinstance(value, dict):
        fields = {key: _normalize(child) for key, child in value.items() if key not in _INCOMPARABLE_FIELDS}
        return {key: child for key, child in fields.items() if child not in (None, [], {})}
    if isinstance(value, list):
        return sorted(map(_normalize, value), key=lambda item: json.dumps(item, sort_keys=True))
    if isinstance(value, str) and re.match(r"\d{4}-\d\d-\d\dT", value):
        return "<time>"
    return value
