"""The behaviours of admission webhooks."""

from __future__ import annotations

import base64
import json
import time

from tests.differential.engine.documents import Json, json_pointer, walk

SLOW_S = 2
SLOW_TIMEOUT_S = 1
INVALID_DETAILS = {"kind": "Thing", "name": "a", "causes": [{"reason": "FieldValueInvalid", "field": "spec.a"}]}
# Fields of the response. None removes a field.
VERDICTS: dict[str, Json] = {
    "allow": {},
    "warn": {"warnings": ["careful", "careful", 'a "quoted" word']},
    "deny": {"allowed": False, "status": {"message": "no"}},
    "forbid": {"allowed": False, "status": {"code": 403, "reason": "Forbidden", "message": "no"}},
    "invalid": {"allowed": False, "status": {"code": 422, "reason": "Invalid", "details": INVALID_DETAILS}},
}
ODD_VERDICTS: dict[str, Json] = {
    "deny-silently": {"allowed": False},
    "deny-with-200": {"allowed": False, "status": {"code": 200, "reason": "NotToday"}},
    "deny-with-warning": {"allowed": False, "status": {"code": 409}, "warnings": ["careful"]},
    "omit-allowed": {"allowed": None},
    "wrong-uid": {"uid": "other"},
    "type-without-patch": {"patchType": "JSONPatch"},
    "patch-without-type": {"patch": "W10="},
    "empty-patch": {"patchType": "JSONPatch", "patch": "W10="},
    "patch-is-no-list": {"patchType": "JSONPatch", "patch": "e30="},
    "merge-patch": {"patchType": "MergePatch", "patch": "W10="},
}
FAILURES = ("status-500", "no-response", "slow")
MUTATIONS = ("label", "count-calls", "sidecar", "set-limits", "remove-defaults")
ODD_PATCHES: dict[str, Json] = {
    "unknown-field": {"op": "add", "path": "/unknown", "value": 1},
    "invalid-label": {"op": "add", "path": "/metadata/labels", "value": {"a": "not valid"}},
    "wrong-type": {"op": "add", "path": "/metadata/labels", "value": []},
    "missing-parent": {"op": "add", "path": "/metadata/absent/a", "value": 1},
    "replace-missing": {"op": "replace", "path": "/metadata/finalizers", "value": ["example.test/a"]},
    "change-namespace": {"op": "add", "path": "/metadata/namespace", "value": "default"},
    "remove-namespace": {"op": "remove", "path": "/metadata/namespace"},
    "change-generation": {"op": "add", "path": "/metadata/generation", "value": 7},
}


def respond(review: Json, name: str, behaviour: str) -> tuple[int, Json]:
    """Return the HTTP status and the body."""
    request, head = review["request"], {key: review[key] for key in ("apiVersion", "kind")}
    if behaviour in ("status-500", "no-response"):
        return 500 if behaviour == "status-500" else 200, head
    if behaviour == "slow":
        time.sleep(SLOW_S)
    response = {"uid": request["uid"], "allowed": True} | (VERDICTS | ODD_VERDICTS).get(behaviour, {})
    if operations := _patch(request.get("object"), name, behaviour):
        response |= {"patchType": "JSONPatch", "patch": base64.b64encode(json.dumps(operations).encode()).decode()}
    return 200, head | {"response": {key: value for key, value in response.items() if value is not None}}


def _patch(document: Json, name: str, behaviour: str) -> list[Json]:
    if behaviour in ODD_PATCHES:
        return [ODD_PATCHES[behaviour]]
    if document is None:
        return []
    if behaviour == "label":
        return [_add(["metadata", "labels"], (document["metadata"].get("labels") or {}) | {name: "seen"})]
    if behaviour == "count-calls":
        annotations = document["metadata"].get("annotations") or {}
        return [_add(["metadata", "annotations"], annotations | {"calls": annotations.get("calls", "") + name})]
    operations = []
    for path, containers in walk(document):
        if path[-1] != "containers" or not containers:
            continue
        if behaviour == "sidecar" and all(container.get("name") != name for container in containers):
            operations.append(_add([*path, "-"], {"name": name, "image": "sidecar:1"}))
        elif behaviour == "set-limits":  # relies on `resources: {}`, which Go always sends
            operations.append(_add([*path, 0, "resources", "limits"], {"cpu": "8"}))
        elif behaviour == "remove-defaults":
            operations.append({"op": "remove", "path": json_pointer([*path, 0, "imagePullPolicy"])})
    return operations


def _add(path: list[Json], value: Json) -> Json:
    return {"op": "add", "path": json_pointer(path), "value": value}
