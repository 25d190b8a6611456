"""Collects an object's field validation errors and reports them together.

The messages are Kubernetes' (k8s.io/apimachinery/pkg/util/validation/field), because programs and people look for them:
"Required value", "Invalid value", …. Paths are written as in `spec.template.spec.containers[0].image`.
"""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence, Sized
from contextlib import contextmanager
from typing import Any

import msgspec

from steersman.errors import Cause, invalid

SHOWN_VALUE_LIMIT = 200  # characters of an invalid value that a message quotes: enough to recognize it
PATH_LIMIT = 4096  # characters after which a path stops growing: a huge key is not copied for each value below it
CAUSE_LIMIT = 100  # errors or unknown fields that one response names
DETAIL_LIMIT = 16 << 10  # characters of one error's explanation, which may repeat a pattern or an enum
REFUSED_BY_KUBERNETES = "Steersman accepts this, but Kubernetes refuses it"  # ends the warning for such a request
OMITTED = object()  # in place of a value that an error does not show


def at(path: str, part: str | int) -> str:
    """Append a field name, list index or map key to a path.

    >>> at(at("spec.containers", 0), "image")
    'spec.containers[0].image'
    """
    if len(path) > PATH_LIMIT:
        return path
    if isinstance(part, int):
        return f"{path}[{part}]"
    return f"{path}.{part}" if path else part


def keyed(path: str, key: str) -> str:
    """Append a map key in brackets, as Kubernetes does where keys may contain dots: `data[app.properties]`."""
    return f"{path}[{key}]"


def format_value(value: Any) -> str:
    """Format an invalid value for an error message, truncating it if it is long."""
    text = msgspec.json.encode(value).decode()
    return text if len(text) <= SHOWN_VALUE_LIMIT else text[:SHOWN_VALUE_LIMIT] + "…"


class StricterCause(Cause):
    """A violation of a rule that a released version did not have."""


def _titled(title: str, value: Any) -> str:
    return title if value is OMITTED else f"{title}: {format_value(value)}"


def added_causes(causes: Sequence[Cause], existing: Sequence[Cause]) -> list[Cause]:
    """Return the errors that an update adds. An error of a `stricter` rule is not new if it only moved in a list."""
    unchanged = set(causes).intersection(existing)
    movable = Counter(
        _without_indexes(cause) for cause in existing if isinstance(cause, StricterCause) and cause not in unchanged
    )
    added = []
    for cause in causes:
        if cause in unchanged:
            continue
        if movable[_without_indexes(cause)] > 0:
            movable[_without_indexes(cause)] -= 1
        else:
            added.append(cause)
    return added


def _without_indexes(cause: Cause) -> tuple[str, str]:
    return re.sub(r"\[\d+\]", "[]", cause.field), cause.message


class TooManyErrors(Exception):  # noqa: N818
    """Ends a validation that has found more errors than a response names."""


