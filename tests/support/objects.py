"""Builds API objects as documents. A pod that really runs in a lab comes from `steersman_lab.drill.applications`."""

from __future__ import annotations

from typing import Any


def pod(
    name: str = "web",
    *,
    namespace: str | None = None,
    labels: dict[str, str] | None = None,
    owner: dict[str, Any] | None = None,
    metadata: dict[str, Any] | None = None,
    node: str | None = None,
    container: dict[str, Any] | None = None,
    status: dict[str, Any] | None = None,
    **spec: Any,
) -> dict[str, Any]:
    """Return the smallest valid pod, with what the arguments add.

    `owner` is the reference to its controller. `metadata`, `container` and `spec` add or replace fields.
    """
    owners = [{"controller": True, **owner}] if owner else None
    return _given(
        apiVersion="v1",
        kind="Pod",
        metadata=_given(name=name, namespace=namespace, labels=labels, ownerReferences=owners) | (metadata or {}),
        spec=_given(nodeName=node, containers=[{"name": "c", "image": "i", **(container or {})}]) | spec,
        status=status,
    )


def stored_pod(name: str = "web", *, metadata: dict[str, Any] | None = None, **fields: Any) -> dict[str, Any]:
    """Return a `pod` with a namespace and a UID, for tests without an API that would add them."""
    return pod(name, metadata={"uid": f"uid-{name}", **(metadata or {})}, **{"namespace": "default", **fields})


def _given(**fields: Any) -> dict[str, Any]:
    return {key: value for key, value in fields.items() if value is not None}


def saved(
    kind: str, name: str, api_version: str = "v1", metadata: dict[str, Any] | None = None, **fields: Any
) -> dict[str, Any]:
    own = {"name": name, "namespace": "shop", "uid": name, "resourceVersion": "7", **(metadata or {})}
    return {"apiVersion": api_version, "kind": kind, "metadata": own, "spec": {}, **fields}
