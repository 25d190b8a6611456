"""What is checked in each kind of write to a custom object."""

from __future__ import annotations

from typing import Any

import pytest

from steersman_control.registry.custom.objects import ObjectValidator
from steersman_control.registry.custom.schema import StructuralSchema
from steersman_control.registry.fielderrors import ErrorList

EMBEDDED = {"type": "object", "x-kubernetes-embedded-resource": True, "x-kubernetes-preserve-unknown-fields": True}
STATUS = {"type": "object", "properties": {"pods": {"type": "array", "items": EMBEDDED}}}
VALIDATOR = ObjectValidator(StructuralSchema.of({"type": "object", "properties": {"status": STATUS}}), None)


def refused_in_status(pod: dict[str, Any]) -> list[str]:
    errors = ErrorList()
    VALIDATOR.update_status({"status": {"pods": [pod]}}, {}, errors)
    return [cause.field for cause in errors.causes]


@pytest.mark.parametrize("pod", [{"spec": {}}, {"apiVersion": "a/b/c", "kind": "Pod", "metadata": {"name": "a/"}}])
def test_status_write_does_not_check_the_names_of_an_embedded_resource(pod: dict[str, Any]) -> None:
    assert refused_in_status(pod) == []


def test_status_write_checks_the_types_of_an_embedded_resource() -> None:
    assert refused_in_status({"kind": 1, "metadata": []}) == ["status.pods[0].kind", "status.pods[0].metadata"]
