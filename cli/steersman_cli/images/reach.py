"""Finds the workloads that a new cluster-wide image does not reach, because their namespace has one of the same name."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import Final

from steersman.document import Document
from steersman.errors import ApiError
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_common.foreign.fields import pod_templates
from steersman_common.images import namespaces
from steersman_common.images.reference import ImageNameError, Reference, parse
from steersman_common.notfound import ignoring
from steersman_common.text.shell import shell_command
from steersman_common.text.terminal import printable

MAX_NAMED: Final = 10  # workloads in one warning
WORKLOADS: Final = {
    "Deployment": "apis/apps/v1",
    "StatefulSet": "apis/apps/v1",
    "DaemonSet": "apis/apps/v1",
    "ReplicaSet": "apis/apps/v1",
    "CronJob": "apis/batch/v1",
    "Job": "apis/batch/v1",
    "ReplicationController": "api/v1",
    "Pod": "api/v1",
}


def tags_of(workload: Document) -> list[Reference]:
    """Return the images that a pod or a workload names by tag alone."""
    tags = []
    for template in [workload] if workload["kind"] == "Pod" else pod_templates(workload):
        spec = template.get("spec") or {}
        for container in (*(spec.get("containers") or ()), *(spec.get("initContainers") or ())):
            with suppress(ImageNameError):
                tags.append(namespaces.parse_for_pod(container.get("image") or ""))
    return [tag for tag in dict.fromkeys(tags) if not tag.digest]


def warnings(registry: ClusterRegistry, names: Iterable[Reference]) -> list[str]:
    """Return a warning for each namespace that hides one of these stored images, as far as the user may see it."""
    try:
        with ignoring("Forbidden"):
            return [printable(f"Warning: {warning}") for warning in _hidden(registry, names)]
    except ApiError as error:  # the images are stored, so the command has not failed
        return [printable(f"Warning: cannot check whether a namespace's image hides this one: {error.message}")]
    return []


def _hidden(registry: ClusterRegistry, names: Iterable[Reference]) -> Iterator[str]:
    cluster_wide = [name for name in dict.fromkeys(names) if not namespaces.namespace_of(registry.stored_name(name))]
    if not cluster_wide:
        return
    images = [(namespaces.unqualified(parse(f"{image.name}:{image.tag}")), image) for image in registry.list()]
    for name in cluster_wide:
        namesakes = [image for plain_name, image in images if plain_name == name]
        digest = next((image.digest for image in namesakes if not image.namespace), "")
        for image in namesakes:
            if image.digest == digest:
                continue
            users = _users(registry, name, image.namespace)
            more = f" and {len(users) - MAX_NAMED} more" if len(users) > MAX_NAMED else ""
            unreached = f"{', '.join(users[:MAX_NAMED])}{more}" if users else "the pods"
            remove = shell_command("steer image remove {}", name.familiar, namespace=image.namespace)
            yield (
                f"this image will not reach {unreached} in namespace {image.namespace}, which has its own "
                f"{name.familiar}, pushed by {image.by} at {image.pushed}. Repeat the command with "
                f"`-n {image.namespace}`, or delete that image with `{remove}`"
            )


def _users(registry: ClusterRegistry, name: Reference, namespace: str) -> list[str]:
    """Return the workloads of a namespace that name an image, except those that another one of them controls."""
    users = []
    for kind, api in WORKLOADS.items():
        with ignoring("Forbidden"):
            for item in registry.objects(f"{api}/namespaces/{namespace}/{kind.lower()}s"):
                owners = item["metadata"].get("ownerReferences") or ()
                if name in tags_of(item | {"kind": kind}) and not any(owner["kind"] in WORKLOADS for owner in owners):
                    users.append(f"{kind.lower()}/{item['metadata']['name']}")
    return users
