"""The writes of one kubectl session name its first one, whatever the representation of its response."""

from steersman.v1 import objects_pb2 as pb
from steersman_control.api.rest.kubectlsessions import KubectlSessions
from steersman_control.ca.identity import Caller

ALICE, HEADERS = Caller("alice"), {"Kubectl-Session": "5f0c"}


def test_later_writes_of_a_session_belong_to_its_first_one() -> None:
    sessions, shared = KubectlSessions(), pb.WriteOptions(client="kubectl/v1")
    bare = pb.Object(json=b'{"metadata":{"resourceVersion":"7"}}')
    tried = pb.WriteResponse(outcome=pb.WriteResponse.CREATED, object=bare)
    sessions.note(HEADERS, ALICE, tried, dry_run=True)
    sessions.note(HEADERS, ALICE, pb.WriteResponse(outcome=pb.WriteResponse.UNCHANGED, object=bare), dry_run=False)
    assert sessions.joined(HEADERS, ALICE, shared) is shared
    sessions.note(HEADERS, ALICE, tried, dry_run=False)
    sessions.note(HEADERS, ALICE, pb.WriteResponse(outcome=tried.outcome, object=pb.Object(revision=9)), dry_run=False)
    joined = sessions.joined(HEADERS, ALICE, shared)
    assert (joined.cause.revision, joined.client, shared.cause.revision) == (7, "kubectl/v1", 0)
    assert sessions.joined(HEADERS, Caller("bob"), shared) is shared
    assert sessions.joined({}, ALICE, shared) is shared
