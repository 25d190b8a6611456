"""Printer columns, embedded resources and the paths in CEL errors behave as in Kubernetes."""

from __future__ import annotations

import datetime as dt
import json
from typing import Any

import pytest

from control.registry import IGNORE, STRICT, Context, prepare_create
from control.registry.custom.definitions import DEFINITIONS
from control.registry.custom.kinds import CustomKind, kinds_of
from steersman.errors import ApiError

NOW = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
CONTEXT = Context(NOW, "uid", "abcde")
EMBEDDED = {"type": "object", "x-kubernetes-embedded-resource": True, "x-kubernetes-preserve-unknown-fields": True}


def define(spec: dict[str, Any], *paths: str) -> tuple[CustomKind, list[str]]:
    """Create a definition with a column for each path. Return its kind and the warnings."""
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}},
        "additionalPrinterColumns": [{"name": path, "type": "string", "jsonPath": path} for path in paths],
    }
    names = {"plural": "boxes", "kind": "Box"}
    body = {
        "metadata": {"name": "boxes.x.test"},
        "spec": {"group": "x.test", "scope": "Cluster", "names": names, "versions": [version]},
    }
    definition, _ = DEFINITIONS.decode(json.dumps(body).encode())
    warnings = prepare_create(DEFINITIONS, definition, CONTEXT)
    return kinds_of({"spec": definition["spec"]})[0], warnings


def create(kind: CustomKind, spec: Any, mode: str = STRICT) -> Any:
    document, _ = kind.decode(json.dumps({"metadata": {"name": "a"}, "spec": spec}).encode(), mode)
    prepare_create(kind, document, CONTEXT)
    return document["spec"]


def test_a_column_shows_the_first_value_that_its_path_selects() -> None:
    kind, warnings = define({"type": "object"}, ".spec.http[].hosts", ".spec.http[*].hosts[*]", ".spec..a..b..c")
    assert kind.row is not None
    document = {"metadata": {"name": "a"}, "spec": {"http": [{"hosts": ["x", "y"]}, {"hosts": ["z"]}]}}
    assert (kind.row(document, NOW), warnings) == (["a", '["x","y"]', "x", None], [])


@pytest.mark.parametrize("path", [".status.conditions[?(@.type=='Ready'].status", ".spec.a[b]", ".a" * 1000])
def test_a_path_that_does_not_parse_gets_a_warning_and_ends_the_table(path: str) -> None:
    kind, (warning,) = define({"type": "object"}, ".spec.a", path, ".spec.b")
    assert [column.name for column in kind.columns] == ["Name", ".spec.a"]
    assert warning.startswith("spec.versions[0].additionalPrinterColumns[1]: this column and the following")


def test_a_path_must_begin_with_a_dot() -> None:
    with pytest.raises(ApiError, match="must be a simple json path starting with"):
        define({"type": "object"}, "spec.a")


def test_the_metadata_of_an_embedded_resource_is_an_object_meta() -> None:
    kind, _ = define({"type": "array", "items": EMBEDDED})
    role = {"apiVersion": "v1", "kind": "Role", "other": 1}
    misspelled = [{**role, "metadata": {"name": "system:a", "lables": {"a": "b"}, "creationTimestamp": None}}]
    with pytest.raises(ApiError, match=r'unknown field "spec\[0\].metadata.lables"'):
        create(kind, misspelled)
    assert create(kind, misspelled, IGNORE) == [{**role, "metadata": {"name": "system:a"}}]
    with pytest.raises(ApiError, match=r"spec\[0\].metadata: Invalid value.*finalizers"):
        create(kind, [{**role, "metadata": {"finalizers": "a"}}])


def test_cel_errors_write_the_keys_of_maps_in_brackets() -> None:
    never = {"type": "string", "x-kubernetes-validations": [{"rule": "false"}]}
    limits = {"type": "object", "additionalProperties": {"type": "object", "properties": {"max": never}}}
    rule = {"rule": "false", "fieldPath": ".limits['a.b'].max"}
    kind, _ = define({"type": "object", "properties": {"limits": limits}, "x-kubernetes-validations": [rule]})
    with pytest.raises(ApiError) as refused:
        create(kind, {"limits": {"cpu": {"max": "1"}}})
    assert [cause.field for cause in refused.value.causes] == ["spec.limits[a.b].max", "spec.limits[cpu].max"]
