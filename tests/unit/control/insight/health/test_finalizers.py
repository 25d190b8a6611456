"""A controller gets some time to remove its finalizer, counted from the request to delete."""

import datetime as dt

import pytest

from steersman.clock import rfc3339
from tests.unit.control.insight.why.world import START, Scene, pod

FINALIZERS = ["example.com/cleanup"]


@pytest.mark.parametrize(("seconds", "state"), [(0, "waiting"), (59, "waiting"), (60, "wrong")])
def test_a_finalizer_is_a_fault_only_after_a_minute(seconds, state):
    world = Scene()
    metadata = {"name": "c", "finalizers": FINALIZERS, "deletionTimestamp": rfc3339(START)}
    world.put({"apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata})
    world.later(seconds)
    answer = world.why("ConfigMap", "c")
    assert (answer.state, "example.com/cleanup" in answer.cause) == (state, True)
    assert ("steer patch" in answer.remedy) == (state == "wrong")


@pytest.mark.parametrize(("seconds", "state"), [(0, "waiting"), (3659, "waiting"), (3660, "wrong")])
def test_that_minute_starts_after_the_grace_period(seconds, state):
    world = Scene()
    world.put(pod(ready=True))
    deadline = rfc3339(START + dt.timedelta(hours=1))
    metadata = {"finalizers": FINALIZERS, "deletionTimestamp": deadline, "deletionGracePeriodSeconds": 3600}
    world.change("Pod", "web", metadata=metadata)
    world.later(seconds)
    assert world.why("Pod", "web").state == state
