"""The writes between a release's pending and final status are one change."""

import json

from steersman.v1 import objects_pb2 as pb
from steersman_control.api.rest.helmsessions import MAX_OPERATION_S, HelmSessions


def write(sessions: HelmSessions, record: str, status: str, revision: int, namespace: str = "shop") -> None:
    metadata = {"name": f"sh.helm.release.v1.{record}", "namespace": namespace, "labels": {"status": status}}
    stored = pb.Object(json=json.dumps({"metadata": metadata}).encode(), revision=revision)
    sessions.note("alice", pb.WriteResponse(outcome=pb.WriteResponse.CHANGED, object=stored), 0)


def cause(sessions: HelmSessions, user: str = "alice", namespace: str = "shop", now: float = 0) -> int:
    return sessions.joined(user, namespace, pb.WriteOptions(), now).cause.revision


def test_an_upgrade_lasts_until_its_own_record_has_a_final_status() -> None:
    sessions = HelmSessions()
    write(sessions, "web.v2", "pending-upgrade", 7)
    write(sessions, "web.v1", "superseded", 9)
    assert (cause(sessions), cause(sessions, namespace="")) == (7, 7)
    assert (cause(sessions, "bob"), cause(sessions, now=MAX_OPERATION_S)) == (0, 0)
    write(sessions, "web.v2", "deployed", 10)
    assert cause(sessions) == 0


def test_concurrent_operations_are_told_apart_by_namespace_or_not_grouped() -> None:
    sessions = HelmSessions()
    write(sessions, "web.v1", "pending-install", 7)
    write(sessions, "db.v1", "pending-install", 8, "data")
    assert [cause(sessions, namespace=namespace) for namespace in ("shop", "data", "")] == [7, 8, 0]
