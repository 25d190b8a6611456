"""A VolumeAttributesClass stays while a claim or a volume uses it, or is changing to it. Source: Kubernetes'
protection controller.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from control.views import VolumeAttributesClass
from steersman._reconciliation.intents import Failure, Patch, Plan, Result
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim

FINALIZER: Final = "kubernetes.io/vac-protection"


@dataclass(frozen=True, slots=True)
class View:
    """A class, and whether anything uses it; looked up only when the class is being deleted."""

    found: VolumeAttributesClass
    used: bool = False


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - every decision has this form
    """Keep a finalizer on a class, and remove it when nothing uses the class."""
    plan, found = Plan(), view.found
    held, revision = FINALIZER in found.metadata.finalizers, found.metadata.resource_version
    if not found.deleting and not held:
        patch = {"metadata": {"finalizers": [*found.metadata.finalizers, FINALIZER]}}
        plan.add(Patch(VolumeAttributesClass, found.name, patch, uid=found.uid, revision=revision))
    elif found.deleting and held and not view.used:
        patch = {"metadata": {"finalizers": [name for name in found.metadata.finalizers if name != FINALIZER]}}
        plan.add(
            Patch(VolumeAttributesClass, found.name, patch, uid=found.uid, revision=revision),
            f"no claim or volume uses {found.name}",
        )
    return plan.result()


class VolumeAttributesClassController(Controller[NamespacedName, View]):
    """Looks at a class when it, or what uses it, changes."""

    name = "volumeattributesclass-protection-controller"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._classes = context.cache(VolumeAttributesClass)
        self._claims = context.cache(PersistentVolumeClaim)
        self._volumes = context.cache(PersistentVolume)

    def watch(self, enqueue: Enqueue) -> None:
        def used_changed(old: PersistentVolumeClaim | PersistentVolume | None, _new: object) -> None:
            for name in set(_named(old)) if old is not None else ():
                enqueue(("", name), max(self._claims.change_revision, self._volumes.change_revision))

        enqueue_changed(self._classes, enqueue)
        self._claims.subscribe(used_changed)
        self._volumes.subscribe(used_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        found = self._classes.get(*key)
        if found is None or not found.deleting:
            return View(found) if found is not None else None
        users: list[PersistentVolumeClaim | PersistentVolume] = [*self._claims.list(), *self._volumes.list()]
        return View(found, any(found.name in _named(user) for user in users))


def _named(user: PersistentVolumeClaim | PersistentVolume) -> Iterator[str]:
    """The classes that a claim or volume has, or is to have."""
    named = [user.spec.volume_attributes_class_name]
    if isinstance(user, PersistentVolumeClaim):
        changing = user.status.modify_volume_status
        named += [
            user.status.current_volume_attributes_class_name,
            changing.target_volume_attributes_class_name if changing is not None else "",
        ]
    yield from (name for name in named if name)
