"""Who may join, renew a node's certificate or open its session, and when the records about a node are removed."""

from __future__ import annotations

from collections.abc import AsyncIterator
from pathlib import Path
from unittest.mock import Mock

import pytest

from steersman.clock import SeededEntropy
from steersman.errors import ApiError
from steersman.v1 import node_pb2 as pb
from steersman_control.ca.certificates import NODE_LIFE, USER_LIFE, CertificateAuthority
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.identity import holder_of
from steersman_control.ca.node_keys import NodeKeys
from steersman_control.ca.tokens import JoinTokens
from steersman_control.ca.users import UserRecords
from steersman_control.ingress.acme.orders import new_key
from steersman_control.sessions.bootstrap import Bootstrap
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.sessions import Sessions
from steersman_node.controlplane.credentials import certificate_request
from tests.unit.control.sessions.plane import Plane, running_plane

CONTEXT = Mock(peer=lambda: "ipv4:198.51.100.7:40000")


class Leader:
    def __init__(self, plane: Plane) -> None:
        self.plane, self.clock = plane, plane.clock
        self.authority, _ = CertificateAuthority.create(plane.clock)
        self.tokens = JoinTokens(plane.store, plane.clock, SeededEntropy(1))
        self.keys, self.users, self.heartbeats = (
            NodeKeys(plane.store),
            UserRecords(plane.store),
            Heartbeats(plane.clock),
        )
        records = self.authority, self.tokens, self.keys, self.users
        self.bootstrap = Bootstrap(
            *records,
            plane.client,
            self.heartbeats,
            tuple,
            plane.clock,
            plane.lease,
            Mock(),
            pki=PkiFolder(Path("/nonexistent")),
            member_names=tuple,
            protection=pb.PodNetworkProtection(),
        )
        self.csr = certificate_request(new_key(), "node-1")

    async def join(self, name: str = "node-1") -> bytes:
        request = pb.JoinRequest(node_name=name, token=(await self.tokens.create()).token, csr_pem=self.csr)
        certificate = (await self.bootstrap.Join(request, None, Mock())).certificate_pem
        self.clock.advance(60)
        return certificate

    async def renew(self, certificate: bytes) -> bytes:
        return (await self.bootstrap.renew("node-1", pb.RenewRequest(csr_pem=self.csr), certificate)).certificate_pem

    async def renew_expired(self, certificate: bytes) -> None:
        await self.bootstrap.RenewExpired(
            pb.RenewExpiredRequest(certificate_pem=certificate, csr_pem=self.csr), None, Mock()
        )


@pytest.fixture
async def leader() -> AsyncIterator[Leader]:
    async with running_plane() as plane:
        await plane.create("Node", "node-1")
        yield Leader(plane)


async def test_only_the_certificate_of_the_latest_join_is_renewed(leader: Leader) -> None:
    earlier = await leader.join()
    leader.csr = certificate_request(new_key(), "node-1")
    latest = await leader.join()
    with pytest.raises(ApiError, match="has joined again"):
        await leader.renew(earlier)
    with pytest.raises(ApiError, match="was revoked"):
        await leader.renew_expired(earlier)
    assert not leader.users.is_revoked(holder_of(await leader.renew(latest)))


async def test_a_deleted_node_cannot_renew(leader: Leader) -> None:
    certificate = await leader.join()
    await leader.plane.client.delete("nodes", "node-1")
    with pytest.raises(ApiError, match="has been deleted"):
        await leader.renew(certificate)


async def test_a_users_certificate_does_not_renew_as_a_nodes(leader: Leader) -> None:
    with pytest.raises(ApiError, match="not a node certificate"):
        await leader.renew_expired(leader.authority.issue_user("node-1", []).certificate)


async def test_a_new_host_cannot_take_the_name_of_a_connected_node(leader: Leader) -> None:
    request = pb.PrepareJoinRequest(name="node-1", token=(await leader.tokens.create()).token)
    assert (await leader.bootstrap.PrepareJoin(request, CONTEXT, Mock())).from_leader
    leader.heartbeats.beat("node-1")
    with pytest.raises(ApiError, match="already connected"):
        await leader.bootstrap.PrepareJoin(request, CONTEXT, Mock())


async def test_a_node_cannot_open_the_session_of_another(leader: Leader) -> None:
    with pytest.raises(ApiError, match='belongs to node "node-1"'):
        await Sessions(leader.plane.feeds).serve("node-1", pb.Hello(node_name="node-2"), Mock())


async def test_a_deleted_nodes_records_stay_until_its_certificates_have_expired(leader: Leader) -> None:
    await leader.join()
    await leader.plane.create("Node", "gone")
    holder = holder_of(await leader.join("gone"))
    await leader.plane.client.delete("nodes", "gone")
    for seconds, has_key, is_revoked in (
        (0, True, True),
        (NODE_LIFE.total_seconds(), False, True),
        (USER_LIFE.total_seconds(), False, False),
    ):
        leader.clock.advance(seconds)
        await leader.bootstrap.forget_deleted()
        assert (leader.keys.peek("gone") is not None, leader.users.is_revoked(holder)) == (has_key, is_revoked)
        assert leader.keys.peek("node-1") is not None
