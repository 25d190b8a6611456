"""The logs of deleted pods through the API."""

from __future__ import annotations

from pathlib import Path
from typing import Any
from unittest.mock import Mock

import msgspec
import pytest

from steersman._causes import NODE_SIMULATED
from steersman.answers import Detail
from steersman.clock import rfc3339
from steersman.errors import ApiError, Cause, unavailable
from steersman.v1 import objects_pb2 as pb
from steersman_common.pods.keptlogs import MAX_LISTED, KeptPods, Owner
from steersman_control.api import audit
from steersman_control.ca.identity import AUTHENTICATED, Caller
from tests.unit.control.api.conftest import WEB, ApiUnderTest
from tests.unit.control.api.reads.keepingnodes import KeepingNodes
from tests.unit.control.api.reads.readers import user_with

READ = pb.ReadKeptLogRequest(namespace="default", pod="web", pod_uid="uid-0", node="node-1", container="main")


@pytest.fixture
async def nodes(api: ApiUnderTest, tmp_path: Path) -> KeepingNodes:
    nodes = await KeepingNodes.of(api, tmp_path)
    await nodes.keep("web", b"boom\n", exit_code=1)
    return nodes


async def find(api: ApiUnderTest, caller: Caller | None = None, **fields: Any) -> KeptPods:
    response = await api.handlers.kept_logs(pb.KeptLogsRequest(namespace="default", **fields), caller or api.admin)
    return msgspec.json.decode(response.json, type=KeptPods)


@pytest.mark.usefixtures("nodes")
async def test_reading_pods_is_not_enough(api: ApiUnderTest) -> None:
    ann = await user_with(api, resources=["pods"])
    with pytest.raises(ApiError, match="pods/log"):
        await find(api, ann, pod="web")
    with pytest.raises(ApiError, match="pods/log"):
        await api.handlers.read_kept_log(READ, ann)


async def test_the_permission_for_one_pod_reaches_no_other(api: ApiUnderTest, nodes: KeepingNodes) -> None:
    await nodes.keep("secret", b"password\n")
    ann = await user_with(api, resources=["pods/log"], resourceNames=["web"])
    assert [pod.name for pod in (await find(api, ann, pod="web")).pods] == ["web"]
    assert (await api.handlers.read_kept_log(READ, ann)).data == b"boom\n"
    with pytest.raises(ApiError, match="pods/log"):
        await find(api, ann)
    other = pb.ReadKeptLogRequest(namespace="default", pod="web", pod_uid="uid-1", node="node-1", container="main")
    with pytest.raises(ApiError, match="does not keep"):
        await api.handlers.read_kept_log(other, ann)


async def test_an_earlier_namespace_of_the_name_is_hidden_from_everyone(api: ApiUnderTest, nodes: KeepingNodes) -> None:
    await nodes.keep("old", b"theirs\n", namespace_uid="earlier")
    assert not (await find(api, pod="old")).pods
    request = pb.ReadKeptLogRequest(namespace="default", pod="old", pod_uid="uid-1", node="node-1", container="main")
    with pytest.raises(ApiError, match="does not keep"):
        await api.handlers.read_kept_log(request, api.admin)


