"""A gRPC call in the chain of guards: its seat, its audit entries, and how it ends."""

from __future__ import annotations

import logging
import urllib.parse
from types import SimpleNamespace
from typing import Any

import grpc
import grpc.aio
import pytest
from prometheus_client import CollectorRegistry

from steersman.clock import ManualClock, SeededEntropy
from steersman.errors import DETAILS_KEY, ApiError, Cause
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.audit import Auditor, read_policy
from steersman_control.api.flowcontrol import FlowControl
from steersman_control.ca import identity
from steersman_control.store.local import LocalStore
from steersman_control.transport import rpc
from tests.support.chain import grpc_chain

OBJECTS = pb.DESCRIPTOR.services_by_name["Objects"]
ALICE = identity.from_certificate("alice", ["dev"])
CREATE = pb.CreateRequest(object=pb.Object(json=b'{"apiVersion":"v1","kind":"Pod","metadata":{"namespace":"a"}}'))
PODS = pb.Type(kind="Pod", api_version="v1")


class AbortedError(Exception):
    """What gRPC's abort raises."""

    def __init__(self, code: grpc.StatusCode, message: str, trailer: Any) -> None:
        self.code = code
        self.message = message
        self.trailer = dict(trailer)


class Context:
    def peer(self) -> str:
        return "ipv4:10.0.0.1:5"

    def invocation_metadata(self) -> tuple[()]:
        return ()

    async def write(self, _message: Any) -> None:
        pass

    async def abort(self, code: grpc.StatusCode, message: str, trailer: Any) -> None:
        raise AbortedError(code, message, trailer)


async def call(method: str, handler: Any, request: Any, caller: identity.Caller = ALICE, **guards: Any) -> Any:
    async def user(*_: object) -> identity.Caller:
        return caller

    chain = grpc_chain(LocalStore(ManualClock()), ManualClock(), callers=SimpleNamespace(user=user), **guards)
    return await chain.guard(rpc.Service(OBJECTS, SimpleNamespace(**{method: handler})), method)(request, Context())


def raising(error: Exception) -> Any:
    async def handler(*_: object) -> None:
        raise error

    return handler


def returning(response: Any) -> Any:
    async def handler(*_: object) -> Any:
        return response

    return handler


async def aborted(method: str, error: Exception) -> AbortedError:
    with pytest.raises(AbortedError) as abort:
        await call(method, raising(error), pb.GetRequest())
    return abort.value


def auditing(rules: str) -> tuple[Auditor, list[Any]]:
    events: list[Any] = []
    policy = read_policy(
        f"{{apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived], rules: {rules}}}"
    )
    return Auditor(policy, SimpleNamespace(put=events.append), ManualClock(), SeededEntropy(1)), events


@pytest.fixture
def flows() -> FlowControl:
    flows = FlowControl(LocalStore(ManualClock()), ManualClock(), CollectorRegistry())
    flows.read()
    return flows


@pytest.mark.parametrize(
    ("method", "request_", "caller", "held"),
    [
        ("Create", CREATE, ALICE, 1),
        ("Batch", pb.BatchRequest(writes=[{"create": CREATE}]), ALICE, 1),
        ("Batch", pb.BatchRequest(), ALICE, 1),
        ("Kinds", pb.KindsRequest(), ALICE, 1),
        ("Watch", pb.WatchRequest(type=PODS), ALICE, 0),
        ("Create", CREATE, identity.from_certificate("system:node:n", [identity.NODES]), 0),
        ("Create", CREATE, identity.member("a"), 0),
    ],
)
async def test_users_hold_a_seat_until_their_call_fails_or_streams(flows, method, request_, caller, held):
    level = flows._levels.by_name["catch-all"]
    seen = []

    async def handler(*_):
        seen.append(level.executing)
        raise ApiError("NotFound", "")

    with pytest.raises(AbortedError):
        await call(method, handler, request_, caller, flows=flows)
    assert (seen, level.executing) == ([held], 0)


@pytest.mark.parametrize(("revision", "seats"), [(0, [1, 0]), (7, [0, 0])])
async def test_a_watch_holds_a_seat_only_for_its_initial_list(flows, revision, seats):
    level = flows._levels.by_name["catch-all"]
    seen = []

    async def watch(*_):
        for _ in range(2):
            seen.append(level.executing)
            yield pb.WatchResponse()

    await call("Watch", watch, pb.WatchRequest(type=PODS, revision=revision), flows=flows)
    assert seen == seats


async def test_a_referral_names_the_member_to_try() -> None:
    abort = await aborted("Watch", rpc.ReferralError("10.0.0.2:7443", "not here"))
    assert (abort.code, abort.message) == (grpc.StatusCode.UNAVAILABLE, "not here")
    assert abort.trailer[rpc.LEADER_KEY] == "10.0.0.2:7443"


@pytest.mark.parametrize("letter", ["x", "%", "é", "語", "😀"])
async def test_an_error_fits_into_the_trailer(letter: str) -> None:
    causes = [Cause("FieldValueInvalid", "x" * 100, f"spec.f{n}") for n in range(1_000)]
    abort = await aborted("Get", ApiError("Invalid", letter * 100_000, name=letter * 5_000, causes=causes))
    assert len(abort.trailer[DETAILS_KEY]) <= rpc.TRAILER_LIMIT
    assert len(urllib.parse.quote(abort.message)) <= rpc.MESSAGE_LIMIT + 500
    assert abort.message.endswith("…")


@pytest.mark.parametrize("method", ["Get", "Watch"])
async def test_an_internal_error_is_logged_and_not_shown(caplog: pytest.LogCaptureFixture, method: str) -> None:
    with caplog.at_level(logging.ERROR):
        abort = await aborted(method, KeyError("inner secret"))
    assert abort.code is grpc.StatusCode.INTERNAL
    assert "secret" not in abort.message
    assert "inner secret" in caplog.text


async def test_a_peer_that_disconnects_is_not_logged(caplog: pytest.LogCaptureFixture) -> None:
    await call("Watch", raising(grpc.aio.BaseError("gone")), pb.WatchRequest())
    assert not caplog.records


async def test_a_list_that_is_answered_by_a_table_leaves_a_whole_event() -> None:
    auditor, events = auditing("[{level: RequestResponse}]")
    request = pb.ListRequest(type=PODS, as_table=True)
    await call("List", returning(pb.ListResponse(table=b"{}")), request, auditor=auditor)
    assert bytes(events[0]["responseObject"]) == b'{"kind":"List","apiVersion":"v1","items":[]}'


async def test_each_write_of_a_partly_omitted_batch_is_logged_with_its_own_result() -> None:
    auditor, events = auditing("[{level: None, resources: [{resources: [configmaps]}]}, {level: Metadata}]")
    missing = {"error": ApiError("NotFound", "").to_proto()}
    batch = pb.BatchRequest(writes=[{}])  # a write without an operation has a result too
    for resource in ("configmaps", "pods", "secrets"):
        batch.writes.add(delete=pb.DeleteRequest(type=pb.Type(resource=resource), namespace="default", name="a"))
    response = pb.BatchResponse(results=[missing, missing, {"response": {}}, missing])
    await call("Batch", returning(response), batch, auditor=auditor)
    codes = {event["objectRef"]["resource"]: event["responseStatus"]["code"] for event in events}
    assert codes == {"pods": 200, "secrets": 404}
