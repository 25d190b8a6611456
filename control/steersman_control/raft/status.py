"""Builds a member's status report, and the messages that explain disk failures."""

from __future__ import annotations

import errno

from steersman_control.raft.core import Core, Role
from steersman_control.raft.disk_space import FULL
from steersman_control.raft.disk_stall import STALLED
from steersman_control.raft.interface import MemberStatus, RaftStatus
from steersman_control.raft.transport import Transport


def describe(core: Core, transport: Transport, applied: int, problem: str) -> RaftStatus:
    """Return the status of a running member."""
    members = tuple(_member(core, transport, name, problem) for name in core.membership.names)
    return RaftStatus(
        name=core.name,
        cluster_id=core.membership.cluster_id,
        role=_role(core, core.name),
        term=core.term,
        leader=core.leader,
        commit=core.log.commit,
        applied=applied,
        first_index=core.log.offset + 1,
        last_index=core.log.last_index,
        last_term=core.log.last_term,
        snapshot_index=core.snapshot.index,
        members=members,
        problem=problem,
        membership_committed=core.history.index <= core.log.commit,
    )


def explain(error: Exception, where: str, segment_bytes: int) -> str:
    """Return a message that explains why the member halted, and whether it will resume."""
    if isinstance(error, OSError) and error.errno in (errno.ENOSPC, errno.EDQUOT):
        need = max(1, segment_bytes >> 20)
        return f"{FULL}: the log in {where} needs {need} MiB more. This member resumes when disk space is available"
    if isinstance(error, OSError):
        return f"disk error while writing the log in {where}: {error}. This member resumes when the disk recovers"
    return f"stopped after a fatal error: {type(error).__name__}: {error}"


def disk_space_message(where: str, segment_bytes: int) -> str:
    """Return the message for a log that is using its reserved space."""
    need = max(1, segment_bytes >> 20)
    return (
        f"{FULL}: the log in {where} is using its reserved space and needs {need} MiB more. Delete objects, or free "
        "disk space"
    )


def stall_message(where: str, seconds: float) -> str:
    """Return the message for a write that has not returned."""
    return f"{STALLED}: a write to the log in {where} has been waiting for {seconds:.0f} s. Check the disk and `dmesg`"


def _member(core: Core, transport: Transport, name: str, own_problem: str) -> MemberStatus:
    address = core.membership.addresses.get(name, "")
    role = _role(core, name)
    if name == core.name:
        return MemberStatus(name, address, role, core.log.stable, reachable=True, problem=own_problem)
    peer = core.progress.get(name)
    reachable = transport.reachable(name)
    problem = transport.problem(name) if reachable else ""  # an unreachable member's last report is stale
    return MemberStatus(name, address, role, peer.match if peer else 0, reachable=reachable, problem=problem)


def _role(core: Core, name: str) -> str:
    """A member's role as far as `core` knows it."""
    if name in core.membership.learners:
        return "learner"
    if name == core.leader:
        return "leader"
    if name == core.name and core.role in (Role.CANDIDATE, Role.PRE_CANDIDATE):
        return "candidate"
    return "follower"
