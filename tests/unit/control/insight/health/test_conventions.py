"""Custom resources are judged by the conventions of their status."""

import datetime as dt
import random
from types import SimpleNamespace

import pytest

from steersman.clock import rfc3339
from steersman_control.insight.health import Cluster, gateways
from steersman_control.insight.health.conventions import of_resource

NOW = dt.datetime(2026, 1, 1, 12, tzinfo=dt.UTC)


def ago(seconds):
    return rfc3339(NOW - dt.timedelta(seconds=seconds))


def condition(kind, status, reason="", age_s=3600, **more):
    return {"type": kind, "status": status, "reason": reason, "lastTransitionTime": ago(age_s), **more}


def conditions(*entries, **fields):
    return {"conditions": list(entries), **fields}


def judge(status, spec=None, *, age_s=3600, generation=1, expects_status=True, is_custom=True, rule=of_resource):
    metadata = {"generation": generation, "creationTimestamp": ago(age_s)}
    document = {"apiVersion": "example.com/v1", "kind": "Widget", "metadata": metadata, "spec": spec, "status": status}
    objects = SimpleNamespace(list=lambda _kind, _namespace: [document], events=lambda *_: [])
    resource = SimpleNamespace(is_custom=is_custom, subresources=("status",) if expects_status else ())
    return rule(resource, document, Cluster(objects, NOW))


READY = condition("Ready", "True")


@pytest.mark.parametrize(
    "status",
    [
        conditions(condition("Ready", "False")),
        conditions(condition("Ready", False)),
        conditions(condition("Ready", "False", "Creating")),
        conditions(condition("Ready", "False", "InvalidSpec", age_s=1)),
        conditions(condition("Ready", "Unknown", "ReconcileError")),
        conditions(condition("Available", "Degraded")),
        conditions(condition("NotReady", "True")),
        conditions(condition("HasErrors", "True"), READY),
        conditions(condition("Synced", "False"), READY),
        conditions(condition("Uploaded", "False", "UploadFailed"), READY),
        conditions(condition("Progressing", "False", "ProgressDeadlineExceeded"), condition("Available", "True")),
        conditions(condition("Failure", "False"), condition("Failure", "True")),
        conditions({"type": "ComparisonError", "message": "no such folder"}),
        {"conditions": {"Ready": {"status": "False"}}},
        {"parents": [conditions(condition("Accepted", "False"))]},
        {"phase": "UpdateFailed"},
        {"state": "CONFIG_ERROR"},
        {"phase": "The cluster is unrecoverable, and needs help"},
        {"phase": "Ready", "health": "red"},
        {"health": {"status": "Degraded"}, "sync": {"status": "Synced"}},
        {"phase": "Ready", "storage": {"health": "HEALTH_WARN"}},
        {"workers": [{"state": "RUNNING"}, {"state": "FAILED"}]},
        {"error": {"message": "no such class"}, "readyToUse": False},
        {"failureMessage": "the quota is used up"},
        {"ready": False},
        {"replicas": 0, "desiredReplicas": 3, "readyReplicas": 0},
        conditions(condition("Synced", "False"), replicas=0),
        {"replicas": 3, "readyReplicas": 1},
        {"replicas": 3, "readyReplicas": 0, "notReadyReplicas": 3},
        conditions(condition("Ready", "False", "SecretMissing"), replicas=0),
        conditions(condition("Ready", "False", "SetupNotCompleted")),
        conditions(condition("Ready", "False"), backup={"state": "Suspended"}),
        conditions(condition("Ready", "False"), tlsStatus="Disabled"),
        conditions(condition("Ready", "False"), condition("BackupReady", "False", "Suspended")),
        conditions(condition("Ready", "False"), condition("AutoscalingDisabled", "True")),
        conditions(condition("NotReady", "True", "Creating")),
    ],
)
def test_a_reported_failure_is_wrong(status):
    assert judge(status).state == "wrong"


@pytest.mark.parametrize(
    "status",
    [
        conditions(READY, condition("Degraded", "False"), condition("NoErrors", "True")),
        conditions(READY, condition("Fallback", "False", "NoFallbackFound"), condition("Paused", "Unknown")),
        conditions(READY, condition("Licensed", "False"), phase="Active"),
        {"parents": [conditions(condition("Accepted", "True"), condition("ResolvedRefs", "True"))]},
        {"phase": "Running", "error": ""},
        {"readyToUse": True},
        {"phase": "Active"},
        conditions({"type": "OrphanedResourceWarning"}, health={"status": "Healthy"}),
        conditions(READY, condition("BackupReady", "False", "Disabled"), tlsStatus="Disabled"),
        {"replicas": 3, "readyReplicas": 3, "updatedReadyReplicas": 1},
    ],
)
def test_a_reported_success_is_fine(status):
    assert judge(status)[:2] == ("fine", "Healthy")


