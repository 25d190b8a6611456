"""Asks the other members for their versions, before a change that an older leader would mishandle."""

from __future__ import annotations

import asyncio
from collections.abc import Mapping
from typing import Final

import grpc

from control.api.cluster.members import Members
from control.api.grpc.forwarding import LeaderClient
from steersman.errors import bad_request
from steersman.v1.cluster_pb2 import ClusterStatusRequest
from steersman.v1.cluster_pb2_grpc import ClusterStub
from steersman_common.cluster import versions

TIMEOUT_S: Final = 5.0


async def ask(link: LeaderClient, members: Members, own_name: str) -> dict[str, str]:
    """Return the versions of the other members by name, with "" for a member that does not respond."""

    async def version_of(name: str) -> str:
        try:
            async with link.new_channel(members.grpc_address(name)) as channel:
                status = await ClusterStub(channel).Status(ClusterStatusRequest(), timeout=TIMEOUT_S)
        except grpc.aio.AioRpcError:
            return ""
        return str(status.version)

    names = sorted(members.announced.keys() - {own_name})
    return dict(zip(names, await asyncio.gather(*map(version_of, names)), strict=True))


def all_have(version: str, answers: Mapping[str, str], *, if_unknown: bool) -> bool:
    """Whether all members have at least this version. `if_unknown` is the result if only silent members may lack it."""
    if any(answer and versions.parse(answer) < versions.parse(version) for answer in answers.values()):
        return False
    return all(answers.values()) or if_unknown


async def require(link: LeaderClient, members: Members, own_name: str, version: str) -> None:
    """Raise ApiError unless every other member responds and has at least this version."""
    problems = []
    for name, answer in (await ask(link, members, own_name)).items():
        if not answer:
            problems.append(f"member {name} does not respond: start it, or remove it")
        elif versions.parse(answer) < versions.parse(version):
            problems.append(f"member {name} has version {answer}: upgrade it")
    if problems:
        raise bad_request(f"nothing was changed, because {'; '.join(problems)}")
