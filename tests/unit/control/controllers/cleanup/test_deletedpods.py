from __future__ import annotations

from typing import Any

import msgspec
import pytest

from steersman_control.controllers.cleanup.deletedpods import View, reconcile
from steersman_control.views.kinds import Pod


def view(node: str = "n1", **metadata: Any) -> View:
    marked = {"name": "a", "uid": "u", "deletionTimestamp": "2026-01-01T11:00:00Z", "deletionGracePeriodSeconds": 0}
    return View(Pod.decode(msgspec.json.encode({"metadata": marked | metadata, "spec": {"nodeName": node}})))


def test_a_pod_that_waits_for_nothing_is_removed(now: Any) -> None:
    (delete,) = reconcile(view(), now).intents
    assert (delete.uid, delete.grace) == ("u", 0)


def test_the_request_gets_time_to_remove_the_pod_itself(now: Any) -> None:
    result = reconcile(view(deletionTimestamp="2026-01-01T12:00:00Z"), now)
    assert (result.intents, result.requeue_after) == ((), 2.0)


@pytest.mark.parametrize(
    "metadata", [{"finalizers": ["example.com/hold"]}, {"deletionGracePeriodSeconds": 30}, {"deletionTimestamp": None}]
)
def test_other_pods_stay(now: Any, metadata: dict[str, Any]) -> None:
    assert not reconcile(view(**metadata), now).intents


def test_an_unscheduled_pod_that_a_finalizer_keeps_fails(now: Any) -> None:
    (update,) = reconcile(view("", finalizers=["example.com/hold"]), now).intents
    assert update.status == {"phase": "Failed"}
    just_deleted = reconcile(view("", finalizers=["example.com/hold"], deletionTimestamp="2026-01-01T12:00:00Z"), now)
    assert (just_deleted.intents, just_deleted.requeue_after) == ((), 20.0)
