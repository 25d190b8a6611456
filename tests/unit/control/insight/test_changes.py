"""The writes of one command are one change; what it led to is traced, and all of it can be taken back."""

from __future__ import annotations

from typing import Any

import msgspec
import pytest

from steersman_common.changes import LAST_APPLIED
from steersman_control.insight import changes, trace
from steersman_control.insight.undo.entry import Inverse
from steersman_control.insight.undo.plan import inverse
from tests.unit.control.insight.why.world import Scene, pod

CONFIG = "{apiVersion: v1, kind: ConfigMap, metadata: {name: %s}, data: {colour: %s, size: big}}"


def undoing(world: Scene, revision: int) -> list[Inverse]:
    found = changes.change(world.view(), revision)
    assert found is not None
    return inverse(world.view(), found)


def test_the_writes_of_a_command_belong_together_and_others_do_not() -> None:
    world = Scene()
    first = world.put(CONFIG % ("a", "red"))
    world.put(CONFIG % ("b", "red"), cause=first)
    world.put(CONFIG % ("c", "red"), "user:bob")
    derived = world.put(pod(), "replicaset-controller", first)
    found = changes.change(world.view(), derived)
    assert found is not None
    assert (found.revision, found.actor, len(found.writes)) == (first, "user:alice", 2)
    newest, older = changes.recent(world.view(), 5)
    assert newest.text == "bob created ConfigMap c"
    assert (older.text, older.revision) == ("alice created ConfigMap a", first)
    assert [one.text for one in older.findings] == ["alice created ConfigMap b"]
    assert changes.change(world.view(), 1) is None  # nobody's


def test_only_the_fields_of_the_change_go_back() -> None:
    world = Scene()
    world.put(CONFIG % ("c", "red"))
    revision = world.put(CONFIG % ("c", "blue"))
    world.change("ConfigMap", "c", "user:bob", data={"colour": "blue", "size": "small"})
    (found,) = undoing(world, revision)
    assert (found.step.action, found.step.fields) == ("change", ("data.colour",))
    assert found.document is not None
    assert found.document["data"] == {"colour": "red", "size": "small"}


def test_a_field_that_somebody_else_wrote_since_is_a_conflict_that_names_him() -> None:
    world = Scene()
    world.put(CONFIG % ("c", "red"))
    revision = world.put(CONFIG % ("c", "blue"))
    later = world.put(CONFIG % ("c", "green"), "user:bob")
    (found,) = undoing(world, revision)
    assert found.step.conflicts == (f"data.colour: bob has changed it since (revision {later})",)


def test_items_of_lists_go_back_by_name_and_the_applied_manifest_with_them() -> None:
    def deployment(*images: str, replicas: int) -> dict[str, Any]:
        containers = [{"name": f"c{number}", "image": image} for number, image in enumerate(images)]
        spec = {"replicas": replicas, "template": {"spec": {"containers": containers}}}
        noted = {LAST_APPLIED: msgspec.json.encode({"spec": spec}).decode()}
        metadata = {"name": "web", "annotations": noted}
        return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": metadata, "spec": spec}

    world = Scene()
    world.put(deployment("a:1", "b:1", replicas=1))
    revision = world.put(deployment("a:2", "b:1", replicas=1))
    world.put(deployment("a:2", "b:2", replicas=3), "user:bob")
    (found,) = undoing(world, revision)
    assert found.document is not None
    wanted = deployment("a:1", "b:2", replicas=3)
    assert found.document["spec"] == wanted["spec"]
    applied = found.document["metadata"]["annotations"][LAST_APPLIED]
    assert msgspec.json.decode(applied) == {"spec": wanted["spec"]}


def test_what_was_made_is_deleted_and_what_was_deleted_is_made_again() -> None:
    world = Scene()
    world.put(CONFIG % ("old", "red"))
    first = world.put(CONFIG % ("new", "red"))
    world.delete("ConfigMap", "old", cause=first)
    again, gone = undoing(world, first)
    assert (again.step.action, again.step.object.name) == ("create", "old")
    assert again.document is not None
    assert "uid" not in again.document["metadata"]
    assert (gone.step.action, gone.step.object.name, gone.document) == ("delete", "new", None)
    world.change("ConfigMap", "new", "user:bob", data={})
    assert "bob has changed it since" in undoing(world, first)[1].step.conflicts[0]


def test_a_deleted_namespace_comes_back_with_what_nobody_else_makes() -> None:
    world = Scene()
    world.put("{apiVersion: v1, kind: Namespace, metadata: {name: shop}}")
    world.put("{apiVersion: v1, kind: ConfigMap, metadata: {name: c, namespace: shop}}")
    owned = pod("web-1", owner={"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": "web", "uid": "u"})
    owned["metadata"]["namespace"] = "shop"
    world.put(owned)
    revision = world.delete("Namespace", "shop")
    for kind, name in (("ConfigMap", "c"), ("Pod", "web-1")):
        world.delete(kind, name, "namespace-controller", revision, namespace="shop")
    assert [(one.step.action, one.step.object.name) for one in undoing(world, revision)] == [
        ("create", "shop"),
        ("create", "c"),
    ]


