"""Resets the connections through the Service `default/kubernetes` whose member is gone.

A member that loses power closes nothing, so a client that only reads, such as a watch without keepalive, would wait for
ever. Every `PERIOD_S`, each connection is therefore made to send an ACK (`steersman_net.kernel.challenge`):

- A live member ignores it.
- A member that has rebooted answers with a reset, however short its absence was.
- A member that is still down answers nothing. Its conntrack entries are deleted first, so that the ACK is translated to
  another member, which answers with a reset. This needs two witnesses: the leader has removed the member from the
  Service, and the member's host has not answered this node for `ATTEMPTS` * `ATTEMPT_S`.

All state is in the kernel, so a member that fails while the agent is down is found too.

This needs the proxy mode `nftables` or `iptables`. In the other modes, an idle client needs its own keepalive.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from steersman_common.cluster.relocation import is_own_address
from steersman_common.network.ipfamilies import family_of
from steersman_common.network.mesh import API
from steersman_common.process.logs import fields
from steersman_net.clusterstate import ClusterState
from steersman_net.kernel import challenge, conntrack
from steersman_net.kernel.conntrack import TCP, Entry, Target
from steersman_net.kernel.links import Attachment
from steersman_net.kernel.netns import NamespaceThread
from steersman_net.services.rules import targets_of

log = logging.getLogger(__name__)

PROXY_MODES = ("nftables", "iptables")  # in the other modes, conntrack does not choose the member
PERIOD_S = 10.0  # each round scans the conntrack table, which takes about 10 ms
ATTEMPTS = 4
ATTEMPT_S = 2.0  # includes one retransmission


class ApiConnections:
    """Checks the connections of this host and its pods to the API's cluster IP. Set `changed` when its endpoints change."""

    def __init__(self, cluster: ClusterState, attachments: Mapping[str, Attachment]) -> None:
        self.changed = asyncio.Event()
        self._cluster = cluster
        self._attachments = attachments

    async def run(self, thread: NamespaceThread) -> None:
        """Check until cancelled."""
        while True:
            with suppress(TimeoutError):
                async with asyncio.timeout(PERIOD_S):
                    await self.changed.wait()
            self.changed.clear()
            try:
                await self.check(thread)
            except OSError as error:
                log.warning("cannot check the connections of pods to the API: %s", error)

    async def check(self, thread: NamespaceThread) -> None:
        """Challenge each connection once. Raises OSError."""
        service = self._cluster.slices.services.get(API)
        if service is None or service.spec.cluster_ip in ("", "None"):
            return
        pods = {address: pod.netns_path for pod in self._attachments.values() for address in pod.addresses}
        connections = await thread.run(_local_connections, service.spec.cluster_ip, pods)
        gone = await self._gone(thread, {entry.endpoint for entry in connections})
        for entry, netns_path in connections.items():  # one job each, so that changes of rules do not wait for all
            if entry.endpoint in gone:
                await thread.run(conntrack.delete, entry)
            with suppress(OSError):  # the pod was just removed, or its own firewall drops the packet
                await thread.run(_challenge, thread, entry, netns_path)

    async def _gone(self, thread: NamespaceThread, used: set[Target]) -> set[Target]:
        """Return the members that neither the leader nor this node can reach."""
        silent = {member for member in used - self._members() if not await _answers(thread, member)}
        gone = silent - self._members()  # a member may have returned meanwhile
        for _, address, _ in gone:
            log.info("resetting connections to a member that is gone %s", fields(address=address))
        return gone

    def _members(self) -> set[Target]:
        """The Service's current endpoints."""
        service = self._cluster.slices.services.get(API)
        if service is None:
            return set()
        slices = self._cluster.slices.slices(API)
        return {
            (TCP, target.address, target.port) for port in service.spec.ports for target in targets_of(port, slices, "")
        }


async def _answers(thread: NamespaceThread, member: Target) -> bool:
    """Return whether a member's host accepts or refuses a connection. Raises OSError."""
    _, address, port = member
    kind = socket.SOCK_STREAM | socket.SOCK_NONBLOCK
    for _ in range(ATTEMPTS):
        with await thread.run(socket.socket, family_of(address).socket_family, kind) as channel:
            try:
                async with asyncio.timeout(ATTEMPT_S):
                    await asyncio.get_running_loop().sock_connect(channel, (address, port))
            except ConnectionRefusedError:
                return True
            except TimeoutError:
                continue
            except OSError:  # a missing route is reported at once, and may be brief
                await asyncio.sleep(ATTEMPT_S)
            else:
                return True
    return False


def _local_connections(cluster_ip: str, pods: Mapping[str, str]) -> dict[Entry, str]:
    """Return the connections to the address, each with its client's network namespace. Raises OSError."""
    connections = {}
    for entry in conntrack.established(cluster_ip):
        _, address, _ = entry.client
        if address in pods or is_own_address(address):
            connections[entry] = pods.get(address, "/proc/thread-self/ns/net")
    return connections


def _challenge(thread: NamespaceThread, entry: Entry, netns_path: str) -> None:
    with Path(netns_path).open("rb") as namespace, thread.visiting(namespace.fileno()):
        challenge.send(entry.client, entry.destination)
