"""Builds the pods, namespaces and requests for the tests of Pod Security."""

from typing import Any

from steersman_control.admission import CREATE, Request
from steersman_control.admission.podsecuritylevels import (
    PREFIX,
)
from steersman_control.registry import REGISTRY

GOOD_SECURITY = {
    "allowPrivilegeEscalation": False,
    "capabilities": {"drop": ["ALL"]},
    "runAsNonRoot": True,
    "seccompProfile": {"type": "RuntimeDefault"},
}


def good(security: Any = None, container: Any = None, **spec: Any) -> dict[str, Any]:
    """A pod that the restricted level accepts, with changes."""
    one = {"name": "c", "securityContext": {**GOOD_SECURITY, **(security or {})}, **(container or {})}
    return {"containers": [one], **spec}


def space(**labels: str) -> dict[str, Any]:
    named = {f"{PREFIX}{key.replace('_', '-')}": value for key, value in labels.items()}
    return {"metadata": {"name": "ns", "labels": named}}


def request(kind: str, document: dict[str, Any], operation: str = CREATE, old: Any = None, **more: Any) -> Request:
    metadata = {"name": "x", **({"namespace": "ns"} if kind != "Namespace" else {})}
    document.setdefault("metadata", metadata)
    return Request(operation, REGISTRY.find(kind=kind), document, old, **more)
