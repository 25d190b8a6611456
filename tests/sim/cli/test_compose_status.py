"""What `ps`, `ls`, `logs`, `exec` and `releases` say about a project, in a directory without its Compose file."""

import json
import re
from dataclasses import replace
from types import SimpleNamespace

import click
import msgspec
import pytest

from steersman import config
from steersman.clock import SystemClock, rfc3339_micro
from steersman.errors import ApiError
from steersman_cli.commands.apps.compose.selection import Selection
from steersman_cli.framework.session import Session
from steersman_common import scaledtozero
from steersman_common.pods import composereleases
from steersman_common.pods.compose import COMPOSE_PROJECT
from steersman_common.pods.composereleases import Release, State
from tests.sim.undo.world import manifest

SERVICE = {"image": "x", "restart": "always"}
CHECKED = SERVICE | {"healthcheck": {"test": ["CMD", "true"]}}


def test_ps_needs_only_the_name_of_the_project(start, compose):
    start(web=SERVICE, db=SERVICE)
    assert compose("ps --services").split() == ["db", "web"]
    assert "no such service: wbe; the project's services are db, web" in compose("ps wbe", 1)


@pytest.mark.parametrize("command", ["ps", "logs", "releases"])
def test_a_missing_env_file_or_variable_does_not_matter(steer, namespace, tmp_path, monkeypatch, command):
    (tmp_path / "c.yaml").write_text(f"name: {namespace}\nservices: {{web: {{image: '${{TAG:?}}', env_file: gone}}}}")
    monkeypatch.setenv("COMPOSE_FILE", "c.yaml")
    assert f"in namespace {namespace}" in steer(f"compose {command}")


def test_ps_names_the_namespace_of_a_project_without_services(compose, namespace):
    assert f"has no services in namespace {namespace}" in compose("ps")


def test_a_sleeping_service_is_asleep(cluster, namespace, start, compose):
    start(web=SERVICE, db=SERVICE)
    for name in ("web", "db"):
        cluster.client.scale("deployments", name, 0, namespace)
    metric = {"metric": {"name": "requests"}, "target": {"type": "Value", "value": "1"}}
    spec = {
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"},
        "minReplicas": 0,
        "maxReplicas": 1,
        "metrics": [{"type": "External", "external": metric}],
    }
    metadata = {"annotations": {scaledtozero.ANNOTATION: "true"}}
    kind = "autoscaling/v2/HorizontalPodAutoscaler"
    cluster.client.create(manifest(kind, f"{namespace}/web", spec=spec, metadata=metadata))
    cluster.settle()

    assert re.findall(r"- +(\w+) +(\w+)", compose("ps --all")) == [("db", "exited"), ("web", "asleep")]
    assert "asleep" in compose("ps")
    assert "asleep(1), exited(1)" in compose(f"ls -n {namespace}")
    assert "service web is asleep" in compose("exec web true", 1)
    assert "service db is not running: start it" in compose("exec db true", 1)
    assert re.search("service web is asleep.*--deleted", compose("logs"))


def test_cp_says_to_start_a_container_that_has_failed(cluster, start, compose, namespace):
    start(web={"image": "x"})
    (pod,) = cluster.client.list("pods", namespace)
    pod["status"]["containerStatuses"][0] |= {"state": {"terminated": {"exitCode": 1}}, "ready": False}
    cluster.client.update(pod, subresource="status")
    assert re.search("start it with `steer .*start web`, or see `steer why", compose("cp web:/data .", 1))


def test_a_finished_migration_is_completed(cluster, start, compose, namespace):
    waits = {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}}
    start(migrate={"image": "x"}, web=SERVICE | waits)
    (pod,) = cluster.client.list("pods", namespace, labels="job-name=migrate")
    cluster.client.update(pod | {"status": {"phase": "Succeeded"}}, subresource="status")
    cluster.settle()
    assert "completed(1), running(1)" in compose(f"ls -n {namespace}")


@pytest.mark.parametrize(
    ("holder", "shown"), [("first", "pending"), ("second", "interrupted"), (None, "interrupted")], ids=str
)
def test_a_pending_release_is_interrupted_unless_its_command_holds_the_lock(cluster, namespace, compose, holder, shown):
    now = SystemClock().now()
    for number, state in enumerate((State.SUCCEEDED, State.PENDING), 1):
        release = Release(project=namespace, number=number, state=state, time=now, user="ci", holder="first")
        metadata = {"labels": {COMPOSE_PROJECT: namespace, composereleases.RELEASE: str(number)}}
        data = {composereleases.SUMMARY_KEY: msgspec.json.encode(release).decode()}
        name = composereleases.record_name(namespace, number)
        cluster.client.create(manifest("ConfigMap", f"{namespace}/{name}", metadata=metadata, data=data))
    if holder:
        spec = {"holderIdentity": holder, "leaseDurationSeconds": 3600, "renewTime": rfc3339_micro(now)}
        name = composereleases.lock_name(namespace)
        cluster.client.create(manifest("coordination.k8s.io/v1/Lease", f"{namespace}/{name}", spec=spec))

    assert re.search(rf"1 +succeeded \(current\) .* ci .*\n2 +{shown} ", compose("releases"))
    listed = json.loads(compose("releases -o json"))["releases"]
    assert [(each["state"], each["current"]) for each in listed] == [("succeeded", True), (shown, False)]
    assert json.loads(compose("ps -o json"))["release"] == {"number": 2, "state": shown}
    assert ("release 2 was interrupted" in compose("ps")) == (shown == "interrupted")


@pytest.fixture
def colleague(steer, namespace, monkeypatch):
    """The selection of the project shop, for a user who has a role only in the test's namespace."""
    connect = Session.connect_for_reading

    def restricted(session):
        client = connect(session)

        async def list_allowed(kind, in_namespace, **options):
            if in_namespace != namespace:
                raise ApiError("Forbidden", "no role")
            return await client.list(kind, in_namespace, **options)

        return SimpleNamespace(list=list_allowed, transport=client.transport)

    monkeypatch.setattr(Session, "connect_for_reading", restricted)
    monkeypatch.setattr(config, "load", lambda *_: SimpleNamespace(namespace=namespace))
    return Selection(Session(), (), "shop", (), ())


def test_a_user_without_a_role_in_the_projects_namespace_gets_no_other_one(colleague, namespace):
    with pytest.raises(click.ClickException, match="belongs in namespace shop, where you may not list pods"):
        _ = colleague.namespace
    assert replace(colleague, session=Session(namespace=namespace)).namespace == namespace


def test_a_project_that_runs_in_the_users_own_namespace_stays_there(colleague, start, namespace):
    start("shop", web=SERVICE)
    assert colleague.namespace == namespace


def test_a_missing_command_of_docker_names_its_substitute(compose):
    assert "use `steer events -n" in compose("events", 1)


def test_a_container_on_a_silent_node_is_unknown(cluster, namespace, start, compose):
    start(db=CHECKED | {"deploy": {"mode": "global"}})
    assert compose("ps").count("healthy") == 3
    cluster.kill_nodes("node-3")
    cluster.pause(60)
    cluster.settle()
    listed = compose("ps")
    assert "unknown (node node-3 is not responding)" in listed
    assert listed.count("healthy") == 2
    assert "running(2), unknown(1)" in compose(f"ls -n {namespace}")
