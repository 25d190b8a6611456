"""Decides the outcome of foreign settings, which are meant for k3s or for a component that Steersman replaces. Pure.

    table      annotations, labels, kinds and well-known objects
    fields     class names, selectors and other values
    values     parsers for the supported settings

Admission warnings, the Ingress controller, `steer why`, `steer ingress check` and `steer migrate` all call `review`.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from functools import lru_cache
from typing import Final

from steersman_common.foreign import fields, table
from steersman_common.foreign.fields import Manifest, text
from steersman_common.foreign.findings import BROKEN, CLOSED, DIFFERENT, IGNORED, TRAEFIK, WORKS, Finding
from steersman_common.foreign.values import TRAEFIK_CONTROLLER

PHRASES: Final = {
    WORKS: "works",
    DIFFERENT: "works differently than in {project}",
    IGNORED: "is meant for {project}, and has no effect",
    CLOSED: "is not supported and may restrict access, so requests are rejected",
}


def installed(objects: Iterable[Manifest]) -> set[str]:
    """Return the projects that a cluster really runs, given its IngressClasses and the objects of `table.MARKERS`."""
    projects = set()
    for obj in objects:
        if text(obj, "spec.controller") == TRAEFIK_CONTROLLER:
            projects.add(TRAEFIK)
        elif project := table.MARKERS.get((text(obj, "kind"), text(obj, "metadata.name"))):
            projects.add(project)
    return projects


def review(manifest: Manifest, installed: Collection[str] = ()) -> list[Finding]:
    """Return a finding for each foreign setting of a manifest, except for those of the `installed` projects."""
    distinct = dict.fromkeys(_findings(manifest))
    if not distinct:  # as for nearly every write
        return []
    findings = [finding for finding in distinct if finding.project not in installed]
    faulty = {finding.key for finding in findings if finding.effect != WORKS}
    return [finding for finding in findings if finding.effect != WORKS or finding.key not in faulty]


def problems(manifest: Manifest, installed: Collection[str] = ()) -> list[Finding]:
    """Return the findings of `review` that need a warning, the most severe first."""
    findings = review(manifest, installed)
    return [
        finding for effect in (CLOSED, BROKEN, IGNORED, DIFFERENT) for finding in findings if finding.effect == effect
    ]


def review_kind(api_version: str, kind: str) -> Finding | None:
    """Return the finding for a custom kind of one of the projects."""
    group = api_version.partition("/")[0]
    if group not in table.GROUPS:
        return None
    project, remedy = table.GROUPS[group]
    problem = f"the kind {kind} has no effect without {project}, which is not installed"
    return Finding(project, BROKEN, kind, problem, table.KINDS.get(kind, remedy))


def _findings(manifest: Manifest) -> Iterator[Finding]:
    kind, metadata = manifest.get("kind", ""), manifest.get("metadata") or {}
    if finding := review_kind(manifest.get("apiVersion", ""), kind):
        yield from fields.global_middlewares(manifest)
        yield finding
        return
    namespace, name = str(metadata.get("namespace")), str(metadata.get("name"))
    if (kind, namespace, name) in table.OBJECTS:
        project, remedy = table.OBJECTS[kind, namespace, name]
        problem = f"{kind} {namespace}/{name} {PHRASES[IGNORED].format(project=project)}"
        yield Finding(project, IGNORED, name, problem, remedy)
    yield from _keys(kind, metadata)
    if kind in fields.WORKLOADS:
        for template in fields.pod_templates(manifest):
            for pod_metadata in fields.select(template, "metadata"):
                yield from _keys("Pod", pod_metadata)
    if kind in fields.RULES:
        yield from fields.RULES[kind](manifest)


def _keys(kind: str, metadata: Manifest) -> Iterator[Finding]:
    """Yield the findings for an object's annotations and labels."""
    for noun, field in (("annotation", "annotations"), ("label", "labels")):
        entries = metadata.get(field)
        if not isinstance(entries, fields.MAPPINGS):
            continue
        place = f"{kind} {noun}"
        for key, value in entries.items():
            rows = _rows(place, str(key))
            if not rows or value is None:
                continue
            if entries.get(f"nginx.{key}") is not None:  # charts set ingress.kubernetes.io/* beside its successor
                continue
            for project, row in rows:
                if re.fullmatch(row.values, str(value).strip(), re.DOTALL):
                    if row.effect is not None:
                        problem = f"{noun} {key} {PHRASES[row.effect].format(project=project)}"
                        yield Finding(project, row.effect, key, problem, row.remedy)
                    break


@lru_cache(4096)
def _rows(place: str, key: str) -> tuple[tuple[str, table.Key], ...]:
    """Return the table rows that match a key, with their projects. `place` is, for example, "Ingress annotation"."""
    return tuple(
        (project, row)
        for project, rows in table.KEYS.items()
        for row in rows
        if row.place in (place, table.ANYWHERE) and re.fullmatch(row.pattern, key)
    )


__all__ = [
    "BROKEN",
    "CLOSED",
    "DIFFERENT",
    "IGNORED",
    "WORKS",
    "Finding",
    "installed",
    "problems",
    "review",
    "review_kind",
]
