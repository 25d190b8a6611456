"""Finds the stored objects that this release's stricter validation would refuse as new objects.

Such an object keeps working (`control.api.writes.restorations`), but its manifest can no longer create it. Every kind
is examined, so the objects are validated page by page and are not kept.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from control.registry import REGISTRY, Resource
from control.registry.custom.kinds import kinds_of
from control.registry.strategy import stricter_violations
from installer.upgradecheck.state import Affected, Cluster, label, pages
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import KubeObject, Pod

BUILT_IN_OWNERS: Final = ("v1", "apps/v1", "batch/v1")  # their controllers may keep creating such objects
PAGE_SIZE: Final = 30  # objects; so many of the largest still fit into one response
MESSAGE_LIMIT: Final = 300  # characters; an error may quote a whole expression


async def scan(client: AsyncClient, cluster: Cluster) -> None:
    """Validate all objects, and record the results in `cluster.refused` and `cluster.unvalidated`."""
    for resource in REGISTRY.by_prefix.values():
        if resource.kind != "Event" and "list" in resource.verbs:  # nobody creates an Event again
            await _scan_kind(client, cluster, resource)
    for definition in cluster.all("customresourcedefinitions"):
        with _recording_failure(cluster, f"the objects of {definition['metadata']['name']}"):
            # The storage version can be listed while a conversion webhook is down.
            version = min(kinds_of(definition), key=lambda kind: kind.hub is not None, default=None)
            if version is not None:
                await _scan_kind(client, cluster, version)


def refused_objects(cluster: Cluster) -> Iterator[Affected]:
    """Report what `scan` has found."""
    cluster.gaps.update(cluster.unvalidated)
    yield from cluster.refused


async def _scan_kind(client: AsyncClient, cluster: Cluster, resource: Resource) -> None:
    with _recording_failure(cluster, f"all {resource.qualified}"):
        async for page in pages(client, f"{resource.api_version}/{resource.kind}", size=PAGE_SIZE):
            for document in page:
                with _recording_failure(cluster, label(resource.kind, KubeObject.from_dict(document))):
                    cluster.refused += _affected(resource, document)


@contextmanager
def _recording_failure(cluster: Cluster, subject: str) -> Iterator[None]:
    """Report a failure as an incomplete check. No stored object may make an upgrade impossible."""
    try:
        yield
    except Exception as error:
        cluster.unvalidated.append(f"cannot validate {subject}: {error}")


def _affected(resource: Resource, document: Document) -> Iterator[Affected]:
    obj = KubeObject.from_dict(document)
    owner = obj.metadata.controller
    if owner is not None and owner.api_version in BUILT_IN_OWNERS:
        return  # the owner's template is reported instead
    # An operator could not replace such a pod.
    is_running_pod = resource.qualified == "pods" and not obj.deleting and not Pod.from_dict(document).finished
    breaks = owner is not None and is_running_pod
    for cause in stricter_violations(resource, document):
        message = " ".join(cause.message.split())[:MESSAGE_LIMIT]
        yield Affected(f"{label(resource.kind, obj)}: {cause.field}: {message}", breaks)
