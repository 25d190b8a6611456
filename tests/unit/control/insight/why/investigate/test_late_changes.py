"""A change that came after a failure began is no suspect, and the inner steps of a command are no changes."""

import pytest

from steersman.clock import rfc3339
from steersman_common.volumes.data import RESTORING
from steersman_common.volumes.local import UNPROTECTED
from steersman_control.insight.why.clues import graph, story, timeline
from tests.unit.control.insight.why.situations import OWNER, RUNNING, WEB, deployed, spec
from tests.unit.control.insight.why.world import ALICE, START, Scene, above_evidence, crashed, pod, texts

AGENT = "node:node-1"
READS_SETTINGS = {"envFrom": [{"configMapRef": {"name": "app"}}]}


def settings(mode):
    return {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app"}, "data": {"MODE": mode}}


def assert_no_suspect(answer):
    assert "alice" not in above_evidence(answer)
    assert "undo" not in answer.answer


def failed_job(image="app:1"):
    template = {"spec": {"containers": [{"name": "c", "image": image, **READS_SETTINGS}]}}
    failed = {"type": "Failed", "status": "True", "message": "backoff limit", "lastTransitionTime": rfc3339(START)}
    return {
        "apiVersion": "batch/v1",
        "kind": "Job",
        "metadata": {"name": "export"},
        "spec": {"template": template},
        "status": {"failed": 1, "conditions": [failed]},
    }


def test_a_change_that_the_error_mentions_is_no_suspect_if_it_came_later():
    world = Scene()
    world.put(settings("plain"))
    world.put(pod(state=crashed(1), container=READS_SETTINGS), AGENT)
    world.logs["web"] = ["fatal: invalid MODE"]
    world.later(60)
    world.put(settings("turbo"))
    assert_no_suspect(world.why("Pod", "web"))


@pytest.mark.parametrize("since", [0, 1])
def test_a_crash_loop_does_not_begin_again_with_each_run(since):
    world = Scene()
    world.put(settings("plain"), "user:bob")
    world.put(pod(state=crashed(1), container=READS_SETTINGS), AGENT)
    world.later(60)
    world.put(settings("turbo"))
    world.later(10)
    world.put(pod(state=crashed(1) | RUNNING, ready=True, container=READS_SETTINGS), AGENT)
    world.later(1)
    world.put(pod(state=crashed(1), container=READS_SETTINGS), AGENT)
    assert "alice" not in world.why("Pod", "web", since=since).cause


def test_an_attempted_repair_is_no_suspect_although_the_failing_pod_is_newer():
    world = Scene()
    owner = {**OWNER, "name": "web-1", "uid": deployed(world, "app:1", 1)}
    world.put(pod("old", crashed(1), labels=WEB, owner=owner), AGENT)
    world.later(60)
    world.change("Deployment", "web", spec=spec("app:2", 1))
    world.delete("Pod", "old", AGENT)
    world.put(pod("new", crashed(1), labels=WEB, owner=owner), AGENT)
    assert_no_suspect(world.why("Deployment", "web"))


def test_a_change_after_a_job_has_failed_is_no_suspect():
    world = Scene()
    world.put(settings("plain"))
    world.put(failed_job())
    world.later(60)
    world.put(settings("turbo"))
    assert_no_suspect(world.why("Job", "export"))


def test_a_restore_is_no_suspect_of_a_failure_in_its_backup():
    world = Scene()
    world.later(600)
    world.put(failed_job("app:2") | {"status": {}})
    world.delete("Job", "export")
    world.put(failed_job())
    assert_no_suspect(world.why("Job", "export"))


def begin_move(world):
    """Make the first write of `steer volume move`, and return a function that builds the volume."""

    def volume(node, policy="Delete", **metadata):
        spec = {"persistentVolumeReclaimPolicy": policy, "local": {"path": f"/{node}"}, "capacity": {"storage": "1Gi"}}
        return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "pv", **metadata}, "spec": spec}

    world.put(volume("node-1"), "volume-binder")
    world.put(volume("node-1", "Retain", annotations={UNPROTECTED: "journal"}))
    return volume


def test_a_move_is_one_change_of_its_volume():
    world = Scene()
    volume = begin_move(world)
    world.delete("PersistentVolume", "pv")
    world.put(volume("node-2"))
    view = world.view()
    edits = timeline.edits(view, graph.key(view, "PersistentVolume", "", "pv"))
    assert [edit.finding().text for edit in edits] == ["alice moved PersistentVolume pv"]
    assert "alice created" not in texts(world.why("PersistentVolume", "pv"))


def test_a_move_that_was_rolled_back_is_no_change():
    world = Scene()
    volume = begin_move(world)
    assert "alice" not in texts(world.why("PersistentVolume", "pv"))
    world.put(volume("node-1"))
    assert "alice" not in texts(world.why("PersistentVolume", "pv"))


def test_the_second_pass_of_a_restore_is_part_of_the_creation():
    world = Scene()
    created = world.put(settings("plain"))
    world.change(
        "ConfigMap", "app", ALICE, created, metadata={"ownerReferences": [OWNER | {"name": "web-1", "uid": "uid-set"}]}
    )
    view = world.view()
    assert story.author(view, *graph.key(view, "ConfigMap", "default", "app")).text == "alice created ConfigMap app"


def test_our_own_annotation_is_no_change_even_if_it_is_the_only_one():
    world = Scene()
    world.put(settings("plain"))
    world.change("ConfigMap", "app", "user:bob", metadata={"annotations": {RESTORING: "backup"}})
    assert "bob" not in texts(world.why("ConfigMap", "app"))
