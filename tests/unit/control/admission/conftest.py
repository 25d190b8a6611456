"""Requests for admission plug-ins."""

from __future__ import annotations

from typing import Any

from control.admission import CREATE, DELETE, Request, View
from control.ca.identity import Caller
from control.registry import REGISTRY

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
