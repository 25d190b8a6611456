"""Finds the stored objects that this release's stricter validation would refuse as new objects.

Such an object keeps working (`control.api.writes.restorations`), but its manifest can no longer create it. Every kind
is examined, so the objects are validated page by page and are not kept.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from control.registry import REGISTRY, Resource
from control.registry.custom.kinds import kinds_of
from control.registry.strategy import stricter_violations
from installer.upgradecheck.state import Affected, Cluster, label, pages
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import KubeObject

BUILT_IN_OWNERS: Final = ("v1", "apps/v1", "batch/v1")  # their controllers may keep creating such objects
MESSAGE_LIMIT: Final = 300  # characters; an error may quote a whole expression


async def scan(client: AsyncClient, cluster: Cluster) -> None:
    """Validate all objects, and record the results in `cluster.refused`."""
    for resource in _resources(cluster):
        affected: list[Affected] = []
        try:
            async for page in pages(client, f"{resource.api_version}/{resource.kind}"):
                for document in page:
                    affected += _affected(resource, document)
        except ApiError as error:
            cluster.refused[resource.qualified] = error.message
        else:
            cluster.refused[resource.qualified] = affected


def refused_objects(cluster: Cluster) -> Iterator[Affected]:
    """Report what `scan` has found."""
    for kind, affected in cluster.refused.items():
        if isinstance(affected, str):
            cluster.gaps.add(f"cannot list {kind}: {affected}")
        else:
            yield from affected


def _resources(cluster: Cluster) -> Iterator[Resource]:
    """Yield one version of each stored kind. Events are left out, because nobody creates them again."""
    for resource in REGISTRY.by_prefix.values():
        if resource.kind != "Event" and "list" in resource.verbs:
            yield resource
    for definition in cluster.all("customresourcedefinitions"):
        yield from kinds_of(definition)[:1]


def _affected(resource: Resource, document: Document) -> Iterator[Affected]:
    obj = KubeObject.from_dict(document)
    owner = obj.metadata.controller
    if owner is not None and owner.api_version in BUILT_IN_OWNERS:
        return  # the owner's template is reported instead
    # An operator could not replace such a pod.
    breaks = owner is not None and resource.qualified == "pods"
    for cause in stricter_violations(resource, document):
        message = " ".join(cause.message.split())[:MESSAGE_LIMIT]
        yield Affected(f"{label(resource.kind, obj)}: {cause.field}: {message}", breaks)
