"""A claim with `storageClassName: ""` asks for no provisioner, which is easily mistaken for the default class."""

import pytest

from tests.unit.control.insight.why.storage import CLAIM
from tests.unit.control.insight.why.world import Scene, above_evidence

SMALL_VOLUME = """
    {apiVersion: v1, kind: PersistentVolume, metadata: {name: small}, spec: {capacity: {storage: 1Mi}},
     status: {phase: Available}}
"""


def answer_for(spec, *others):
    world = Scene()
    spec = {"resources": {"requests": {"storage": "1Gi"}}, **spec}
    world.put({"apiVersion": "v1", "kind": CLAIM, "metadata": {"name": "notes"}, "spec": spec})
    for other in others:
        world.put(other)
    return world.why(CLAIM, "notes")


@pytest.mark.parametrize("others", [(), (SMALL_VOLUME,)])
def test_an_empty_class_is_named(others):
    assert 'storageClassName is ""' in above_evidence(answer_for({"storageClassName": ""}, *others))


def test_a_missing_class_is_not_called_empty():
    assert '""' not in above_evidence(answer_for({}))
