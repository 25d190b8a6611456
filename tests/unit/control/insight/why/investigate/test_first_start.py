"""An application that never worked has no history. Its errors and its lookups lead to the settings."""

import re

import pytest

from steersman.clock import rfc3339
from steersman_common.nodes.inspections import MeasurePod
from tests.unit.control.insight.why.world import Scene, above_evidence, crashed, pod

VOLUMES = [{"name": "a", "secret": {"secretName": "keys"}}, {"name": "b", "hostPath": {"path": "/srv"}}]
MOUNTS = [{"name": "a", "mountPath": "/etc/keys"}, {"name": "b", "mountPath": "/var/dtaa"}]
SERVICE = "{apiVersion: v1, kind: Service, metadata: {name: db}, spec: {selector: {app: db}, ports: [port: 80]}}"


def failing(line, container, **spec):
    world = Scene()
    world.put(pod(state=crashed(1), container=container, **spec))
    world.logs["web"] = [line]
    return world


@pytest.mark.parametrize(
    ("line", "suspect", "innocent"),
    [
        ("open /etc/keys/id: no such file", "secretName=keys", "dtaa"),
        ("mkdir /var/data/x: no such file", "mountPath=/var/dtaa", "keys"),
        ("KeyError: 'API_TOKEN'", "env[API_TOKEN]=<none>", "volume"),
        ("LOG_LEVEL is not set", "env[LOG_LEVLE]", "volume"),
        ("open app.yml: no such file", "workingDir=<none>", "env"),
    ],
)
def test_an_error_leads_to_its_setting_even_if_that_is_absent(line, suspect, innocent):
    container = {"volumeMounts": MOUNTS, "env": [{"name": "LOG_LEVLE", "value": "info"}]}
    answer = failing(line, container, volumes=VOLUMES).why("Pod", "web")
    settings = " ".join(detail.text for detail in answer.details if detail.kind == "setting")
    assert (suspect in settings, innocent in settings) == (True, False)


@pytest.mark.parametrize("mounts", [[], MOUNTS])
def test_a_read_only_root_is_shown_with_the_mounts_that_miss_the_path(mounts):
    container = {"volumeMounts": mounts, "securityContext": {"readOnlyRootFilesystem": True}}
    answer = failing("/var/data/x: Read-only file system", container, volumes=VOLUMES).why("Pod", "web")
    assert answer.code == "read-only-root"
    assert any("/var/dtaa" in detail.text for detail in answer.details) == bool(mounts)


@pytest.mark.parametrize("forbidden", [set(), {"pods/exec"}, {"services"}])
def test_a_ready_pods_lookups_show_its_dependencies_to_those_who_may_see_them(forbidden):
    world = Scene()
    world.put(SERVICE)
    world.put(pod(ready=True))
    world.agents.replies[MeasurePod] = {"services": ["db.default.svc"]}
    world.forbidden = world.agents.forbidden = forbidden
    assert ("Service db is unreachable" in world.why("Pod", "web").cause) == (not forbidden)


def test_a_refused_login_shows_the_servers_setting_too():
    world = failing("password authentication failed", {"args": ["db:80"]})
    world.put(SERVICE)
    world.put("{apiVersion: v1, kind: Secret, metadata: {name: users}, data: {password: cHc=}}")
    world.put(pod("db", ready=True, labels={"app": "db"}, container={"envFrom": [{"secretRef": {"name": "users"}}]}))
    assert "Secret users: data.password" in above_evidence(world.why("Pod", "web"))


def test_an_earlier_kill_by_a_probe_does_not_hide_a_crash():
    world = failing("fatal: no licence", {"livenessProbe": {"tcpSocket": {"port": 80}}})
    world.event("Pod", "web", "Killing", "Container c failed liveness probe, will be restarted", container="c")
    assert "probe" not in world.why("Pod", "web").cause


def test_a_new_job_does_not_hide_that_the_last_one_failed():
    world, metadata = Scene(), {"name": "c", "uid": "c"}
    world.put(
        {"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {**metadata}, "spec": {"schedule": "0 0 * * *"}}
    )
    owners = [{"apiVersion": "batch/v1", "kind": "CronJob", "controller": True, **metadata}]
    failed = {"type": "Failed", "status": "True", "lastTransitionTime": rfc3339(world.now)}
    for name, conditions in (("old", [failed]), ("new", [])):
        world.later(60)
        job = {"metadata": {"name": name, "ownerReferences": owners}, "spec": {}, "status": {"conditions": conditions}}
        world.put({"apiVersion": "batch/v1", "kind": "Job", **job})
    assert world.why("CronJob", "c").state == "wrong"


@pytest.mark.parametrize(
    "line",
    ["ERROR: cannot INSERT in a read-only transaction", "cannot connect to tcp://db:80", "invalid tcp://10.0.0.9:80"],
)
def test_a_switch_is_not_blamed_for_a_similar_error(line):
    world = failing(line, {"securityContext": {"readOnlyRootFilesystem": True}}, enableServiceLinks=True)
    assert not re.search("readOnlyRoot|adds the variable", world.why("Pod", "web").cause)


@pytest.mark.parametrize(
    ("message", "is_cause"),
    [("mkdir /sys/fs/cgroup/a: cannot allocate memory", False), ('chdir to "/app" failed', True)],
)
def test_a_runtimes_error_is_the_cause_only_if_it_names_a_setting(message, is_cause):
    scene = Scene()
    scene.put(pod(state=crashed(128, "StartError", message), container={"workingDir": "/app", "volumeMounts": MOUNTS}))
    assert scene.why("Pod", "web").undecided != is_cause
