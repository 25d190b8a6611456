"""Finds the claims that pods use together. Such claims must be on one node, and have data from the same moment.

The pods of a stopped application do not exist, so the templates of workloads count too.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

from steersman.client import AsyncClient
from steersman.document import Document
from steersman_common.notfound import ignoring

CLAIM_USERS: Final = (
    "v1/Pod",
    "apps/v1/StatefulSet",
    "apps/v1/Deployment",
    "batch/v1/CronJob",
    "batch/v1/Job",
)


async def used_together(client: AsyncClient, namespace: str, claim: str, claims: Iterable[str]) -> set[str]:
    """Return a claim and those of `claims` that share a pod with it, also through other claims. Raises ApiError."""
    names = set(claims)
    links: list[set[str]] = []
    for kind in CLAIM_USERS:
        with ignoring("Forbidden"):  # the caller names the remaining copies in any case
            for user in (await client.list(kind, namespace)).items:
                links += _claims_by_pod(user, names)
    group = {claim}
    while additions := [link for link in links if link & group and not link <= group]:
        group = group.union(*additions)
    return group & names


def _claims_by_pod(user: Document, claims: set[str]) -> Iterator[set[str]]:
    """Yield the claims of each pod that a workload has or would create. A finished pod or Job needs none."""
    status = user.get("status", {})
    if status.get("phase") in ("Succeeded", "Failed") or status.get("completionTime"):
        return
    spec = user["spec"]
    template = spec.get("jobTemplate", user)["spec"].get("template", user)
    prefixes = {claim["metadata"]["name"] for claim in spec.get("volumeClaimTemplates", ())}
    common = {
        volume["persistentVolumeClaim"]["claimName"]
        for volume in template["spec"].get("volumes", ())
        if "persistentVolumeClaim" in volume and volume["name"] not in prefixes
    }
    yield common
    by_ordinal: dict[str, set[str]] = {}
    for prefix in prefixes:
        pattern = re.compile(re.escape(f"{prefix}-{user['metadata']['name']}-") + r"(\d+)")
        for claim in claims:
            if match := pattern.fullmatch(claim):
                by_ordinal.setdefault(match[1], set()).add(claim)
    for own in by_ordinal.values():
        yield common | own
