"""Objects in Kubernetes' protobuf encoding become the documents that JSON would have been, and the other way round."""

from __future__ import annotations

import json
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from steersman.errors import ApiError
from steersman_control import registry
from steersman_control.api.rest import protobuf
from steersman_control.api.rest.protobuf import event, from_json, knows, to_json
from steersman_control.api.rest.protobuf.messages import Field, message_of, messages
from steersman_control.api.rest.protobuf.reader import _READERS, _SCHEMAS, MAGIC
from steersman_control.api.rest.protobuf.wire import fields
from steersman_control.registry.serialization import TYPE_META


def varint(value: int) -> bytes:
    value &= (1 << 64) - 1
    out = b""
    while value >= 0x80:
        out, value = out + bytes([value & 0x7F | 0x80]), value >> 7
    return out + bytes([value])


def message(*fields: tuple[int, int | bytes | str]) -> bytes:
    out = b""
    for number, value in fields:
        if isinstance(value, int):
            out += varint(number << 3) + varint(value)
        else:
            data = value.encode() if isinstance(value, str) else value
            out += varint(number << 3 | 2) + varint(len(data)) + data
    return out


def body(api_version: str, kind: str, raw: bytes) -> bytes:
    return MAGIC + message((1, message((1, api_version), (2, kind))), (2, raw), (3, ""), (4, ""))


def read(api_version: str, kind: str, raw: bytes) -> Any:
    document = json.loads(to_json(body(api_version, kind, raw)))
    assert (document.pop("apiVersion"), document.pop("kind")) == (api_version, kind)
    return document


META = message((1, "web"), (2, ""), (3, ""), (5, ""), (6, ""), (7, 0), (8, b""), (11, message((1, "app"), (2, "web"))))


CONTAINER = {"name": "c", "image": "busybox", "resources": {}, "ports": [{"containerPort": 80}]}


def test_what_a_go_struct_writes_for_unset_fields_is_left_out() -> None:
    container = message(
        (1, "c"), (2, "busybox"), (8, b""), (16, 0), (17, 0), (18, 0), (6, message((1, ""), (2, 0), (3, 80)))
    )
    template = message((1, message((1, ""))), (2, message((2, container), (11, 0), (12, 0), (13, 0))))
    spec = message((1, 0), (2, message((1, message((1, "app"), (2, "web"))))), (3, template), (5, 0), (7, 0))
    assert read("apps/v1", "Deployment", message((1, META), (2, spec), (3, b""))) == {
        "metadata": {"name": "web", "labels": {"app": "web"}},
        "spec": {
            "replicas": 0,  # a pointer: this was meant
            "selector": {"matchLabels": {"app": "web"}},
            "template": {"metadata": {}, "spec": {"containers": [CONTAINER]}},
        },
        "status": {},
    }


def test_an_empty_string_stays_in_a_pointer_that_json_always_has() -> None:
    source = message((1, ""), (2, "PersistentVolumeClaim"), (3, "original"))
    claim = read("v1", "PersistentVolumeClaim", message((2, message((7, source)))))
    assert claim["spec"]["dataSource"] == {"apiGroup": "", "kind": "PersistentVolumeClaim", "name": "original"}


def test_a_node_can_say_that_it_is_in_no_user_namespace() -> None:
    node = read("v1", "Node", message((3, message((7, message((12, 0)))))))
    assert node["status"]["nodeInfo"] == {"runningInUserNamespace": False}


def test_bytes_are_base64_and_quantities_times_and_numbers_what_json_has() -> None:
    secret = message((1, META), (2, message((1, "key"), (2, b"\x00\xff"))), (3, "Opaque"), (5, 0))
    assert read("v1", "Secret", secret)["data"] == {"key": "AP8="}
    assert read("v1", "Secret", secret)["immutable"] is False
    quota = message((1, META), (2, message((1, message((1, "cpu"), (2, message((1, "1500m"))))))))
    assert read("v1", "ResourceQuota", quota)["spec"] == {"hard": {"cpu": "1500m"}}
    options = message((1, 0), (2, message((1, "uid-1"))), (4, "Foreground"))
    assert read("policy/v1", "DeleteOptions", options) == {
        "gracePeriodSeconds": 0,
        "preconditions": {"uid": "uid-1"},
        "propagationPolicy": "Foreground",
    }
    lease = message((1, META), (2, message((1, "me"), (2, 15), (4, message((1, 1_767_225_600), (2, 5_000))))))
    assert read("coordination.k8s.io/v1", "Lease", lease)["spec"]["renewTime"] == "2026-01-01T00:00:00.000005Z"


def test_embedded_structs_are_flat() -> None:
    probe = message((1, message((2, message((1, "/healthz"), (2, message((1, 1), (3, "http"))))))), (2, 0), (7, 0))
    pod = message((1, META), (2, message((2, message((1, "c"), (10, probe))))))
    (container,) = read("v1", "Pod", pod)["spec"]["containers"]
    assert container["livenessProbe"] == {
        "httpGet": {"path": "/healthz", "port": "http"},
        "terminationGracePeriodSeconds": 0,
    }


