"""Requests for admission plug-ins."""

from __future__ import annotations

from copy import deepcopy
from typing import Any, NamedTuple

from steersman.errors import ApiError
from steersman_control.admission import CREATE, DELETE, UPDATE, Request, View, admit, validate
from steersman_control.ca.identity import Caller
from steersman_control.registry import REGISTRY

HOME = View({"metadata": {"name": "ka"}, "status": {"phase": "Active"}})


def request(
    kind: str,
    operation: str = CREATE,
    *,
    spec: Any = None,
    name: str = "a",
    old: Any = None,
    sub: str = "",
    user: str = "",
) -> Request:
    resource = REGISTRY.find(kind=kind)
    metadata = {"name": name, "namespace": "ka"} if resource.namespaced else {"name": name}
    document = {"metadata": metadata, "spec": spec if spec is not None else {}}
    return Request(
        operation,
        resource,
        None if operation == DELETE else document,
        old or (None if operation == CREATE else document),
        sub,
        Caller(user),
    )


def document(kind: str, name: str = "a", metadata: Any = None, **parts: Any) -> dict[str, Any]:
    """An object, in the namespace `ka` if its kind has namespaces."""
    resource = REGISTRY.find(kind=kind)
    place = {"name": name, "namespace": "ka"} if resource.namespaced else {"name": name}
    return {"apiVersion": resource.api_version, "kind": kind, "metadata": place | (metadata or {}), "spec": {}, **parts}


def cluster(*objects: dict[str, Any], **fields: Any) -> View:
    """A view that finds these objects only by their exact kind, namespace and name."""

    def listed(kind: str, namespace: str) -> list[dict[str, Any]]:
        of_kind = [item for item in objects if item["kind"] == kind]
        return [item for item in of_kind if namespace in ("", item["metadata"].get("namespace"))]

    def find(kind: str, namespace: str, name: str) -> dict[str, Any] | None:
        places = {(item["metadata"].get("namespace", ""), item["metadata"]["name"]): item for item in listed(kind, "")}
        return places.get((namespace, name))

    return View(**{"namespace": HOME.namespace, "find": find, "objects": listed, **fields})


class Verdict(NamedTuple):
    """What both chains make of a write. `refusal` is the reason without the object's name."""

    refusal: str
    warnings: list[str]
    document: Any


def verdict(new: Any, view: View = HOME, *, old: Any = None, sub: str = "", by: Caller | None = None) -> Verdict:
    """Admit a creation, an update (with `old`), or a deletion (without `new`)."""
    operation = CREATE if old is None else DELETE if new is None else UPDATE
    resource = REGISTRY.find(kind=(new or old)["kind"])
    write = Request(operation, resource, deepcopy(new), old, sub, by or Caller("ann"), suffix="x")
    try:
        admit(write, view)
        validate(write, view)
    except ApiError as error:
        refusal = error.message.removeprefix(f'{resource.qualified} "{write.name}" is forbidden: ')
        return Verdict(refusal, write.warnings, None)
    return Verdict("", write.warnings, write.document)
