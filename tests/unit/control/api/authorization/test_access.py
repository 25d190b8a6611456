"""Who may do what, and with which messages others are refused."""

from __future__ import annotations

import pytest

from steersman import ApiError
from steersman.v1 import objects_pb2 as pb
from steersman_control.ca.identity import AUTHENTICATED, MASTERS, Caller, forwarded_caller, forwarded_metadata, member

ALICE = Caller("alice", frozenset(("dev", AUTHENTICATED)))


@pytest.mark.parametrize(
    ("request_", "message"),
    [
        (
            pb.ListRequest(type=pb.Type(kind="Node")),
            'nodes is forbidden: User "alice" cannot list resource "nodes" in API group "" at the cluster scope',
        ),
        (
            pb.GetRequest(type=pb.Type(kind="Pod"), namespace="default", name="a"),
            'pods "a" is forbidden: User "alice" cannot get resource "pods" in API group "" in the namespace "default"',
        ),
        (
            pb.ListRequest(type=pb.Type(kind="Deployment"), namespace="x"),
            (
                'deployments.apps is forbidden: User "alice" cannot list resource "deployments" in API group "apps" '
                'in the namespace "x"'
            ),
        ),
        (
            pb.DeleteRequest(type=pb.Type(kind="Namespace"), name="x"),
            'namespaces "x" is forbidden: User "alice" cannot delete resource "namespaces" in API group "" in the namespace "x"',
        ),
        (
            pb.CreateRequest(object=pb.Object(json=b'{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"a"}}')),
            (
                'configmaps is forbidden: User "alice" cannot create resource "configmaps" in API group "" '
                'in the namespace "default"'
            ),
        ),
    ],
)
async def test_a_refusal_names_the_missing_right(api, request_, message):
    method = type(request_).__name__.removesuffix("Request").lower()
    with pytest.raises(ApiError) as refused:
        await getattr(api.handlers, method)(request_, ALICE)
    assert (refused.value.code, refused.value.message) == (403, message)


async def test_existence_is_not_revealed_to_those_who_may_not_read(api):
    await api.config_map("a")
    messages = set()
    for name in ("a", "b"):
        with pytest.raises(ApiError) as refused:
            await api.client_of(ALICE).delete("configmaps", name)
        assert refused.value.code == 403
        messages.add(refused.value.message.replace(f'"{name}"', "NAME"))
    assert len(messages) == 1


async def test_anyone_may_ask_which_kinds_there_are(api):
    assert {kind.kind for kind in await api.client_of(ALICE).kinds()} >= {"Pod", "Deployment"}


def test_a_member_forwards_for_anyone_and_nobody_else_does():
    extra = {"example.org/Ämter": ("a", "ü b")}
    caller = Caller("müller", frozenset((MASTERS, AUTHENTICATED)), uid="u-1", extra=extra)
    metadata = forwarded_metadata(caller, "some-uid")
    assert all(value.isascii() for _, value in metadata)
    received = forwarded_caller(member("control-1"), metadata)
    assert (received.user, received.groups, received.request_id) == (caller.user, caller.groups, "some-uid")
    assert (received.uid, received.extra) == ("u-1", extra)
    assert received.via == "system:member:control-1"
    with pytest.raises(PermissionError):
        forwarded_caller(ALICE, metadata)


def test_a_forwarded_caller_has_not_the_members_rights():
    received = forwarded_caller(member("control-1"), forwarded_metadata(ALICE))
    assert not received.is_member
    assert received.groups == ALICE.groups
