"""What `why` says about the last release of a Compose project."""

import msgspec
import pytest

from steersman.clock import rfc3339_micro
from steersman_common.pods import composereleases
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.pods.composereleases import Release, State
from steersman_control.insight.why.answer import overview
from tests.unit.control.insight.why.world import Scene

CRASH = "service web exited with code 1"
GOOD = {"state": State.SUCCEEDED}
PENDING = {"state": State.PENDING, "holder": "up"}
ROLLBACK = GOOD | {"restores": 1}


def released(*releases):
    scene = Scene()
    for number, fields in enumerate(releases, 1):
        release = Release(project="shop", number=number, time=scene.now, user="ci", **fields)
        labels = {COMPOSE_PROJECT: "shop", composereleases.RELEASE: str(number)}
        metadata = {"name": composereleases.record_name("shop", number), "labels": labels}
        data = {composereleases.SUMMARY_KEY: msgspec.json.encode(release).decode()}
        scene.put({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": data})
    scene.later(120)
    return scene


def notes(scene):
    return [note.answer for note in overview.answer(scene.view(), "default", lambda: False).notes]


@pytest.mark.parametrize(
    ("releases", "expected"),
    [
        ([{"state": State.FAILED, "error": CRASH}], f"release 2 (by ci, 2m ago) failed because in release 2, {CRASH}"),
        (
            [{"state": State.ROLLED_BACK, "error": CRASH}, ROLLBACK],
            f"rolled back to release 1 because in release 2, {CRASH}",
        ),
        ([GOOD, ROLLBACK], "went back to release 1 2m ago because ci asked for a rollback"),
        ([PENDING], "release 2 (by ci, 2m ago) was interrupted"),
    ],
)
def test_the_overview_has_one_note_about_the_last_release(releases, expected):
    (note,) = notes(released(GOOD, *releases))
    assert expected in note


def test_a_service_of_the_project_mentions_the_release_and_is_no_second_note():
    scene = released(GOOD, {"state": State.FAILED, "error": CRASH})
    job = {
        "metadata": {"name": "migrate", "labels": {COMPOSE_PROJECT: "shop"}},
        "apiVersion": "batch/v1",
        "kind": "Job",
    }
    spec = {"template": {"spec": {"containers": [{"name": "migrate", "image": "shop"}]}}}
    scene.put(job | {"spec": spec, "status": {"succeeded": 1, "conditions": [{"type": "Complete", "status": "True"}]}})
    assert CRASH in str(scene.why("Job", "migrate").to_dict())
    assert len(notes(scene)) == 1


def test_the_next_release_ends_the_note():
    assert not notes(released({"state": State.FAILED, "error": CRASH}, GOOD))


def test_a_release_whose_command_holds_the_lock_is_not_interrupted():
    scene = released(PENDING)
    spec = {"holderIdentity": "up", "leaseDurationSeconds": 30, "renewTime": rfc3339_micro(scene.now)}
    metadata = {"name": composereleases.lock_name("shop")}
    scene.put({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease", "metadata": metadata, "spec": spec})
    assert not notes(scene)


def test_a_hidden_lock_is_not_taken_for_a_missing_one():
    scene = released(PENDING)
    scene.forbidden = {"leases", "leases.coordination.k8s.io"}
    assert not notes(scene)