def test_fields_of_newer_clients_are_skipped() -> None:
    assert read("v1", "ServiceAccount", message((1, META), (999, "new"), (998, 7)))["metadata"]["name"] == "web"


def test_every_message_that_is_named_is_there() -> None:
    known = messages()
    types = {field.type for message in known.values() for field in message.values()}
    assert types <= {*known, *_READERS, *_SCHEMAS}


def test_every_kind_of_kubernetes_has_a_message() -> None:
    kinds = [(resource.api_version, resource.kind) for resource in registry.REGISTRY.resources]
    assert [kind for kind in kinds if not knows(*kind)] == [("storage.steersman.io/v1", "TrashedVolume")]
    assert not knows("apps.example.com/v1", "Deployment")
    assert not knows("example.com/v1", "Status")


def fields_by_name(name: str) -> dict[str, Field]:
    """The fields of a message, with those of its inlined messages."""
    by_name = {}
    for field in messages()[name].values():
        by_name |= fields_by_name(field.type) if field.name == "-" else {field.name: field}
    return by_name


def test_every_field_of_the_served_schemas_has_a_number() -> None:
    """A field without one would be dropped from each create and update of client-go's typed clients."""
    pending = []
    for resource in registry.REGISTRY.resources:
        if name := message_of(resource.api_version, resource.kind):
            pending.append((name, resource.schema))
    visited, missing = set(), set()
    while pending:
        name, schema = pending.pop()
        if name in visited:
            continue
        visited.add(name)
        numbered = fields_by_name(name)
        for field_name, field in schema.fields.items():
            if field_name in numbered and numbered[field_name].type in messages():
                pending.append((numbered[field_name].type, field.schema.item or field.schema))
            elif field_name not in numbered and field_name not in TYPE_META:
                missing.add(f"{name}.{field_name}")
    # The history is Steersman's own, and clients never write metrics.
    assert missing == {"metrics.v1beta1.NodeMetrics.history", "metrics.v1beta1.PodMetrics.history"}


# One of each kind of type: the object's own message by the published numbers, and the document that it stands for.
SIZE = message((5, "integer"), (8, message((1, "0"))), (20, message((1, "1"))))
SCHEMA = message(
    (5, "object"),
    (24, message((1, message((5, "number"))))),
    (29, message((1, "size"), (2, SIZE))),
    (30, message((1, 1), (2, message((5, "string"))))),
    (32, message((1, "a"), (2, message((2, "b"), (2, "c"))))),
    (38, 1),
)
VERSION = message((1, "v1"), (2, 1), (3, 1), (4, message((1, SCHEMA))), (5, message((1, b""))))
NAMES = message((1, "things"), (4, "Thing"))
OBJECTS = [
    (
        "apiextensions.k8s.io/v1",
        "CustomResourceDefinition",
        message(
            (1, message((1, "things.example.com"))),
            (2, message((1, "example.com"), (3, NAMES), (4, "Cluster"), (7, VERSION))),
        ),
        {
            "metadata": {"name": "things.example.com"},
            "spec": {
                "group": "example.com",
                "names": {"plural": "things", "kind": "Thing"},
                "scope": "Cluster",
                "versions": [
                    {
                        "name": "v1",
                        "served": True,
                        "storage": True,
                        "schema": {
                            "openAPIV3Schema": {
                                "type": "object",
                                "properties": {"size": {"type": "integer", "default": 0, "enum": [1]}},
                                "additionalProperties": {"type": "string"},
                                "items": {"type": "number"},
                                "dependencies": {"a": ["b", "c"]},
                                "x-kubernetes-preserve-unknown-fields": True,
                            }
                        },
                        "subresources": {"status": {}},
                    }
                ],
            },
        },
    ),
    (
        "apiregistration.k8s.io/v1",
        "APIService",
        message((1, message((1, "v1.a.b"))), (2, message((2, "a.b"), (3, "v1"), (5, b"\x01"), (7, 10), (8, 20)))),
        {
            "metadata": {"name": "v1.a.b"},
            "spec": {
                "group": "a.b",
                "version": "v1",
                "caBundle": "AQ==",
                "groupPriorityMinimum": 10,
                "versionPriority": 20,
            },
        },
    ),
    (
        "flowcontrol.apiserver.k8s.io/v1",
        "PriorityLevelConfiguration",
        message((1, message((1, "p"))), (2, message((1, "Limited"), (2, message((1, 0), (4, 7)))))),
        {
            "metadata": {"name": "p"},
            "spec": {"type": "Limited", "limited": {"nominalConcurrencyShares": 0, "borrowingLimitPercent": 7}},
        },
    ),
    (
        "storage.k8s.io/v1",
        "VolumeAttributesClass",
        message((1, message((1, "gold"))), (2, "csi.example.com"), (3, message((1, "iops"), (2, "10")))),
        {"metadata": {"name": "gold"}, "driverName": "csi.example.com", "parameters": {"iops": "10"}},
    ),
    (
        "resource.k8s.io/v1",
        "DeviceClass",
        message((1, message((1, "gpu"))), (2, message((1, message((1, message((1, "true")))))))),
        {"metadata": {"name": "gpu"}, "spec": {"selectors": [{"cel": {"expression": "true"}}]}},
    ),
    (
        "coordination.k8s.io/v1",
        "Lease",
        message((1, message((1, "l"), (8, message((1, -30_610_224_000), (2, 0))))), (2, message((2, -1)))),
        {"metadata": {"name": "l", "creationTimestamp": "1000-01-01T00:00:00Z"}, "spec": {"leaseDurationSeconds": -1}},
    ),
    (
        "coordination.k8s.io/v1",
        "Lease",
        message((1, message((1, "l"))), (2, message((4, message((1, -30_641_760_000), (2, 5_000)))))),
        {"metadata": {"name": "l"}, "spec": {"renewTime": "0999-01-01T00:00:00.000005Z"}},
    ),
]


