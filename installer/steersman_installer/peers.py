"""Asks a cluster's members whether they still run, before a recovery or a restore replaces them."""

from __future__ import annotations

import socket
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Final, NamedTuple

import msgspec

from steersman.errors import ApiError
from steersman.v1 import cluster_pb2 as pb
from steersman_control.api.cluster.members import PREFIX, MemberAddresses
from steersman_control.store.mvcc import Mvcc
from steersman_installer import member
from steersman_installer.host import Host, InstallError
from steersman_node.controlplane.credentials import split_address

CONNECT_TIMEOUT_S: Final = 5.0


class Peer(NamedTuple):
    """A member that is running, and its gRPC address."""

    address: str
    status: pb.ClusterStatus

    def __str__(self) -> str:
        return f"{self.status.answering_member} ({self.address})"


def announced(state: Mvcc) -> dict[str, str]:
    """The members' gRPC addresses in a stored state, by name."""
    return {
        entry.key.removeprefix(PREFIX): msgspec.json.decode(entry.value, type=MemberAddresses).grpc
        for entry in state.range(PREFIX).kvs
    }


def is_listening(address: str) -> bool:
    try:
        socket.create_connection(split_address(address), CONNECT_TIMEOUT_S).close()
    except OSError:
        return False
    return True


def running(host: Host, addresses: Mapping[str, str]) -> list[Peer]:
    """Ask these members for their status, with the host's certificate. Those that are down are left out.

    Raises:
        InstallError: a member accepts connections, but gives no status. It may be overloaded, or have a newer CA.
    """

    def ask(name: str, address: str) -> Peer | None:
        if not is_listening(address):
            return None
        try:
            with member.connect(host, [address]) as client:
                return Peer(address, client.cluster_status())
        except ApiError as error:
            raise InstallError(
                f"{name} may still be running: {address} accepts connections, but did not report its status "
                f"({error.message}). Repair or stop that server, and repeat this command"
            ) from None

    with ThreadPoolExecutor() as pool:
        return [peer for peer in pool.map(ask, addresses, addresses.values()) if peer is not None]
