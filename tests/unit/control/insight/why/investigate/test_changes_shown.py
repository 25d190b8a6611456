"""An answer shows only the changes and differences that can have led to its problem."""

from steersman_control.insight.why.clues import graph, timeline
from tests.unit.control.insight.why.situations import OWNED, running, spec
from tests.unit.control.insight.why.world import Scene, crashed, pod, texts

COMPLETE = {"replicas": 1, "updatedReplicas": 1, "readyReplicas": 1}


def test_a_change_after_which_the_workload_worked_is_not_blamed():
    world = running()
    world.later(30)
    world.change("Deployment", "web", spec=spec("nginx:1.28", 1))
    world.change("Deployment", "web", "deployment-controller", status=COMPLETE)
    world.later(300)
    world.put(pod("web-1-a", crashed(3), **OWNED), "node:node-1")
    world.change("Deployment", "web", "deployment-controller", status=COMPLETE | {"readyReplicas": 0})
    answer = world.why("Deployment", "web")
    assert answer.code == "container-exits"
    assert "change" not in [detail.kind for detail in answer.details]


def test_a_pending_pod_does_not_differ_in_its_node():
    world = running()
    world.put(
        pod(
            "web-1-b",
            on="",
            nodeSelector={"disk": "ssd"},
            container={"envFrom": [{"secretRef": {"name": "db"}}]},
            **OWNED,
        )
    )
    (difference,) = [line for line in texts(world.why("Pod", "web-1-b")).splitlines() if "differs in" in line]
    assert difference.endswith('{"disk":"ssd"}')


def test_a_recreated_claim_is_not_described_by_its_volume():
    world = Scene()
    claim = "{apiVersion: v1, kind: PersistentVolumeClaim, metadata: {name: data}, spec: {}}"
    for volume in ("pv-1", "pv-2"):
        if volume == "pv-2":
            world.delete("PersistentVolumeClaim", "data")
        world.put(claim)
        world.change("PersistentVolumeClaim", "data", "volume-binder", spec={"volumeName": volume})
    view = world.view()
    newest = timeline.edits(view, graph.key(view, "PersistentVolumeClaim", "default", "data"))[0]
    assert newest.finding().text == "alice recreated PersistentVolumeClaim data"
