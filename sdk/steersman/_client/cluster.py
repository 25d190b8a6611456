"""Calls that manage the control plane, and the calls of custom schedulers."""

from __future__ import annotations

import builtins
from collections.abc import (
    AsyncIterator,
    Iterable,
    Sequence,
)

from steersman._client.base import ClientBase
from steersman.transport import DEFAULT_TIMEOUT_S, GrpcTransport
from steersman.v1 import cluster_pb2, scheduling_pb2
from steersman.v1 import objects_pb2 as pb


class Cluster(ClientBase):
    async def cluster_status(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.ClusterStatus:
        """Return the control plane's members, leader, Raft term and revision."""
        return await self.transport.unary("Cluster", "Status", cluster_pb2.ClusterStatusRequest(), timeout=timeout)

    async def sync_members(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> builtins.list[str]:
        """Use the cluster's current members instead of the configured ones, and return their addresses.

        This is for programs that outlive their initial members. It is not automatic, because the members' own
        addresses may be unreachable behind a load balancer.
        """
        status = await self.cluster_status(timeout=timeout)
        addresses = [member.grpc_address for member in status.members if member.grpc_address]
        if addresses and isinstance(self.transport, GrpcTransport):
            self.transport.use_members(addresses)
        return addresses

    async def members(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.MembersResponse:
        """List the members with their health and replication progress, as seen by the leader."""
        return await self.transport.unary("Cluster", "Members", cluster_pb2.MembersRequest(), timeout=timeout)

    async def add_member(
        self, name: str, raft_address: str, *, timeout: float = DEFAULT_TIMEOUT_S
    ) -> cluster_pb2.MembersResponse:
        """Add a learner with the Raft address host:port. It does not vote until it is promoted. Idempotent."""
        request = cluster_pb2.AddMemberRequest(name=name, raft_address=raft_address)
        return await self.transport.unary("Cluster", "AddMember", request, timeout=timeout)

    async def promote_member(self, name: str, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.MembersResponse:
        """Promote a learner to a voter. Raises ApiError `BadRequest` if it has not caught up, or quorum would be
        lost.
        """
        request = cluster_pb2.PromoteMemberRequest(name=name)
        return await self.transport.unary("Cluster", "PromoteMember", request, timeout=timeout)

    async def remove_member(self, name: str, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.MembersResponse:
        """Remove a member, transferring its leadership first. Raises ApiError `BadRequest` if quorum would be lost."""
        request = cluster_pb2.RemoveMemberRequest(name=name)
        return await self.transport.unary("Cluster", "RemoveMember", request, timeout=timeout, idempotent=False)

    async def transfer_leader(self, name: str, *, timeout: float = DEFAULT_TIMEOUT_S) -> cluster_pb2.ClusterStatus:
        """Transfer leadership to a member, and wait until it is the leader."""
        request = cluster_pb2.TransferLeaderRequest(member=name)
        return await self.transport.unary("Cluster", "TransferLeader", request, timeout=timeout)

    def snapshot_parts(self) -> AsyncIterator[cluster_pb2.SnapshotPart]:
        """Stream a snapshot of the cluster's state, for `steersman.snapshots.save`. A broken stream raises ApiError."""
        return self.transport.stream("Cluster", "SaveSnapshot", cluster_pb2.SaveSnapshotRequest())

    async def create_join_token(
        self,
        *,
        ttl_seconds: int = 0,
        uses: int = 0,
        description: str = "",
        timeout: float = DEFAULT_TIMEOUT_S,
        control: bool = False,
    ) -> cluster_pb2.JoinToken:
        """Create a token that nodes can use to join the cluster. With `control`, it also admits members."""
        request = cluster_pb2.CreateJoinTokenRequest(
            ttl_seconds=ttl_seconds, uses=uses, description=description, control=control
        )
        token: cluster_pb2.JoinToken = await self.transport.unary(
            "Cluster", "CreateJoinToken", request, timeout=timeout, idempotent=False
        )
        return token

    async def offers(self, scheduler: str, *, wait_s: int = 20) -> scheduling_pb2.OffersResponse:
        """For a custom scheduler: wait for its pending pods, and return them with the nodes' free capacity.

        Each of the response's `pods` has the `pod`, the `nodes` that it fits on, and in `refused` the reasons against
        the other nodes. Its `offers` are the nodes, with their `free` capacity and their labels. A scheduler must be
        allowed to `list` pods and nodes, and to `create` `pods/binding`.
        """
        request = scheduling_pb2.OffersRequest(scheduler_name=scheduler, wait_seconds=wait_s)
        return await self.transport.unary("Scheduling", "Offers", request, timeout=wait_s + DEFAULT_TIMEOUT_S)

    async def bind(
        self, places: Iterable[tuple[pb.Object, str]], *, together: bool = False, timeout: float = DEFAULT_TIMEOUT_S
    ) -> Sequence[str]:
        """Bind pods to nodes. Returns the reason for each failure, or "". With `together`, all are bound or none."""
        request = scheduling_pb2.BindRequest(together=together)
        for pod, node in places:
            request.placements.add(namespace=pod.namespace, name=pod.name, uid=pod.uid, node=node)
        response = await self.transport.unary("Scheduling", "Bind", request, timeout=timeout, idempotent=False)
        return tuple(response.refused)
