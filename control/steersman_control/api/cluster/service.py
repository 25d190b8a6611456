"""The cluster service: members, leadership, join tokens.

Everything but `status` and `locate` is done by the leader (`steersman_control.api.grpc.forwarding` sends calls there):
tokens are counted in the log, and a member may only announce itself.
"""

from __future__ import annotations

import os

import msgspec

from steersman.errors import ApiError, bad_request, not_found, unavailable
from steersman.types import Node
from steersman.v1 import cluster_pb2
from steersman_common.nodes import machines
from steersman_common.volumes.room import LAB_MACHINE_BOOT_ID
from steersman_control.api.authorization import Access, require
from steersman_control.api.cluster.members import MemberAddresses, Members
from steersman_control.api.cluster.membership import Raft, member_message
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import as_api_errors, from_store, no_leader
from steersman_control.ca.certificates import CertificateAuthority
from steersman_control.ca.identity import MEMBER_PREFIX, Caller
from steersman_control.ca.tokens import JoinTokens, TokenError, TokenInfo
from steersman_control.raft.interface import MembershipError, NotLeaderError
from steersman_control.store.interface import StoreError

_node = msgspec.json.Decoder(Node)


class ClusterHandlers:
    """`Cluster` and `NodeBootstrap`, as `(request, caller) -> response`."""

    def __init__(
        self,
        context: ApiContext,
        raft: Raft,
        members: Members,
        tokens: JoinTokens,
        authority: CertificateAuthority,
        *,
        version: str,
        kubernetes_version: str,
        in_lab: bool,
    ) -> None:
        self._context = context
        self._raft = raft
        self._members = members
        self._tokens = tokens
        self._authority = authority
        self._version = version
        self._kubernetes_version = kubernetes_version
        self._in_lab = in_lab

    async def status(self, _request: cluster_pb2.ClusterStatusRequest, _caller: Caller) -> cluster_pb2.ClusterStatus:
        """Return the cluster as this member sees it."""
        status = self._raft.status()
        announced = self._members.announced
        return cluster_pb2.ClusterStatus(
            cluster_id=status.cluster_id,
            answering_member=status.name,
            leader=status.leader,
            term=status.term,
            last_log_term=status.last_term,
            revision=self._context.store.revision,
            members=[
                member_message(member, announced[member.name].grpc if member.name in announced else "")
                for member in status.members
            ],
            version=self._version,
            kubernetes_version=self._kubernetes_version,
            in_lab=self._in_lab,
        )

    async def locate(self, request: cluster_pb2.LocateRequest, _caller: Caller) -> cluster_pb2.Location:
        """Say whether this is a lab, and which node a machine is."""
        with as_api_errors():
            stored = await self._context.store.range(self._context.registry.find(kind="Node").prefix)
        machine = machines.Machine(request.machine_id, request.boot_id)
        candidates = (each.value for each in stored.kvs if request.boot_id.encode() in each.value)
        node = machines.node_of(machine, map(_node.decode, candidates))
        # Vagrant's machines count as a lab too, but have files and addresses of their own.
        is_lab = self._in_lab and os.access(LAB_MACHINE_BOOT_ID, os.F_OK)
        return cluster_pb2.Location(is_lab=is_lab, node=node or "")

    async def create_join_token(
        self, request: cluster_pb2.CreateJoinTokenRequest, caller: Caller
    ) -> cluster_pb2.JoinToken:
        """Create a token; its secret is returned only this once."""
        if request.control:  # its holder gets the CA's key
            require(self._context.authorizer, caller, Access("export", "cluster", "keys"))
        self._context.leadership.require_self()
        try:
            token = await self._tokens.create(
                ttl_s=request.ttl_seconds,
                uses=request.uses,
                description=request.description,
                actor=f"user:{caller.user}",
                control=request.control,
            )
        except TokenError as error:
            raise bad_request(str(error)) from None
        except StoreError as error:
            raise from_store(error) from None
        return self._token_message(token)

    async def list_join_tokens(
        self, _request: cluster_pb2.ListJoinTokensRequest, _caller: Caller
    ) -> cluster_pb2.ListJoinTokensResponse:
        """Return the tokens that have not expired, without their secrets."""
        self._context.leadership.require_self()
        return cluster_pb2.ListJoinTokensResponse(
            tokens=[self._token_message(token) for token in await self._tokens.list()]
        )

    async def revoke_join_token(
        self, request: cluster_pb2.RevokeJoinTokenRequest, caller: Caller
    ) -> cluster_pb2.RevokeJoinTokenResponse:
        """Revoke a token."""
        self._context.leadership.require_self()
        token_id = request.id.partition(".")[0]
        with as_api_errors():
            if not await self._tokens.revoke(token_id, f"user:{caller.user}"):
                raise not_found("jointokens", token_id)
        return cluster_pb2.RevokeJoinTokenResponse()

    async def transfer_leader(
        self, request: cluster_pb2.TransferLeaderRequest, caller: Caller
    ) -> cluster_pb2.ClusterStatus:
        """Transfer leadership to another member, and wait until that member leads."""
        self._context.leadership.require_self()
        names = [member.name for member in self._raft.status().members]
        if request.member not in names:
            raise bad_request(f"{request.member!r} is not a member: choose one of {', '.join(sorted(names))}")
        if request.member == self._context.leadership.name:  # also after a retry of a successful transfer
            return await self.status(cluster_pb2.ClusterStatusRequest(), caller)
        try:
            await self._raft.transfer_leadership(request.member)
        except NotLeaderError as error:
            raise no_leader(error.leader) from None
        except MembershipError as error:
            raise bad_request(str(error)) from None
        except TimeoutError:
            raise unavailable(
                f"{request.member} did not become the leader in time: check that it is running and has caught up"
            ) from None
        return await self.status(cluster_pb2.ClusterStatusRequest(), caller)

    async def announce(self, request: cluster_pb2.AnnounceRequest, caller: Caller) -> cluster_pb2.AnnounceResponse:
        """Record a member's addresses; only that member may announce them."""
        if not caller.is_member or caller.user != MEMBER_PREFIX + request.name:
            access = Access("update", "cluster", "members", name=request.name)
            raise ApiError("Forbidden", f'User "{caller.user}" {access}: only members can announce their addresses')
        self._context.leadership.require_self()
        if all(member.name != request.name for member in self._raft.status().members):
            raise ApiError(
                "Forbidden", f"{request.name} is not a member of this cluster, or was removed: stop it, or add it again"
            )
        with as_api_errors():
            addresses = MemberAddresses(request.grpc_address, request.rest_address)
            await self._members.write(request.name, addresses, caller.user)
        return cluster_pb2.AnnounceResponse()

    def _token_message(self, token: TokenInfo) -> cluster_pb2.JoinToken:
        return cluster_pb2.JoinToken(
            token=token.token,
            ca_hash=self._authority.hash,
            expires=token.expires,
            uses_left=token.uses_left,
            description=token.description,
            control=token.control,
        )
