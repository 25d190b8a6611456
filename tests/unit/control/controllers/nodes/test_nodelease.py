from __future__ import annotations

import datetime as dt
from typing import Any

import pytest

from steersman._reconciliation.intents import Create, Patch
from steersman.clock import parse_time
from steersman.types import Lease, Node
from steersman_control.controllers.nodes.nodelease import RENEW_S, View, reconcile

NODE = Node.from_dict({"metadata": {"name": "node-1", "uid": "n"}})


def lease(renewed: str) -> Lease:
    return Lease.from_dict({"metadata": {"name": "node-1", "uid": "l"}, "spec": {"renewTime": renewed}})


def test_a_node_that_is_heard_from_gets_a_lease_that_goes_with_it(now: Any) -> None:
    result = reconcile(View(NODE, None, 1.5), now)
    (create,) = result.intents
    assert isinstance(create, Create)
    assert (create.namespace, create.document["metadata"]["ownerReferences"][0]["uid"]) == ("kube-node-lease", "n")
    spec = create.document["spec"]
    assert spec["holderIdentity"] == "node-1"
    assert parse_time(spec["renewTime"]) == now - dt.timedelta(seconds=1.5)
    assert result.requeue_after == RENEW_S


@pytest.mark.parametrize(
    ("renewed", "silence", "renews"),
    [
        ("2026-01-01T11:59:00.000000Z", 1.0, True),
        ("2026-01-01T11:59:50.000000Z", 1.0, False),
        ("2026-01-01T11:50:00.000000Z", 600.0, False),
        ("2026-01-01T11:50:00.000000Z", None, False),
        ("", 1.0, True),
    ],
    ids=["due", "renewed just now", "silent since", "never heard of", "by hand, without a time"],
)
def test_a_lease_is_renewed_once_in_a_while_and_only_for_a_node_that_was_heard(
    now: Any, renewed: str, silence: float | None, renews: bool
) -> None:
    intents = reconcile(View(NODE, lease(renewed), silence), now).intents
    assert [isinstance(one, Patch) and one.uid == "l" for one in intents] == [True] * renews
