"""What controllers see of pods."""

import json

from steersman_control.views.kinds import Pod
from tests.support.objects import pod


def pod_view(name: str, image: str, **labels: str) -> Pod:
    tolerations = [{"key": "k", "operator": "Exists"}]
    return Pod.decode(json.dumps(pod(name, labels=labels, container={"image": image}, tolerations=tolerations)))


def test_pods_share_what_is_alike_and_keep_what_is_not() -> None:
    first, second, third = (
        pod_view("a", "web:1", app="web"),
        pod_view("b", "web:1", app="web"),
        pod_view("c", "web:2", app="db"),
    )
    assert second.spec.containers is first.spec.containers
    assert second.metadata.labels is first.metadata.labels
    assert third.spec.tolerations is first.spec.tolerations
    assert [(one.name, one.spec.containers[0].image, one.metadata.labels["app"]) for one in (first, second, third)] == [
        ("a", "web:1", "web"),
        ("b", "web:1", "web"),
        ("c", "web:2", "db"),
    ]
