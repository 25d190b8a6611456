"""The SDK's everyday calls against a member's handlers."""

import asyncio
import io
import json
from unittest.mock import AsyncMock

import pytest
from msgspec.structs import replace

from steersman import ApiError, Cache, Client, models, types
from steersman.config import ConfigError
from steersman.controller import controller
from steersman.errors import RolloutError
from steersman.v1 import objects_pb2
from tests.support.patience import until
from tests.unit.control.api.conftest import WEB

NEW_IMAGE = {"spec": {"template": {"spec": {"containers": [{"name": "web", "image": "app:2"}]}}}}
NAMES = ("deployments", "deployment", "deploy", "Deployment", "deployments.apps", "apps/v1/Deployment")


@pytest.fixture
async def client(api):
    await api.client.create(WEB)
    return api.client


async def set_status(client, **status):
    await client.modify(
        "deploy", "web", lambda web: web.update(status={"observedGeneration": 1, **status}), subresource="status"
    )


@pytest.mark.parametrize("kind", [*NAMES, models.Deployment, types.Deployment])
async def test_every_form_of_kind_works_in_every_call(client, kind):
    await client.scale(kind, "web", 0, current_replicas=1)
    await set_status(client, observedGeneration=2)
    web = await client.get(kind, "web")
    assert isinstance(web, dict if isinstance(kind, str) else kind)
    assert list(await client.list(kind)) == [web]
    assert (await anext(client.watch(kind))).object == web
    assert await client.wait(kind, "web", lambda _: True) == web
    assert await client.wait_for_rollout(kind, "web") == web
    assert await client.modify(kind, "web", lambda _: None) == web
    assert await client.patch(kind, "web", b"{}") == web
    assert await client.update(web) == web
    assert (await client.delete(kind, "web", wait=True)).outcome == "DELETED"
    await client.wait_for_deletion(kind, "web")


async def test_every_form_of_manifest_is_applied(api, tmp_path):
    text, model = json.dumps(WEB), models.Deployment.from_dict(WEB)
    (tmp_path / "web.json").write_text(text)
    for manifest in (text, text.encode(), tmp_path / "web.json", WEB, [WEB], model, iter([model])):
        assert [result.outcome for result in await api.client.apply(manifest, dry_run=True)] == ["CREATED"]


async def test_update_defaults_to_the_clients_namespace(api, client):
    await api.namespace("shop")
    client.namespace = "shop"
    await client.create(WEB)
    assert (await client.update(WEB))["metadata"]["namespace"] == "shop"


async def test_concurrent_modifications_are_all_kept(client):
    async def add_replica(web):
        await asyncio.sleep(0)
        web.spec.replicas += 1

    await asyncio.gather(*(client.modify(models.Deployment, "web", add_replica) for _ in range(3)))
    web = await client.modify(types.Deployment, "web", lambda web: replace(web, spec=replace(web.spec, paused=True)))
    assert (web.spec.replicas, web.spec.paused) == (4, True)


async def test_modify_gives_up_at_its_timeout_and_forbids_resending(client):
    client.transport.unary = AsyncMock(wraps=client.transport.unary)
    replicas = iter(range(2, 1000))
    with pytest.raises(ApiError, match="has been modified"):
        await client.modify("deploy", "web", lambda _: client.scale("deploy", "web", next(replicas)), timeout=0.1)
    assert client.transport.unary.call_args.kwargs["idempotent"] is False


@pytest.mark.parametrize(
    ("call", "error", "message"),
    [
        (lambda client: client.run("web", "ls /"), TypeError, "list of arguments"),
        (lambda client: client.run("web", ["cat"], stdin=["text"]), TypeError, "text or bytes"),
        (lambda client: client.run("deploy/web", ["ls"]), ApiError, "has no pods"),
        (lambda client: client.get(WEB, "web"), TypeError, "kind must be"),
        (lambda client: client.patch("deploy", "web", {}, format="smart"), ValueError, "strategic"),
        (lambda client: client.modify("deploy", "web", lambda _: WEB), TypeError, "whole object"),
        (lambda client: client.scale("deploy", "web", None), TypeError, "integer"),
        (lambda client: client.scale("deploy", "web", 2, current_replicas=5), ApiError, "to be 5, was 1"),
        (lambda client: client.wait("deploy", "web", "condition=Ready"), ValueError, "Ready=False"),
        (lambda client: client.wait("widgets", "web", "Ready"), ApiError, "widgets"),
        (lambda client: client.wait_for_deletion("deploy", "deploy/web"), ValueError, "without its kind"),
        (lambda client: client.wait_for_rollout("deploy", "missing"), ApiError, "not found"),
        (lambda client: client.wait_for_rollout("namespaces", "default"), RolloutError, "no rollout"),
    ],
)
async def test_mistakes_raise_at_once(client, call, error, message):
    with pytest.raises(error, match=message):
        await call(client)


