"""The record that a member belongs to a cluster, with the addresses of the other members.

It is kept in the PKI directory, because it must outlive the data directory. Without it, a member whose disk is lost or
not mounted would create a second, empty cluster with the same CA and address, which nodes and clients would trust.
"""

from __future__ import annotations

import asyncio
import logging

import msgspec

from steersman_control.api.cluster.members import Members
from steersman_control.ca import files
from steersman_control.ca.files import PkiFolder
from steersman_control.config.member import EMBEDDED, ConfigError, MemberConfig

log = logging.getLogger("control.member")


class MemberRecord(msgspec.Struct, frozen=True):
    name: str
    peers: list[str]  # gRPC addresses


def read(pki: PkiFolder, name: str) -> MemberRecord | None:
    """Return this member's record, or None if it has never run with this directory.

    The directory may be a copy with another member's record. Raises ConfigError.
    """
    try:
        record = msgspec.json.decode(pki.membership.read_bytes(), type=MemberRecord)
    except FileNotFoundError:
        return None
    except msgspec.MsgspecError as error:
        raise ConfigError(f"{pki.membership} is damaged ({error}): delete it, and use --join") from None
    return record if record.name == name else None


async def write(config: MemberConfig, members: Members) -> None:
    """Save the record. A failure is only logged, because a read-only PKI directory must not stop the member."""
    addresses = members.grpc_addresses() or config.join  # a joining member may not have received the membership yet
    if config.store != EMBEDDED or not addresses:
        return
    own_addresses = (config.advertised_grpc, members.grpc_address(config.name))
    peers = [address for address in addresses if address not in own_addresses]
    path = PkiFolder(config.pki_dir).membership
    try:
        await asyncio.to_thread(files.replace, path, msgspec.json.encode(MemberRecord(config.name, peers)))
    except OSError as error:
        log.warning(
            "cannot write %s: %s. Run this member with --join, so that it cannot create a second cluster if its data "
            "directory is lost",
            path,
            error.strerror,
        )


async def follow(config: MemberConfig, members: Members) -> None:
    """Keep the record current until cancelled."""
    while True:
        changed = members.changed
        await write(config, members)
        await changed.wait()