def test_a_removed_item_returns_to_its_place_in_a_list() -> None:
    def with_steps(*names: str) -> dict[str, Any]:
        spec = {"initContainers": [{"name": name} for name in names]}
        return {"apiVersion": "v1", "kind": "PodTemplate", "metadata": {"name": "t"}, "template": {"spec": spec}}

    world = Scene()
    world.put(with_steps("backup", "migrate"))
    revision = world.put(with_steps("migrate"))
    world.put(with_steps("migrate", "verify"), "user:bob")
    assert undoing(world, revision)[0].document["template"] == with_steps("backup", "migrate", "verify")["template"]


def test_an_edit_between_two_writes_of_a_change_is_kept() -> None:
    world = Scene()
    world.put(CONFIG % ("c", "red"))
    revision = world.put(CONFIG % ("c", "blue"))
    world.change("ConfigMap", "c", "user:bob", data={"colour": "blue", "size": "small"})
    world.put((CONFIG % ("c", "green")).replace("big", "small"), cause=revision)
    assert undoing(world, revision)[0].document["data"] == {"colour": "red", "size": "small"}


def test_a_trace_has_each_step_from_the_change_to_the_first_readiness() -> None:
    world = Scene()
    spec = {"replicas": 1, "selector": {}, "template": {}}
    applied = world.put({"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "web"}, "spec": spec})
    world.later(0.5)
    made = world.put(
        {"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": "web-1"}, "spec": spec},
        "deployment-controller",
        applied,
    )
    created = world.put(pod("web-1-a", on=""), "replicaset-controller", made)
    assert not trace.trace(world.view(), changes.change(world.view(), made)).done  # type: ignore[arg-type]
    world.later(0.5)
    bound = world.put(pod("web-1-a"), "scheduler", created)
    for seconds, reason, message in (
        (1, "Pulling", 'Pulling image "nginx"'),
        (6, "Pulled", "Any wording"),
        (1, "Started", "Started container c"),
    ):
        world.later(seconds)
        world.event("Pod", "web-1-a", reason, message, container="c", warning=False, **{"pulled-image": "nginx"})
    world.later(1)
    world.put(pod("web-1-a", ready=True), "node:node-1", bound)
    world.later(300)
    world.put(pod("web-1-b", on=""), "replicaset-controller", made)  # a replacement: no part of it
    found = trace.trace(world.view(), changes.change(world.view(), created))  # type: ignore[arg-type]
    assert (found.done, found.seconds, found.revision) == (True, 10.0, applied)
    assert found.summary == "The largest part, 6.0 of 10.0 s, went to pulling images, the longest being nginx."
    decision, started = found.span.spans
    assert decision.name == "the deployment controller created ReplicaSet web-1"
    assert [one.name for one in started.spans] == [
        "schedule",
        "set up network and volumes",
        "pull nginx",
        "start c",
        "become ready",
    ]
    assert found.shares["pull"] == pytest.approx(6 / 9.5, abs=0.001)


def test_the_trace_of_an_object_leaves_out_the_rest_of_its_command() -> None:
    world = Scene()
    first = world.put(CONFIG % ("settings", "red"))
    for name in ("fast", "slow"):
        spec = {"replicas": 1, "selector": {}, "template": {}}
        document = {"apiVersion": "apps/v1", "kind": "ReplicaSet", "metadata": {"name": name}, "spec": spec}
        made = world.put(document, cause=first)
        uid = world.view().get("ReplicaSet", "default", name)["metadata"]["uid"]
        owned = pod(f"{name}-a", on="")
        owned["metadata"]["ownerReferences"] = [
            {"apiVersion": "apps/v1", "kind": "ReplicaSet", "name": name, "uid": uid}
        ]
        world.put(owned, "replicaset-controller", made)
    command = changes.change(world.view(), first)
    found = trace.trace(world.view(), command, "/apps/replicasets/default/slow")
    assert found.span.name == "alice created ReplicaSet slow"
    assert [span.object for span in found.span.spans] == ["pod/slow-a"]
    assert "pod/slow-a has no node" in found.summary
    assert {"pod/fast-a", "pod/slow-a"} <= {span.object for span in trace.trace(world.view(), command).span.spans}


def test_a_change_that_wrote_a_helm_release_is_refused_even_if_it_is_only_a_part() -> None:
    world = Scene()
    record = "{apiVersion: v1, kind: Secret, metadata: {name: sh.helm.release.v1.web.v2, labels: {status: %s}}}"
    for status in ("pending-upgrade", "deployed"):
        (entry,) = undoing(world, world.put(record % status))
        assert "steer package rollback web" in entry.step.conflicts[0]


def test_a_deletion_in_another_namespace_that_cites_the_change_is_not_undone() -> None:
    world = Scene()
    world.put("{apiVersion: v1, kind: ConfigMap, metadata: {name: old, namespace: leaving}}")
    revision = world.put(CONFIG % ("c", "red"))
    world.delete("ConfigMap", "old", "namespace-controller", revision, namespace="leaving")
    assert [(one.step.action, one.step.object.name) for one in undoing(world, revision)] == [("delete", "c")]


def test_a_trace_ignores_other_pods_that_had_the_same_name() -> None:
    world, revisions = Scene(), {}
    for seconds in (3, 7):
        revisions[seconds] = world.put(pod("db-0"))
        world.later(seconds)
        world.put(pod("db-0", ready=True), "node:node-1", revisions[seconds])
        world.later(600)
        world.delete("Pod", "db-0")
    for seconds, revision in revisions.items():
        assert trace.trace(world.view(), changes.change(world.view(), revision)).seconds == seconds
