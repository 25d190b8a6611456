"""A member's requests among the objects that every cluster has."""

from __future__ import annotations

import asyncio

import pytest
from prometheus_client import CollectorRegistry, generate_latest

from steersman import AsyncClient
from steersman.clock import ManualClock, SeededEntropy
from steersman.errors import ApiError
from steersman_control.api.context import ApiContext
from steersman_control.api.flowcontrol import FlowControl, upkeep
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.api.requestinfo import request_info
from steersman_control.ca import identity
from steersman_control.store.local import LocalStore

ALICE = identity.from_certificate("alice", ["dev"])
PODS = request_info("/api/v1/namespaces/default/pods")


@pytest.fixture
async def context():
    return ApiContext(
        LocalStore(ManualClock()), Leadership("a", alone=True), ManualClock(), SeededEntropy(1), dynamic_admission=tuple
    )


@pytest.fixture
async def client(context):
    client = AsyncClient(LocalTransport(Handlers(context), identity.member("a")))
    await upkeep.ensure(client)
    return client


def controlled(context, **options):
    metrics = CollectorRegistry()
    flows = FlowControl(context.store, context.clock, metrics, **options)
    flows.read()
    return flows, metrics


@pytest.mark.parametrize(
    ("caller", "verb", "path", "schema", "level"),
    [
        (identity.from_certificate("admin", [identity.MASTERS]), "list", "/api/v1/pods", "exempt", "exempt"),
        (identity.anonymous(), "get", "/livez", "probes", "exempt"),
        (identity.anonymous(), "get", "/version", "global-default", "global-default"),
        (ALICE, "list", "/api/v1/pods", "global-default", "global-default"),
        (identity.service_account("shop", "web"), "get", "/api/v1/pods", "service-accounts", "workload-low"),
        (
            identity.service_account("kube-system", "x"),
            "update",
            "/apis/coordination.k8s.io/v1/namespaces/a/leases/l",
            "system-leader-election",
            "leader-election",
        ),
        (
            identity.from_certificate("system:node:n", [identity.NODES]),
            "patch",
            "/api/v1/nodes/n/status",
            "system-node-high",
            "node-high",
        ),
        (
            identity.from_certificate("system:node:n", [identity.NODES]),
            "get",
            "/api/v1/namespaces/a/pods/p",
            "system-nodes",
            "system",
        ),
    ],
)
async def test_requests_match_the_defaults_as_in_kubernetes(context, client, caller, verb, path, schema, level):
    flows, _ = controlled(context)
    found = request_info(path)
    flow = flows.of_path(caller, verb, path) if found is None else flows.of_resource(caller, verb, found)
    assert (flow.schema, flow.level.name) == (schema, level)
    uids = [
        (await client.get(kind, name))["metadata"]["uid"]
        for kind, name in (("flowschemas", schema), ("prioritylevelconfigurations", level))
    ]
    assert [value for _, value in flow.headers] == uids


async def test_the_control_plane_takes_no_seat(context, client):
    flows, _ = controlled(context)
    assert flows.of_resource(identity.member("a"), "list", PODS) is None


async def test_too_many_requests_wait_and_are_refused_with_the_time_to_try_again(context, client):
    flows, metrics = controlled(context, seats=1, wait_s=0.01)
    flow = flows.of_resource(ALICE, "list", PODS)
    held = 0
    while flow.enter() or flow.borrow():
        held += 1
    with pytest.raises(ApiError) as refused:
        await flows.wait(flow)
    assert (refused.value.code, refused.value.retry_after) == (429, 1)
    waiting, gone = asyncio.create_task(flows.wait(flow)), asyncio.create_task(flows.wait(flow))
    await asyncio.sleep(0)
    gone.cancel()
    flow.leave(0.0)
    seat = await waiting
    seat.leave(0.0)
    for _ in range(held - 1):
        flow.leave(0.0)
    await asyncio.gather(gone, return_exceptions=True)
    assert (flow.level.executing, flow.tally.waiting, flow.tally.executing) == (0, 0, 0)
    page = generate_latest(metrics).decode()
    labels = 'flow_schema="global-default",priority_level="global-default"'
    page = page.replace('priority_level="global-default",flow_schema="global-default"', labels)
    assert f'apiserver_flowcontrol_rejected_requests_total{{{labels},reason="time-out"}} 1.0' in page
    assert f"apiserver_flowcontrol_dispatched_requests_total{{{labels}}} {held + 1}.0" in page


async def test_defaults_are_repaired_unless_somebody_took_them_over(context, client):
    before = context.store.revision
    await upkeep.ensure(client)
    assert context.store.revision == before
    for name, annotation in (("system", "true"), ("workload-low", "false")):
        change = {
            "metadata": {"annotations": {upkeep.AUTOUPDATE: annotation}},
            "spec": {"limited": {"nominalConcurrencyShares": 7}},
        }
        await client.patch("prioritylevelconfigurations", name, change)
    await client.delete("flowschemas", "probes")
    await upkeep.ensure(client)
    levels = {one["metadata"]["name"]: one for one in await client.list("prioritylevelconfigurations", "")}
    shares = {name: one["spec"].get("limited", {}).get("nominalConcurrencyShares") for name, one in levels.items()}
    assert (shares["system"], shares["workload-low"]) == (30, 7)
    assert await client.get("flowschemas", "probes")


async def test_a_flow_schema_reports_that_its_level_is_missing_and_matches_nothing(context, client):
    rule = {
        "subjects": [{"kind": "User", "user": {"name": "alice"}}],
        "resourceRules": [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "namespaces": ["*"]}],
    }
    spec = {"priorityLevelConfiguration": {"name": "gone"}, "matchingPrecedence": 3, "rules": [rule]}
    document = {"apiVersion": "flowcontrol.apiserver.k8s.io/v1", "kind": "FlowSchema", "spec": spec}
    await client.create({**document, "metadata": {"name": "mine"}})
    await upkeep.update_conditions(context, client)
    statuses = {
        one["metadata"]["name"]: one["status"]["conditions"][0]["status"]
        for one in await client.list("flowschemas", "")
    }
    assert statuses.pop("mine") == "True"
    assert set(statuses.values()) == {"False"}
    settled = context.store.revision
    await upkeep.update_conditions(context, client)
    assert context.store.revision == settled
    assert controlled(context)[0].of_resource(ALICE, "list", PODS).schema == "global-default"
