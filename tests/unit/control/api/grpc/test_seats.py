"""gRPC's calls have the seats that REST's requests have."""

from __future__ import annotations

import pytest
from prometheus_client import CollectorRegistry

from control.api.flowcontrol import FlowControl
from control.api.grpc.seats import seated
from control.ca import identity
from control.registry import REGISTRY
from control.store.local import LocalStore
from steersman.clock import ManualClock
from steersman.v1 import objects_pb2 as pb

CREATE = pb.CreateRequest(object=pb.Object(json=b'{"apiVersion":"v1","kind":"Pod","metadata":{"namespace":"a"}}'))


@pytest.mark.parametrize(
    ("method", "request_", "caller", "held"),
    [
        ("Create", CREATE, identity.from_certificate("alice", ["dev"]), 1),
        ("Batch", pb.BatchRequest(writes=[{"create": CREATE}]), identity.from_certificate("alice", ["dev"]), 1),
        ("Kinds", pb.KindsRequest(), identity.from_certificate("alice", ["dev"]), 1),
        ("Create", CREATE, identity.from_certificate("system:node:n", [identity.NODES]), 0),
        ("Create", CREATE, identity.member("a"), 0),
    ],
)
async def test_users_take_a_seat_while_they_are_served(method, request_, caller, held):
    flows = FlowControl(LocalStore(ManualClock()), ManualClock(), CollectorRegistry())
    flows.read()
    level = flows._levels.by_name["catch-all"]
    seen = []

    async def handler(request, caller):
        seen.append(level.executing)
        raise ValueError

    with pytest.raises(ValueError):  # noqa: PT011 - the one above
        await seated(method, handler, flows, REGISTRY)(request_, caller)
    assert (seen, level.executing) == ([held], 0)
