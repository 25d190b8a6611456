"""How series are described: a `Family` for each name, a `KindFamilies` for each kind. Pure.

A family's `series` is a function from a document to samples: labels beyond the kind's own, and a value. A number that
the document does not contain gives no sample; a state out of several is a sample for each, 1 for the present one, so
that rules can name any of them.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from steersman import quantity
from steersman.clock import parse_time

Document = dict[str, Any]
Labels = Mapping[str, str]
Sample = tuple[Labels, float]
Series = Callable[[Document], Iterable[Sample]]

GAUGE, COUNTER = "gauge", "counter"
NO_LABELS: Final[Labels] = {}
STATES: Final = ("true", "false", "unknown")  # of conditions
_ESCAPES: Final = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})
_BYTES: Final = ("memory", "storage", "ephemeral-storage")


@dataclass(frozen=True, slots=True)
class Family:
    """One name."""

    name: str
    help: str
    series: Series
    type: str = GAUGE


@dataclass(frozen=True, slots=True)
class KindFamilies:
    """A kind's families, and the labels that all its series have."""

    kind: str
    labels: Callable[[Document], Labels]
    families: tuple[Family, ...]

    def render(self, document: Document) -> tuple[str, ...]:
        """The lines of one object, a string for each family."""
        base = format_labels(self.labels(document))
        texts = []
        for family in self.families:
            name = family.name
            texts.append(
                "".join(
                    f"{name}{{{base}{',' + format_labels(labels) if labels else ''}}} {number(value)}\n"
                    for labels, value in family.series(document)
                )
            )
        return tuple(texts)


def format_labels(labels: Labels) -> str:
    """Labels as they appear between braces."""
    return ",".join(f'{name}="{str(value).translate(_ESCAPES)}"' for name, value in labels.items())


def number(value: float) -> str:
    """A value as Prometheus reads it; whole ones without a fraction.

    >>> number(3.0), number(0.25)
    ('3', '0.25')
    """
    return str(int(value)) if float(value).is_integer() else repr(float(value))


# --- series -------------------------------------------------------------------------------------------------------


def at(*path: str) -> Callable[[Document], Any]:
    """The value at a path; None if the path does not exist."""

    def find(document: Document) -> Any:
        found: Any = document
        for name in path:
            if not isinstance(found, dict):
                return None
            found = found.get(name)
        return found

    return find


def value(*path: str, absent: float | None = None) -> Series:
    """The number (or boolean) at a path. Where there is none, `absent` is used; without `absent` there is no sample."""
    find = at(*path)

    def series(document: Document) -> Iterable[Sample]:
        found = find(document)
        found = absent if found is None else found
        return () if found is None else ((NO_LABELS, float(found)),)

    return series


def time(*path: str) -> Series:
    """The time at a path, in seconds since 1970."""
    find = at(*path)

    def series(document: Document) -> Iterable[Sample]:
        found = find(document)
        return ((NO_LABELS, seconds(found)),) if found else ()

    return series


def seconds(text: str) -> float:
    """An RFC 3339 time in seconds since 1970."""
    found = parse_time(text)
    return (found if found.tzinfo else found.replace(tzinfo=dt.UTC)).timestamp()


def info(labels: Callable[[Document], Labels] = lambda _: NO_LABELS) -> Series:
    """A sample of 1 whose labels carry the information."""
    return lambda document: ((labels(document), 1.0),)


def state(label: str, states: Iterable[str], *path: str) -> Series:
    """Which of several states the string at a path names."""
    find, known = at(*path), tuple(states)

    def series(document: Document) -> Iterable[Sample]:
        found = find(document)
        return tuple(({label: one}, float(one == found)) for one in known) if found else ()

    return series


def conditions(only: str = "", label: str = "condition") -> Series:
    """Conditions by type with their status; with `only`, that one's status as `condition`."""

    def series(document: Document) -> Iterable[Sample]:
        for condition in at("status", "conditions")(document) or ():
            kind, status = condition.get("type", ""), str(condition.get("status", "Unknown")).lower()
            if only and kind != only:
                continue
            for one in STATES:
                labels = {"condition": one} if only else {label: kind, "status": one}
                yield labels, float(one == status)

    return series


def amounts(found: Mapping[str, Any] | None) -> Iterable[tuple[str, str, float]]:
    """Resource, unit and amount of each quantity in a map; names as Prometheus allows them."""
    for name, text in (found or {}).items():
        try:
            amount = float(quantity.parse(text))
        except ValueError:
            continue
        if name == "cpu":
            unit = "core"
        elif name in _BYTES or name.startswith(("hugepages-", "attachable-volumes-")):
            unit = "byte"
        else:
            unit = "integer"
        yield "".join(character if character.isalnum() else "_" for character in name), unit, amount


def resources(*path: str) -> Series:
    """The quantities of a map at a path."""
    find = at(*path)
    return lambda document: (
        ({"resource": name, "unit": unit}, amount) for name, unit, amount in amounts(find(document))
    )


def owners(document: Document) -> Iterable[Sample]:
    """An object's owners; one sample that says so if it has none."""
    found = document["metadata"].get("ownerReferences") or ()
    for owner in found:
        yield (
            {
                "owner_kind": owner.get("kind", ""),
                "owner_name": owner.get("name", ""),
                "owner_is_controller": str(bool(owner.get("controller"))).lower(),
            },
            1.0,
        )
    if not found:
        yield {"owner_kind": "", "owner_name": "", "owner_is_controller": ""}, 1.0


def controller(document: Document) -> tuple[str, str]:
    """Kind and name of an object's controller."""
    for owner in document["metadata"].get("ownerReferences") or ():
        if owner.get("controller"):
            return owner.get("kind", ""), owner.get("name", "")
    return "", ""


def named(label: str) -> Callable[[Document], Labels]:
    """The labels of a namespaced kind: its namespace and, under `label`, its name."""
    return lambda document: {"namespace": document["metadata"]["namespace"], label: document["metadata"]["name"]}


def named_cluster(label: str) -> Callable[[Document], Labels]:
    """The labels of a kind without namespaces."""
    return lambda document: {label: document["metadata"]["name"]}


def created(prefix: str) -> Family:
    """When an object was made."""
    return Family(f"{prefix}_created", "Creation time, as a Unix timestamp.", time("metadata", "creationTimestamp"))


def generation(prefix: str) -> tuple[Family, Family]:
    """The generation of the spec, and the one that its controller has observed."""
    return (
        Family(
            f"{prefix}_metadata_generation", "The metadata.generation of the object.", value("metadata", "generation")
        ),
        Family(
            f"{prefix}_status_observed_generation",
            "The generation last observed by the object's controller.",
            value("status", "observedGeneration"),
        ),
    )
