"""Accepts a definition's names unless another definition in its group already uses them.

A name that is taken is left out of `status.acceptedNames`, the rest is accepted; with all its names accepted for the first time a
definition is Established, and stays so. Pure: all definitions in, the new status out. Source: apiextensions-apiserver's
naming and establishing controllers.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from typing import Any

from control.registry.codec import copy
from control.registry.custom.definitions import condition, set_condition
from control.registry.resources import Document


def accepted(crd: Mapping[str, Any], others: Iterable[Mapping[str, Any]], timestamp: str) -> Document:
    """The definition with its names and conditions decided; the same as before when nothing changed.

    `others`: those of its group, at least. All but the status is shared with `crd`, which may be large.
    """
    document: Document = {**crd, "status": copy(crd.get("status") or {})}
    spec = document["spec"]
    wanted = spec["names"]
    resources: set[str] = set()
    kinds: set[str] = set()
    for other in others:
        if other["metadata"]["name"] == document["metadata"]["name"] or other["spec"].get("group") != spec["group"]:
            continue
        taken = (other.get("status") or {}).get("acceptedNames") or {}
        resources |= {
            name for name in (taken.get("plural"), taken.get("singular"), *(taken.get("shortNames") or ())) if name
        }
        kinds |= {name for name in (taken.get("kind"), taken.get("listKind")) if name}
    before = (document.get("status") or {}).get("acceptedNames") or {}
    names: Document = {"plural": before.get("plural", ""), "kind": before.get("kind", "")}
    problem: tuple[str, str] | None = None
    for field, used, reason in (
        ("plural", resources, "PluralConflict"),
        ("singular", resources, "SingularConflict"),
        ("shortNames", resources, "ShortNamesConflict"),
        ("kind", kinds, "KindConflict"),
        ("listKind", kinds, "ListKindConflict"),
    ):
        values = wanted.get(field) or ()
        conflicts = [name for name in ((values,) if isinstance(values, str) else values) if name in used]
        if conflicts:
            message = ", ".join(f'"{name}" is already in use' for name in conflicts)
            problem = problem or (reason, message)
            if field in before:
                names[field] = before[field]
        elif values:
            names[field] = values
    if wanted.get("categories"):
        names["categories"] = wanted["categories"]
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
