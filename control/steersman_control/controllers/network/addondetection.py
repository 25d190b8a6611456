"""Records in the namespace kube-system that Traefik, MetalLB or kube-vip has been seen, and what stays served.

The rules are in `steersman_common.components`. The Ingress controller, admission and the load balancers read the record,
so it outlives the add-on and the leader.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from steersman import Cache
from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import NORMAL, Failure, Patch, Plan, RecordEvent, Result
from steersman.document import Document
from steersman.types import KubeObject, Namespace
from steersman_common.components import detection, evidence, switches
from steersman_common.components.evidence import Evidence
from steersman_common.components.switches import BALANCER, INGRESS
from steersman_common.notfound import ignoring, or_none
from steersman_common.wellknown import APP_NAME_LABEL
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from steersman_control.views.kinds import (
    ClusterRole,
    DaemonSet,
    Deployment,
    Pod,
    StatefulSet,
    ValidatingWebhookConfiguration,
)

NAME: Final = "add-on-detector"
SYSTEM: Final = "kube-system"  # also the only key in the work queue
CANDIDATES: Final = "add-on candidates"  # an index of the objects that may be evidence, and its only value
PROGRAMS: Final = (*evidence.TRAEFIK_IMAGES, *evidence.KUBE_VIP_IMAGES)


@dataclass(frozen=True, slots=True)
class View:
    """The cluster's settings, the evidence against each component, and the objects that the components may serve."""

    system: Namespace
    evidence: Mapping[str, Evidence]
    objects: Mapping[str, Sequence[Document]]


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Write the records that have changed."""
    plan = Plan()
    settings = view.system.metadata.annotations
    changes = {}
    for component, record in detection.update(settings, view.evidence, view.objects).items():
        before = switches.read(component, settings)
        if record == before.detection:
            continue
        changes[switches.DETECTIONS[component]] = record.encode()
        if before.detection is None and not before.choice:
            message = (
                f"{record.evidence} shows {record.project}, so the built-in {component} takes only new objects of its "
                "own class. See `steer cluster components`"
            )
            plan.add(RecordEvent(reference(view.system), NORMAL, "AddOnDetected", message))
    if changes:
        plan.add(Patch.of(view.system, {"metadata": {"annotations": changes}}, if_unchanged=True))
    return plan.result()


def _is_candidate(obj: KubeObject) -> bool:
    if isinstance(obj, Pod):
        return not obj.finished and any(evidence.program_of(entry.image) in PROGRAMS for entry in obj.spec.containers)
    if isinstance(obj, DaemonSet | Deployment | StatefulSet):
        template = bytes(obj.spec.template)
        return any(program.encode() in template for program in PROGRAMS)
    names = f"{obj.name} {obj.metadata.labels.get(APP_NAME_LABEL)}"
    return "traefik" in names or "metallb" in names


def _candidate_index(obj: KubeObject) -> tuple[str, ...]:
    return (CANDIDATES,) if _is_candidate(obj) else ()


class AddOnDetector(Controller[str, View]):
    """Reconciles the records when possible evidence, kube-system or an Ingress that stays served changes."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._client = context.client
        self._namespaces = context.cache(Namespace)
        self._first_revision = 0  # of the first state that this leader has observed
        metadata = context.informers.metadata
        self._ingresses = metadata("networking.k8s.io/v1/Ingress", keep=lambda _obj: True)
        self._classes = metadata("networking.k8s.io/v1/IngressClass", keep=lambda _obj: True)
        self._bindings = metadata(
            "rbac.authorization.k8s.io/v1/ClusterRoleBinding",
            keep=lambda obj: b"kube-vip" in obj.json or b"traefik" in obj.json,
        )
        self._definitions = metadata(
            f"apiextensions.k8s.io/v1/{evidence.DEFINITION}",
            keep=lambda obj: obj.name.endswith(evidence.TRAEFIK_GROUPS),
        )
        self._indexed: list[Cache[Any]] = [
            context.cache(view, add_ons=_candidate_index)
            for view in (ClusterRole, ValidatingWebhookConfiguration, DaemonSet, Deployment, StatefulSet, Pod)
        ]

    def watch(self, enqueue: Enqueue) -> None:
        def follow(cache: Cache[Any], matters: Callable[[Any], bool]) -> None:
            def changed(old: KubeObject | None, new: KubeObject | None) -> None:
                if any(obj is not None and matters(obj) for obj in (old, new)):
                    enqueue(SYSTEM, cache.change_revision)

            cache.subscribe(changed)

        follow(self._namespaces, lambda namespace: namespace.name == SYSTEM)
        follow(self._ingresses, self._is_recorded)
        for cache in (self._classes, self._bindings, self._definitions):
            follow(cache, lambda _obj: True)
        for cache in self._indexed:
            follow(cache, _is_candidate)

    def _is_recorded(self, ingress: KubeObject) -> bool:
        system = self._namespaces.get("", SYSTEM)
        switch = switches.read(INGRESS, system.metadata.annotations if system is not None else {})
        return switch.keeps(ingress.uid) or switches.short_uid(ingress.uid) in switch.closed

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        self._first_revision = self._first_revision or self._namespaces.revision
        system = self._namespaces.get("", SYSTEM)
        if system is None:
            return None
        classes = await self._documents("IngressClass")
        candidates = [*classes, *await self._candidates()]
        found = evidence.find(candidates)
        objects = {"IngressClass": classes}
        for component, kind in ((INGRESS, "Ingress"), (BALANCER, "Service")):
            record = switches.read(component, system.metadata.annotations).detection
            has_middlewares = component in found and bool(found[component].guards)
            if record is None and component in found:
                revisions = [int(item["metadata"]["resourceVersion"]) for item in candidates]
                if component == BALANCER:
                    # An older version may not have recognized the evidence, and has served Services until the upgrade.
                    revisions.append(self._first_revision)
                objects[kind] = await self._documents_at(kind, max(system.metadata.revision, *revisions))
            elif record is not None and (record.kept or record.closed or has_middlewares):
                objects[kind] = await self._documents(kind)
        return View(system, found, objects)

    async def _documents(self, kind: str, revision: int = 0) -> list[Document]:
        return [{"kind": kind, **item} for item in await self._client.list(kind, "", revision=revision)]

    async def _documents_at(self, kind: str, revision: int) -> list[Document]:
        """Read the state in which the evidence appeared. Other controllers may have taken new objects since then."""
        with ignoring("Expired"):
            return await self._documents(kind, revision)
        return await self._documents(kind)

    async def _candidates(self) -> list[Document]:
        """Read the whole objects, because the cached views lack fields. One pod stands for those with its labels."""
        names: dict[object, tuple[str, str, str]] = {}
        for cache in self._indexed:
            for obj in cache.by_index("add_ons", CANDIDATES):
                owner = obj.metadata.controller if isinstance(obj, Pod) else None
                group = (owner.uid, *sorted(obj.metadata.labels.items())) if owner else obj.uid
                names[group] = obj.KIND, obj.name, obj.namespace
        for binding in self._bindings.list():
            names[binding.uid] = "ClusterRoleBinding", binding.name, ""
        documents: list[Document] = [
            {
                "kind": evidence.DEFINITION,
                "metadata": {"name": definition.name, "resourceVersion": definition.metadata.resource_version},
            }
            for definition in self._definitions.list()
        ]
        for kind, name, namespace in names.values():
            if document := await or_none(self._client.get(kind, name, namespace)):
                documents.append({"kind": kind, **document})
        return documents
