"""Adds, promotes and removes members, and rejects changes that would lose quorum.

A cluster of three is replaced one member at a time: add a learner (it receives the log and does not vote), promote it
when it has caught up, and remove an old member. Raft keeps these steps safe. This module also refuses a change that
Raft would allow, if it would leave fewer healthy voters than a majority. Such a change would block every write,
including the write that reverts it.

Only the leader makes these changes (`steersman_control.api.grpc.forwarding` sends calls there). While another change or
a hand-over is under way the answer is Unavailable, and the forwarding member tries again. A leader that is to be
removed hands over first and also returns Unavailable, so that the call is repeated at its successor. Repeating an
addition or a promotion that was done changes nothing.

With an external etcd, members do not vote. Every change is then refused with advice on what to do instead, and the
member list includes etcd's own members.
"""

from __future__ import annotations

from collections.abc import Awaitable, Sequence
from typing import TYPE_CHECKING, Protocol

from steersman.errors import ApiError, bad_request, not_found, unavailable
from steersman.v1 import cluster_pb2 as pb
from steersman_control.api.authorization import Access, require
from steersman_control.api.cluster.members import Members
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import as_api_errors, no_leader
from steersman_control.ca.identity import Caller
from steersman_control.config.member import ConfigError, check_address, check_name
from steersman_control.raft.interface import (
    MembershipBusyError,
    MembershipError,
    MemberStatus,
    NotLeaderError,
    RaftStatus,
)

if TYPE_CHECKING:
    from steersman_control.store.etcd.maintenance import EtcdServer

ROLES = {
    "follower": pb.Member.FOLLOWER,
    "candidate": pb.Member.CANDIDATE,
    "leader": pb.Member.LEADER,
    "learner": pb.Member.LEARNER,
}


class Raft(Protocol):
    """The part of Raft that changes of members and of the leader use."""

    def status(self) -> RaftStatus: ...
    async def transfer_leadership(self, to: str) -> None: ...
    async def add_member(self, name: str, address: str) -> None: ...
    async def promote_member(self, name: str) -> None: ...
    async def remove_member(self, name: str) -> None: ...


def majority(voters: int) -> int:
    """How many of the voters must agree."""
    return voters // 2 + 1


def is_healthy(member: MemberStatus) -> bool:
    """Whether a member can be relied on: it is connected and reports no problem."""
    return member.reachable and not member.problem


def removal_refusal(status: RaftStatus, name: str) -> str | None:
    """Return why a member must not be removed, or None if it may be. `status` is the leader's."""
    removed = _find(status, name)
    if removed is None or removed.role == "learner":
        return None
    remaining = [member for member in _voters(status) if member.name != name]
    if not remaining:
        return f"{name} is the last voter: add and promote another member first"
    return _quorum_problem(remaining, f"without {name}")


def promotion_refusal(status: RaftStatus, name: str) -> str | None:
    """Return why a learner must not be promoted yet, or None if it may be. `status` is the leader's."""
    learner = _find(status, name)
    if learner is None or learner.role != "learner":
        return None
    if not learner.reachable or learner.match == 0:
        return f"{name} is not connected to the leader: start it with --join, and wait until it has caught up"
    if learner.problem:
        return f"{name} reports a problem: {learner.problem}"
    return _quorum_problem([*_voters(status), learner], f"with {name} voting")


def _quorum_problem(voters: list[MemberStatus], when: str) -> str | None:
    quorum = majority(len(voters))
    unhealthy = [member.name for member in voters if not is_healthy(member)]
    if len(voters) - len(unhealthy) >= quorum:
        return None
    return (
        f"{when} the cluster would lose quorum: it would need {quorum} of {len(voters)} voters, but only "
        f"{len(voters) - len(unhealthy)} would be healthy (unhealthy: {', '.join(unhealthy)}). No write could "
        f"succeed, not even reverting this change. Repair or remove {unhealthy[0]} first"
    )


def _voters(status: RaftStatus) -> list[MemberStatus]:
    return [member for member in status.members if member.role != "learner"]


def _find(status: RaftStatus, name: str) -> MemberStatus | None:
    return next((member for member in status.members if member.name == name), None)


class Etcd(Protocol):
    """Lists the members of an external etcd."""

    async def servers(self) -> Sequence[EtcdServer]: ...