@pytest.mark.usefixtures("nodes")
async def test_reads_and_refusals_are_audited_as_reads_of_logs(
    api: ApiUnderTest, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(audit, "note_read", noted := Mock())
    await api.handlers.read_kept_log(READ, api.admin)
    with pytest.raises(ApiError) as refusal:
        await find(api, Caller("guest", frozenset((AUTHENTICATED,))), pod="web")
    assert [(call.args[3:], call.kwargs) for call in noted.call_args_list] == [
        (("default", "web"), {"subresource": "log"}),
        (("default", "web", refusal.value), {"subresource": "log"}),
    ]


async def test_a_silent_node_is_named(api: ApiUnderTest, nodes: KeepingNodes) -> None:
    nodes.faults["node-2"] = unavailable("not connected")
    kept = await find(api)
    assert (len(kept.pods), kept.unanswered) == (1, {"node-2": "not connected"})


@pytest.mark.parametrize(("cause", "unanswered"), [(NODE_SIMULATED, {}), ("Other", {"node-2": "refused"})])
async def test_only_a_simulated_nodes_refusal_means_that_it_has_no_logs(api, nodes, cause, unanswered) -> None:
    nodes.faults["node-2"] = ApiError("BadRequest", "refused", causes=[Cause(cause, "refused")])
    assert (await find(api)).unanswered == unanswered


async def test_many_successes_do_not_hide_a_failure(api: ApiUnderTest, nodes: KeepingNodes) -> None:
    for number in range(MAX_LISTED + 5):
        await nodes.keep(f"run-{number}", b"ok\n", node=f"node-{number % 2 + 1}")
    kept = await find(api)
    assert (kept.pods[0].name, kept.pods[-1].name, kept.omitted) == (f"run-{MAX_LISTED + 4}", "web", 5)


@pytest.mark.usefixtures("nodes")
@pytest.mark.parametrize("fields", [{"label_selector": "a in"}, {"since_time": "noon"}, {"since_seconds": 1 << 62}])
async def test_bad_input_is_refused(api: ApiUnderTest, fields: dict[str, Any]) -> None:
    with pytest.raises(ApiError) as refusal:
        await find(api, **fields)
    assert refusal.value.reason == "BadRequest"


async def test_why_quotes_a_pod_that_the_history_no_longer_has(api: ApiUnderTest, nodes: KeepingNodes) -> None:
    await nodes.keep("api", b"starting\nFATAL: ledger is corrupt\n" + b"closing a worker\n" * 2, exit_code=3)
    answer = await api.client.why("pods", "api", "default")
    assert (answer.state, answer.command) == ("gone", "steer logs api -c main --deleted -n default")
    assert Detail(kind="log", text="FATAL: ledger is corrupt") in answer.details
    details = {detail.text for detail in answer.details}  # `steer why` leaves out the findings that repeat one
    evidence = [line.text for finding in answer.findings if finding.text not in details for line in finding.findings]
    assert "closing a worker" in evidence


@pytest.mark.usefixtures("nodes")
async def test_why_shows_no_log_without_the_permission(api: ApiUnderTest) -> None:
    answer = await api.client_of(await user_with(api, resources=["pods"])).why("pods", "web", "default")
    assert b"boom" not in answer.encode()
    assert b"you may not get pods/log" in answer.encode()


async def test_why_lists_a_failed_release_without_blaming_the_workload(api: ApiUnderTest, nodes: KeepingNodes) -> None:
    await api.client.create(WEB)
    before = await api.client.why("deployments", "web", "default")
    await nodes.keep("web-bad", b"panic: no config\n", Owner("Deployment", "web"), exit_code=2)
    nodes.faults["node-2"] = unavailable("not connected")
    answer = await api.client.why("deployments", "web", "default")
    assert (answer.code, answer.details) == (before.code, before.details)
    assert b"panic: no config" in answer.encode()
    assert b"not checked on node-2" in answer.encode()


@pytest.mark.parametrize("is_own", [True, False])
async def test_why_quotes_the_deleted_pod_of_a_failed_job(api: ApiUnderTest, nodes: KeepingNodes, is_own: bool) -> None:
    template = {"spec": {"restartPolicy": "Never", "containers": [{"name": "main", "image": "i"}]}}
    job = {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "dump"}, "spec": {"template": template}}
    uid = (await api.client.create(job))["metadata"]["uid"]
    conditions = [
        {"type": kind, "status": "True", "reason": "BackoffLimitExceeded", "message": "Job has reached the limit"}
        for kind in ("FailureTarget", "Failed")
    ]
    status = {"failed": 1, "startTime": rfc3339(api.clock.now()), "conditions": conditions}
    await api.client.patch("jobs", "dump", {"status": status}, "default", subresource="status")
    await nodes.keep(
        "dump-a", b"ERROR: quota exceeded\n", Owner("Job", "dump", uid if is_own else "earlier"), exit_code=1
    )
    answer = await api.client.why("jobs", "dump", "default")
    assert answer.state == "wrong"
    assert (Detail(kind="log", text="ERROR: quota exceeded") in answer.details) == is_own