@pytest.mark.parametrize(
    "status",
    [
        conditions(condition("Progressing", "False", "NewReplicaSetAvailable")),
        conditions(condition("Failure", "True"), condition("Failure", "False")),
        conditions(condition("Complete", "False", "Scheduled")),
        conditions(condition("Synced", "True"), condition("InsufficientQuota", "True")),
        conditions(condition("Synced", "True"), condition("Licensed", "False")),
        conditions(condition("Available", "False"), replicas=0),
        conditions(condition("StorageReady", "False"), phase="Running"),
        conditions(),
        {"history": [{"status": "failed"}], "desiredState": "Failed"},
        {"state": "Exists", "errors": []},
        {"phase": "Inconclusive", "replicas": 1, "readyReplicas": 1},
        {"phase": "Running", "health": "amber"},
        {"backup": {"state": "Suspended"}},
        {"noMatchingInstances": True},
        {"phase": "PartiallyReady"},
        conditions(READY, condition("BackupAvailable", "False", "BackupNotAvailable")),
        conditions(READY, lastBackup={"phase": "Failed"}),
        conditions(condition("Licensed", "False"), phase="Running"),
        conditions(condition("Accepted", "True"), condition("Running", "False")),
        conditions(condition("VulnerabilitiesFound", "True")),
        conditions(condition("Drifted", "True", "ScanCompleted")),
    ],
)
def test_a_status_that_reports_neither_success_nor_failure_is_unknown(status):
    assert judge(status)[:2] == ("unknown", "NotUnderstood")


def test_a_gateway_may_have_further_conditions():
    status = conditions(condition("Programmed", "True"), condition("example.com/OwnAddress", "False"))
    assert judge(status).state == "unknown"
    assert judge(status, rule=gateways.of_resource).state == "fine"


def test_a_built_in_kind_without_a_failure_is_fine():
    assert judge(conditions(condition("Approved", "True")), is_custom=False).state == "fine"


@pytest.mark.parametrize(
    "status",
    [
        conditions(condition("Ready", "False", age_s=59)),
        conditions(condition("Ready", "False", "Creating", age_s=599)),
        conditions(condition("Ready", "False", "DoesNotExist", age_s=599), condition("Issuing", "True")),
        conditions(condition("Ready", "Unknown", "Progressing")),
        conditions(condition("NotReady", "True", "Creating", age_s=599)),
        {"phase": "Failing over"},
        {"phase": "Pending"},
        {"health": "yellow"},
    ],
)
def test_progress_is_waiting(status):
    assert judge(status).state == "waiting"


@pytest.mark.parametrize(
    ("spec", "status"),
    [
        ({"suspend": True}, conditions(condition("Ready", "False"))),
        ({"replicas": 0}, conditions(condition("Available", "False"))),
        ({}, conditions(condition("Ready", "False", "Hibernated"))),
        ({}, {"phase": "Suspended"}),
        ({}, conditions(condition("Ready", "False"), condition("example.com/hibernation", "True"))),
        ({}, conditions(condition("Ready", "False", "NoTraffic"))),
    ],
)
def test_stopped_on_purpose_is_fine(spec, status):
    assert judge(status, spec)[:2] == ("fine", "Stopped")


@pytest.mark.parametrize(("age_s", "state"), [(599, "waiting"), (600, "wrong")])
def test_a_flag_may_be_false_while_the_work_takes_its_time(age_s, state):
    assert judge({"readyToUse": False}, age_s=age_s).state == state


def test_a_stop_does_not_hide_a_failure():
    assert judge({"phase": "Failed"}, {"paused": True}).state == "wrong"


def test_a_missing_status_is_unknown_only_with_a_status_subresource():
    assert judge(None)[:2] == ("unknown", "NoStatus")
    assert judge(None, expects_status=False).state == "fine"


@pytest.mark.parametrize(("age_s", "state"), [(59, "waiting"), (60, "unknown")])
def test_a_status_about_an_earlier_generation_is_not_fine(age_s, state):
    status = conditions(condition("Ready", "True", observedGeneration=1))
    assert judge(status, age_s=age_s, generation=2)[:2] == (state, "NotObserved")


def test_the_message_of_a_specific_condition_comes_before_the_summary():
    status = conditions(condition("Ready", "False", message="a part"), condition("DiskReady", "False", message="full"))
    assert judge(status).message == "full"


def test_any_status_can_be_judged():
    rng = random.Random(1)
    names = ["conditions", "type", "status", "reason", "message", "lastTransitionTime"]
    names += ["phase", "health", "error", "ready", "replicas"]
    scalars = [0, 1, True, None, "", "Ready", "False", "Failed", "Pending", "2026-01-01", "9999-12-31T23:59:59Z", 1.5]

    def anything(depth):
        mapping = {name: anything(depth - 1) for name in rng.sample(names, 4)} if depth else {}
        return rng.choice([rng.choice(scalars), [mapping], mapping] if depth else scalars)

    states = {judge(anything(3), anything(2)).state for _ in range(500)}
    assert states >= {"fine", "unknown", "wrong"}
