"""Builds a forecast from the states before and after a simulation.

A deleted pod and its replacement are reported as a move. Status changes are left out, except for pods that cannot be
scheduled or are no longer ready. Controllers' rejected writes are taken from their events. The module `damage` adds
problems that would appear later.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Final

from steersman import quantity
from steersman.document import Document
from steersman.v1 import objects_pb2, simulation_pb2
from steersman_common.backups.savedobjects import controller_of
from steersman_common.changes import changes
from steersman_control import registry
from steersman_control.ingress.ownership import RESERVED_HOSTS
from steersman_control.insight.history import as_strings
from steersman_control.registry import Registry, Resource
from steersman_control.simulation import damage
from steersman_control.store.interface import KeyValue

Thing = simulation_pb2.Forecast.Thing
State = Mapping[str, KeyValue]  # by key
IsAllowed = Callable[[Resource, str, str], bool]  # whether the caller may read the object with this namespace and name
Differences = Sequence[tuple[Resource, KeyValue | None, KeyValue | None]]

# These resources are derived from other objects, and add no information.
DERIVED: Final = frozenset(("events", "leases", "endpoints", "endpointslices", "controllerrevisions", "ipaddresses"))
IGNORED_PATHS: Final = ("status", "metadata.managedFields", "metadata.annotations[deployment.kubernetes.io/")
REFUSED: Final = ("FailedCreate", "FailedDelete", "FailedUpdate", "FailedScaleOut")  # event reasons of rejected writes
# The variable parts of event messages.
VARYING: Final = re.compile(r'^.combined from similar events.: |pods "[^"]*"|, requested: .*')
PROXIED: Final = frozenset(("Ingress", "Gateway", "HTTPRoute", "GRPCRoute", "TLSRoute"))
EVENTS: Final = "/core/events/"
NAMESPACES: Final = "/core/namespaces/"


def forecast(before: State, after: State, kinds: Registry, may: IsAllowed) -> simulation_pb2.Forecast:
    """Return the differences between two states that the caller may read."""
    result = simulation_pb2.Forecast()
    removed: list[tuple[Thing, Document]] = []
    created: list[tuple[Thing, Document]] = []
    respecified: set[str] = set()  # UIDs of objects whose spec changed
    owners = _Owners(before, after)
    differing = list(_differing(before, after, kinds))
    for resource, old, new in differing:
        old_document = registry.decode_stored(old.value) if old is not None else None
        new_document = registry.decode_stored(new.value) if new is not None else None
        metadata = (new_document or old_document or {})["metadata"]
        if old_document is not None and old_document["metadata"].get("generation") != metadata.get("generation"):
            respecified.add(metadata["uid"])
        if resource.plural in DERIVED:
            continue
        if not may(resource, metadata.get("namespace", ""), metadata["name"]):
            result.hidden += 1
            continue
        if (
            old_document is not None
            and new_document is not None
            and old_document["metadata"]["uid"] == new_document["metadata"]["uid"]
        ):
            if resource.kind == "Pod" and "deletionTimestamp" in new_document["metadata"]:
                if "deletionTimestamp" not in old_document["metadata"]:  # its node cannot confirm the termination
                    removed.append((thing(resource, old_document, owners), old_document))
            else:
                _compare(result, resource, old_document, new_document, owners)
            continue
        for document, group in ((old_document, removed), (new_document, created)):
            if document is not None:
                group.append((thing(resource, document, owners), document))
    for entry, document in removed:
        if entry.node and (
            names := [volume["name"] for volume in document["spec"].get("volumes", ()) if "emptyDir" in volume]
        ):
            entry.reason = f"the files in emptyDir {', '.join(names)} are lost"
    _match(result, removed, created)
    result.refused.extend(_new_refusals(before, differing, respecified, kinds, may))
    _add_damage(result, before, after, differing, kinds, may)
    return result


def _new_refusals(
    before: State, differing: Differences, respecified: set[str], kinds: Registry, may: IsAllowed
) -> Iterable[Thing]:
    """Yield each rejected write of a controller once, unless it was already being rejected before."""
    events = (registry.decode_stored(kv.value) for key, kv in before.items() if key.startswith(EVENTS))
    known = {_refusal(event) for event in events if event.get("reason") in REFUSED}
    known = {refusal for refusal in known if refusal[0] not in respecified}
    for resource, _, kv in differing:
        event = registry.decode_stored(kv.value) if resource.plural == "events" and kv is not None else {}
        if event.get("reason") in REFUSED and _refusal(event) not in known and _is_visible(event, kinds, may):
            known.add(_refusal(event))
            yield _involved_object(event)


def _refusal(event: Document) -> tuple[str, str]:
    """Return an event's object UID and message, without the pod's random name and a quota's current usage."""
    return event["involvedObject"].get("uid", ""), VARYING.sub("", event.get("message", ""))


