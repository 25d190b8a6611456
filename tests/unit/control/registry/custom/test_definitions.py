"""Printer columns, embedded resources and the paths in CEL errors behave as in Kubernetes."""

from __future__ import annotations

import datetime as dt
import json
from typing import Any

import pytest

from steersman.errors import ApiError
from steersman_control.registry import IGNORE, STRICT, Context, prepare_create, prepare_update
from steersman_control.registry.custom.definitions import DEFINITIONS
from steersman_control.registry.custom.kinds import CustomKind, kinds_of
from steersman_control.registry.scale import scale_warnings

NOW = dt.datetime(2026, 1, 1, tzinfo=dt.UTC)
CONTEXT = Context(NOW, "uid", "abcde")
EMBEDDED = {"type": "object", "x-kubernetes-embedded-resource": True, "x-kubernetes-preserve-unknown-fields": True}


def define(spec: dict[str, Any], *paths: str, **more: Any) -> tuple[CustomKind, list[str]]:
    """Create a definition with a column for each path. Return its kind and the warnings."""
    version = {
        "name": "v1",
        "served": True,
        "storage": True,
        "schema": {"openAPIV3Schema": {"type": "object", "properties": {"spec": spec}}},
        "additionalPrinterColumns": [{"name": path, "type": "string", "jsonPath": path} for path in paths],
        **more,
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


def test_a_column_shows_an_object_as_go_writes_it() -> None:
    kind, _ = define({"type": "object"}, ".spec")
    assert kind.row is not None
    assert kind.row({"metadata": {"name": "a"}, "spec": {"b": 2.0, "a": 1e21}}, NOW) == ["a", '{"a":1e+21,"b":2}']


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


def update(kind: CustomKind, old: Any, new: Any, subresource: str = "") -> Any:
    """Update an object with the fields `old`, which need not be valid, to the fields `new`."""
    head = {"apiVersion": "x.test/v1", "kind": "Box", "metadata": {"name": "a", "resourceVersion": "1"}}
    document, _ = kind.decode(json.dumps(head | new).encode(), IGNORE)
    prepare_update(kind, document, head | old, CONTEXT, subresource)
    return document


def with_status(**root: Any) -> CustomKind:
    anything = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
    schema = {"type": "object", "properties": {"spec": anything, "status": anything}, **root}
    scale = {"specReplicasPath": ".spec.replicas", "statusReplicasPath": ".status.replicas"}
    return define({}, schema={"openAPIV3Schema": schema}, subresources={"status": {}, "scale": scale})[0]


def test_a_default_must_pass_the_rules_below_it() -> None:
    values = {"type": "integer", "x-kubernetes-validations": [{"rule": "self > 1"}]}
    with pytest.raises(ApiError, match=r"default\[a\]: .*failed rule: self > 1"):
        define({"type": "object", "additionalProperties": values, "default": {"a": 1}})


def test_a_default_must_be_valid_without_the_defaults_of_its_fields() -> None:
    name = {"type": "string", "default": "a"}
    with pytest.raises(ApiError, match=r"default\.name: Required value"):
        define({"type": "object", "required": ["name"], "properties": {"name": name}, "default": {}})


def test_the_default_of_map_values_is_not_validated() -> None:
    kind, _ = define({"type": "object", "additionalProperties": {"type": "string", "maxLength": 1, "default": "long"}})
    assert create(kind, {"a": "b"}) == {"a": "b"}


def test_a_deprecation_warning_is_short() -> None:
    with pytest.raises(ApiError, match="must be <= 256 characters long"):
        define({"type": "object"}, deprecated=True, deprecationWarning="a" * 257)


def test_the_root_cannot_limit_its_properties_if_it_has_a_status() -> None:
    with pytest.raises(ApiError, match="maxProperties is not allowed at the root"):
        with_status(maxProperties=5)


@pytest.mark.parametrize("replicas", [-1, "2", 1 << 31])
def test_replicas_must_fit_into_a_scale(replicas: Any) -> None:
    with pytest.raises(ApiError, match=r"\.spec\.replicas: Invalid value"):
        create(with_status(), {"replicas": replicas})


def test_stored_replicas_that_fit_no_scale_do_not_block_an_update() -> None:
    spec = {"replicas": -1, "a": 1}
    assert update(with_status(), {"spec": {"replicas": -1}}, {"spec": spec})["spec"] == spec


def test_a_status_update_without_a_status_removes_it() -> None:
    assert "status" not in update(with_status(), {"status": {"a": 1}}, {}, "status")


def test_a_status_update_does_not_need_the_required_spec() -> None:
    assert update(with_status(required=["spec"]), {}, {"status": {"a": 1}}, "status")["status"] == {"a": 1}


def test_a_set_that_has_duplicates_can_be_changed() -> None:
    kind, _ = define({"type": "array", "items": {"type": "integer"}, "x-kubernetes-list-type": "set"})
    assert update(kind, {"spec": [1, 1]}, {"spec": [1, 1, 2]})["spec"] == [1, 1, 2]
    with pytest.raises(ApiError, match="Duplicate value"):
        update(kind, {"spec": [1]}, {"spec": [1, 1]})


@pytest.mark.parametrize("field", [{"apiVersion": "a/b/c"}, {"kind": "a.b"}, {"metadata": {"namespace": "A"}}])
def test_the_names_of_an_embedded_resource_are_validated_when_they_change(field: Any) -> None:
    kind, _ = define(EMBEDDED)
    embedded = {"apiVersion": "v1", "kind": "Pod", **field}
    with pytest.raises(ApiError, match="Invalid value"):
        create(kind, embedded)
    assert update(kind, {"spec": embedded}, {"spec": {**embedded, "a": 1}})["spec"]["a"] == 1


def test_rules_in_an_unchanged_list_do_not_block_an_update() -> None:
    items = {"type": "integer", "x-kubernetes-validations": [{"rule": "self > 1"}]}
    fields = {"list": {"type": "array", "items": items}, "a": {"type": "integer"}}
    kind, _ = define({"type": "object", "properties": fields})
    assert update(kind, {"spec": {"list": [1]}}, {"spec": {"list": [1], "a": 1}})["spec"]["a"] == 1


def test_a_rule_that_cannot_be_evaluated_blocks_only_a_change_of_its_value() -> None:
    number = {"type": "integer"}
    limits = {
        "type": "object",
        "properties": {"min": number, "max": number},
        "x-kubernetes-validations": [{"rule": "self.min <= self.max"}],
    }
    kind, _ = define({"type": "object", "properties": {"limits": limits, "a": number}})
    stored = {"limits": {"min": 1}}
    assert update(kind, {"spec": stored}, {"spec": {**stored, "a": 1}})["spec"]["a"] == 1
    with pytest.raises(ApiError, match="no such key: max"):
        update(kind, {"spec": stored}, {"spec": {"limits": {"min": 2}}})


def test_the_scale_of_an_object_without_replicas_has_a_warning() -> None:
    assert scale_warnings(with_status(), {"spec": {"replicas": 0}}) == []
    assert "spec.replicas is not set" in scale_warnings(with_status(), {"spec": {}})[0]


def test_an_unknown_format_gives_a_warning() -> None:
    fields = {"a": {"type": "string", "format": "colour"}, "b": {"type": "integer", "format": "int32"}}
    assert define({"type": "object", "properties": fields})[1] == ['unrecognized format "colour"']


def test_a_format_that_is_not_a_string_gives_a_warning() -> None:
    assert define({"type": "array", "items": {"type": "string", "format": 5}})[1] == ["unrecognized format 5"]


def test_a_default_may_have_duplicate_items() -> None:
    kind, _ = define(
        {"type": "array", "items": {"type": "integer"}, "x-kubernetes-list-type": "set", "default": [1, 1]}
    )
    assert create(kind, [1]) == [1]


def test_a_finalizer_without_a_domain_gives_a_warning() -> None:
    kind, _ = define({"type": "object"})
    document, _ = kind.decode(b'{"metadata": {"name": "a", "finalizers": ["mine", "x.test/a", "orphan"]}}')
    (warning,) = prepare_create(kind, document, CONTEXT)
    assert warning.startswith('metadata.finalizers: "mine": prefer a domain-qualified finalizer name')