async def test_a_condition_of_an_earlier_generation_does_not_count(client):
    await set_status(client, conditions=[{"type": "Available", "status": "False", "message": "no pods"}])
    await client.wait("deploy", "web", "available=false")
    await client.scale("deploy", "web", 2)
    with pytest.raises(TimeoutError, match='Available=False on deploy "web"'):
        await client.wait("deploy", "web", "Available=False", timeout=0.05)


async def test_an_object_with_a_comma_in_its_name_can_be_awaited_before_it_exists(client):
    waiting = asyncio.create_task(client.wait("clusterroles", "a,b=c", bool))
    await asyncio.sleep(0)
    role = await client.create(
        {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "a,b=c"}}
    )
    assert await waiting == role


@pytest.mark.parametrize("failure", ["deleted", "deadline"])
async def test_a_failed_rollout_raises(client, failure):
    messages = []
    waiting = asyncio.create_task(client.wait_for_rollout("deploy", "web", on_progress=messages.append))
    await until(lambda: messages)
    if failure == "deleted":
        await client.delete("deploy", "web")
    else:
        await set_status(
            client, conditions=[{"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}]
        )
    with pytest.raises(RolloutError, match=failure):
        await waiting


async def test_delete_waits_for_finalizers_but_not_for_a_replacement(client):
    web = await client.patch(types.Deployment, "web", {"metadata": {"finalizers": ["example.com/hold"]}})
    await client.delete("deploy", "web", wait=True, dry_run=True)
    deleting = asyncio.create_task(client.delete("deploy", "web", wait=True))
    with pytest.raises(TimeoutError, match="deletion of"):
        await client.wait_for_deletion("deploy", "web", timeout=0.05)
    assert not deleting.done()
    await client.patch("deploy", "web", [{"op": "remove", "path": "/metadata/finalizers"}], format="json")
    assert (await deleting).outcome == "DELETED"
    await client.create(WEB)
    await client.wait_for_deletion("deploy", "web", uid=web.uid)


async def test_a_change_can_be_named_by_its_revision(client):
    revision = (await client.patch(types.Deployment, "web", {"spec": {"replicas": 7}})).metadata.revision
    assert await client.trace(revision)
    assert (await client.undo(revision)).done


async def test_the_servers_warnings_are_logged(client, caplog):
    await client.patch(
        "deploy",
        "web",
        {"spec": {"template": {"spec": {"securityContext": {"windowsOptions": {"runAsUserName": "a"}}}}}},
    )
    assert "windowsOptions" in caplog.text


def test_the_blocking_client_warns_of_dropped_items_at_the_callers_line(bare):
    client = Client(lambda: bare.client)
    client.call(lambda _: bare.namespace())
    client.create(WEB)
    client.patch("deploy", "web", NEW_IMAGE, format="strategic")
    client.patch("deploy", "web", NEW_IMAGE, format="merge", dry_run=True)
    with pytest.warns(UserWarning, match="strategic") as caught:
        client.patch("deploy", "web", NEW_IMAGE)
    assert [warning.filename for warning in caught] == [__file__]


async def test_a_json_patch_is_not_sent_twice(client):
    client.transport.unary = AsyncMock(wraps=client.transport.unary)
    await client.patch("deploy", "web", [], format="json")
    assert client.transport.unary.call_args.kwargs["idempotent"] is False


async def test_apply_logs_the_failures_that_it_does_not_raise(client, caplog):
    await client.apply(WEB, namespace="missing")
    assert '"missing" not found' in caplog.text


async def test_apply_waits_for_rollouts_and_then_raises_failures(client):
    manifest = [{"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "settings"}}, WEB]
    await client.apply(manifest, wait=True, dry_run=True)
    with pytest.raises(ApiError, match="not found"):
        await client.apply(manifest, wait=True, namespace="missing")
    applying = asyncio.create_task(client.apply(manifest, wait=True))
    await client.wait(types.Deployment, "web", lambda web: web.metadata.annotations)
    await set_status(
        client,
        observedGeneration=9,
        conditions=[{"type": "Progressing", "status": "False", "reason": "ProgressDeadlineExceeded"}],
    )
    with pytest.raises(RolloutError, match="deadline"):
        await applying


async def test_update_warns_if_it_cannot_read_the_fields_that_a_view_lacks(client, monkeypatch):
    web = await client.get(types.Deployment, "web")
    monkeypatch.setattr(client, "_read", AsyncMock(side_effect=ApiError("Forbidden", "no")))
    with pytest.warns(UserWarning, match="steersman.models"):
        await client.update(types.Deployment(metadata=web.metadata, spec=web.spec))


async def test_labels_can_be_a_mapping_and_lists_can_be_indexed(client):
    labels = {"app": "shop", "tier": "front"}
    shop = await client.create({**WEB, "metadata": {"name": "web-shop", "labels": labels}})
    assert (await client.list("deploy", labels=labels))[0] == shop
    assert (await anext(client.watch("deploy", labels=labels))).object == shop
    assert not await client.list("deploy", labels={**labels, "tier": "back"})


@pytest.mark.parametrize(
    ("mistake", "advice"),
    [
        (lambda client: client.apply("web.yaml"), r"Path\('web.yaml'\)"),
        (lambda client: client.apply(io.StringIO("kind: Pod")), "its Path"),
        (lambda client: client.list("pods", "app=web"), "labels='app=web'"),
        (lambda client: anext(client.watch("pods", "app=web", timeout=1)), "labels='app=web'"),
        (lambda client: client.patch("deploy", "web", [{"op": "remove", "path": "/x"}]), 'format="json"'),
        (lambda client: client.logs("web", since="5m"), "timedelta"),
        (lambda client: client.run("web", ["sleep", 1]), "must be strings"),
        (
            lambda client: client.wait_for_rollout("apps/v1/Deployment", "web", timeout=0),
            "steer why deployment/web -n default",
        ),
        (lambda client: Cache(Client(lambda: client), models.Pod), "needs an AsyncClient"),
        (lambda _: models.Pod(name="web"), r"ObjectMeta\(name="),
        (lambda _: Client.connect(__file__), "pass path="),
        (lambda _: Client(), r"Client\.connect"),
        (lambda _: controller("a", models.Pod)(lambda pod: None), "the object and a Context"),
        (lambda _: controller("a", models.Pod)(lambda *_: None).finalizer(lambda: None), "the object and a Context"),
    ],
)
async def test_a_common_mistake_says_what_to_do(client, mistake, advice):
    with pytest.raises((TypeError, ValueError, TimeoutError, ApiError, ConfigError), match=advice):
        await mistake(client)


async def test_waiting_for_a_failed_job_to_complete_raises_at_once(client, monkeypatch):
    async def states(*_):
        status = {"conditions": [{"type": "Failed", "status": "True", "message": "backoff limit"}]}
        yield objects_pb2.Object(api_version="batch/v1", kind="Job", json=json.dumps({"status": status}).encode())

    monkeypatch.setattr(client, "_states", states)
    assert await client.wait("jobs", "migrate", "Failed")
    with pytest.raises(RolloutError, match="backoff limit"):
        await client.wait("jobs", "migrate", "Complete")


async def test_only_a_followed_log_waits_for_a_pod_and_not_for_ever(client, monkeypatch):
    monkeypatch.setattr(client, "pause", AsyncMock(return_value=True))
    for follow in (False, True):
        with pytest.raises(ApiError, match="has no pods"):
            await anext(client.logs("deploy/web", follow=follow))
        assert client.pause.called == follow
