"""Creates the claims of generic ephemeral volumes. The pod owns each claim, so both are deleted together.

Source: Kubernetes' ephemeral volume controller.
"""

from __future__ import annotations

import datetime as dt
from dataclasses import dataclass
from typing import Any, Final

import msgspec

from steersman._reconciliation.events import reference
from steersman._reconciliation.intents import WARNING, Create, Failure, Plan, RecordEvent, Result
from steersman.types.storage import PersistentVolumeClaim
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, NamespacedName
from steersman_control.controllers.framework.ownerreferences import controller_reference
from steersman_control.views.kinds import Pod

NAME: Final = "ephemeral-volume-controller"


@dataclass(frozen=True, slots=True)
class View:
    """A pod, and the names of its ephemeral claims that already exist."""

    pod: Pod
    present: frozenset[str] = frozenset()


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Create each missing claim from its template."""
    plan, pod = Plan(), view.pod
    if pod.deleting or pod.finished:
        return plan.result()
    for volume in pod.spec.volumes:
        name = f"{pod.name}-{volume.name}"
        if volume.ephemeral is None or name in view.present:
            continue
        template: dict[str, Any] = msgspec.json.decode(volume.ephemeral.volume_claim_template)
        metadata = {
            key: value for key, value in template.get("metadata", {}).items() if key in ("labels", "annotations")
        }
        document = {
            "apiVersion": "v1",
            "kind": "PersistentVolumeClaim",
            "metadata": {**metadata, "name": name, "ownerReferences": [controller_reference(pod)]},
            "spec": template.get("spec", {}),
        }
        failed = RecordEvent(reference(pod), WARNING, "FailedCreate", f'Error creating claim "{name}": ')
        plan.add(Create(document, pod.namespace, failed=failed), f"pod {pod.key} needs claim {name}")
    return plan.result()


class EphemeralVolumeController(Controller[NamespacedName, View]):
    """Reconciles a pod with ephemeral volumes when it is created, or when one of its claims is deleted."""

    name = NAME
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._pods = context.cache(Pod)
        self._claims = context.cache(PersistentVolumeClaim)

    def watch(self, enqueue: Enqueue) -> None:
        def pod_changed(old: Pod | None, new: Pod | None) -> None:
            if old is None and new is not None and any(volume.ephemeral is not None for volume in new.spec.volumes):
                enqueue((new.namespace, new.name), new.metadata.revision)

        def claim_changed(old: PersistentVolumeClaim | None, new: PersistentVolumeClaim | None) -> None:
            if (
                new is None
                and old is not None
                and (owner := old.metadata.controller) is not None
                and owner.kind == "Pod"
            ):
                enqueue((old.namespace, owner.name), self._claims.change_revision)

        self._pods.subscribe(pod_changed)
        self._claims.subscribe(claim_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        pod = self._pods.get(*key)
        if pod is None:
            return None
        names = (f"{pod.name}-{volume.name}" for volume in pod.spec.volumes if volume.ephemeral is not None)
        return View(pod, frozenset(name for name in names if self._claims.get(pod.namespace, name) is not None))
