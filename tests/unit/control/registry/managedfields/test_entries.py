"""The entries of managedFields: their form, order and limit, conflicts, and subresources, as Kubernetes has them."""

from __future__ import annotations

import json

import pytest

from steersman.errors import Cause
from steersman_common.changes import LAST_APPLIED
from steersman_control.registry import REGISTRY
from steersman_control.registry.managedfields import APPLY, UPDATE, FieldManager, entries, lastapplied, scale
from steersman_control.registry.managedfields.conflicts import Conflict, conflict_error
from steersman_control.registry.managedfields.ownership import api_versions
from steersman_control.registry.metadata import ANNOTATIONS_LIMIT

REPLICAS = {"f:spec": {"f:replicas": {}}}
DEPLOYMENT = REGISTRY.find(kind="Deployment").ownership


def entry(manager="m", operation=UPDATE, version="v1", time="1", fields=None, **more):
    identity = {"manager": manager, "operation": operation, "apiVersion": version, "time": time}
    return identity | {"fieldsType": "FieldsV1", "fieldsV1": fields or {f"f:{manager}": {}}} | more


def test_a_new_entry_in_full():
    made = entries.new_entry(FieldManager("m", APPLY, "v1", "status", "1"), {"f:b": {}, "f:a": {}})
    assert json.dumps(made) == json.dumps(entry("m", APPLY, fields={"f:a": {}, "f:b": {}}, subresource="status"))


@pytest.mark.parametrize(("operation", "version"), [(APPLY, ""), (UPDATE, "v1")])
def test_only_an_updates_identity_has_its_version(operation, version):
    writer = FieldManager("m", operation, "v1", "status", "1")
    assert writer.identity == entries.identity(entries.new_entry(writer, {})) == ("m", operation, version, "status")
    assert entries.identity({}) == ("", "", "", "")


@pytest.mark.parametrize(
    "invalid", ["text", entry(operation="Patch"), entry(version=""), entry(fieldsType="V2"), entry(fields={"k:1": {}})]
)
def test_one_invalid_entry_makes_a_write_keep_the_stored_ones(invalid):
    assert entries.initial_entries([entry("stored")], [entry(), invalid]) == [entry("stored")]


@pytest.mark.parametrize(
    ("sent", "expected"),
    [
        (None, [entry("stored")]),
        ([], []),
        ([{}], []),
        ([entry(fields={"f:m": {".": {}}, "z:later": {}})], [entry()]),
        ([entry(fieldsV1=None)], [entry(fieldsV1={})]),
    ],
)
def test_valid_entries_replace_the_stored_ones(sent, expected):
    assert entries.initial_entries([entry("stored")], sent) == expected


def test_entries_are_sorted_by_operation_time_manager_version_and_subresource():
    ordered = [
        entry("z", APPLY, time="9"),
        {"operation": UPDATE},
        entry("z", time="0"),
        entry("a", version="v2"),
        entry("b"),
        entry("b", subresource="scale"),
        entry("b", subresource="status"),
        entry("b", version="v2"),
    ]
    assert entries.ordered(ordered[::-1]) == ordered


def test_the_oldest_updates_of_a_version_are_merged_until_ten_are_left():
    alone, applied = entry("alone", version="v2", time="0"), entry("applier", APPLY, time="0")
    updates = [entry(name, time=name, subresource="status") for name in "abcdefghijk"]
    ancient = entry("ancient-changes", time="c", fields={"f:a": {}, "f:b": {}, "f:c": {}})
    assert entries.capped([applied, *updates[::-1], alone]) == [applied, *updates[:2:-1], alone, ancient]
    assert entries.capped([applied, *updates[1:]]) == [applied, *updates[1:]]


@pytest.mark.parametrize(
    ("other", "is_same"),
    [
        ([entry("b", time="2"), entry("a", time="3")], True),
        ([entry("a"), entry("b"), entry("c")], False),
        ([entry("a"), entry("c")], False),
        ([entry("a"), entry("b", fields=REPLICAS)], False),
    ],
)
def test_only_times_and_order_may_differ_in_a_write_without_effect(other, is_same):
    assert entries.same_but_time([entry("a"), entry("b")], other) == is_same


@pytest.mark.parametrize(
    ("name", "problem"),
    [
        ("é" * 64, None),
        ("é" * 64 + "a", "may not be more than 128 bytes"),
        ("a\n", "should only contain printable characters"),
    ],
)
def test_a_managers_name_is_short_and_printable(name, problem):
    assert entries.manager_problem(name) == problem


@pytest.mark.parametrize(
    ("client", "name"), [("ku\tbectl/1/2", "kubectl"), ("/1", "default"), ("a" + "é" * 64, "a" + "é" * 63)]
)
def test_a_manager_is_named_after_its_user_agent(client, name):
    assert entries.manager_of(client, "default") == name


def test_the_versions_of_entries_that_may_be_invalid():
    assert api_versions([entry(), entry(version="v2"), {}, "text"], but="v1") == {"v2"}


