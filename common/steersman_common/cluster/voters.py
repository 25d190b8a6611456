"""Which members must recover before another one may be restarted."""

from __future__ import annotations

from steersman.v1 import cluster_pb2 as pb


def unhealthy_voters(members: pb.MembersResponse) -> list[str]:
    voters = (member for member in members.members if member.role != pb.Member.LEARNER)
    return [voter.name for voter in voters if not voter.reachable or voter.problem]
