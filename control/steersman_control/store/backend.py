"""The interface of a storage backend: a store with a life cycle, leadership and administration.

The backends are `embedded` and `etcd.store`. An administrative operation that does not apply to a backend raises an
error that says what to do instead.
"""

from __future__ import annotations

from collections.abc import AsyncIterator, Iterator, Sequence
from typing import Protocol

from steersman_control.raft.interface import LeaderState, RaftStatus
from steersman_control.raft.messages import SnapshotMeta
from steersman_control.store.encryption import EncryptionKey
from steersman_control.store.interface import Store


class Administration(Protocol):
    """Manages the members, and the Raft log if there is one. Methods raise RaftError and StoreError."""

    def status(self) -> RaftStatus:
        """Return this member's status and its view of the cluster."""
        ...

    @property
    def addresses(self) -> dict[str, str]:
        """Name -> address of the members."""
        ...

    async def transfer_leadership(self, to: str) -> None:
        """Transfer leadership to another member."""
        ...

    async def add_member(self, name: str, address: str) -> None:
        """Add a learner."""
        ...

    async def promote_member(self, name: str) -> None:
        """Promote a learner to a voter."""
        ...

    async def remove_member(self, name: str) -> None:
        """Remove a member."""
        ...

    def snapshot(self) -> tuple[SnapshotMeta, Iterator[bytes]]:
        """Take a snapshot of the current state."""
        ...

    async def purge(self) -> None:
        """Rewrite the stored data, so that it no longer needs any older encryption key."""
        ...


class Backend(Store, Protocol):
    """A store with a lifecycle, leadership and administration."""

    @property
    def raft(self) -> Administration:
        """The interface for managing the members and the log."""
        ...

    async def start(self) -> None:
        """Load the state and join the cluster."""
        ...

    async def stop(self) -> None:
        """Shut down gracefully."""
        ...

    def leadership(self) -> AsyncIterator[LeaderState]:
        """Yield the current leader state, then every change."""
        ...

    def rekey(self, keys: Sequence[EncryptionKey]) -> None:
        """Encrypt with the first of these keys from now on."""
        ...
