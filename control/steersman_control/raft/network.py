"""The transport of a running member: one port, mutual TLS.

Each member sends batches over its own connection to each peer (`peer`). Responses arrive on the connections that the
peers opened (`servicer`). Snapshots use separate gRPC calls, so that they do not delay heartbeats, and an interrupted
transfer resumes. A client verifies the server's certificate against the member's name.

A member that does not respond is also looked for at the IP address that it last reported, at the one where another
member has found it, and at the administrator's hints. A wrong guess fails the TLS handshake. A connected peer is never
given up for another address. The leader writes the new addresses to the membership.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence

import grpc.aio
import msgspec

from steersman.clock import Entropy, SystemEntropy
from steersman_common.network.ipfamilies import canonical, family_of, host_of, host_port
from steersman_common.process.logs import fields
from steersman_control.localsockets import LocalSocket
from steersman_control.raft import transport_pb2 as pb
from steersman_control.raft import transport_pb2_grpc as rpc
from steersman_control.raft import wire
from steersman_control.raft.channels import SERVER_OPTIONS, open_channel, reason_of, server_credentials
from steersman_control.raft.files import File
from steersman_control.raft.interface import RaftConfig, RaftListenError
from steersman_control.raft.messages import InstallSnapshot, Message
from steersman_control.raft.metrics import RaftMetrics
from steersman_control.raft.peer import Peer, is_empty_append
from steersman_control.raft.servicer import Servicer
from steersman_control.raft.stream import Listener
from steersman_control.raft.transport import Receiver

logger = logging.getLogger(__name__)

SNAPSHOT_TIMEOUT_S = 60.0  # for one chunk, and for the check at the end
SNAPSHOT_CHUNK_BYTES = 512 << 10
# Messages with only a commit index wait for this many turns of the event loop. Clients get their responses first, and
# under load the next entries replace these messages. A timer would save more, but leave followers behind (ADR 020).
WAITING_TURNS = 12
WAITING_S = 0.01  # the upper limit of that delay, because a busy loop has long turns


def _at_host(address: str, host: str) -> str:
    """Replace the IP address in HOST:PORT. A host name is kept, because DNS follows the host."""
    is_usable = canonical(host_of(address)) and canonical(host) not in ("", family_of(host).unspecified)
    return host_port(host, address.rpartition(":")[2]) if is_usable else address


class NetworkTransport:
    """The transport of a running member."""

    def __init__(self, config: RaftConfig, entropy: Entropy, metrics: RaftMetrics) -> None:
        if config.tls is None:
            raise ValueError("Raft connections require mutual TLS: RaftConfig.tls is missing")
        self.config = config
        self.tls = config.tls
        self.entropy = entropy
        self.metrics = metrics
        self.address = config.advertise or config.members.get(config.name) or config.listen
        self.own_problem = ""
        self.receiver: Receiver
        self._problems: dict[str, str] = {}
        self._peers: dict[str, Peer] = {}
        self._members: dict[str, str] = {}
        self._reported: dict[str, str] = {}  # each member's address, according to that member
        self._relayed: dict[str, str] = {}  # each member's new address, according to another member
        self._foreign: set[str] = set()
        self._listener: Listener | None = None
        self._server: grpc.aio.Server | None = None
        self._tasks: set[asyncio.Task[None]] = set()
        self._last_encoded: tuple[Message | None, bytes] = (None, b"")
        self._delayed_flush: asyncio.Handle | None = None

    async def start(self, receiver: Receiver) -> None:
        self.receiver = receiver
        servicer = Servicer(self.config.name, receiver, self._heard, self._report_foreign)
        # Neither port 0 nor a PID is unique: containers can share a network namespace.
        socket = LocalSocket(f"steersman-raft-{SystemEntropy().token(16)}")
        self._server = grpc.aio.server(options=SERVER_OPTIONS)
        rpc.add_RaftTransportServicer_to_server(servicer, self._server)
        self._listener = Listener(self.tls, servicer.serve, socket.address)
        try:
            await self._listener.start(self.config.listen)
            self._server.add_secure_port(socket.grpc_address, server_credentials(self.tls))
        except (OSError, RuntimeError) as error:
            await self._listener.stop()
            raise RaftListenError(f"cannot listen for Raft connections on {self.config.listen}: {error}") from error
        await self._server.start()

    async def stop(self) -> None:
        self._flush()  # also cancels a delayed flush
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, *(peer.stop() for peer in self._peers.values()), return_exceptions=True)
        self._peers.clear()
        if self._listener is not None:
            await self._listener.stop()
        if self._server is not None:
            await self._server.stop(grace=0)

    def send(self, messages: Sequence[Message]) -> None:
        for message in messages:
            peer = self._peers.get(message.to)
            if peer is not None:
                peer.add(message)
        if not all(map(is_empty_append, messages)):
            self._flush()
        elif self._delayed_flush is None:
            loop = asyncio.get_running_loop()
            self._flush_later(loop, WAITING_TURNS, loop.time() + WAITING_S)

    def _flush_later(self, loop: asyncio.AbstractEventLoop, turns: int, deadline: float) -> None:
        if turns and loop.time() < deadline:
            self._delayed_flush = loop.call_soon(self._flush_later, loop, turns - 1, deadline)
        else:
            self._delayed_flush = None
            self._flush()

    def _flush(self) -> None:
        if self._delayed_flush is not None:
            self._delayed_flush.cancel()
            self._delayed_flush = None
        for peer in self._peers.values():
            peer.flush()

    def send_snapshot(self, message: InstallSnapshot, file: File) -> None:
        task = asyncio.get_running_loop().create_task(self._send_snapshot(message, file))
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    def set_members(self, addresses: Mapping[str, str]) -> None:
        before, self._members = self._members, dict(addresses)
        for name in [name for name in self._peers if addresses and name not in addresses]:
            self._discard(name)
        for name, address in addresses.items():
            if address != before.get(name) or name not in self._peers:
                self._connect(name, address)

    def candidates(self, peer: Peer) -> list[str]:
        listed = self._members.get(peer.name, peer.address)
        heard = (host_of(source.get(peer.name, "")) for source in (self._reported, self._relayed))
        return [*(_at_host(listed, host) for host in (*heard, *self.config.peer_hints)), listed]

    def moved(self) -> dict[str, str]:
        found = {name: peer.address for name, peer in self._peers.items() if peer.connected}
        if listed := self._members.get(own := self.config.name):
            # Behind NAT, a member does not know its address. So a peer must confirm it, if there is one.
            address = _at_host(listed, host_of(self.address))
            if len(self._members) == 1 or self._relayed.get(own) == address:
                found[own] = address
        return {name: address for name, address in found.items() if self._members.get(name, address) != address}

    def on_connected(self, peer: Peer) -> None:
        """Tell all peers if this peer was found at a new address."""
        if peer.name in self.moved():
            for other in self._peers.values():
                other.poke()

    def dismiss(self, peer: Peer) -> None:
        """Remove a disconnected guest (see `Peer`). Its next message creates a new connection."""
        if self._peers.get(peer.name) is peer:
            del self._peers[peer.name]

    def announce(self, problem: str) -> None:
        if problem or self.own_problem:
            self.own_problem = problem
            for peer in self._peers.values():
                peer.poke()

    def reachable(self, name: str) -> bool:
        peer = self._peers.get(name)
        return peer is not None and peer.connected

    def problem(self, name: str) -> str:
        return self._problems.get(name, "")

    def _heard(self, batch: pb.Batch) -> None:
        """Record a batch from a member. If the local log does not list the sender, connect to it as a guest.

        The sender may be a leader or candidate that was added after the end of the local log. Without responding, this
        member would never receive the entries that add it (dissertation §4.2).
        """
        name, address = batch.sender, batch.sender_address
        self._reported[name] = address
        if batch.moved:
            self._relayed.update(batch.moved)
        if name not in self._members and address:
            self._connect(name, address, guest=True)
        self._problems[name] = batch.problem
        peer = self._peers.get(name)
        if peer is not None:
            peer.reconnect_now()

    def _report_foreign(self, name: str) -> None:
        self.metrics.foreign_messages.labels(name).inc()
        if name not in self._foreign:
            self._foreign.add(name)
            logger.error(
                "%s has this cluster's keys but another cluster ID, so a second cluster may be running. If its data is "
                "from before a recovery, run `steer cluster recover --apply` on its host",
                name,
            )

    def encoded(self, message: Message) -> bytes:
        """Serialize a batch that has only this message. One that goes to several members is serialized only once."""
        last, encoded = self._last_encoded
        if last is None or msgspec.structs.replace(last, to=message.to) != message:
            encoded = pb.Batch(messages=[wire.encode(message)]).SerializeToString()
            self._last_encoded = message, encoded
        return encoded

    def _connect(self, name: str, address: str, *, guest: bool = False) -> None:
        known = self._peers.get(name)
        if known is not None and known.address == address:
            known.guest = guest
            return
        if name == self.config.name:
            return
        if known is not None:
            self._discard(name)
        self._peers[name] = Peer(self, name, address, guest=guest)

    def _discard(self, name: str) -> None:
        task = asyncio.get_running_loop().create_task(self._peers.pop(name).stop())
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _send_snapshot(self, message: InstallSnapshot, file: File) -> None:
        arrived = False
        peer = self._peers.get(message.to)
        try:
            if peer is not None:
                await self._stream_snapshot(peer, message, file)
                arrived = True
        except (Exception, asyncio.CancelledError) as error:
            reason = reason_of(error)
            logger.warning(
                "failed to deliver a snapshot %s", fields(to=message.to, index=message.meta.index, error=reason)
            )
        finally:
            file.close()
        self.receiver.snapshot_sent(message.to, arrived=arrived)

    async def _stream_snapshot(self, peer: Peer, message: InstallSnapshot, file: File) -> None:
        header = wire.encode_header(message, self.receiver.cluster_id)
        async with open_channel(peer.address, peer.name, self.tls) as channel:
            stub = rpc.RaftTransportStub(channel)
            offset = (await stub.SnapshotProgress(header, timeout=SNAPSHOT_TIMEOUT_S)).offset
            if offset > file.size():
                offset = 0
            call = stub.InstallSnapshot()
            await call.write(pb.SnapshotChunk(header=header, offset=offset))
            while data := await asyncio.to_thread(file.read, offset, SNAPSHOT_CHUNK_BYTES):
                async with asyncio.timeout(SNAPSHOT_TIMEOUT_S):
                    await call.write(pb.SnapshotChunk(offset=offset, data=data))
                offset += len(data)
            await call.done_writing()
            async with asyncio.timeout(SNAPSHOT_TIMEOUT_S):
                await call
