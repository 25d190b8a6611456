"""Applies the new addresses of control hosts to a member's settings and to the Raft membership."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace

from control.config.member import MemberConfig
from control.raft.interface import RaftError
from control.raft.node import RaftNode
from steersman_common.cluster.relocation import POLL_S, Location, member_host


def locate(config: MemberConfig) -> tuple[Location, MemberConfig]:
    """Return where this member is, and its settings for that address."""
    location = Location(config.data_dir, member_host(config.raft_listen, config.advertise_grpc))
    return location, replace(
        config,
        raft_listen=location.relocated(config.raft_listen),
        grpc_listen=location.relocated(config.grpc_listen),
        rest_listen=location.relocated(config.rest_listen),
        bootstrap_listen=location.relocated(config.bootstrap_listen),
        advertise_grpc=location.relocated(config.advertise_grpc),
        initial_cluster={
            name: location.relocated(address) if name == config.name else address
            for name, address in config.initial_cluster.items()
        },
        peer_hints=location.hints,
    )


async def record_moves(raft: RaftNode) -> None:
    """As the leader, write the addresses at which members were found to the membership, until cancelled."""
    while True:
        with suppress(RaftError):  # another change is in progress, or this member no longer leads
            await raft.record_moves()
        await asyncio.sleep(POLL_S)
