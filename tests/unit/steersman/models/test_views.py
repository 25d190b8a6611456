"""A view that a client has read writes back the fields that it does not declare."""

from __future__ import annotations

import copy
import json
import pickle

import msgspec
import pytest
from msgspec.structs import replace

from steersman._decoding import decode
from steersman._objects import encode_json
from steersman.types import ObjectMeta, Pod
from steersman.types.core import Container

A = {"name": "a", "image": "a:1", "future": 1}
B = {"name": "b", "image": "b:1", "future": 2, "tty": True}
POD = {
    "apiVersion": "v1",
    "kind": "Pod",
    "metadata": {"name": "web", "uid": "1"},
    "spec": {"containers": [A, B], "future": 3},
}
JSON = json.dumps(POD).encode()


@pytest.mark.parametrize("clone", [replace, copy.copy, copy.deepcopy, lambda pod: pickle.loads(pickle.dumps(pod))])
def test_copies_keep_the_document(clone):
    pod = clone(decode(Pod, JSON, True))
    assert pod.to_dict() == POD
    assert pod == Pod.decode(JSON) == pod


@pytest.mark.parametrize(
    ("change", "expected"),
    [
        (lambda a, b: (b, a), [B, A]),
        (lambda a, b: [replace(b, image="b:2", tty=False)], [B | {"image": "b:2", "tty": False}]),
        (lambda a, b: (replace(a, name="c"), b), [A | {"name": "c"}, B]),
        (lambda a, b: (Container(name="c", image="c:1"), b), [{"name": "c", "image": "c:1"}, B]),
    ],
)
def test_list_items_keep_their_own_fields(change, expected):
    pod = decode(Pod, JSON, True)
    pod = replace(pod, spec=replace(pod.spec, containers=change(*pod.spec.containers)))
    assert pod.to_dict() == POD | {"spec": {"containers": expected, "future": 3}}


def test_the_private_field_is_never_sent():
    pod = decode(Pod, JSON, True)
    assert json.loads(encode_json({"items": [pod]})) == {"items": [POD]}
    assert encode_json(msgspec.to_builtins(pod)) == msgspec.json.encode(Pod.decode(JSON))


def test_new_metadata_gives_a_complete_copy():
    pod = replace(decode(Pod, JSON, True), metadata=ObjectMeta(name="copy"))
    pod.metadata.labels["app"] = "web"
    assert pod.to_dict() == POD | {"metadata": {"name": "copy", "labels": {"app": "web"}}}
