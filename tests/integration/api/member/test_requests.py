"""Requests to one real member over gRPC and REST: objects, errors, health and metrics."""

from __future__ import annotations

import asyncio
import json
from contextlib import aclosing

import grpc
import grpc.aio
import pytest
from grpc_health.v1 import health_pb2, health_pb2_grpc
from grpc_reflection.v1alpha import reflection_pb2, reflection_pb2_grpc

from steersman import ApiError
from steersman.transport import credentials
from tests.support.patience import PATIENCE_S


async def test_a_watch_delivers_a_write_with_its_cause(control):
    async with control.client() as client:
        # A watch's initial objects have no cause, so this one starts at a revision.
        now = (await client.list("configmaps")).revision
        async with aclosing(client.watch("configmaps", labels="test=watch", revision=now)) as events:
            step = asyncio.ensure_future(anext(events))
            body = {
                "apiVersion": "v1",
                "kind": "ConfigMap",
                "metadata": {"generateName": "w-", "labels": {"test": "watch"}},
            }
            created = await client.create(body)
            async with asyncio.timeout(PATIENCE_S):
                event = await step
            assert (event.type, event.object) == ("ADDED", created)
            assert event.cause.actor in ("user:admin/steersman", "user:admin")


async def test_an_error_has_all_its_causes(control):
    async with control.client() as client:
        with pytest.raises(ApiError) as refused:
            await client.create(
                {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "No_Name"}, "spec": {"containers": []}}
            )
        assert refused.value.code == 422
        assert {cause.field for cause in refused.value.causes} == {"metadata.name", "spec.containers"}


async def test_an_error_that_is_too_long_for_a_trailer_is_cut(control):
    labels = {f"bad key {number}": "x" for number in range(500)}
    async with control.client() as client:
        with pytest.raises(ApiError) as refused:
            await client.create({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "a", "labels": labels}})
        assert refused.value.code == 422
        assert refused.value.causes


async def test_a_5_mb_object_is_refused_with_413(control):
    async with control.client() as client:
        with pytest.raises(ApiError) as refused:
            await client.create(
                {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "big"}, "data": {"x": "y" * (5 << 20)}}
            )
        assert (refused.value.code, refused.value.reason) == (413, "RequestEntityTooLarge")
        await client.get("namespaces", "default", "")


def channel(control) -> grpc.aio.Channel:
    own = credentials(control.folder / "ca" / "ca.crt", control.folder / "admin.crt", control.folder / "admin.key")
    return grpc.aio.secure_channel(control.members[0].grpc, own)


async def test_grpc_health_and_reflection_are_served(control):
    async with channel(control) as connection:
        health = health_pb2_grpc.HealthStub(connection)
        for service in ("", "steersman.v1.Objects"):
            answer = await health.Check(health_pb2.HealthCheckRequest(service=service))
            assert answer.status == health_pb2.HealthCheckResponse.SERVING
        request = reflection_pb2.ServerReflectionRequest(list_services="")
        call = reflection_pb2_grpc.ServerReflectionStub(connection).ServerReflectionInfo(iter([request]))
        answer = await anext(aiter(call))
        names = {service.name for service in answer.list_services_response.service}
        assert {"steersman.v1.Objects", "steersman.v1.Cluster", "steersman.v1.NodeGateway"} <= names


async def test_malformed_messages_and_unknown_methods_are_refused(control):
    async with channel(control) as connection:
        call = connection.unary_unary("/steersman.v1.Objects/Get")
        with pytest.raises(grpc.aio.AioRpcError):
            await call(b"\xff" * 100)
        with pytest.raises(grpc.aio.AioRpcError) as refused:
            await connection.unary_unary("/steersman.v1.Objects/Nonsense")(b"")
        assert refused.value.code() is grpc.StatusCode.UNIMPLEMENTED


def test_rest_serves_health_and_version_to_anyone_and_metrics_to_users(control):
    member = control.members[0]
    for path in ("/healthz", "/livez", "/readyz"):
        assert member.ask(path) == (200, "ok")
    assert "[+]etcd-readiness ok" in member.ask("/readyz?verbose")[1]
    assert json.loads(member.ask("/version")[1])["gitVersion"].startswith("v1.37.0")
    for path in ("/nonsense", "/metrics"):
        status, text = member.ask(path)
        assert (status, json.loads(text)["reason"]) == (401, "Unauthorized")
    status, text = member.ask("/nonsense", "admin")
    assert (status, json.loads(text)["reason"]) == (404, "NotFound")
    assert member.ask("/metrics", "alice")[0] == 403
    assert member.ask("/metrics", "admin")[0] == 200


async def test_metrics_cover_requests_raft_scheduler_and_controllers(control):
    member = control.members[0]
    pod = {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "nowhere"}}
    async with control.client() as client:
        await client.create({**pod, "spec": {"containers": [{"name": "c", "image": "i"}]}})
        with pytest.raises(ApiError):
            await client.create({**pod, "spec": {"containers": []}})
        async for event in client.watch("pods", "default"):
            if event.object.get("status", {}).get("conditions"):
                break  # the scheduler has looked at it
        await client.delete("pods", "nowhere", "default", grace=0)
    text = member.ask("/metrics", "admin")[1]
    for series in (
        r'steersman_api_requests_total{code="OK",interface="grpc",verb="Create"}',
        r'steersman_api_requests_total{code="Invalid",interface="grpc",verb="Create"}',
        r'steersman_api_request_duration_seconds_bucket{interface="grpc",le="0.001",verb="Create"}',
        "steersman_raft_term ",
        "steersman_raft_is_leader 1.0",
        "steersman_raft_leader_changes_total ",
        'steersman_raft_commit_seconds_bucket{le="0.01"}',
        'steersman_raft_save_seconds_bucket{le="0.01"}',
        'steersman_store_commit_seconds_bucket{le="0.01"}',
        "steersman_scheduler_decision_seconds_bucket",
        "steersman_scheduler_pod_seconds_bucket",
        'steersman_scheduler_refusals_total{plugin="",reason="no nodes available to schedule pods"}',
        'steersman_controller_reconcile_seconds_bucket{controller="node-controller"',
        "process_resident_memory_bytes ",
    ):
        assert series in text, series
