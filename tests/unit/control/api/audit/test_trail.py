"""What is written of a request, stage by stage."""

from __future__ import annotations

import json
from typing import Any

import msgspec
import pytest

from steersman.clock import ManualClock, SeededEntropy
from steersman.v1 import cluster_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.audit import Attributes, Auditor, annotate, note_request, read_policy
from steersman_control.api.audit.messages import OBJECT_METHODS, attributes_of
from steersman_control.api.methods import Method, method_of
from steersman_control.ca.identity import Caller
from steersman_control.registry import REGISTRY

ANN = Caller("ann", frozenset(("dev",)), uid="7", extra={"k": ("v",)})
CREATE = Attributes(
    ANN, "create", "/api/v1/namespaces/a/pods", "", "v1", "pods", "", "a", user_agent="kubectl", sources=("10.0.0.1",)
)


class Kept:
    def __init__(self) -> None:
        self.events: list[dict[str, Any]] = []

    def put(self, event: dict[str, Any]) -> None:
        line = msgspec.json.encode(event)
        assert b"\n" not in line
        self.events.append(json.loads(line))


def auditor(level: str, **more: Any) -> tuple[Auditor, list[dict[str, Any]]]:
    kept = Kept()
    rule = json.dumps({"level": level, **more, "resources": [{"group": "", "resources": ["pods", "secrets"]}]})
    policy = read_policy(f"{{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{rule}]}}")
    return Auditor(policy, kept, ManualClock(), SeededEntropy(1)), kept.events  # type: ignore[arg-type]


def test_a_request_is_logged_at_its_stages() -> None:
    audit, events = auditor("RequestResponse")
    entry = audit.begin(CREATE, "some-id")
    assert entry is not None
    note_request(b'{"metadata":{"name":"p"},\n "spec":{}}\n')  # an event is one line however it came
    annotate("note", "first")
    annotate("note", "second")
    entry.complete(201, b'{"kind":"Pod"}')
    entry.complete(500)
    received, complete = events
    assert (received["stage"], complete["stage"]) == ("RequestReceived", "ResponseComplete")
    assert complete == {
        "kind": "Event",
        "apiVersion": "audit.k8s.io/v1",
        "level": "RequestResponse",
        "auditID": "some-id",
        "stage": "ResponseComplete",
        "requestURI": "/api/v1/namespaces/a/pods",
        "verb": "create",
        "user": {"username": "ann", "uid": "7", "groups": ["dev"], "extra": {"k": ["v"]}},
        "sourceIPs": ["10.0.0.1"],
        "userAgent": "kubectl",
        "objectRef": {"resource": "pods", "namespace": "a", "name": "p", "apiVersion": "v1"},
        "responseStatus": {"metadata": {}, "code": 201},
        "requestObject": {"metadata": {"name": "p"}, "spec": {}},
        "responseObject": {"kind": "Pod"},
        "requestReceivedTimestamp": complete["requestReceivedTimestamp"],
        "stageTimestamp": complete["stageTimestamp"],
        "annotations": {"note": "first", "authorization.k8s.io/decision": "allow", "authorization.k8s.io/reason": ""},
    }


def test_metadata_shows_no_document_and_request_shows_what_was_sent() -> None:
    for level, shown in (("Metadata", []), ("Request", ["requestObject"])):
        audit, events = auditor(level, omitStages=["RequestReceived"])
        entry = audit.begin(CREATE)
        assert entry is not None
        note_request(b"{}")
        entry.complete(201, b"{}")
        (event,) = events
        assert [key for key in event if key.endswith("Object")] == shown


def test_managed_fields_can_be_left_out() -> None:
    audit, events = auditor("RequestResponse", omitManagedFields=True, omitStages=["RequestReceived"])
    entry = audit.begin(CREATE)
    assert entry is not None
    entry.complete(200, b'{"items":[{"metadata":{"name":"a","managedFields":[1]}}]}')
    assert events[0]["responseObject"] == {"items": [{"metadata": {"name": "a"}}]}


def test_what_the_policy_does_not_name_leaves_no_trace() -> None:
    audit, events = auditor("Metadata")
    assert audit.begin(Attributes(ANN, "get", "/version")) is None
    annotate("note", "x")
    note_request(b"{}")
    assert events == []


def test_an_impersonator_is_logged_with_the_impersonated_user() -> None:
    audit, events = auditor("Metadata")
    audit.begin(Attributes(Caller("ann", behind=Caller("root")), "get", "/x", resource="pods"))
    assert (events[0]["user"]["username"], events[0]["impersonatedUser"]["username"]) == ("root", "ann")


def test_grpc_calls_are_logged_like_rest_requests() -> None:
    document = b'{"apiVersion":"apps/v1","kind":"Deployment","metadata":{"name":"d","namespace":"a"}}'
    batch = pb.BatchRequest(
        writes=[
            pb.BatchRequest.Write(create=pb.CreateRequest(object=pb.Object(json=document))),
            pb.BatchRequest.Write(
                delete=pb.DeleteRequest(type=pb.Type(kind="Pod", api_version="v1"), namespace="a", name="p")
            ),
        ]
    )
    audited = [
        (one.verb, one.group, one.combined, one.namespace, one.name)
        for one, _ in attributes_of(OBJECT_METHODS["Batch"], batch, ANN, REGISTRY)
    ]
    assert audited == [("create", "apps", "deployments", "a", "d"), ("delete", "", "pods", "a", "p")]
    patch = pb.PatchRequest(type=pb.Type(kind="Pod", api_version="v1"), namespace="a", name="p", subresource="status")
    ((attributes, _),) = attributes_of(OBJECT_METHODS["Patch"], patch, ANN, REGISTRY)
    assert (attributes.verb, attributes.combined) == ("patch", "pods/status")


def cluster_method(name: str) -> Method:
    return method_of(cluster_pb2.DESCRIPTOR.services_by_name["Cluster"].methods_by_name[name])


@pytest.mark.parametrize(
    ("method", "message", "expected"),
    [
        ("RemoveMember", cluster_pb2.RemoveMemberRequest(name="b"), ("delete", "members", "b")),
        ("TransferLeader", cluster_pb2.TransferLeaderRequest(member="b"), ("update", "members", "b")),
        ("RevokeJoinToken", cluster_pb2.RevokeJoinTokenRequest(id="abc123.secret"), ("delete", "jointokens", "abc123")),
    ],
)
def test_a_call_about_the_cluster_is_logged_with_its_target(method, message, expected) -> None:
    ((attributes, _),) = attributes_of(cluster_method(method), message, ANN, REGISTRY)
    assert (attributes.verb, attributes.resource, attributes.name) == expected


def test_a_recovery_is_logged_with_its_node_and_a_plan_as_a_dry_run() -> None:
    for dry_run in (False, True):
        request = cluster_pb2.RecoverNodeRequest(node="node-2", dry_run=dry_run)
        ((attributes, _),) = attributes_of(cluster_method("RecoverNode"), request, ANN, REGISTRY)
        assert (attributes.verb, attributes.resource, attributes.name) == ("create", "noderecoveries", "node-2")
        assert ("dryRun" in str(attributes)) == dry_run