def _add_damage(
    result: simulation_pb2.Forecast,
    before: State,
    after: State,
    differing: Differences,
    kinds: Registry,
    may: IsAllowed,
) -> None:
    """Add the delayed damage, and the assumptions about autoscalers and CronJobs, of the namespaces that change."""
    namespaces = {
        kv.key.split("/")[3] if resource.namespaced else ""
        for resource, old, new in differing
        if (kv := new or old) is not None and resource.plural not in ("events", "leases")
    }
    if "" in namespaces:  # any namespace can depend on a cluster-scoped object
        namespaces = {key.rpartition("/")[2] for key in (*before, *after) if key.startswith(NAMESPACES)}
    old, new = damage.Snapshot(before), damage.Snapshot(after)

    def may_read(prefix: str, namespace: str, name: str) -> bool:
        return may(kinds.by_prefix[prefix], namespace, name)

    def visible(harms: Iterable[damage.Harm]) -> Iterable[Thing]:
        for key, reason in harms:
            if (place := kinds.resolve_key(key)) and may(*place):
                resource, namespace, name = place
                yield Thing(
                    api_version=resource.api_version, kind=resource.kind, namespace=namespace, name=name, reason=reason
                )

    changed = (*result.made, *result.changed)
    if any(
        entry.kind in PROXIED or any(RESERVED_HOSTS in field.path + field.after for field in entry.changes)
        for entry in changed
    ):
        result.assumptions.append(
            "the proxies accept every host and rule. Conflicts with other namespaces and with reserved hosts are not "
            "simulated: `steer why` reports them afterwards"
        )
    short_of_room = {entry.namespace for entry in (*result.pending, *result.refused)}
    short_of_room |= {entry.namespace for entry in changed if entry.kind in ("ResourceQuota", "CronJob")}
    for namespace in sorted(namespaces):
        result.endangered.extend(visible(damage.new_harm(old, new, namespace, may_read)))
        uncertain = damage.uncertainties(old, new, namespace, short_of_room=namespace in short_of_room)
        result.assumptions.extend(entry.reason for entry in visible(uncertain))


def _differing(
    before: State, after: State, kinds: Registry
) -> Iterable[tuple[Resource, KeyValue | None, KeyValue | None]]:
    """Yield the resource and both versions of each changed object, in key order."""
    for key in sorted(before.keys() | after.keys()):
        old, new = before.get(key), after.get(key)
        if old is new or (old is not None and new is not None and old.mod_revision == new.mod_revision):
            continue
        if place := kinds.resolve_key(key):
            yield place[0], old, new


def thing(resource: Resource, document: Document, owners: _Owners) -> Thing:
    """Build the forecast's entry for an object."""
    metadata = document["metadata"]
    entry = Thing(
        api_version=resource.api_version,
        kind=resource.kind,
        namespace=metadata.get("namespace", ""),
        name=metadata["name"],
    )
    if resource.kind == "Pod":
        entry.node = document["spec"].get("nodeName", "")
        entry.workload = owners.workload(document)
    if resource.kind == "ResourceQuota":
        entry.reason = "; ".join(_exhausted_quotas(document))
    return entry


def _exhausted_quotas(quota: Document) -> Iterable[str]:
    """Describe each exhausted resource of a quota."""
    used = quota.get("status", {}).get("used", {})
    for name, hard in sorted(quota["spec"].get("hard", {}).items()):
        if name in used and quantity.parse(used[name]) >= quantity.parse(hard):
            yield f"{name} is exhausted: {used[name]} of {hard} is used, so replacement pods may be rejected"


