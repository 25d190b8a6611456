"""Which logs of deleted pods `steer logs` prints, against a member's handlers and the agent's store."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import AsyncMock

import click
import pytest

from steersman.errors import ApiError, unavailable
from steersman_cli.commands.containers import logs as command
from steersman_cli.commands.insight.why import _find_target
from steersman_cli.framework.session import Session
from steersman_common.pods.keptlogs import KeptLog, KeptPod, Owner, last_failed
from tests.unit.control.api.conftest import WEB, ApiUnderTest
from tests.unit.control.api.reads.keepingnodes import KeepingNodes

NIGHTLY = Owner("CronJob", "nightly")


class Cluster:
    """A release has crashed, and a nightly Job has failed once and then succeeded. All their pods are gone."""

    api: ApiUnderTest
    nodes: KeepingNodes

    async def logs(self, words: str) -> None:
        options = command.logs.make_context("logs", words.split()).params
        session = Session(namespace="default")
        await command._logs(session, self.api.client, options.pop("what"), options)


@pytest.fixture
async def cluster(tmp_path: Path) -> Cluster:
    cluster = Cluster()
    api = cluster.api = ApiUnderTest()
    await api.namespace()
    nodes = cluster.nodes = await KeepingNodes.of(api, tmp_path)
    await api.client.create(WEB)
    await api.pod("web-good", app="web")
    await nodes.keep("web-bad", b"starting\ncrash\n", Owner("Deployment", "web"), exit_code=1)
    await nodes.keep("web-old", b"stopping\n", Owner("Deployment", "web"), node="node-2")
    await nodes.keep("nightly-1-a", b"failed\n", Owner("Job", "nightly-1"), NIGHTLY, exit_code=2, node="node-2")
    await nodes.keep("nightly-2-a", b"done\n", Owner("Job", "nightly-2"), NIGHTLY)
    return cluster


@pytest.mark.parametrize(
    ("words", "output"),
    [
        ("web-bad", "starting\ncrash\n"),
        ("web-bad --previous", "starting\ncrash\n"),
        ("web-bad main --tail 1", "crash\n"),
        ("web-bad --limit-bytes 5", "start"),
        ("deployment/web --previous", "starting\ncrash\n"),
        ("deployment/web --deleted", "starting\ncrash\n"),
        ("deployment/web --deleted --all-pods --tail 1", "[pod/web-bad/main] crash\n[pod/web-old/main] stopping\n"),
        ("job/nightly-1", "failed\n"),
        ("cronjob/nightly", "done\n"),
        ("cronjob/nightly --previous", "failed\n"),
        ("cronjob/nightly --deleted --since 30s", "done\n"),
        ("-l app=web --deleted --since 90s", "failed\ndone\n"),
    ],
)
async def test_a_deleted_pod_is_found_and_announced_on_stderr(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], words: str, output: str
) -> None:
    await cluster.logs(words)
    printed = capsys.readouterr()
    assert printed.out == output
    assert "was deleted at" in printed.err


async def test_why_takes_the_bare_name_of_a_deleted_pod(cluster: Cluster) -> None:
    session = Session(namespace="default")
    target, name = await _find_target(session, cluster.api.client, ["web-bad"])
    assert (target.info.kind, name) == ("Pod", "web-bad")
    with pytest.raises(click.ClickException, match="resource type"):
        await _find_target(session, cluster.api.client, ["nosuch"])


async def test_a_reused_name_leads_to_the_earlier_pod(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    await cluster.nodes.keep("db-0", b"corrupt\n", exit_code=1)
    await cluster.api.pod("db-0")
    await cluster.logs("db-0 --previous")
    assert capsys.readouterr().out == "corrupt\n"


async def test_a_partial_result_is_printed_and_fails(cluster: Cluster, capsys: pytest.CaptureFixture[str]) -> None:
    cluster.nodes.faults["node-2"] = unavailable("not connected")
    with pytest.raises(click.ClickException, match="node node-2 was not searched"):
        await cluster.logs("cronjob/nightly")
    assert capsys.readouterr().out == "done\n"
    with pytest.raises(ApiError, match="not found"):
        await cluster.logs("web-old")
    assert "node node-2 was not searched" in capsys.readouterr().err


@pytest.mark.parametrize("words", ["nosuch", "web-bad --follow"])
async def test_the_error_for_a_missing_pod_is_unchanged(
    cluster: Cluster, capsys: pytest.CaptureFixture[str], words: str
) -> None:
    with pytest.raises(ApiError, match=r'^.*pods "[\w-]+" not found$'):
        await cluster.logs(words)
    assert capsys.readouterr() == ("", "")


async def test_an_older_member_gives_the_usual_error(cluster: Cluster) -> None:
    cluster.api.handlers.kept_logs = AsyncMock(side_effect=ApiError("MethodNotAllowed", "needs an upgrade"))
    cluster.api.client = cluster.api.client_of(cluster.api.admin)
    with pytest.raises(ApiError, match="not found"):
        await cluster.logs("web-bad")
    with pytest.raises(ApiError, match="needs an upgrade"):
        await cluster.logs("web-bad --deleted")


async def test_a_new_job_does_not_show_the_output_of_an_earlier_one(cluster: Cluster) -> None:
    template = {"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "i"}]}}
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "nightly-1"}, "spec": {"template": template}}
    await cluster.api.client.create(job)
    with pytest.raises(click.ClickException, match="has no pods"):
        await cluster.logs("job/nightly-1")


def test_a_crash_is_chosen_before_a_later_pod_that_ended_with_its_host() -> None:
    lost, crashed = (
        KeptPod(reason, "uid", "node-1", "", (KeptLog("main", exit_code=137, reason=reason, failed=True),))
        for reason in ("ContainerStatusUnknown", "OOMKilled")
    )
    assert (last_failed([lost, crashed]), last_failed([lost])) == (crashed, lost)
