"""The arithmetic of a Deployment: names, revisions, surge, proportions. Pure functions on numbers and ReplicaSets.

Source of the rules: k8s.io/kubernetes/pkg/controller/deployment/util. One rule is stricter here: `available` caps a
ReplicaSet's available pods at its desired replicas. A ReplicaSet that was just scaled down still reports the pods that it
is about to delete, and counting them would violate maxUnavailable.
"""

from __future__ import annotations

import hashlib
import math
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import msgspec

from steersman.types.apps import RollingUpdateDeployment
from steersman_common.changes import LAST_APPLIED
from steersman_common.wellknown import DEPLOYMENT_REVISION, POD_TEMPLATE_HASH
from steersman_control.views.kinds import Deployment, ReplicaSet

REVISION_HISTORY = "deployment.kubernetes.io/revision-history"
DESIRED = "deployment.kubernetes.io/desired-replicas"
MAXIMUM = "deployment.kubernetes.io/max-replicas"
NOT_COPIED = frozenset(
    (
        LAST_APPLIED,
        "deprecated.deployment.rollback.to",
        DEPLOYMENT_REVISION,
        REVISION_HISTORY,
        DESIRED,
        MAXIMUM,
    )
)
HASH_LENGTH = 10  # 10^10 values make collisions very rare, and collisionCount resolves them
HASH_ALPHABET = "456789bcdf"  # the ten digits in Kubernetes' safe encoding, which cannot spell words
NAME_MAX = 253
HISTORY_MAX = 2000  # characters of the annotation REVISION_HISTORY


def template_document(raw: msgspec.Raw) -> dict[str, Any]:
    """Decode a template without its hash label, so that a ReplicaSet's and a Deployment's can be compared."""
    document: dict[str, Any] = msgspec.json.decode(raw)
    meta = document.get("metadata")
    if meta and POD_TEMPLATE_HASH in (meta.get("labels") or {}):
        labels = {key: value for key, value in meta["labels"].items() if key != POD_TEMPLATE_HASH}
        document["metadata"] = {**meta, "labels": labels}
    return document


def template_hash(raw: msgspec.Raw, collisions: int = 0) -> str:
    """Hash a template, independently of the order of its fields.

    `collisions` salts the hash, which gives another name if the first is taken.
    """
    canonical = msgspec.json.encode(template_document(raw), order="sorted")
    digest = hashlib.blake2b(canonical, digest_size=8, salt=collisions.to_bytes(4, "little")).digest()
    number, name = int.from_bytes(digest, "big"), ""
    for _ in range(HASH_LENGTH):
        number, digit = divmod(number, len(HASH_ALPHABET))
        name += HASH_ALPHABET[digit]
    return name


def child_name(deployment: Deployment) -> tuple[str, str]:
    """Return the ReplicaSet name and the hash for the current template."""
    digest = template_hash(deployment.spec.template, deployment.status.collision_count or 0)
    return f"{deployment.name[: NAME_MAX - HASH_LENGTH - 1]}-{digest}", digest


def newest(deployment: Deployment, sets: Iterable[ReplicaSet]) -> ReplicaSet | None:
    """Return the ReplicaSet that has the Deployment's current template. If there are several, return the oldest."""
    desired = template_document(deployment.spec.template)
    matching = [rs for rs in sets if template_document(rs.spec.template) == desired]
    return min(matching, key=_age, default=None)


def _age(rs: ReplicaSet) -> tuple[str, str]:
    return rs.metadata.creation_timestamp, rs.name


def oldest_first(sets: Iterable[ReplicaSet]) -> list[ReplicaSet]:
    return sorted(sets, key=_age)


def revision(annotations: Mapping[str, str]) -> int:
    """The revision in an object's annotations; 0 when there is none or it is not a number."""
    try:
        return int(annotations.get(DEPLOYMENT_REVISION, "0"))
    except ValueError:
        return 0