def test_conflicts_are_grouped_by_manager():
    updater, applier = entry("é", subresource="scale"), entry("a", APPLY)
    error = conflict_error([Conflict(updater, ".x"), Conflict(applier, ".y"), Conflict(applier, ".z")])
    assert (error.code, error.message) == (
        409,
        (
            'Apply failed with 3 conflicts: conflicts with "a":\n- .y\n- .z\n'
            'conflicts with "é" with subresource "scale" using v1:\n- .x'
        ),
    )
    assert error.causes[1] == Cause("FieldManagerConflict", 'conflict with "a"', ".y")
    assert conflict_error([Conflict(applier, ".y")]).causes == error.causes[1:2]


@pytest.mark.parametrize(
    ("annotation", "remaining"),
    [
        ('{"apiVersion": "apps/v1", "spec": {"replicas": 1, "paused": false}}', ".spec.paused"),
        ('{"apiVersion": "apps/v2", "spec": {"replicas": 1}}', ".spec.replicas .spec.paused"),
        ("[]", ".spec.replicas .spec.paused"),
        ("text", ".spec.replicas .spec.paused"),
        (None, ".spec.replicas .spec.paused"),
    ],
)
def test_kubectl_does_not_conflict_with_its_own_unchanged_values(annotation, remaining):
    live = {
        "metadata": {"annotations": {LAST_APPLIED: annotation}} if annotation else {},
        "spec": {"replicas": 1, "paused": True},
    }
    conflicts = [Conflict(entry(), path) for path in (".spec.replicas", ".spec.paused")]
    assert (
        " ".join(conflict.path for conflict in lastapplied.without_own_conflicts(DEPLOYMENT, live, conflicts))
        == remaining
    )


@pytest.mark.parametrize("excess", [0, 1])
def test_the_last_applied_annotation_may_fill_the_limit(excess):
    recorded = '{"metadata":{"annotations":{"a":""}}}\n'
    other = {"b": "x" * (ANNOTATIONS_LIMIT - len(LAST_APPLIED) - len(recorded) - 1 + excess)}
    document = {"metadata": {"annotations": {LAST_APPLIED: "old"} | other}}
    lastapplied.update_annotation(document, {"metadata": {"annotations": {"a": None, LAST_APPLIED: "old"}}})
    assert document["metadata"]["annotations"] == other | ({} if excess else {LAST_APPLIED: recorded})


def test_a_scale_has_only_the_owners_of_the_count():
    document = {"apiVersion": "autoscaling/v1", "metadata": {"name": "web"}, "spec": {"replicas": 2}}
    owners = [
        entry("a", version="apps/v1", fields={"f:spec": {"f:replicas": {}, "f:paused": {}}}),
        entry("b", version="apps/v1"),
    ]
    tracked = scale.tracked_scale(DEPLOYMENT, document, [*owners, entry("gone", version="apps/v0", fields=REPLICAS)])
    assert tracked == document | {
        "metadata": {"name": "web", "managedFields": [entry("a", version="autoscaling/v1", fields=REPLICAS)]}
    }


def test_the_owners_of_a_scale_return_to_its_parent():
    def parents(manager, fields=REPLICAS, **more):
        return entry(manager, version="apps/v1", fields=fields, **more)

    paused = {"f:spec": {"f:paused": {}}}
    before = [parents("keeps"), parents("loses"), parents("loses one", {"f:spec": {"f:paused": {}, "f:replicas": {}}})]
    of_scale = [entry("keeps", fields=REPLICAS), entry("gains", fields=REPLICAS, subresource="scale"), entry("other")]
    assert scale.entries_of_parent(DEPLOYMENT, before, of_scale) == [
        parents("gains", subresource="scale"),
        parents("keeps"),
        parents("loses one", paused),
    ]


LABELS, CONDITIONS, CERTIFICATE = {"f:labels": {}}, {"f:conditions": {}}, {"f:certificate": {}}
EVERYTHING = {"f:metadata": LABELS, "f:spec": {"f:ephemeralContainers": {}}, "f:status": CONDITIONS | CERTIFICATE}


@pytest.mark.parametrize(
    ("kind", "subresource", "writable"),
    [
        ("ConfigMap", "", EVERYTHING),
        ("Pod", "", {"f:metadata": LABELS, "f:spec": EVERYTHING["f:spec"]}),
        ("Pod", "status", {"f:metadata": LABELS, "f:status": EVERYTHING["f:status"]}),
        ("Deployment", "status", {"f:status": EVERYTHING["f:status"]}),
        ("Pod", "ephemeralcontainers", {"f:spec": EVERYTHING["f:spec"]}),
        ("CertificateSigningRequest", "approval", {"f:metadata": LABELS, "f:status": CONDITIONS}),
    ],
)
def test_a_subresource_owns_only_what_it_can_write(kind, subresource, writable):
    assert REGISTRY.find(kind=kind).ownership.writable(EVERYTHING, subresource) == writable
