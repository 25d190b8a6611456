"""Decisions about containers that are in the cluster."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest

from steersman import streams
from steersman.types import Pod
from steersman_cli.compose.conversion.convert import CONFIG_HASH, convert
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _checks, _states, _trials
from steersman_cli.compose.releases._waiting import StartError
from steersman_cli.compose.releases.running import ProjectRunner, UpOptions
from tests.unit.cli.compose.conftest import converted

RUNNING = {"state": {"running": {}}, "started": True}
CRASHED = {"state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {"exitCode": 3}}}
EXITED = {"state": {"terminated": {"exitCode": 3}}}


def project(**service):
    return Project("p", {"services": {"db": {"image": "x", **service}}}, ())


def workload(**service):
    return convert(project(**service), local=False).services["db"][-1]


def pod_of(owner, status, **conditions):
    reported = [{"type": f"steersman.io/{kind}", "status": "False", "reason": why} for kind, why in conditions.items()]
    statuses = [{"name": "db", **status}]
    template = owner["spec"]["template"]
    return Pod.from_dict(
        template | {"status": {"phase": "Running", "containerStatuses": statuses, "conditions": reported}}
    )


@pytest.mark.parametrize(
    ("restart", "status", "summary"),
    [
        ("always", CRASHED, "restarting (3)"),
        ("always", EXITED, "restarting (3)"),
        ("", EXITED, "exited (3)"),
        ("", RUNNING, "running"),
    ],
)
def test_a_container_has_dockers_state(restart, status, summary):
    assert _states.Container(pod_of(workload(restart=restart), status)).summary == summary


@pytest.mark.parametrize(
    ("restart", "status", "previous"),
    [
        ("always", CRASHED, True),
        ("always", CRASHED | EXITED, True),
        ("always", CRASHED | RUNNING, True),
        ("always", RUNNING, False),
        ("", CRASHED | EXITED, False),
    ],
)
async def test_a_failed_release_shows_the_log_of_a_run_that_no_restart_can_replace(restart, status, previous):
    asked = []

    async def logs(_pod, **options):
        asked.append(options["previous"])
        yield "line"

    container = _states.Container(pod_of(workload(restart=restart), status))
    await _trials.print_log(SimpleNamespace(logs=logs), SimpleNamespace(current=[container]), print)
    assert asked == [previous]


def test_only_those_who_wait_for_health_fail_with_an_unhealthy_service():
    owner = workload()
    service = _states.Service(owner, (_states.Container(pod_of(owner, RUNNING, Healthy="Unhealthy")),))
    assert _states.meets(service, "service_started")
    with pytest.raises(_states.UnmetError, match="is unhealthy"):
        _states.meets(service, "service_healthy")


def test_a_container_of_the_previous_configuration_does_not_count():
    old = _states.Container(pod_of(workload(user="old"), RUNNING))
    assert not _states.meets(_states.Service(workload(user="new"), (old,)), "service_started")


def test_who_needs_its_work_waits_for_the_end_of_a_job():
    job = workload(deploy={"mode": "replicated-job"})
    containers = (_states.Container(pod_of(job, RUNNING)),)
    assert not _states.meets(_states.Service(job, containers), "service_completed_successfully")
    job["status"] = {"conditions": [{"type": "Complete", "status": "True"}]}
    assert _states.meets(_states.Service(job, containers), "service_completed_successfully")


@pytest.mark.parametrize("anonymous", [False, True])
async def test_data_that_an_earlier_version_left_in_a_container_is_not_dropped(tmp_path, monkeypatch, anonymous):
    old = workload(volumes=[{"type": "volume", "target": "/www"}], scale=2) if anonymous else workload()
    del old["metadata"]["annotations"], old["spec"]["template"]["metadata"]["annotations"][CONFIG_HASH]
    service = _states.Service(old, (_states.Container(pod_of(old, RUNNING)),))
    monkeypatch.setattr(streams, "run", AsyncMock(return_value=streams.Completed(0, b"index.html\n", b"")))
    mount = {"type": "volume"} if anonymous else {"type": "bind", "source": str(tmp_path)}
    new = project(volumes=[mount | {"target": "/www"}])
    with pytest.raises(StartError, match="keeps /www inside its container"):
        await _checks.unsaved_data(AsyncMock(), convert(new, local=False, node="a"), {"db": service}, ())


@pytest.mark.parametrize(
    ("owner_states", "summary"),
    [
        ([RUNNING], "running"),
        ([], "running (no network: vpn is not running)"),
        ([CRASHED], "running (no network: vpn is not running)"),
    ],
)
def test_a_client_whose_vpn_does_not_run_is_shown_without_a_network(owner_states, summary):
    made = converted({"vpn": {}, "client": {"network_mode": "service:vpn"}}).services
    client = _states.Container(pod_of(made["client"][-1], RUNNING))
    owners = [_states.Container(pod_of(made["vpn"][-1], state)) for state in owner_states]
    assert client.summary_among([client, *owners]) == summary


@pytest.mark.parametrize(("quiet", "said"), [(False, ["service/db started"]), (True, [])])
async def test_a_quiet_start_leaves_the_report_to_its_caller(monkeypatch, quiet, said):
    stopped = _states.Service(workload(scale=0), ())
    monkeypatch.setattr(_states, "services", AsyncMock(return_value={"db": stopped}))
    monkeypatch.setattr(_states, "meets", lambda *_: True)
    client, lines = AsyncMock(), []
    client.list.return_value = SimpleNamespace(items=[])
    client.get.return_value = {"metadata": {}}
    options = UpOptions(wait=False, no_recreate=True, quiet=quiet)
    await ProjectRunner(client, "p", "p", lines.append).up(convert(project(), local=False), project(), (), 60, options)
    assert lines == said
