"""The users of a recreated namespace cannot read the history of the earlier namespace with that name."""

from __future__ import annotations

from contextlib import aclosing
from typing import Any, NamedTuple

import pytest

from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.reads import paging
from steersman_control.api.selection import Selection
from steersman_control.ca.identity import AUTHENTICATED, Caller
from tests.unit.control.api.conftest import ApiUnderTest

RBAC = "rbac.authorization.k8s.io"
SECRETS = pb.Type(api_version="v1", kind="Secret")
OLD, NEW = "b2xkLXRlYW0=", "bmV3LXRlYW0="
TENANT, AUDITOR = (Caller(name, frozenset((AUTHENTICATED,))) for name in ("tenant", "auditor"))


class Revisions(NamedTuple):
    """When each team created its Secret."""

    old: int
    new: int


def binding(kind: str, user: str, **metadata: str) -> dict[str, Any]:
    return {
        "apiVersion": f"{RBAC}/v1",
        "kind": kind,
        "metadata": {"name": user, **metadata},
        "roleRef": {"apiGroup": RBAC, "kind": "ClusterRole", "name": "everything"},
        "subjects": [{"apiGroup": RBAC, "kind": "User", "name": user}],
    }


async def create_secret(api: ApiUnderTest, value: str) -> int:
    metadata = {"name": "db", "namespace": "shop"}
    await api.client.create({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "data": {"password": value}})
    return api.store.revision


@pytest.fixture
async def revisions(api: ApiUnderTest) -> Revisions:
    rules = [{"apiGroups": ["*"], "resources": ["*"], "verbs": ["*"]}]
    role = {"apiVersion": f"{RBAC}/v1", "kind": "ClusterRole", "metadata": {"name": "everything"}, "rules": rules}
    await api.client.create(role)
    await api.client.create(binding("ClusterRoleBinding", "auditor"))
    await api.namespace("shop")
    old = await create_secret(api, OLD)
    await api.client.delete("secrets", "db", "shop")
    await api.client.delete("namespaces", "shop")
    namespace = await api.client.get("namespaces", "shop")
    namespace["spec"]["finalizers"] = []
    await api.client.update(namespace, subresource="finalize")
    await api.namespace("shop")
    await api.client.create(binding("RoleBinding", "tenant", namespace="shop"))
    return Revisions(old, await create_secret(api, NEW))


async def read(api: ApiUnderTest, how: str, revision: int, caller: Caller) -> str:
    """The response of one way to read the past, or the reason for its refusal."""
    handlers = api.handlers
    where: dict[str, Any] = {"type": SECRETS, "namespace": "shop"}
    try:
        match how:
            case "get at":
                return str(await handlers.get(pb.GetRequest(**where, name="db", at=str(revision)), caller))
            case "get revision":
                return str(await handlers.get(pb.GetRequest(**where, name="db", revision=revision), caller))
            case "list":
                return str((await handlers.list(pb.ListRequest(**where, at=str(revision)), caller)).items)
            case "continue":
                token = paging.encode(revision, "a", begun=int(api.clock.now().timestamp()))
                return str((await handlers.list(pb.ListRequest(**where, continue_token=token), caller)).items)
            case "watch":
                async with aclosing(handlers.watch(pb.WatchRequest(**where, revision=revision - 1), caller)) as watch:
                    return str(await anext(watch))
        return str(await handlers.history(pb.HistoryRequest(**where, name="db"), caller))
    except ApiError as error:
        return error.reason


@pytest.mark.parametrize("how", ["get at", "get revision", "list", "continue", "watch", "history"])
async def test_only_cluster_wide_roles_read_the_earlier_namespace(
    api: ApiUnderTest, revisions: Revisions, how: str
) -> None:
    assert OLD not in await read(api, how, revisions.old, TENANT)
    assert NEW in await read(api, how, revisions.new, TENANT)
    assert OLD in await read(api, how, revisions.old, AUDITOR)


async def test_a_watch_from_the_earlier_namespace_must_list_again(api: ApiUnderTest, revisions: Revisions) -> None:
    assert await read(api, "watch", revisions.old, TENANT) == "Expired"


async def test_the_namespace_object_has_only_its_own_history(api: ApiUnderTest, revisions: Revisions) -> None:
    request = pb.HistoryRequest(type=pb.Type(api_version="v1", kind="Namespace"), name="shop")
    (entry,) = (await api.handlers.history(request, TENANT)).entries
    assert entry.revision > revisions.old


async def test_changes_why_trace_and_undo_do_not_know_the_earlier_namespace(
    api: ApiUnderTest, revisions: Revisions
) -> None:
    tenant, auditor = api.client_of(TENANT), api.client_of(AUDITOR)
    assert min(change.revision for change in await tenant.changes()) > revisions.old
    assert revisions.old in [change.revision for change in await auditor.changes()]
    assert (await auditor.why("secrets", "db", "shop", at=str(revisions.old))).state == "fine"
    assert (await tenant.why("secrets", "db", "shop", at=str(revisions.old))).state != "fine"
    deletion = pb.ChangeName(revision=revisions.old + 1)
    for call in (tenant.trace, tenant.undo):
        with pytest.raises(ApiError, match="cannot be traced"):
            await call(deletion)
    assert (await auditor.undo(deletion, dry_run=True)).steps


async def test_an_informer_cannot_list_at_a_revision_that_it_cannot_watch(
    api: ApiUnderTest, revisions: Revisions
) -> None:
    secrets = api.context.resource(SECRETS)
    selection = Selection(secrets, "", "")
    with pytest.raises(ApiError, match="too old resource version"):
        await api.handlers.reads.collect(secrets, "shop", TENANT, selection, revision=revisions.old, watchable=True)
