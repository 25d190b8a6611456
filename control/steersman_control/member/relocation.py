"""Applies the new addresses of control hosts to a member's settings, its certificate and the Raft membership."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from dataclasses import replace

import msgspec

from steersman.clock import Clock
from steersman_common import strictpath
from steersman_common.cluster.relocation import POLL_S, Location, member_host
from steersman_common.network.ipfamilies import canonical
from steersman_control.ca.certificates import server_names
from steersman_control.ca.files import PkiFolder, renew_member
from steersman_control.config.member import MemberConfig
from steersman_control.member.certificate import ensure_valid
from steersman_control.raft.interface import RaftError
from steersman_control.raft.node import RaftNode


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


class _JoinSettings(msgspec.Struct, rename="camel"):
    """The part of the installer's settings that lists the addresses of `--tls-san`."""

    tls_sans: list[str] = []


def drop_former_addresses(location: Location, config: MemberConfig, clock: Clock) -> None:
    """Replace the host's former addresses in the member's certificate, because another host may get them.

    An address stays if the administrator has asked for it. Raises ConfigError, CertificateError or OSError.
    """
    pki = PkiFolder(config.pki_dir)
    former = location.former_addresses()
    if not former or not strictpath.exists(pki.ca_key):
        return
    former.discard(canonical(config.api_address))
    with suppress(FileNotFoundError, msgspec.MsgspecError):
        settings = msgspec.json.decode(pki.join_settings(control=True).read_bytes(), type=_JoinSettings)
        former -= set(map(canonical, settings.tls_sans))
    ensure_valid(pki, config.name, clock)
    names = server_names(pki.read(pki.certificate))
    if former.isdisjoint(names):
        return
    kept = [name for name in names if name not in former]
    # Later, the member adds only the address that it advertises, which may be a DNS name or a NAT gateway's.
    if location.address and location.address not in kept:
        kept.append(location.address)
    renew_member(pki, config.name, kept, clock)


async def record_moves(raft: RaftNode) -> None:
    """As the leader, write the addresses at which members were found to the membership, until cancelled."""
    while True:
        with suppress(RaftError):  # another change is in progress, or this member no longer leads
            await raft.record_moves()
        await asyncio.sleep(POLL_S)
