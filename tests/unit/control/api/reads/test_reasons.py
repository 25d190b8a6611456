"""Why, changes, trace and undo through the API: with the caller's rights, and by ordinary writes."""

from __future__ import annotations

import json

import pytest

from steersman.errors import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.ca.identity import AUTHENTICATED, Caller
from tests.unit.control.api.conftest import ApiUnderTest

ROLE = {
    "apiVersion": "rbac.authorization.k8s.io/v1",
    "kind": "ClusterRole",
    "metadata": {"name": "edit"},
    "rules": [{"apiGroups": [""], "resources": ["configmaps"], "verbs": ["create", "get", "list"]}],
}


async def test_a_pod_that_waits_is_explained_and_one_that_is_gone_names_who_deleted_it(api: ApiUnderTest) -> None:
    await api.pod("web")
    answer = await api.client.why("pods", "web", "default")
    assert (answer.state, answer.code) == ("waiting", "no-nodes")  # no scheduler runs, which would mark it
    await api.client.delete("pods", "web", "default")
    answer = await api.client.why("pods", "web", "default")
    assert answer.state == "gone"
    assert "by admin" in answer.answer
    assert (await api.client.why("pods", "web", "default", at=str(answer.revision - 1))).state == "waiting"


async def test_who_may_not_see_an_object_gets_no_reason_for_it(api: ApiUnderTest) -> None:
    await api.config_map("c")
    guest = api.client_of(Caller("guest", frozenset((AUTHENTICATED,))))
    with pytest.raises(ApiError) as refused:
        await guest.why("configmaps", "c", "default")
    assert refused.value.reason == "Forbidden"
    assert await guest.changes() == []


async def test_a_missing_right_names_the_role_that_would_do(api: ApiUnderTest) -> None:
    await api.client.create(ROLE)
    guest = api.client_of(Caller("guest", frozenset((AUTHENTICATED,))))
    answer = await guest.why("configmaps", "", "default", verb="create")
    assert "user guest is not bound to a role that allows it to create configmaps in namespace default" in answer.cause
    refusal = str(answer.findings[0].text)
    answer = await api.client.why("configmaps", "", "default", refusal=refusal)
    assert (
        "steer create rolebinding guest-create-configmaps -n default --clusterrole edit --user guest" in answer.remedy
    )
    assert (await api.client.why("configmaps", "", "default", verb="create")).state == "fine"


async def test_undo_writes_the_inverse_and_is_itself_a_change_that_can_be_undone(api: ApiUnderTest) -> None:
    await api.config_map("c", colour="red")
    manifest = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "c", "labels": {"colour": "blue"}}}
    (applied,) = await api.client.apply([manifest])
    assert applied.object is not None
    change = pb.ChangeName(revision=applied.object.revision)
    tried = await api.client.undo(change, dry_run=True)
    assert (tried.done, [step.action for step in tried.steps]) == (False, ["change"])
    undone = await api.client.undo(change)
    assert undone.done
    labels = (await api.client.get("configmaps", "c", "default"))["metadata"]["labels"]
    assert labels == {"colour": "red"}
    newest = (await api.client.changes())[0]
    assert newest.revision == undone.undone_by
    await api.client.undo(pb.ChangeName(revision=undone.undone_by))
    assert (await api.client.get("configmaps", "c", "default"))["metadata"]["labels"] == {"colour": "blue"}


@pytest.mark.parametrize(
    ("meanwhile", "done", "labels"),
    [({"size": "large"}, True, {"colour": "red", "size": "large"}), ({"colour": "green"}, False, {"colour": "green"})],
    ids=["another field", "the same field"],
)
async def test_undo_plans_again_when_the_object_is_written_meanwhile(
    api: ApiUnderTest, meanwhile: dict[str, str], done: bool, labels: dict[str, str]
) -> None:
    await api.config_map("c", colour="red")
    await api.client.patch("configmaps", "c", {"metadata": {"labels": {"colour": "blue"}}}, "default")
    pending = [meanwhile]

    async def write(request: pb.BatchRequest) -> pb.BatchResponse:
        if pending:
            await api.client.patch("configmaps", "c", {"metadata": {"labels": pending.pop()}}, "default")
        return await api.handlers.batch(request, api.admin)

    name = pb.ChangeName(type=pb.Type(resource="configmaps"), namespace="default", name="c")
    response = await api.handlers.undo(pb.UndoRequest(change=name), api.admin, write)
    assert json.loads(response.json).get("done", False) is done
    assert (await api.client.get("configmaps", "c", "default"))["metadata"]["labels"] == labels


async def test_the_last_change_of_an_object_is_meant_by_its_name_and_conflicts_stop_all_of_it(
    api: ApiUnderTest,
) -> None:
    await api.config_map("c", colour="red")
    bob = api.client_of(Caller("bob", api.admin.groups))
    for client, colour in ((api.client, "blue"), (bob, "green")):
        await client.patch("configmaps", "c", {"metadata": {"labels": {"colour": colour}}}, "default")
    name = pb.ChangeName(type=pb.Type(resource="configmaps"), namespace="default", name="c")
    assert (await api.client.undo(name, dry_run=True)).actor == "user:bob"
    revision = (await api.client.changes())[1].revision
    refused = await api.client.undo(pb.ChangeName(revision=revision))
    assert not refused.done
    assert "bob has changed it since" in refused.steps[0].conflicts[0]
    assert (await api.client.get("configmaps", "c", "default"))["metadata"]["labels"] == {"colour": "green"}
    with pytest.raises(ApiError, match="cannot be traced to a user's change"):
        await api.client.undo(pb.ChangeName(revision=99_999))


async def test_a_revision_does_not_reveal_who_changed_an_object_that_the_caller_cannot_read(api: ApiUnderTest) -> None:
    await api.config_map("c", colour="red")
    change = pb.ChangeName(revision=(await api.client.changes())[0].revision)
    assert (await api.client.trace(change)).actor == "user:admin"
    stranger = api.client_of(Caller("eve", frozenset((AUTHENTICATED,))))
    for call in (stranger.trace, stranger.undo):
        with pytest.raises(ApiError, match="cannot be traced"):
            await call(change)
