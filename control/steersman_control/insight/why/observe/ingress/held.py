"""Explains a sleeping application behind an Ingress or route that holds its requests."""

from __future__ import annotations

from dataclasses import replace

from steersman.answers import Finding
from steersman.document import Document
from steersman.types.ingress import Ingress
from steersman_control.ingress import holding
from steersman_control.ingress.nginx.annotations import settings_of
from steersman_control.insight.why.explanation import Explanation


def limit_of(document: Document) -> float:
    """Return how long the annotation of an Ingress or route makes requests wait, or 0 if it has no effect."""
    if document["kind"] == "Ingress":
        settings = settings_of(Ingress.from_dict(document))
        if settings.canary is not None or settings.ssl_passthrough:
            return 0.0
    elif holding.obstacle(document["kind"], holding.parent_kinds(document)):
        return 0.0
    return holding.read(document["metadata"].get("annotations") or {}).seconds


def woken_by_request(asleep: Explanation, limit: float) -> Explanation:
    """Say that a sleeping backend needs no fix, if requests wait for it."""
    if not limit:
        return asleep
    return replace(asleep, remedy="", findings=(Finding(text=f"a request wakes it, and waits up to {limit:g}s"),))
