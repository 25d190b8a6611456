"""The first thing that looks like an error is not always the cause."""

import pytest

from steersman_common.nodes.inspections import MeasurePod
from steersman_control.insight.why.clues import errors
from tests.unit.control.insight.why.situations import RUNNING, failing, running
from tests.unit.control.insight.why.world import Scene, crashed, node, pod

NO_PEER = '[ERR] Error trying to connect to route: lookup for host "web-1.web.default.svc.cluster.local": no such host'


def peers(status, line, lookups=()):
    """Two pods behind a headless Service, which keep logging a line and fail their probe with a status."""
    world = Scene()
    world.put(node())
    world.put("{apiVersion: v1, kind: Service, metadata: {name: web}, spec: {clusterIP: None, selector: {app: web}}}")
    container = {"readinessProbe": {"httpGet": {"path": "/ready", "port": 80}}}
    for name in ("web-0", "web-1"):
        world.put(pod(name, RUNNING, labels={"app": "web"}, container=container, hostname=name, subdomain="web"))
        world.logs[name] = [line] * 3
    world.agents.replies[MeasurePod] = {"failed_lookups": dict(lookups)}
    world.later(300)
    for name in world.logs:
        message = f"Readiness probe failed: HTTP probe failed with statuscode: {status}"
        world.event("Pod", name, "Unhealthy", message, container="c")
    return world.why("Pod", "web-0")


@pytest.mark.parametrize("status", [400, 403, 404, 503])
@pytest.mark.parametrize(("line", "lookups"), [(NO_PEER, {}), (NO_PEER, {"web-1.web": 9}), ("", {"web-1.web": 9})])
def test_peers_that_wait_for_each_other_outrank_the_status_of_a_probe(status, line, lookups):
    answer = peers(status, line, lookups)
    assert (answer.code, answer.undecided) == ("dns-name-awaits-readiness", False)


@pytest.mark.parametrize(
    ("line", "undecided"),
    [
        ("started", False),
        ('[error] open() "/html/ready" failed (2: No such file or directory), request: "GET /ready HTTP/1.1"', False),
        ("Not Found: /ready", False),
        ("code 404, message File not found", False),
        ("ERROR the application failed to load its routes", True),
    ],
)
def test_the_status_of_a_probe_is_the_cause_only_without_other_errors(line, undecided):
    answer = peers(404, line)
    assert (answer.code, answer.undecided) == ("probe-wrong-request", undecided)


@pytest.mark.parametrize(
    "line",
    [
        "GET /api 200 errors=0 timeout=30s",
        '{"status": 200, "error": null, "read_timeout": 30, "failed": false}',
        'level=info msg=done err="" error=<nil> required=true',
        "synced 12 files, 0 errors, 0 failed",
        "Tests run: 5, Failures: 0, Errors: 0",
        "finished with no errors",
        "using the data directory /data",
        "initdb: hint: a missing directory is created",
    ],
)
def test_a_healthy_line_is_no_error(line):
    world = running()
    world.logs["web-1-a"] = [line] * 5
    assert "logs errors" not in world.why("Deployment", "web").answer


@pytest.mark.parametrize(
    "line",
    [
        "level=error msg=boom",
        'msg=sync error="bad disk" retries=0',
        '{"msg": "sync", "exception": "boom"}',
        "synced 12 files, 10 errors",
        "errors=3",
        "bind failed: 0.0.0.0:80",
        "worker 0 failed",
        "GET /api result=timeout",
        'Get "http://db": timeout',
    ],
)
def test_an_error_among_fields_and_counts_is_found(line):
    assert len(errors.last_errors([line])) == 1


def test_a_timeout_setting_does_not_make_an_error_one_of_a_connection():
    assert not errors.is_about_connection("fatal: bad licence timeout=30s")


@pytest.mark.parametrize(
    ("detail", "hint", "code"), [("", "", "container-exits"), ("initdb: detail: ", "initdb: hint: ", "program-error")]
)
def test_the_advice_after_an_error_is_not_the_error(detail, hint, code):
    log = (
        'initdb: error: directory "/data" exists but is not empty\n'
        f"{detail}It contains a lost+found directory, perhaps due to it being a mount point.\n"
        f"{hint}Using a mount point directly as the data directory is not recommended.\n"
        "Create a subdirectory under the mount point."
    )
    answer = failing(log, {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}).why("Pod", "web")
    assert answer.code == code
    assert ("not empty" in answer.cause) == (code == "program-error")
    assert "not empty" in answer.details[0].text


@pytest.mark.parametrize("log", ["", "Terminated", "shutting down: connection closed"])
def test_the_last_words_of_a_killed_run_do_not_outrank_the_status_of_its_probe(log):
    world = failing(log, {"livenessProbe": {"httpGet": {"path": "/", "port": 80}}}, crashed(137))
    world.event("Pod", "web", "Unhealthy", "Liveness probe failed: HTTP statuscode: 401", container="c")
    world.event("Pod", "web", "Killing", "Container c failed liveness probe, will be restarted", container="c")
    answer = world.why("Pod", "web")
    assert (answer.code, answer.undecided) == ("probe-wrong-request", False)
