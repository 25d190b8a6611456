"""Validates a custom object: its values, the fields behind its scale subresource, and its CEL rules.

Kubernetes prunes the fields of nested objects under `additionalProperties: true`. We keep them, because schema authors
do not intend that.
"""

from __future__ import annotations

from collections.abc import Iterable
from functools import cached_property
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry.custom.keywords import NO_FIELD
from steersman_control.registry.custom.rules import Rules, compile_rules
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.custom.values import ABSENT, is_duplicate, validate
from steersman_control.registry.documents import value_at
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.resources import ScalePaths

REPLICAS_MAX: Final = (1 << 31) - 1
# After any of these errors, values may not have the types that the CEL rules expect, so the rules are skipped.
BLOCKING_ERROR_TYPES: Final = frozenset(
    f"FieldValue{reason}" for reason in ("NotSupported", "Required", "TooLong", "TooMany", "TypeInvalid")
)
RULES_SKIPPED_MESSAGE: Final = (
    "some validation rules were not checked because the object was invalid; correct the existing errors to complete "
    "validation"
)


class ObjectValidator:
    """Validates the objects of one version. `scale` is None if the version has no scale subresource."""

    def __init__(self, schema: StructuralSchema, scale: ScalePaths | None) -> None:
        self._schema = schema
        self._scale = scale

    @cached_property
    def _rules(self) -> Rules | None:
        """Compiled at the first write, which most versions never get."""
        return compile_rules(self._schema, "", ErrorList())

    def create(self, document: Document, errors: ErrorList) -> None:
        validate(self._schema, document, "", errors)
        self._check_scale(document, {}, errors)
        self._check_rules(document, errors)

    def update(self, document: Document, old: Document, errors: ErrorList) -> None:
        self._check_changed_values(self._schema, document, old, "", errors)
        self._check_scale(document, old, errors)
        self._check_rules(document, errors, old)

    def unchanged(self, document: Document, old: Document, errors: ErrorList) -> None:
        """Run the transition rules, which can demand a change, as `self > oldSelf` does."""
        if self._rules is not None and self._rules.has_transition_rules:
            with errors.stricter():
                self._rules.check(document, errors, old)

    def update_status(self, document: Document, old: Document, errors: ErrorList) -> None:
        """Like `update`, but without the schema's keywords outside the status."""
        schema = self._schema.properties.get("status")
        if schema is not None and "status" in document:
            old_status = old.get("status", ABSENT)
            self._check_changed_values(schema, document["status"], old_status, "status", errors, status_write=True)
        self._check_scale(document, old, errors)
        self._check_rules(document, errors, old)

    def _check_changed_values(
        self,
        schema: StructuralSchema,
        value: Any,
        old: Any,
        path: str,
        errors: ErrorList,
        *,
        status_write: bool = False,
    ) -> None:
        """Validate an update. If the old value already has duplicate list items, duplicates are not refused."""
        first = len(errors.causes)
        validate(schema, value, path, errors, old, status_write=status_write)
        if old is ABSENT or not any(map(is_duplicate, errors.causes[first:])):
            return
        old_errors = ErrorList()
        validate(schema, old, path, old_errors)
        if any(map(is_duplicate, old_errors.causes)):
            errors.causes[first:] = [cause for cause in errors.causes[first:] if not is_duplicate(cause)]

    def _check_scale(self, document: Document, old: Document, errors: ErrorList) -> None:
        """Check that the changed fields fit into a Scale."""
        if self._scale is None:
            return
        with errors.stricter():
            for path, count in _changed_fields(document, old, (self._scale.spec, self._scale.status)):
                if type(count) is not int or count < 0:
                    errors.invalid(path, count, "should be a non-negative integer")
                elif count > REPLICAS_MAX:
                    errors.invalid(path, count, f"should be less than or equal to {REPLICAS_MAX}")
            for path, selector in _changed_fields(document, old, filter(None, (self._scale.selector,))):
                if not isinstance(selector, str):
                    errors.invalid(path, selector, "should be a label selector in string form")

    def _check_rules(self, document: Document, errors: ErrorList, *old: Document) -> None:
        if self._rules is None:
            return
        if any(cause.reason in BLOCKING_ERROR_TYPES for cause in errors.causes):
            errors.invalid(NO_FIELD, None, RULES_SKIPPED_MESSAGE)
        else:
            self._rules.check(document, errors, *old)


def _changed_fields(document: Document, old: Document, paths: Iterable[tuple[str, ...]]) -> list[tuple[str, Any]]:
    """Return the JSONPath and the value of each of these fields that is set, and differs from the old object's."""
    changed = []
    for path in paths:
        value = value_at(document, path)
        if value is not None and value != value_at(old, path):
            changed.append(("." + ".".join(path), value))
    return changed