class MembershipHandlers:
    """`Members`, `AddMember`, `PromoteMember`, `RemoveMember`, as `(request, caller) -> response`."""

    def __init__(self, context: ApiContext, raft: Raft, members: Members, etcd: Etcd | None = None) -> None:
        self._etcd = etcd  # None with the embedded store; with an external etcd, `raft` refuses every change
        self._context = context
        self._raft = raft
        self._members = members

    async def members(self, request: pb.MembersRequest, caller: Caller) -> pb.MembersResponse:
        """List all members, as the leader sees them."""
        await self._confirmed_status()
        response = self._response()
        if request.probe and request.probe != response.leader:
            require(self._context.authorizer, caller, Access("create", "cluster", "members"))
            response.probed.update(await self._members.probe(request.probe))
        if self._etcd is not None:
            with as_api_errors():
                add_etcd_members(response, await self._etcd.servers())
        return response

    async def add_member(self, request: pb.AddMemberRequest, _caller: Caller) -> pb.MembersResponse:
        """Add a learner."""
        try:
            check_name("the member's name", request.name)
            check_address("the member's Raft address", request.raft_address)
        except ConfigError as error:
            raise bad_request(str(error)) from None
        existing = _find(await self._confirmed_status(), request.name)
        if existing is None or existing.address != request.raft_address:
            await _await_change(self._raft.add_member(request.name, request.raft_address))
        return self._response()

    async def promote_member(self, request: pb.PromoteMemberRequest, _caller: Caller) -> pb.MembersResponse:
        """Promote a learner to a voter."""
        status = await self._confirmed_status()
        if self._etcd is not None:
            await _await_change(self._raft.promote_member(request.name))
        elif _require_member(status, request.name).role == "learner":
            if refusal := promotion_refusal(status, request.name):
                raise bad_request(refusal)
            await _await_change(self._raft.promote_member(request.name))
        return self._response()

    async def remove_member(self, request: pb.RemoveMemberRequest, caller: Caller) -> pb.MembersResponse:
        """Remove a member and its addresses."""
        status = await self._confirmed_status()
        _require_member(status, request.name)
        if self._etcd is not None:
            await _await_change(self._raft.remove_member(request.name))
        if refusal := removal_refusal(status, request.name):
            raise bad_request(refusal)
        if request.name == status.name:
            await self._hand_over(status)
        await _await_change(self._raft.remove_member(request.name))
        with as_api_errors():
            await self._members.forget(request.name, f"user:{caller.user}")
        return self._response()

    async def _hand_over(self, status: RaftStatus) -> None:
        """Hand leadership to another member. Always raises ApiError, which reports the hand-over."""
        others = [member for member in _voters(status) if member.name != status.name and is_healthy(member)]
        successor = max(others, key=lambda member: member.match).name
        try:
            await self._raft.transfer_leadership(successor)
        except (NotLeaderError, MembershipError, TimeoutError) as error:
            raise unavailable(
                f"{status.name} must transfer leadership to {successor} before it can be removed: {error}"
            ) from None
        raise no_leader(successor)  # `forwarding` retries the call on the successor

    async def _confirmed_status(self) -> RaftStatus:
        """Return Raft's status, after confirming that this member leads and that the membership is committed.

        A stale answer is dangerous, because people act on "already done" and "no such member", for example by wiping a
        disk. Raises ApiError.
        """
        leadership = self._context.leadership
        leadership.require_self()
        with as_api_errors():
            await self._context.barrier.wait()
        status = self._raft.status()
        leadership.require_self()
        if not status.membership_committed:
            raise unavailable("a membership change is in progress: try again in a moment")
        return status

    def _response(self) -> pb.MembersResponse:
        status = self._raft.status()
        announced = self._members.announced
        voters = _voters(status)
        return pb.MembersResponse(
            cluster_id=status.cluster_id,
            leader=status.leader,
            term=status.term,
            last_index=status.last_index,
            commit_index=status.commit,
            members=[
                member_message(member, announced[member.name].grpc if member.name in announced else "")
                for member in status.members
            ],
            voters=len(voters),
            majority=majority(len(voters)),
            well=sum(map(is_healthy, voters)),
        )


def _require_member(status: RaftStatus, name: str) -> MemberStatus:
    member = _find(status, name)
    if member is None:
        raise not_found("members", name)
    return member


def member_message(member: MemberStatus, grpc_address: str) -> pb.Member:
    """A member as clients see it."""
    return pb.Member(
        name=member.name,
        raft_address=member.address,
        grpc_address=grpc_address,
        role=ROLES.get(member.role, pb.Member.ROLE_UNSPECIFIED),
        match_index=member.match,
        reachable=member.reachable,
        problem=member.problem,
    )


def add_etcd_members(response: pb.MembersResponse, servers: Sequence[EtcdServer]) -> None:
    """Add etcd's members to a response, and count the voters among them: they decide what can be written."""
    response.etcd.extend(
        pb.EtcdMember(
            id=server.id,
            name=server.name,
            address=server.address,
            leader=server.leader,
            learner=server.learner,
            reachable=server.reachable,
            version=server.version,
            db_size=server.db_size,
            db_in_use=server.db_in_use,
            problem=server.problem,
        )
        for server in servers
    )
    voters = [server for server in servers if not server.learner]
    response.voters, response.majority = len(voters), majority(len(voters))
    response.well = sum(server.reachable and not server.problem for server in voters)


async def _await_change(change: Awaitable[None]) -> None:
    """Wait for a change of membership. Raises ApiError."""
    try:
        await change
    except NotLeaderError as error:
        if error.uncertain:
            raise ApiError("Timeout", f"{error}: check `steer cluster status` before retrying") from None
        raise no_leader(error.leader) from None
    except MembershipBusyError as error:
        raise unavailable(str(error)) from None
    except MembershipError as error:
        raise bad_request(str(error)) from None