class ErrorList:
    """Collects field errors as `Cause`s. With `stops`, adding more than CAUSE_LIMIT raises TooManyErrors."""

    def __init__(self, *, stops: bool = False) -> None:
        self.causes: list[Cause] = []
        self._stops = stops
        self._is_stricter = False

    def __bool__(self) -> bool:
        return bool(self.causes)

    @contextmanager
    def stricter(self) -> Iterator[None]:
        """Mark the errors of this block as coming from rules that a released version did not have.

        A cluster can hold objects that break such a rule: see `steersman_control.api.writes.restorations`.
        """
        first = len(self.causes)
        was_stricter, self._is_stricter = self._is_stricter, True
        try:
            yield
        finally:
            self._is_stricter = was_stricter
            added = self.causes[first:]
            self.causes[first:] = [StricterCause(cause.reason, cause.message, cause.field) for cause in added]

    @property
    def newly_refused(self) -> list[Cause]:
        """The errors that come from `stricter` rules."""
        return [cause for cause in self.causes if isinstance(cause, StricterCause)]

    @property
    def binding_count(self) -> int:
        """The number of errors that cannot be excused. Skip further checks only if this number has risen."""
        return len(self.causes) - len(self.newly_refused)

    def _add(self, reason: str, title: str, path: str, detail: str) -> None:
        if self._stops and self._is_stricter and len(self.causes) > CAUSE_LIMIT:
            return  # it would not be shown, and the older rules must still run
        message = f"{title}: {detail[:DETAIL_LIMIT]}" if detail else title
        self.causes.append(Cause(f"FieldValue{reason}", message, path[:DETAIL_LIMIT]))
        if self._stops and not self._is_stricter and len(self.causes) > CAUSE_LIMIT:
            raise TooManyErrors

    def required(self, path: str, detail: str = "") -> None:
        self._add("Required", "Required value", path, detail)

    def invalid(self, path: str, value: Any, why: str) -> None:
        self._add("Invalid", _titled("Invalid value", value), path, why)

    def mistyped(self, path: str, value: Any, why: str) -> None:
        self._add("TypeInvalid", f"Invalid value: {format_value(value)}", path, why)

    def unsupported(self, path: str, value: Any, supported: Iterable[str]) -> None:
        names = ", ".join(f'"{name}"' for name in supported)
        self._add("NotSupported", f"Unsupported value: {format_value(value)}", path, f"supported values: {names}")

    def duplicate(self, path: str, value: Any) -> None:
        self._add("Duplicate", _titled("Duplicate value", value), path, "")

    def forbidden(self, path: str, why: str) -> None:
        self._add("Forbidden", "Forbidden", path, why)

    def not_found(self, path: str, value: Any) -> None:
        self._add("NotFound", f"Not found: {format_value(value)}", path, "")

    def too_long(self, path: str, limit: int) -> None:
        self._add("TooLong", "Too long", path, f"may not be more than {limit} bytes")

    def too_many(self, path: str, count: int, limit: int) -> None:
        self._add("TooMany", f"Too many: {count}", path, f"must have at most {limit} items")

    # Common checks.

    def immutable(self, path: str, new: Any, old: Any) -> None:
        """Refuse a change."""
        if new != old:
            self.invalid(path, new, "field is immutable")

    def one_of(self, path: str, value: Any, supported: Iterable[str]) -> None:
        if value not in supported:
            self.unsupported(path, value, supported)

    def at_least(self, path: str, value: Any, minimum: int) -> None:
        if isinstance(value, int) and value < minimum:
            self.invalid(path, value, f"must be greater than or equal to {minimum}")

    def between(self, path: str, value: Any, low: int, high: int) -> None:
        if isinstance(value, int) and not low <= value <= high:
            self.invalid(path, value, f"must be between {low} and {high}, inclusive")

    def format(self, path: str, value: Any, why: str | None) -> None:
        """Add the error that a function from `formats` returned, if any."""
        if why is not None:
            self.invalid(path, value, why)

    def required_format(self, path: str, value: Any, problem_of: Callable[[Any], str | None]) -> None:
        """Require a value, and check it with a function from `formats`."""
        if not value:
            self.required(path)
        else:
            self.format(path, value, problem_of(value))

    def required_one_of(self, path: str, value: Any, supported: Iterable[str], if_missing: str = "") -> None:
        if not value:
            self.required(path, if_missing)
        else:
            self.one_of(path, value, supported)

    def required_fields(self, path: str, parent: Mapping[str, Any], names: Iterable[str]) -> None:
        for name in names:
            if not parent.get(name):
                self.required(f"{path}.{name}")

    def unique(self, path: str, value: str, seen: set[str]) -> None:
        """Refuse a value that is in `seen`, and add it there."""
        if value in seen:
            self.duplicate(path, value)
        seen.add(value)

    def max_items(self, path: str, items: Sized, limit: int) -> None:
        if len(items) > limit:
            self.too_many(path, len(items), limit)

    def refuse(self, kind: str, name: str, group: str) -> None:
        """Raise ApiError Invalid (422) if any errors were collected."""
        causes = self.causes[:CAUSE_LIMIT]
        if len(self.causes) > CAUSE_LIMIT:
            cause_type = Cause if self.binding_count else StricterCause
            causes.append(cause_type("FieldValueTooMany", f"only the first {CAUSE_LIMIT} errors are shown"))
        if causes:
            raise invalid(kind, name, causes, group=group)
