"""The dashboard's report is right for a caller who may list only some objects."""

from steersman_control.insight.healthreport import report
from tests.unit.control.insight.why.world import Scene, pod, waiting


def test_pods_that_were_not_read_are_not_reported_as_missing(monkeypatch):
    world = Scene()
    world.put("{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {selector: {app: web}}}")
    world.put(pod(ready=True, labels={"app": "web"}))
    view = world.view()
    monkeypatch.setattr(view, "may_list", lambda kind, namespace: kind != "v1/Pod" or bool(namespace))
    assert [entry["reason"] for entry in report(view, "other")["objects"]] == ["Forbidden"]


def test_a_long_pull_is_no_failure_for_a_caller_without_events():
    world = Scene()
    world.put(pod(state=waiting("ContainerCreating")))
    world.event("Pod", "web", "Pulling", "Pulling image", warning=False)
    world.later(300)
    world.forbidden.add("events")
    assert [entry["state"] for entry in report(world.view(), "default")["objects"]] == ["waiting"]
