"""A program's error is about the values that it started with, which need not be the current ones."""

import base64

import pytest

from steersman.clock import rfc3339
from steersman_common.nodes.inspections import MeasurePod
from tests.unit.control.insight.why.situations import OWNED, RUNNING, deployed
from tests.unit.control.insight.why.world import START, Scene, crashed, node, pod, texts, waiting

RESTART = "steer rollout restart deployment/web -n default"
IDLE = """
    {apiVersion: v1, kind: Service, metadata: {name: v1db}, spec: {selector: {a: b}, clusterIP: 10.96.0.9, ports: [port: 80]}}
"""


def changed(before, after, log, *, kind="ConfigMap", state=RUNNING, ready=False):
    """A Deployment whose pod started with the values `before`."""
    world = Scene()

    def store(values):
        if kind == "Secret":
            values = {key: base64.b64encode(value.encode()).decode() for key, value in values.items()}
        world.put({"apiVersion": "v1", "kind": kind, "metadata": {"name": "app"}, "data": values})

    world.put(node())
    world.put(IDLE)
    store(before)
    deployed(world, replicas=1)
    world.change("Deployment", "web", status={"readyReplicas": int(ready)})
    source = {"secretRef" if kind == "Secret" else "configMapRef": {"name": "app"}}
    container = {"envFrom": [source], "readinessProbe": {"tcpSocket": {"port": 80}}}
    world.put(pod("web-1-a", state, ready=ready, container=container, **OWNED))
    world.later(60)
    store(before | after)
    world.logs["web-1-a"] = log
    return world


@pytest.mark.parametrize("ready", [False, True])
@pytest.mark.parametrize(
    ("before", "after", "line"),
    [
        ("amqp://rabbit", "amqp://broker", "dial tcp: lookup rabbit on 10.96.0.10:53: no such host"),
        ("mail.exmaple.test", "mail.example.test", "getaddrinfo ENOTFOUND mail.exmaple.test"),
        ("localhost", "cache", "connect ECONNREFUSED 127.0.0.1:6379"),
        ("v1db", "v2db", "dial tcp 10.96.0.9:80: connection refused"),
        ("/srv/a.pem", "/srv/b.pem", "open /srv/a.pem: no such file or directory"),
        ("shpo", "shop", 'FATAL: database "shpo" does not exist'),
    ],
)
def test_an_error_with_the_old_value_needs_a_restart(before, after, line, ready):
    answer = changed({"TARGET": before}, {"TARGET": after}, [line], ready=ready).why("Deployment", "web")
    assert (answer.state, answer.command, answer.undecided) == ("wrong", RESTART, False), answer.answer


@pytest.mark.parametrize("ready", [False, True])
@pytest.mark.parametrize(("host", "load"), [("rabbit", "failed_lookups"), ("v1db", "services")])
def test_a_lookup_of_the_old_value_needs_a_restart(host, load, ready):
    world = changed({"TARGET": host}, {"TARGET": "broker"}, [], ready=ready)
    world.agents.replies[MeasurePod] = {load: {host: 9} if load == "failed_lookups" else [f"{host}.default.svc"]}
    assert world.why("Deployment", "web").command == RESTART


def test_a_rejected_login_after_a_new_password_needs_a_restart_and_shows_no_value():
    log = ["password authentication failed"] * 2
    answer = changed({"PW": "old-horse"}, {"PW": "new-horse"}, log, kind="Secret", ready=True).why("Deployment", "web")
    assert (answer.state, answer.command, "horse" in texts(answer)) == ("wrong", RESTART, False)


def test_a_crash_with_a_value_that_was_corrected_since_needs_only_the_next_start():
    state = crashed(1)
    state["lastState"]["terminated"]["startedAt"] = rfc3339(START)
    world = changed({"TARGET": "rabbit"}, {"TARGET": "broker"}, ["bad address 'rabbit'"], state=state)
    assert world.why("Deployment", "web").fix.startswith("wait for the next start")


@pytest.mark.parametrize(
    ("before", "after", "line"),
    [
        ({"LEVEL": "error"}, {"LEVEL": "info"}, '{"level": "error", "text": "the licence has expired"}'),
        ({"POOL": "100"}, {"POOL": "20"}, "error: 100 jobs were rejected"),
        ({"A": "rabbit", "B": "rabbit"}, {"A": "broker"}, "bad address 'rabbit'"),
        ({"A_HOST": "a", "B_HOST": "192.0.2.4"}, {"A_HOST": "b"}, "dial tcp 192.0.2.4:80: connection refused"),
    ],
)
def test_an_unrelated_change_is_not_the_cause(before, after, line):
    answer = changed(before, after, [line, line]).why("Deployment", "web")
    assert answer.command != RESTART, answer.answer


@pytest.mark.parametrize("is_running", [True, False])
def test_a_config_map_that_flux_pruned_is_restored_in_git(is_running):
    world = Scene()
    world.put(node())
    labels = {"kustomize.toolkit.fluxcd.io/name": "shop"}
    world.put({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "app", "labels": labels}})
    missing = waiting("CreateContainerConfigError", 'configmap "app" not found')
    state = RUNNING if is_running else missing
    world.put(pod("web", state, ready=is_running, container={"envFrom": [{"configMapRef": {"name": "app"}}]}))
    world.later(60)
    world.delete("ConfigMap", "app")
    answer = str(world.why("Pod", "web"))
    assert "Flux Kustomization shop" in answer
    assert "steer undo" not in answer
