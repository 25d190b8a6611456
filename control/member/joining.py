"""Joins a running cluster: fetches the cluster ID and membership that a new member needs before it starts Raft.

`steer-control run --join HOST:7443,…` on an empty data folder asks the members there, over gRPC with this member's
certificate, who belongs to the cluster, and waits until an administrator has added it (`steer cluster add`). It takes
the cluster's id from them and nothing else: the log comes by Raft, as to any learner. With the id it refuses the
members of any other cluster, as those of a lost one that this one was recovered from, which might otherwise get its
vote.

A member that votes already is not let in with an empty folder: what it had promised is gone with the old one. Once the
data folder holds a log, `--join` is ignored.

A member that has run before (`record`) joins the members that it last knew, even if it has `--initial-cluster`.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from pathlib import Path
from typing import Final

from control.ca.files import PkiFolder
from control.config import EMBEDDED, ConfigError, MemberConfig
from control.member import record
from control.member.certificate import ensure_valid
from steersman.client import AsyncClient
from steersman.clock import Clock
from steersman.errors import ApiError
from steersman.transport import GrpcTransport, credentials
from steersman.v1 import cluster_pb2 as pb

log = logging.getLogger("control.joining")

ASK_EVERY_S: Final = 0.5  # how often to check whether this member was added meanwhile: an administrator waits for it
ASK_TIMEOUT_S: Final = 5.0
REMIND_EVERY_S: Final = 30.0  # how often the log says what is waited for


def has_log(data_dir: Path) -> bool:
    """Whether the folder holds a member's log: then it knows its cluster."""
    return any((data_dir / "raft").glob("snapshot-*"))


def lost_log_message(name: str, data_dir: Path) -> str:
    return (
        f"{name} belongs to an existing cluster, but {data_dir} has no Raft log and no other member is known. It will "
        "not create a second, empty cluster. Mount the disk that has the data, join through another member, or "
        "restore a backup with `steer cluster restore` (see docs/operating/recover.md)"
    )


async def join(config: MemberConfig, clock: Clock) -> MemberConfig:
    """Wait until this member may join; returns its settings with the cluster's id.

    Raises:
        ConfigError: it cannot join, and waiting would not help.
    """
    if config.store != EMBEDDED or has_log(config.data_dir):
        return config
    pki = PkiFolder(config.pki_dir)
    known = record.read(pki, config.name)
    if known is None and not config.join:
        return config
    servers = dict.fromkeys((*config.join, *(known.peers if known else ())))
    servers.pop(config.advertised_grpc, None)
    if not servers:
        raise ConfigError(
            f"{lost_log_message(config.name, config.data_dir)}. To start over with an empty cluster, run `steer "
            f"cluster uninstall --force`. Without the installer, delete {pki.membership} and leave out --join"
        )
    if known:
        log.warning("%s has no Raft log, although this member has run before: is its disk mounted?", config.data_dir)
    config = replace(config, join=tuple(servers), initial_cluster={})
    ensure_valid(pki, config.name, clock)
    found = credentials(pki.ca_certificate, pki.certificate, pki.key)
    logged, logged_at = "", 0.0
    async with AsyncClient(GrpcTransport(config.join, found, clock=clock)) as client:
        while True:
            try:
                members = await client.members(timeout=ASK_TIMEOUT_S)
                waiting = reason_to_wait(config, members)
                if not waiting:
                    log.info("joining cluster %s, whose leader is %s", members.cluster_id, members.leader)
                    return replace(config, cluster_id=members.cluster_id)
            except ApiError as error:
                if error.reason not in ("ServiceUnavailable", "Timeout"):
                    raise ConfigError(f"--join {','.join(config.join)}: {error}") from None
                waiting = f"cannot reach any member at {', '.join(config.join)}: {error}"
            if waiting != logged or clock.monotonic() - logged_at > REMIND_EVERY_S:
                log.info("waiting to join: %s", waiting)
                logged, logged_at = waiting, clock.monotonic()
            await asyncio.sleep(ASK_EVERY_S)


def reason_to_wait(config: MemberConfig, members: pb.MembersResponse) -> str:
    """What is missing before this member may join; empty: nothing.

    Raises:
        ConfigError: waiting would not help.
    """
    mine = next((member for member in members.members if member.name == config.name), None)
    if mine is None:
        return f"run `steer cluster add {config.name} {config.raft_listen}`"
    if mine.role != pb.Member.LEARNER:
        raise ConfigError(
            f"{config.name} is already a voter in cluster {members.cluster_id}, but {config.data_dir} is empty, so "
            f"its Raft state is lost. Run `steer cluster remove {config.name}`, then add the member again"
        )
    if mine.raft_address != config.raft_listen:
        raise ConfigError(
            f"{config.name} was added with the address {mine.raft_address}, but listens on {config.raft_listen}: "
            "correct --raft-listen, or remove the member and add it with the right address"
        )
    return ""
