"""Finds the changes to an object and its dependencies since a revision, and the change that probably broke it."""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, Final

import msgspec

from control.insight.why.explanation import Explanation, Grade, several
from control.insight.why.story import finding, is_person, writer
from control.insight.why.view import View
from control.registry import Resource
from steersman.answers import Finding
from steersman.references import claim_names, config_map_names, secret_names
from steersman.selectors import from_labels
from steersman.types import Pod

Document = dict[str, Any]
Place = tuple[Resource, str, str]  # kind, namespace, name
# Rules of a namespace that may concern everything in it.
NAMESPACE_POLICY_KINDS: Final = ("NetworkPolicy", "ResourceQuota", "LimitRange")
MAX_CHANGES: Final = 20  # changes; more would be a list to search, not an answer


def examine(view: View, resource: Resource, document: Document, revision: int) -> Explanation:
    """What changed after a revision, the newest first."""
    metadata = document["metadata"]
    found: list[tuple[Finding, str]] = []
    for place in dict.fromkeys(related(view, resource, document, revision)):
        writes = view.writes(*place)
        for number, write in enumerate(writes):
            if write.kv.mod_revision <= revision:
                break
            change = finding(*place, writes, number)
            if change is not None and (is_person(write.cause.actor) or "autoscaler" in write.cause.actor):
                found.append((change, write.cause.actor))
    found.sort(key=lambda one: -one[0].revision)
    changes = tuple(change for change, _ in found)
    broke = _broke(view, (resource, metadata.get("namespace", ""), metadata["name"]))
    suspect = _suspect(changes, broke[0]) if broke is not None else None
    if suspect is not None and broke is not None:
        return Explanation(
            grade=Grade.WRONG,
            state=f"has been unhealthy for {view.age(broke[1])}",
            cause=f"{'shortly before' if suspect.revision < broke[0] else 'at that time'}, {suspect.text}",
            remedy=f"revert that change: steer undo {suspect.revision}",
            findings=changes[:MAX_CHANGES],
        )
    if changes:
        state = f"and its dependencies had {several(len(changes), 'change')}, the last by {writer(found[0][1])}"
        return Explanation(grade=Grade.PAST, state=state, findings=changes[:MAX_CHANGES])
    state = "has not changed, and neither have its dependencies or the policies of its namespace"
    return Explanation(grade=Grade.PAST, state=state)


def _suspect(changes: Sequence[Finding], broke: int) -> Finding | None:
    """The last change before something broke, else the first one after; scaling does not count as breaking pods."""
    serious = [one for one in changes if not one.text.partition(": ")[2].startswith("spec.replicas")]
    return next((one for one in serious if one.revision < broke), serious[-1] if serious else None)


def related(view: View, resource: Resource, document: Document, revision: int) -> Iterator[Place]:
    """An object, and what it depends on."""
    metadata = document["metadata"]
    namespace = metadata.get("namespace", "")
    yield resource, namespace, metadata["name"]
    for owner in metadata.get("ownerReferences") or ():
        above = view.resource(f"{owner['apiVersion']}/{owner['kind']}")
        found = view.get(f"{owner['apiVersion']}/{owner['kind']}", namespace, owner["name"])
        if above is not None and found is not None:
            yield from related(view, above, found, revision)
    spec = document.get("spec") or {}
    for pod in _pods(resource, document):
        yield from _named(view, pod)
        if pod.spec.node_name and (node := view.resource("Node")) is not None:
            yield node, "", pod.spec.node_name
    if resource.kind == "Service" and spec.get("selector"):
        for one in view.list(Pod, namespace, from_labels(spec["selector"]))[:1]:
            kind = view.resource(Pod)
            assert kind is not None
            yield from related(view, kind, {"apiVersion": "v1", "kind": "Pod", **one.to_dict()}, revision)
    for kind_name in NAMESPACE_POLICY_KINDS if namespace else ():
        rule = view.resource(kind_name)
        if rule is not None:
            present, past = view.list(kind_name, namespace), view.at(revision).list(kind_name, namespace)
            yield from ((rule, namespace, found["metadata"]["name"]) for found in (*present, *past))


def _pods(resource: Resource, document: Document) -> Iterable[Pod]:
    """A pod, or what a template makes."""
    if resource.kind == "Pod":
        return (Pod.from_dict(document),)
    template = (document.get("spec") or {}).get("template")
    if not isinstance(template, dict) or "spec" not in template:
        return ()
    metadata = {"namespace": document["metadata"].get("namespace", ""), "name": document["metadata"]["name"]}
    return (Pod.from_dict({**template, "metadata": metadata}),)


def _named(view: View, pod: Pod) -> Iterator[Place]:
    """What a pod names in its namespace."""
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


def _broke(view: View, place: Place) -> tuple[int, dt.datetime] | None:
    """The write after which an object stopped working; None: it works, or never did."""
    newer: tuple[int, dt.datetime] | None = None
    for write in view.writes(*place):
        works = _works(msgspec.json.decode(write.kv.value)) if write.kv.value and not write.deleted else None
        if works is None:
            continue
        if works:
            return newer
        newer = write.kv.mod_revision, write.time
    return None


def _works(document: Document) -> bool | None:
    """Whether an object says that it does what it is for; None: its kind does not say."""
    status, spec = document.get("status") or {}, document.get("spec") or {}
    if "readyReplicas" in status or "replicas" in spec:
        return bool(status.get("readyReplicas", 0) >= spec.get("replicas", 1))
    for one in status.get("conditions") or ():
        if one.get("type") in ("Ready", "Available"):
            return bool(one.get("status") == "True")
    return None
