"""An undo is advised only with what it would affect, and never if it may delete a claim."""

import pytest

from tests.unit.control.insight.why.world import ALICE, Scene, crashed, pod

READS_SETTINGS = {"envFrom": [{"configMapRef": {"name": "app"}}]}


def manifest(kind, name, owner="", api_version="v1", **parts):
    metadata = {"name": name, "uid": f"uid-{name}"}
    if owner:
        metadata["ownerReferences"] = [{"apiVersion": "v1", "kind": "Secret", "name": owner, "uid": f"uid-{owner}"}]
    return {"apiVersion": api_version, "kind": kind, "metadata": metadata, **parts}


def claim(owner=""):
    return manifest("PersistentVolumeClaim", "data", owner, spec={})


def stateful_set(replicas, when_scaled):
    spec = {"replicas": replicas, "persistentVolumeClaimRetentionPolicy": {"whenScaled": when_scaled}}
    return manifest("StatefulSet", "db", api_version="apps/v1", spec=spec)


def job(time_to_live):
    spec = {"template": {"spec": {"containers": []}}, "ttlSecondsAfterFinished": time_to_live}
    return manifest("Job", "import", api_version="batch/v1", spec=spec)


def after_change(*same_command, before=(), afterwards=()):
    """A pod crashes after a command that has changed its ConfigMap, and has written other objects."""
    world = Scene()
    for document in (manifest("ConfigMap", "app", data={"MODE": "plain"}), *before):
        world.put(document)
    world.put(pod(ready=True, container=READS_SETTINGS), "node:node-1")
    world.later(60)
    change = world.put(manifest("ConfigMap", "app", data={"MODE": "turbo"}))
    for document in same_command:
        world.put(document, ALICE, change)
    for document in afterwards:
        world.put(document, "user:bob")
    world.put(pod(state=crashed(1), container=READS_SETTINGS), "node:node-1")
    return world


def assert_suspected_without_undo(world):
    for answer in (world.why("Pod", "web"), world.why("Pod", "web", since=2)):
        assert "undo" not in answer.answer
    assert "alice changed ConfigMap app" in world.why("Pod", "web").cause


def test_the_advice_names_all_that_the_undo_affects():
    answer = after_change(manifest("Secret", "login")).why("Pod", "web")
    assert "reverts ConfigMap app, and deletes Secret login" in answer.fix
    assert answer.command.startswith("steer undo ")


def test_the_advice_counts_the_objects_of_a_large_change():
    answer = after_change(*(manifest("Secret", f"s{number}") for number in range(20))).why("Pod", "web")
    assert "and 17 more" in answer.fix


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(lambda: after_change(claim()), id="claim"),
        pytest.param(lambda: after_change(manifest("Namespace", "shop")), id="namespace"),
        pytest.param(lambda: after_change(manifest("Secret", "a"), afterwards=[claim("a")]), id="owner"),
        pytest.param(
            lambda: after_change(manifest("Secret", "a"), afterwards=[manifest("Secret", "b", "a"), claim("b")]),
            id="owner-of-owner",
        ),
        pytest.param(lambda: after_change(stateful_set(3, "Delete"), before=[stateful_set(1, "Delete")]), id="scale"),
        pytest.param(lambda: after_change(job(86400), before=[job(60), claim("import")]), id="time-to-live"),
    ],
)
def test_an_undo_that_deletes_a_claim_is_not_advised(change):
    assert_suspected_without_undo(change())


def test_an_undo_that_keeps_the_claims_is_advised():
    world = after_change(
        stateful_set(3, "Retain"), manifest("Secret", "a"), before=[stateful_set(1, "Retain"), claim()]
    )
    assert world.why("Pod", "web").command.startswith("steer undo ")


@pytest.mark.parametrize("hidden", ["secrets", "persistentvolumeclaims"])
def test_an_undo_whose_effects_the_user_cannot_see_is_not_advised(hidden):
    world = after_change(manifest("Secret", "login"))
    world.forbidden = {hidden}
    assert_suspected_without_undo(world)
    assert "secrets" not in world.why("Pod", "web").hidden


@pytest.mark.parametrize(("when_scaled", "is_advised"), [("Delete", False), ("Retain", True)])
def test_an_autoscaler_is_not_restored_if_its_limit_may_delete_claims(when_scaled, is_advised):
    world = Scene()
    world.put(stateful_set(5, when_scaled))
    world.put(claim())
    spec = {"scaleTargetRef": {"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db"}, "maxReplicas": 2}
    world.put(manifest("HorizontalPodAutoscaler", "db", api_version="autoscaling/v2", spec=spec))
    world.delete("HorizontalPodAutoscaler", "db")
    assert ("undo" in world.why("HorizontalPodAutoscaler", "db").remedy) == is_advised


def test_an_undo_with_a_conflict_is_not_advised():
    world = after_change(manifest("Secret", "a"), afterwards=[manifest("Secret", "a", data={"key": "dg=="})])
    assert_suspected_without_undo(world)


def test_an_undo_that_would_delete_the_suspect_is_no_revert():
    world = Scene()
    world.put(manifest("ConfigMap", "app", data={"MODE": "plain"}))
    world.delete("ConfigMap", "app")
    world.put(manifest("ConfigMap", "app", data={"MODE": "turbo"}))
    world.put(pod(state=crashed(1), container=READS_SETTINGS), "node:node-1")
    assert "undo" not in world.why("Pod", "web").answer


@pytest.mark.parametrize("subject", [("ConfigMap", "app"), ("Pod", "web")])
def test_a_deleted_object_is_not_restored_at_the_cost_of_a_claim(subject):
    world = Scene()
    world.put(manifest("ConfigMap", "app"))
    world.later(60)
    world.put(pod(ready=True, container=READS_SETTINGS))
    world.delete("ConfigMap", "app", ALICE, world.put(claim()))
    assert "undo" not in str(world.why(*subject))


def test_a_harmless_change_of_finalizers_does_not_hide_a_scale_down():
    larger = stateful_set(3, "Delete")
    larger["metadata"]["finalizers"] = ["example.com/keep"]
    assert_suspected_without_undo(after_change(larger, before=[stateful_set(1, "Delete"), claim()]))


def test_an_autoscaler_of_a_custom_resource_is_not_reverted_while_claims_exist():
    def autoscaler(limit):
        spec = {
            "scaleTargetRef": {"apiVersion": "example.com/v1", "kind": "Cluster", "name": "db"},
            "maxReplicas": limit,
        }
        return manifest("HorizontalPodAutoscaler", "db", api_version="autoscaling/v2", spec=spec)

    assert_suspected_without_undo(after_change(autoscaler(5), before=[autoscaler(1), claim()]))


def test_a_deleted_stateful_set_is_restored_if_its_namespace_has_no_claims():
    world = Scene()
    world.put(stateful_set(1, "Delete"))
    world.delete("StatefulSet", "db")
    assert "undo" in world.why("StatefulSet", "db").remedy


def test_an_autoscaler_of_a_custom_resource_is_not_restored_while_another_namespace_has_claims():
    world = Scene()
    elsewhere = claim()
    elsewhere["metadata"]["namespace"] = "data"
    world.put(elsewhere)
    spec = {"scaleTargetRef": {"apiVersion": "example.com/v1", "kind": "Cluster", "name": "db"}, "maxReplicas": 1}
    world.put(manifest("HorizontalPodAutoscaler", "db", api_version="autoscaling/v2", spec=spec))
    world.delete("HorizontalPodAutoscaler", "db")
    assert "undo" not in world.why("HorizontalPodAutoscaler", "db").remedy
