"""The interface between a member and the Raft transport. `network` implements it."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import Protocol

from steersman_control.raft.files import File
from steersman_control.raft.messages import InstallSnapshot, Message, SnapshotMeta


class Receiver(Protocol):
    """The callbacks of a transport, which `RaftNode` implements."""

    @property
    def cluster_id(self) -> str:
        """The ID of this member's cluster, or "" if it is not known yet."""
        ...

    def stranger(self, name: str) -> str:
        """Return an error message if the sender is known not to be a member, otherwise ""."""
        ...

    def receive(self, messages: Sequence[Message]) -> None:
        """Handle incoming messages."""
        ...

    def unreachable(self, name: str) -> None:
        """Record that messages to a member were dropped."""
        ...

    def snapshot_sent(self, name: str, *, arrived: bool) -> None:
        """Record whether a snapshot was delivered."""
        ...

    async def incoming_size(self, meta: SnapshotMeta) -> int:
        """Return the number of bytes of a snapshot that earlier attempts have received."""
        ...

    async def receive_snapshot(self, meta: SnapshotMeta, offset: int, data: bytes) -> None:
        """Store a chunk of an incoming snapshot."""
        ...

    async def finish_snapshot(self, message: InstallSnapshot) -> None:
        """Verify and install a fully received snapshot. Raises LogDamagedError."""
        ...


class Transport(Protocol):
    """How a node reaches the other members."""

    async def start(self, receiver: Receiver) -> None:
        """Listen. Raises OSError."""
        ...

    async def stop(self) -> None:
        """Stop listening, close every connection."""
        ...

    def send(self, messages: Sequence[Message]) -> None:
        """Send, without waiting and without a guarantee."""
        ...

    def send_snapshot(self, message: InstallSnapshot, file: File) -> None:
        """Send a snapshot file, which the transport closes; the receiver's `snapshot_sent` reports the outcome."""
        ...

    def set_members(self, addresses: Mapping[str, str]) -> None:
        """Connect to exactly these members: name -> host:port."""
        ...

    def moved(self) -> dict[str, str]:
        """The members that were found at another address than `set_members` gave."""
        ...

    def announce(self, problem: str) -> None:
        """Report this member's problem to its peers. An empty string clears it."""
        ...

    def reachable(self, name: str) -> bool:
        """Whether there is a connection to a member."""
        ...

    def problem(self, name: str) -> str:
        """The problem that a member last reported."""
        ...
