"""Accepts a CustomResourceDefinition's names unless another definition in its group already uses them.

A conflicting name is left out of `status.acceptedNames`. A definition becomes Established once all its names have been
accepted, and stays Established. Source: apiextensions-apiserver's naming and establishing controllers.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from steersman.document import Document
from steersman_control.registry.codec import copy
from steersman_control.registry.custom.definitions import set_condition
from steersman_control.registry.documents import condition


def accepted(crd: Mapping[str, Any], others: Iterable[Mapping[str, Any]], timestamp: str) -> Document:
    """Return the definition with updated acceptedNames and conditions. The result equals `crd` if nothing changed.

    `others` must include all definitions of the same group. Only the status is copied, because a CRD may be large.
    """
    document: Document = {**crd, "status": copy(crd.get("status") or {})}
    spec = document["spec"]
    requested = spec["names"]
    resources: set[str] = set()
    kinds: set[str] = set()
    for other in others:
        if other["metadata"]["name"] == document["metadata"]["name"] or other["spec"].get("group") != spec["group"]:
            continue
        other_names = (other.get("status") or {}).get("acceptedNames") or {}
        resources |= {
            name
            for name in (other_names.get("plural"), other_names.get("singular"), *(other_names.get("shortNames") or ()))
            if name
        }
        kinds |= {name for name in (other_names.get("kind"), other_names.get("listKind")) if name}
    previous = (document.get("status") or {}).get("acceptedNames") or {}
    names: Document = {"plural": previous.get("plural", ""), "kind": previous.get("kind", "")}
    problem: tuple[str, str] | None = None
    for field, used, reason in (
        ("plural", resources, "PluralConflict"),
        ("singular", resources, "SingularConflict"),
        ("shortNames", resources, "ShortNamesConflict"),
        ("kind", kinds, "KindConflict"),
        ("listKind", kinds, "ListKindConflict"),
    ):
        values = requested.get(field) or ()
        conflicts = [name for name in ((values,) if isinstance(values, str) else values) if name in used]
        if conflicts:
            message = ", ".join(f'"{name}" is already in use' for name in conflicts)
            problem = problem or (reason, message)
            if field in previous:
                names[field] = previous[field]
        elif values:
            names[field] = values
    if requested.get("categories"):
        names["categories"] = requested["categories"]
    document["status"]["acceptedNames"] = names
    if problem is None:
        set_condition(document, "NamesAccepted", "True", "NoConflicts", "no conflicts found", timestamp)
        if condition(document, "Established").get("status") != "True":
            set_condition(
                document,
                "Established",
                "True",
                "InitialNamesAccepted",
                "the initial names have been accepted",
                timestamp,
            )
    else:
        set_condition(document, "NamesAccepted", "False", *problem, timestamp)
        if condition(document, "Established").get("status") != "True":
            set_condition(document, "Established", "False", "NotAccepted", "not all names are accepted", timestamp)
    return document