def with_revision(history: str, number: int) -> str:
    """Append a revision to a REVISION_HISTORY annotation, and drop the oldest entries that no longer fit."""
    history = f"{history},{number}".removeprefix(",")
    return history if len(history) <= HISTORY_MAX else history[-HISTORY_MAX - 1 :].partition(",")[2]


def annotated(rs: ReplicaSet, key: str) -> int | None:
    """Return a ReplicaSet's integer annotation, or None if it is missing or invalid."""
    try:
        return int(rs.metadata.annotations[key])
    except (KeyError, ValueError):
        return None


def scaled(value: int | str, total: int, *, up: bool) -> int:
    """A number, or a percentage of `total` rounded up or down."""
    if isinstance(value, int):
        return value
    exact = int(value.rstrip("%")) * total / 100
    return math.ceil(exact) if up else math.floor(exact)


def limits(deployment: Deployment) -> tuple[int, int]:
    """Return maxSurge and maxUnavailable in pods. If both round to 0, allow one unavailable pod, to make progress."""
    if deployment.spec.strategy.type != "RollingUpdate":
        return 0, 0
    rolling = deployment.spec.strategy.rolling_update or RollingUpdateDeployment()
    surge = scaled(rolling.max_surge, deployment.spec.replicas, up=True)
    unavailable = scaled(rolling.max_unavailable, deployment.spec.replicas, up=False)
    if surge == 0 and unavailable == 0:
        unavailable = 1
    return surge, min(unavailable, deployment.spec.replicas)


def maximum(deployment: Deployment) -> int:
    """Return the maximum number of pods during a rollout."""
    return deployment.spec.replicas + limits(deployment)[0]


def available(rs: ReplicaSet, replicas: int | None = None) -> int:
    """Return the available pods that remain at a size of `replicas`, which defaults to spec.replicas."""
    return min(rs.status.available_replicas, rs.spec.replicas if replicas is None else replicas)


def new_replicas(deployment: Deployment, new: int, total: int) -> int:
    """Return the next size of the new ReplicaSet, given its size `new` and the `total` of all ReplicaSets."""
    desired = deployment.spec.replicas
    if deployment.spec.strategy.type != "RollingUpdate" or new >= desired:
        return desired
    headroom = desired + limits(deployment)[0] - total
    return new + max(min(headroom, desired - new), 0)


def proportions(deployment: Deployment, sets: Sequence[ReplicaSet]) -> dict[str, int]:
    """Return each ReplicaSet's new size, by name, after `replicas` changed during a rollout.

    The change is spread in proportion to the sizes. The rounding remainder goes to the largest ReplicaSet.
    """
    total = sum(rs.spec.replicas for rs in sets)
    change = (maximum(deployment) if deployment.spec.replicas else 0) - total
    if change > 0:  # larger first, then newer first
        newest_first = sorted(sets, key=_age, reverse=True)
        ordered = sorted(newest_first, key=lambda rs: -rs.spec.replicas)
    else:  # larger first, then older first
        ordered = sorted(oldest_first(sets), key=lambda rs: -rs.spec.replicas)
    sizes = {rs.name: rs.spec.replicas for rs in ordered}
    added = 0
    for rs in ordered:
        if change == 0:
            break
        share = max(_share(deployment, rs, change, added), -rs.spec.replicas)
        sizes[rs.name] += share
        added += share
    for rs in ordered:
        share = max(change - added, -sizes[rs.name])
        sizes[rs.name] += share
        added += share
    return sizes


def _share(deployment: Deployment, rs: ReplicaSet, change: int, added: int) -> int:
    """Return a ReplicaSet's share of the change, limited to the amount that is not distributed yet."""
    if rs.spec.replicas == 0:
        return 0
    if deployment.spec.replicas == 0:
        fraction = -rs.spec.replicas
    else:
        before = annotated(rs, MAXIMUM) or deployment.status.replicas or rs.spec.replicas
        fraction = math.floor(rs.spec.replicas * maximum(deployment) / before + 0.5) - rs.spec.replicas
    remaining = change - added
    return min(fraction, remaining) if change > 0 else max(fraction, remaining)
