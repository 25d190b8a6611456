"""A Service's own mistake is named together with the reason why its workload has no pods."""

import pytest

from tests.unit.control.insight.why.situations import WEB, deployed, service
from tests.unit.control.insight.why.world import Scene

REFUSAL = 'pods "web-1-" is forbidden: error looking up service account default/robot: serviceaccount "robot" not found'


@pytest.mark.parametrize(
    ("document", "mistake"),
    [
        (service({"app": "wbe"}), "app=wbe"),
        (service(WEB, target="htpp"), "targetPort htpp"),
    ],
)
def test_both_faults_are_named(document, mistake):
    world = Scene()
    deployed(world)
    world.event("ReplicaSet", "web-1", "FailedCreate", REFUSAL)
    world.put(document)
    answer = world.why("Service", "web")
    causes = " ".join((answer.cause, *(detail.text for detail in answer.details)))
    assert mistake in causes
    assert "robot" in causes
