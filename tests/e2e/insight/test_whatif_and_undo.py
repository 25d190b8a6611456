"""A change is previewed, made and undone, with real pods."""

from __future__ import annotations

from tests.e2e.raised import Lab, deployment, eventually


def test_a_preview_deletes_nothing_and_an_undo_brings_a_deployment_back(lab: Lab, namespace: str) -> None:
    lab.apply(deployment("web", 1), namespace=namespace)
    (pod,) = lab.wait_count(namespace, "app=web", 1)
    deletion = ("delete", "deployment/web", "-n", namespace)

    assert "1 pod of deployment.apps/web" in lab.steer("whatif", *deletion)
    assert [ready.uid for ready in lab.ready_pods(namespace)] == [pod.uid]

    lab.steer(*deletion)
    eventually(lambda: not lab.pods(namespace), "the pod is gone")
    lab.steer("undo", "deployment/web", "-n", namespace)
    lab.wait_count(namespace, "app=web", 1)