class _Owners:
    """Finds a pod's top-level owner, such as the Deployment behind its ReplicaSet."""

    def __init__(self, *states: State) -> None:
        self._states = states

    def workload(self, document: Document) -> str:
        """Return a name such as `deployment.apps/web`, or "" if the pod has no controller."""
        workload, namespace = "", document["metadata"].get("namespace", "")
        owner = controller_of(document)
        while owner:
            group = owner["apiVersion"].rpartition("/")[0]
            workload = f"{owner['kind'].lower()}{'.' if group else ''}{group}/{owner['name']}"
            key = f"/{group or 'core'}/{owner['kind'].lower()}s/{namespace}/{owner['name']}"
            kv = next((kv for state in self._states if (kv := state.get(key)) is not None), None)
            owner = controller_of(registry.decode_stored(kv.value)) if kv is not None else {}
        return workload


def _compare(
    result: simulation_pb2.Forecast, resource: Resource, before: Document, after: Document, owners: _Owners
) -> None:
    """Add an updated object to the forecast."""
    entry = thing(resource, after, owners)
    if resource.kind == "Pod":
        old, new = _condition(before, "Ready"), _condition(after, "Ready")
        if old.get("status") == "True" and new.get("status") != "True":
            entry.reason = new.get("message") or new.get("reason") or "it is not ready"
            result.unready.append(entry)
        elif _is_unscheduled(after) and not _is_unscheduled(before):
            _add_pending_pod(result, entry, after)
        return
    if "deletionTimestamp" in after["metadata"] and "deletionTimestamp" not in before["metadata"]:
        finalizers = ", ".join(after["metadata"].get("finalizers", ()))
        entry.reason = f"it is waiting for finalizers: {finalizers}" if finalizers else ""
        result.removed.append(entry)
        return
    if "ownerReferences" in after["metadata"] and resource.kind == "ReplicaSet":
        return  # the Deployment reports it
    differences = [difference for difference in changes(before, after) if not difference.path.startswith(IGNORED_PATHS)]
    entry.changes.extend(objects_pb2.FieldChange(path=p, before=b, after=a) for p, b, a in as_strings(differences))
    if resource.plural == "secrets":
        for change in entry.changes:
            if change.path.startswith(("data", "stringData")):
                change.before, change.after = change.before and '"…"', change.after and '"…"'
    if entry.changes:
        result.changed.append(entry)


def _match(
    result: simulation_pb2.Forecast, removed: list[tuple[Thing, Document]], created: list[tuple[Thing, Document]]
) -> None:
    """Report pods that replace others as moves, and the rest as created or removed."""
    removed_by_workload: dict[tuple[str, str], list[Thing]] = {}
    for old, _ in removed:
        if old.workload:
            removed_by_workload.setdefault((old.namespace, old.workload), []).append(old)
        else:
            result.removed.append(old)
    for new, document in created:
        if new.kind == "ReplicaSet" and controller_of(document):
            continue
        candidates = removed_by_workload.get((new.namespace, new.workload)) if new.workload else None
        if candidates and new.node:
            # Prefer a pod on the same node, which is only a restart.
            old = next((pod for pod in candidates if pod.node == new.node), candidates[0])
            candidates.remove(old)
            result.moved.add(old=old, new=new)
        elif new.kind == "Pod" and _is_unscheduled(document):
            _add_pending_pod(result, new, document)
        else:
            result.made.append(new)
    result.removed.extend(pod for candidates in removed_by_workload.values() for pod in candidates)


def _add_pending_pod(result: simulation_pb2.Forecast, pod: Thing, document: Document) -> None:
    pod.reason = _condition(document, "PodScheduled").get("message") or "it has not been processed by a scheduler"
    scheduler = document["spec"].get("schedulerName", "")
    if not _condition(document, "PodScheduled") and scheduler != "default-scheduler":
        pod.reason = f"it is assigned to the scheduler {scheduler}, which is not simulated"
    result.pending.append(pod)


def _is_unscheduled(pod: Document) -> bool:
    return not pod["spec"].get("nodeName") and pod.get("status", {}).get("phase") == "Pending"


def _condition(pod: Document, kind: str) -> Document:
    conditions = pod.get("status", {}).get("conditions", ())
    return next((condition for condition in conditions if condition["type"] == kind), {})


def _involved_object(event: Document) -> Thing:
    involved = event["involvedObject"]
    return Thing(
        api_version=involved.get("apiVersion", ""),
        kind=involved.get("kind", ""),
        namespace=involved.get("namespace", ""),
        name=involved.get("name", ""),
        reason=event.get("message", ""),
    )


def _is_visible(event: Document, kinds: Registry, may: IsAllowed) -> bool:
    metadata = event["metadata"]
    return may(kinds.find(kind="Event"), metadata.get("namespace", ""), metadata["name"])
