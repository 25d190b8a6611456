"""The behaviours of conversion webhooks. Version v1 calls a field `spec.size`, and v2 `spec.capacity`."""

from __future__ import annotations

from tests.differential.engine.documents import Json, edited, removal, setting

FIELDS = {"v1": "size", "v2": "capacity"}
# Further edits of each converted object.
EDITS = {
    "convert": [],
    "annotate": [setting(["metadata", "annotations", "converted"], "yes")],
}
ODD_EDITS = {
    "invalid-label": [setting(["metadata", "labels", "a"], "not valid")],
    "number-as-label": [setting(["metadata", "labels", "a"], 1)],
    "change-generation": [setting(["metadata", "generation"], 7)],
    "rename": [setting(["metadata", "name"], "other")],
    "keep-version": [setting(["apiVersion"], "example.test/v0")],
    "no-metadata": [removal(["metadata"])],
}
FAILURES = ("fail", "no-objects")


def respond(review: Json, behaviour: str) -> Json:
    request = review["request"]
    objects = [_convert(document, request["desiredAPIVersion"], behaviour) for document in request["objects"]]
    response = {
        "uid": request["uid"],
        "result": {"status": "Failure", "message": "no"} if behaviour == "fail" else {"status": "Success"},
        "convertedObjects": [] if behaviour in FAILURES else objects,
    }
    return {"apiVersion": review["apiVersion"], "kind": review["kind"], "response": response}


def _convert(document: Json, api_version: str, behaviour: str) -> Json:
    source, target = (FIELDS[version.split("/")[1]] for version in (document["apiVersion"], api_version))
    edits = [setting(["apiVersion"], api_version)]
    if source in (document.get("spec") or {}):
        edits += [removal(["spec", source]), setting(["spec", target], document["spec"][source])]
    return edited(document, *edits, *(EDITS | ODD_EDITS).get(behaviour, ()))
