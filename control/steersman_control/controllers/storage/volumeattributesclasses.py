"""Protects a VolumeAttributesClass from deletion while a claim or a volume uses it, or is changing to it.

Source: Kubernetes' protection controller.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Iterator
from dataclasses import dataclass

from steersman._reconciliation.intents import Failure, Plan, Result
from steersman.types.storage import PersistentVolume, PersistentVolumeClaim
from steersman_common.wellknown import ATTRIBUTES_FINALIZER
from steersman_control.controllers.framework.controller import (
    Controller,
    ControllerContext,
    Enqueue,
    NamespacedName,
    enqueue_changed,
)
from steersman_control.controllers.framework.ownerreferences import add_finalizer, remove_finalizer
from steersman_control.views.kinds import VolumeAttributesClass


@dataclass(frozen=True, slots=True)
class View:
    """A VolumeAttributesClass. `used` is computed only while the class is being deleted."""

    attributes_class: VolumeAttributesClass
    used: bool = False


def reconcile(view: View, now: dt.datetime) -> Result:  # noqa: ARG001 - required by the Controller interface
    """Keep a finalizer on a class, and remove it when nothing uses the class."""
    plan, attributes_class = Plan(), view.attributes_class
    has_finalizer = ATTRIBUTES_FINALIZER in attributes_class.metadata.finalizers
    if not attributes_class.deleting and not has_finalizer:
        plan.add(add_finalizer(attributes_class, ATTRIBUTES_FINALIZER))
    elif attributes_class.deleting and has_finalizer and not view.used:
        plan.add(
            remove_finalizer(attributes_class, ATTRIBUTES_FINALIZER), f"no claim or volume uses {attributes_class.name}"
        )
    return plan.result()


class VolumeAttributesClassController(Controller[NamespacedName, View]):
    """Reconciles a class when it, or a claim or volume that uses it, changes."""

    name = "volumeattributesclass-protection-controller"
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext) -> None:
        self._classes = context.cache(VolumeAttributesClass)
        self._claims = context.cache(PersistentVolumeClaim)
        self._volumes = context.cache(PersistentVolume)

    def watch(self, enqueue: Enqueue) -> None:
        def user_changed(old: PersistentVolumeClaim | PersistentVolume | None, _new: object) -> None:
            if old is None:
                return
            for name in set(_class_names(old)):
                enqueue(("", name), max(self._claims.change_revision, self._volumes.change_revision))

        enqueue_changed(self._classes, enqueue)
        self._claims.subscribe(user_changed)
        self._volumes.subscribe(user_changed)

    async def observe(self, key: NamespacedName, failure: Failure | None) -> View | None:  # noqa: ARG002
        attributes_class = self._classes.get(*key)
        if attributes_class is None or not attributes_class.deleting:
            return View(attributes_class) if attributes_class is not None else None
        users: list[PersistentVolumeClaim | PersistentVolume] = [*self._claims.list(), *self._volumes.list()]
        return View(attributes_class, any(attributes_class.name in _class_names(user) for user in users))


def _class_names(user: PersistentVolumeClaim | PersistentVolume) -> Iterator[str]:
    """Yield the current and requested classes of a claim or volume."""
    names = [user.spec.volume_attributes_class_name]
    if isinstance(user, PersistentVolumeClaim):
        changing = user.status.modify_volume_status
        names += [
            user.status.current_volume_attributes_class_name,
            changing.target_volume_attributes_class_name if changing is not None else "",
        ]
    yield from (name for name in names if name)
