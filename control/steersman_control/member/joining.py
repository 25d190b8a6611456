"""Joins a running cluster: fetches the cluster ID and membership that a new member needs before it starts Raft.

With an empty data directory, `steer-control run --join HOST:7443,…` asks those members for the membership, over gRPC
with its own certificate. It then waits until an administrator has added it (`steer cluster add`). It takes only the
cluster ID from the response, and receives the log through Raft like any learner. The ID lets it reject members of other
clusters. Otherwise a member of the old cluster could get its vote after a recovery.

A voter cannot rejoin with an empty directory, because it has lost its votes and acknowledged entries. Once the data
directory contains a log, `--join` is ignored.

A member that has run before (`record`) joins the members that it last knew, even if it has `--initial-cluster`.
"""

from __future__ import annotations

import asyncio
import logging
from dataclasses import replace
from pathlib import Path
from typing import Final

from steersman.client import AsyncClient
from steersman.clock import Clock
from steersman.errors import ApiError
from steersman.transport import GrpcTransport, credentials
from steersman.v1 import cluster_pb2 as pb
from steersman_common import strictpath
from steersman_common.text.shell import shell_command
from steersman_control.ca.files import PkiFolder
from steersman_control.config.member import EMBEDDED, ConfigError, MemberConfig
from steersman_control.member import record
from steersman_control.member.certificate import ensure_valid

log = logging.getLogger("control.joining")

ASK_EVERY_S: Final = 0.5  # how often to check whether this member was added; an administrator is waiting
ASK_TIMEOUT_S: Final = 5.0
REMIND_EVERY_S: Final = 30.0  # how often the reason for waiting is logged again


def has_log(data_dir: Path) -> bool:
    """Whether the data directory contains a Raft log, and so already belongs to a cluster."""
    return any(entry.name.startswith("snapshot-") for entry in strictpath.entries(data_dir / "raft"))


def lost_log_message(name: str, data_dir: Path) -> str:
    return (
        f"{name} belongs to an existing cluster, but {data_dir} has no Raft log and no other member is known. It will "
        "not create a second, empty cluster. Mount the disk that has the data, join through another member, or "
        "restore a backup with `steer cluster restore` (see docs/operating/recover-control-plane.md)"
    )


async def join(config: MemberConfig, clock: Clock) -> MemberConfig:
    """Wait until this member may join. Return its settings with the cluster ID filled in.

    Raises:
        ConfigError: the member cannot join, and waiting would not help.
    """
    if config.store != EMBEDDED or has_log(config.data_dir):
        return config
    pki = PkiFolder(config.pki_dir)
    member_record = record.read(pki, config.name)
    if member_record is None and not config.join:
        return config
    servers = dict.fromkeys((*config.join, *(member_record.peers if member_record else ())))
    servers.pop(config.advertised_grpc, None)
    if not servers:
        raise ConfigError(
            f"{lost_log_message(config.name, config.data_dir)}. To start over with an empty cluster, run `steer "
            f"cluster uninstall --force`. Without the installer, delete {pki.membership} and leave out --join"
        )
    if member_record:
        log.warning("%s has no Raft log, although this member has run before: is its disk mounted?", config.data_dir)
    config = replace(config, join=tuple(servers), initial_cluster={})
    ensure_valid(pki, config.name, clock)
    tls = credentials(pki.ca_certificate, pki.certificate, pki.key)
    logged, logged_at = "", 0.0
    async with AsyncClient(GrpcTransport(config.join, tls, clock=clock)) as client:
        while True:
            try:
                members = await client.members(timeout=ASK_TIMEOUT_S)
                reason = reason_to_wait(config, members)
                if not reason:
                    log.info("joining cluster %s, whose leader is %s", members.cluster_id, members.leader)
                    return replace(config, cluster_id=members.cluster_id)
            except ApiError as error:
                if error.reason not in ("ServiceUnavailable", "Timeout"):
                    raise ConfigError(f"--join {','.join(config.join)}: {error}") from None
                reason = f"cannot reach any member at {', '.join(config.join)}: {error}"
            if reason != logged or clock.monotonic() - logged_at > REMIND_EVERY_S:
                log.info("waiting to join: %s", reason)
                logged, logged_at = reason, clock.monotonic()
            await asyncio.sleep(ASK_EVERY_S)


def reason_to_wait(config: MemberConfig, members: pb.MembersResponse) -> str:
    """Return the reason why this member cannot join yet, or "" if it can.

    Raises:
        ConfigError: waiting would not help.
    """
    this_member = next((member for member in members.members if member.name == config.name), None)
    if this_member is None:
        return f"run `{shell_command('steer cluster add {} {}', config.name, config.raft_listen)}`"
    if this_member.role != pb.Member.LEARNER:
        raise ConfigError(
            f"{config.name} is already a voter in cluster {members.cluster_id}, but {config.data_dir} is empty, so "
            f"its Raft state is lost. Run `{shell_command('steer cluster remove {}', config.name)}`, then add the member again"
        )
    if this_member.raft_address != config.raft_listen:
        raise ConfigError(
            f"{config.name} was added with the address {this_member.raft_address}, but listens on {config.raft_listen}: "
            "correct --raft-listen, or remove the member and add it with the right address"
        )
    return ""
