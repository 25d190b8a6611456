"""Finds the changes to an object and its dependencies since a revision, and the change that probably broke it."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

import msgspec

from control.insight.why.explanation import Explanation, Grade, several
from control.insight.why.fixes import advise
from control.insight.why.story import finding, is_person, writer
from control.insight.why.view import View
from control.registry import Resource
from steersman.answers import Finding
from steersman.selectors import from_labels
from steersman.types import Pod
from steersman_common.references import claim_names, config_map_names, secret_names

Document = dict[str, Any]
ObjectKey = tuple[Resource, str, str]  # kind, namespace, name
# Policies that can affect every object in their namespace.
NAMESPACE_POLICY_KINDS: Final = ("NetworkPolicy", "ResourceQuota", "LimitRange")
MAX_CHANGES: Final = 20  # listed in an answer, which must stay readable


def examine(view: View, resource: Resource, document: Document, revision: int) -> Explanation:
    """List the changes after a revision, newest first, and name the one that probably broke the object."""
    metadata = document["metadata"]
    changes_with_actor: list[tuple[Finding, str]] = []
    for key in dict.fromkeys(related(view, resource, document, revision, set())):
        writes = view.writes(*key)
        for index, write in enumerate(writes):
            if write.kv.mod_revision <= revision:
                break
            change = finding(*key, writes, index)
            if change is not None and (is_person(write.cause.actor) or "autoscaler" in write.cause.actor):
                changes_with_actor.append((change, write.cause.actor))
    changes_with_actor.sort(key=lambda entry: -entry[0].revision)
    changes = tuple(change for change, _ in changes_with_actor)
    failure = _became_unhealthy(view, (resource, metadata.get("namespace", ""), metadata["name"]))
    suspect = _suspect(changes, failure[0]) if failure is not None else None
    if suspect is not None and failure is not None:
        return Explanation(
            grade=Grade.WRONG,
            state=f"has been unhealthy for {view.age(failure[1])}",
            cause=f"{'shortly before' if suspect.revision < failure[0] else 'at that time'}, {suspect.text}",
            remedy=advise("revert that change", "steer undo {}", suspect.revision),
            findings=changes[:MAX_CHANGES],
        )
    if changes:
        state = f"and its dependencies had {several(len(changes), 'change')}, the last by {writer(changes_with_actor[0][1])}"
        return Explanation(grade=Grade.PAST, state=state, findings=changes[:MAX_CHANGES])
    state = "has not changed, and neither have its dependencies or the policies of its namespace"
    return Explanation(grade=Grade.PAST, state=state)


def _suspect(changes: Sequence[Finding], failure_revision: int) -> Finding | None:
    """Return the last change before the failure, or else the first one after it. Scaling is ignored."""
    candidates = [change for change in changes if not change.text.partition(": ")[2].startswith("spec.replicas")]
    return next(
        (change for change in candidates if change.revision < failure_revision), candidates[-1] if candidates else None
    )


def related(
    view: View, resource: Resource, document: Document, revision: int, visited: set[ObjectKey]
) -> Iterator[ObjectKey]:
    """Yield the keys of an object, its owners, its dependencies and its namespace's policies."""
    metadata = document["metadata"]
    namespace = metadata.get("namespace", "")
    key = resource, namespace, metadata["name"]
    if key in visited:  # owner references can form a cycle
        return
    visited.add(key)
    yield key
    for owner in metadata.get("ownerReferences") or ():
        owner_resource = view.resource(f"{owner['apiVersion']}/{owner['kind']}")
        owner_document = view.get(f"{owner['apiVersion']}/{owner['kind']}", namespace, owner["name"])
        if owner_resource is not None and owner_document is not None:
            yield from related(view, owner_resource, owner_document, revision, visited)
    spec = document.get("spec") or {}
    for pod in _pods(resource, document):
        yield from _referenced_objects(view, pod)
        if pod.spec.node_name and (node := view.resource("Node")) is not None:
            yield node, "", pod.spec.node_name
    if resource.kind == "Service" and spec.get("selector"):
        for backend in view.list(Pod, namespace, from_labels(spec["selector"]))[:1]:
            kind = view.resource(Pod)
            assert kind is not None
            yield from related(view, kind, {"apiVersion": "v1", "kind": "Pod", **backend.to_dict()}, revision, visited)
    for kind_name in NAMESPACE_POLICY_KINDS if namespace else ():
        policy_resource = view.resource(kind_name)
        if policy_resource is not None:
            present, past = view.list(kind_name, namespace), view.at(revision).list(kind_name, namespace)
            yield from ((policy_resource, namespace, policy["metadata"]["name"]) for policy in (*present, *past))


def _pods(resource: Resource, document: Document) -> Iterable[Pod]:
    """Return the object itself if it is a pod, or a pod built from its template if it has one."""
    if resource.kind == "Pod":
        return (Pod.from_dict(document),)
    template = (document.get("spec") or {}).get("template")
    if not isinstance(template, dict) or "spec" not in template:
        return ()
    metadata = {"namespace": document["metadata"].get("namespace", ""), "name": document["metadata"]["name"]}
    return (Pod.from_dict({**template, "metadata": metadata}),)


def _referenced_objects(view: View, pod: Pod) -> Iterator[ObjectKey]:
    """Yield the ConfigMaps, Secrets, claims and service account that a pod refers to."""
    account = pod.spec.service_account_name
    for kind, names in (
        ("ConfigMap", config_map_names(pod)),
        ("Secret", secret_names(pod)),
        ("PersistentVolumeClaim", claim_names(pod)),
        ("ServiceAccount", {account} if account else set()),
    ):
        resource = view.resource(kind)
        for name in sorted(names) if resource is not None else ():
            assert resource is not None
            yield resource, pod.namespace, name


def _became_unhealthy(view: View, key: ObjectKey) -> tuple[int, dt.datetime] | None:
    """Return the revision and time at which an object became unhealthy. None if it is healthy, or never was."""
    first_unhealthy: tuple[int, dt.datetime] | None = None
    for write in view.writes(*key):
        healthy = _is_healthy(msgspec.json.decode(write.kv.value)) if write.kv.value and not write.deleted else None
        if healthy is None:
            continue
        if healthy:
            return first_unhealthy
        first_unhealthy = write.kv.mod_revision, write.time
    return None


def _is_healthy(document: Document) -> bool | None:
    """Return whether an object's status reports it as ready, or None if it reports no readiness."""
    status, spec = document.get("status") or {}, document.get("spec") or {}
    if "readyReplicas" in status or "replicas" in spec:
        return bool(status.get("readyReplicas", 0) >= spec.get("replicas", 1))
    for condition in status.get("conditions") or ():
        if condition.get("type") in ("Ready", "Available"):
            return bool(condition.get("status") == "True")
    return None
