"""Building blocks for state metrics: a `Family` for each metric name, and a `KindFamilies` for each kind.

A family's `series` is a pure function from a document to samples. A sample has a value, and labels in addition to those
of the kind. A missing number gives no sample. An enumeration gives a sample for every possible state, with 1 for the
current state, so that alerting rules can refer to any state.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Any, Final

from steersman import quantity
from steersman.clock import parse_time
from steersman.document import Document

Labels = Mapping[str, str]
Sample = tuple[Labels, float]
Series = Callable[[Document], Iterable[Sample]]

GAUGE, COUNTER = "gauge", "counter"
NO_LABELS: Final[Labels] = {}
STATES: Final = ("true", "false", "unknown")  # the values of a condition's status
_ESCAPES: Final = str.maketrans({"\\": r"\\", '"': r"\"", "\n": r"\n"})
_BYTES: Final = ("memory", "storage", "ephemeral-storage")


@dataclass(frozen=True, slots=True)
class Family:
    """One metric name, and the function that computes its samples."""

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
    """Format a sample's value. Whole numbers have no fraction.

    >>> number(3.0), number(0.25)
    ('3', '0.25')
    """
    return str(int(value)) if float(value).is_integer() else repr(float(value))


# --- series -------------------------------------------------------------------------------------------------------


def at(*path: str) -> Callable[[Document], Any]:
    """Return a function that reads the value at a path, or None if the path does not exist."""

    def find(document: Document) -> Any:
        current: Any = document
        for name in path:
            if not isinstance(current, dict):
                return None
            current = current.get(name)
        return current

    return find


def value(*path: str, absent: float | None = None) -> Series:
    """Export the number or boolean at a path. A missing value is exported as `absent`, or not at all for None."""
    find = at(*path)

    def series(document: Document) -> Iterable[Sample]:
        amount = find(document)
        amount = absent if amount is None else amount
        return () if amount is None else ((NO_LABELS, float(amount)),)

    return series


def time(*path: str) -> Series:
    """Export the timestamp at a path as Unix time."""
    find = at(*path)

    def series(document: Document) -> Iterable[Sample]:
        timestamp = find(document)
        return ((NO_LABELS, seconds(timestamp)),) if timestamp else ()

    return series


def seconds(text: str) -> float:
    """Convert an RFC 3339 timestamp to Unix time."""
    timestamp = parse_time(text)
    return (timestamp if timestamp.tzinfo else timestamp.replace(tzinfo=dt.UTC)).timestamp()


def info(labels: Callable[[Document], Labels] = lambda _: NO_LABELS) -> Series:
    """A sample of 1 whose labels carry the information."""
    return lambda document: ((labels(document), 1.0),)


def state(label: str, states: Iterable[str], *path: str) -> Series:
    """Export a sample for each state, with 1 for the state at a path."""
    find, known = at(*path), tuple(states)

    def series(document: Document) -> Iterable[Sample]:
        current = find(document)
        return tuple(({label: option}, float(option == current)) for option in known) if current else ()

    return series


def conditions(only: str = "") -> Series:
    """Export each condition's type and status. With `only`, export that condition's status in the label `condition`."""

    def series(document: Document) -> Iterable[Sample]:
        for condition in at("status", "conditions")(document) or ():
            kind, status = condition.get("type", ""), str(condition.get("status", "Unknown")).lower()
            if only and kind != only:
                continue
            for option in STATES:
                labels = {"condition": option} if only else {"condition": kind, "status": option}
                yield labels, float(option == status)
            if only:
                return  # a repeated condition must not repeat the series

    return series


def amounts(quantities: Mapping[str, Any] | None) -> Iterable[tuple[str, str, float]]:
    """Yield the sanitized resource name, the unit and the amount of each quantity."""
    for name, text in (quantities or {}).items():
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
    """Build a series with one sample for each quantity in the resource map at `path`."""
    find = at(*path)
    return lambda document: (
        ({"resource": name, "unit": unit}, amount) for name, unit, amount in amounts(find(document))
    )


def owners(document: Document) -> Iterable[Sample]:
    """Yield a sample for each owner, or one with empty labels if the object has no owner."""
    references = document["metadata"].get("ownerReferences") or ()
    for owner in references:
        yield (
            {
                "owner_kind": owner.get("kind", ""),
                "owner_name": owner.get("name", ""),
                "owner_is_controller": str(bool(owner.get("controller"))).lower(),
            },
            1.0,
        )
    if not references:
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
    """Return the family for an object's creation time."""
    return Family(f"{prefix}_created", "Creation time, as a Unix timestamp.", time("metadata", "creationTimestamp"))


def presence(prefix: str) -> Family:
    """Return the family by which dashboards count objects. As in kube-state-metrics, it has none of the object's labels."""
    return Family(f"{prefix}_labels", "Constant 1 for each object. The object's labels are not exported.", info())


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