@pytest.mark.parametrize(("api_version", "kind", "raw", "document"), OBJECTS)
def test_objects_are_read_and_written(api_version: str, kind: str, raw: bytes, document: dict[str, Any]) -> None:
    assert read(api_version, kind, raw) == document
    written = from_json(json.dumps({"apiVersion": api_version, "kind": kind, **document}).encode())
    assert written == MAGIC + message((1, message((1, api_version), (2, kind))), (2, raw))


def sample(name: str, depth: int = 0) -> dict[str, Any]:
    """A document in which every field of a message is set."""
    values: dict[str, Any] = {
        "string": "x",
        "bytes": "AP8=",
        "bool": True,
        "int": 7,
        "double": 1.5,
        "quantity": "1500m",
        "time": "2026-01-01T00:00:00Z",
        "microtime": "2026-01-01T00:00:00.000005Z",
        "duration": "30s",
        "int-or-string": "http",
        "json": {"a": [1, None]},
        "names": ["x", "y"],
        "schema-or-bool": False,
        "schema-or-list": [{"type": "string"}],
        "schema-or-names": ["x"],
    }
    document: dict[str, Any] = {}
    for field in messages()[name].values():
        if field.name == "-":
            document.update(sample(field.type, depth))
        elif field.type in values or depth < 9:
            value = values[field.type] if field.type in values else sample(field.type, depth + 1)
            document[field.name] = {"list": [value], "map": {"key": value}}.get(field.many, value)
    return document


@pytest.mark.parametrize(
    "group", sorted({resource.group for resource in registry.REGISTRY.resources} - {"storage.steersman.io"})
)
def test_nothing_is_lost_of_any_kind(group: str) -> None:
    for resource in registry.REGISTRY.resources:
        if resource.group == group:
            name = message_of(resource.api_version, resource.kind)
            assert name is not None
            depth = 6 if name.startswith("apiextensions") else 0  # schemas hold schemas
            about = {"apiVersion": resource.api_version, "kind": resource.kind}
            document = {**about, **sample(name, depth)}
            assert json.loads(to_json(from_json(json.dumps(document).encode()))) == document


def test_events_of_watches_follow_their_length() -> None:
    pod = {"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "a"}}
    frame = event(b"ADDED", json.dumps(pod).encode())
    assert int.from_bytes(frame[:4], "big") == len(frame) - 4
    decoded = dict(fields(frame[4:]))
    assert decoded[1] == b"ADDED"
    assert json.loads(to_json(dict(fields(decoded[2]))[1])) == pod


@pytest.mark.parametrize(
    ("data", "message"),
    [
        (b"{}", "lacks the Kubernetes protobuf prefix"),
        (MAGIC + b"\xff", "truncated"),
        (MAGIC + b"\x0a\x05ab", "truncated"),
        (body("v1", "Pod", b"\x0a\xff\x01x"), "truncated"),
        (body("v1", "Pod", message((1, 7))), "expected a length-delimited field"),
        (body("v1", "ConfigMap", message((1, message((1, b"\xff"))))), "not a protobuf-encoded object"),
    ],
)
def test_what_is_no_object_is_refused(data: bytes, message: str) -> None:
    with pytest.raises(ApiError, match=message) as refused:
        to_json(data)
    assert refused.value.code == 400


def test_clients_learn_that_a_kind_takes_json_alone() -> None:
    with pytest.raises(ApiError, match=r"not supported for kind .*: send JSON") as refused:
        to_json(body("example.com/v1", "Thing", b""))
    assert refused.value.code == 415  # upon which Go's clients send it again as JSON


@given(st.sampled_from(["Pod", "Service", "PersistentVolume"]), st.binary(max_size=200))
def test_any_bytes_are_a_document_or_a_refusal(kind: str, raw: bytes) -> None:
    try:
        json.loads(to_json(body("v1", kind, raw)))
    except ApiError as error:
        assert error.code == 400


def test_the_bounds_of_a_schema_keep_their_values():
    spec = {"versions": [{"schema": {"openAPIV3Schema": {"minimum": 0, "maximum": 2.5, "multipleOf": 2}}}]}
    document = {"apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "spec": spec}
    assert json.loads(protobuf.to_json(protobuf.from_json(json.dumps(document).encode()))) == document
