"""A custom resource that has failed stops being a problem when a later run of the same task succeeds."""

import json
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from steersman_control.insight.health import Cluster
from steersman_control.insight.health.conventions import of_resource
from steersman_control.insight.health.snapshot import Snapshot
from steersman_control.registry import Resource
from tests.unit.control.insight.why.world import START

BACKUPS = SimpleNamespace(is_custom=True, group="example.com", subresources=("status",))
COMPLETED = {"phase": "Completed"}


def backup(day, status, database="shop", owner=""):
    metadata = {"name": f"backup-{day}", "namespace": "default", "creationTimestamp": f"2025-01-0{day}T00:00:00Z"}
    if owner:
        metadata["ownerReferences"] = [{"kind": owner, "name": "nightly", "uid": owner}]
    spec = {"database": database} if database else {}
    return {"apiVersion": "example.com/v1", "kind": "Backup", "metadata": metadata, "spec": spec, "status": status}


def state_of(document, other):
    objects = SimpleNamespace(list=lambda _kind, _namespace: [document, other])
    return of_resource(BACKUPS, document, Cluster(objects, START)).state


@pytest.mark.parametrize(
    ("other", "state"),
    [
        (backup(3, COMPLETED), "fine"),
        (backup(3, {"conditions": [{"type": "Succeeded", "status": "True"}]}), "fine"),
        (backup(1, COMPLETED), "wrong"),
        (backup(3, COMPLETED, database="blog"), "wrong"),
        (backup(3, COMPLETED, owner="Schedule"), "wrong"),
        (backup(3, {"phase": "Running"}), "wrong"),
        (backup(3, {"phase": "CompletedWithErrors"}), "wrong"),
        (backup(3, COMPLETED | {"health": "Degraded"}), "wrong"),
        (backup(3, {"conditions": [{"type": "Ready", "status": "True"}]}), "wrong"),
        (backup(3, "text"), "wrong"),
    ],
)
def test_only_a_later_success_of_the_same_task_ends_a_failure(other, state):
    assert state_of(backup(2, {"phase": "Failed"}), other) == state


@pytest.mark.parametrize(("owner", "state"), [("ScheduledBackup", "fine"), ("CronBackup", "fine"), ("Server", "wrong")])
def test_the_runs_of_a_schedule_are_one_task_although_its_template_was_repaired(owner, state):
    failed = backup(2, {"phase": "Failed"}, database="sohp", owner=owner)
    assert state_of(failed, backup(3, COMPLETED, owner=owner)) == state


def test_objects_without_a_spec_are_not_one_task():
    assert state_of(backup(2, {"phase": "Failed"}, database=""), backup(3, COMPLETED, database="")) == "wrong"


@pytest.mark.parametrize(("later", "state"), [({"phase": "Running"}, "wrong"), (COMPLETED, "fine")])
def test_a_run_is_judged_although_it_was_stored_in_an_earlier_version(later, state):
    failed = backup(2, {"phase": "Failed"}) | {"apiVersion": "example.com/v1beta1"}
    resource = Mock(Resource, group="example.com", api_version="example.com/v1", kind="Backup", prefix="/backups/")
    resource.namespaced = True
    stored = [
        SimpleNamespace(key=f"/backups/default/{document['metadata']['name']}", value=json.dumps(document))
        for document in (failed, backup(3, later))
    ]
    cluster = Cluster(Snapshot([(resource, stored)]), START)
    assert of_resource(BACKUPS, failed, cluster).state == state
