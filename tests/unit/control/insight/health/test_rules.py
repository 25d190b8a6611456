"""The rules of the built-in kinds, at the edges that tests/sim/health does not generate."""

import datetime as dt
import re
from pathlib import Path

import pytest

from steersman.clock import rfc3339
from steersman_control.insight.health import Reason
from tests.unit.control.insight.why.situations import WEB, service, spec
from tests.unit.control.insight.why.world import START, Scene, pod


def verdict(world, kind, name):
    answer = world.why(kind, name)
    return answer.state, answer.reason


@pytest.mark.parametrize(("restarts", "expected"), [(1, ("fine", "Healthy")), (2, ("wrong", "CrashLooping"))])
def test_one_restart_by_a_probe_is_no_crash_loop(restarts, expected):
    world = Scene()
    run = {"exitCode": 137, "startedAt": rfc3339(START - dt.timedelta(seconds=70)), "finishedAt": rfc3339(START)}
    state = {"restartCount": restarts, "lastState": {"terminated": run}}
    world.put(pod(state=state, ready=True, container={"livenessProbe": {"exec": {"command": ["check"]}}}))
    world.event("Pod", "web", "Killing", "Container c failed liveness probe, will be restarted", container="c")
    world.later(30)
    assert verdict(world, "Pod", "web") == expected


@pytest.mark.parametrize(
    ("other_pod", "expected"),
    [
        ({}, ("unknown", "Unused")),
        ({"labels": {"app": "shop"}}, ("wrong", "NoBackends")),
        ({"container": {"env": [{"name": "URL", "value": "http://web:80/"}]}}, ("wrong", "NoBackends")),
        ({"container": {"env": [{"name": "ROOT", "value": "/srv/web"}]}}, ("unknown", "Unused")),
    ],
)
def test_a_service_without_pods_is_wrong_only_if_it_is_needed(other_pod, expected):
    world = Scene()
    world.put(service(WEB))
    world.put(pod("other", ready=True, **other_pod))
    assert verdict(world, "Service", "web") == expected


def test_the_service_of_a_finished_job_is_stopped():
    world = Scene()
    world.put(service(WEB))
    world.put(pod("other", ready=True, labels={"app": "shop"}))
    job = {"template": spec()["template"], "selector": {"matchLabels": WEB}}
    status = {"conditions": [{"type": "Complete", "status": "True"}]}
    world.put({"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "migrate"}, "spec": job, "status": status})
    assert verdict(world, "Service", "web") == ("fine", "Stopped")


def test_the_reference_lists_every_reason():
    page = (Path(__file__).parents[5] / "docs/reference/health.md").read_text()
    assert {reason.value for reason in Reason} <= set(re.findall(r"`(\w+)`", page))
