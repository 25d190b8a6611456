"""A class of attributes stays while it is in use."""

from __future__ import annotations

from typing import Any

import pytest

from steersman._reconciliation.intents import Patch
from steersman_common.wellknown import ATTRIBUTES_FINALIZER
from steersman_control.controllers.storage.volumeattributesclasses import View, reconcile
from steersman_control.views.kinds import VolumeAttributesClass

GONE = {"deletionTimestamp": "2026-01-01T11:00:00Z"}


@pytest.mark.parametrize(
    ("meta", "used", "left"),
    [
        ({}, False, [ATTRIBUTES_FINALIZER]),
        ({"finalizers": [ATTRIBUTES_FINALIZER]}, False, None),
        ({"finalizers": [ATTRIBUTES_FINALIZER, "other"], **GONE}, True, None),
        ({"finalizers": [ATTRIBUTES_FINALIZER, "other"], **GONE}, False, ["other"]),
    ],
)
def test_a_class_is_held_until_nothing_has_it(now: Any, meta: Any, used: bool, left: Any) -> None:
    found = VolumeAttributesClass.from_dict({"metadata": {"name": "fast", "uid": "u", **meta}})
    patches = [one.patch for one in reconcile(View(found, used), now).intents if isinstance(one, Patch)]
    assert patches == ([{"metadata": {"finalizers": left}}] if left is not None else [])
