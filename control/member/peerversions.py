"""Asks the other members for their versions, before a change that an older leader would mishandle."""

from __future__ import annotations

import asyncio
from typing import Final

import grpc

from control.api.cluster.members import Members
from control.api.grpc.forwarding import LeaderClient
from steersman.errors import bad_request
from steersman.v1.cluster_pb2 import ClusterStatusRequest
from steersman.v1.cluster_pb2_grpc import ClusterStub
from steersman_common.cluster import versions

TIMEOUT_S: Final = 5.0


async def require(link: LeaderClient, members: Members, own_name: str, version: str) -> None:
    """Raise ApiError unless every other member responds and has at least this version."""

    async def problem(name: str) -> str:
        try:
            async with link.new_channel(members.grpc_address(name)) as channel:
                status = await ClusterStub(channel).Status(ClusterStatusRequest(), timeout=TIMEOUT_S)
        except grpc.aio.AioRpcError:
            return f"member {name} does not respond: start it, or remove it"
        is_old = versions.parse(status.version) < versions.parse(version)
        return f"member {name} has version {status.version}: upgrade it" if is_old else ""

    problems = await asyncio.gather(*map(problem, sorted(members.announced.keys() - {own_name})))
    if any(problems):
        raise bad_request(f"nothing was changed, because {'; '.join(filter(None, problems))}")
