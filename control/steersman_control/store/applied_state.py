"""The state that this member has applied, together with its watches, indexes and history.

All four change together. Every backend is built around this class.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from steersman_control.store.history import History
from steersman_control.store.index import Index
from steersman_control.store.interface import Event, KeyValue, Range, Txn, TxnResult
from steersman_control.store.mvcc import Budget, Decrypt, Encrypt, Mvcc
from steersman_control.store.watch import Watcher, WatchHub


class AppliedState:
    """The applied state and its readers. Everything happens in one event loop; nothing here waits."""

    def __init__(
        self,
        budget: Budget | None = None,
        state: Mvcc | None = None,
        *,
        check_events: Callable[[Sequence[Event]], None] | None = None,
    ) -> None:
        self.state = Mvcc(budget) if state is None else state
        self.hub = WatchHub(self.state, check=check_events)
        self.index = Index(self.state.get, self.state.keys)
        self.history = History(self.state)

    def apply(self, txns: Sequence[Txn], time: int) -> list[TxnResult]:
        """Apply transactions proposed at `time` (ms since the epoch), then notify watchers and indexes."""
        state = self.state
        results: list[TxnResult] = []
        for txn in txns:
            revision = state.revision
            results.append(state.apply(txn, time))
            if state.revision > revision:
                for version in state.changes(revision, 1)[0]:
                    self.index.mark(version.kv.key)
                # Publish each revision immediately, before a small history budget can compact it.
                self.hub.publish(revision)
        return results

    def snapshot(self, encrypt: Encrypt | None = None) -> Iterator[bytes]:
        """Take a snapshot of the state. See `Mvcc.snapshot`."""
        return self.state.snapshot(encrypt)

    def restore(self, chunks: Iterable[bytes], decrypt: Decrypt | None = None) -> None:
        """Replace the state with a snapshot.

        See `Mvcc.restore`. Watchers resume from their positions, if the snapshot's history reaches back that far.
        """
        self.state.restore(chunks, decrypt)
        self.index.reset()
        self.hub.reset()

    def get(self, key: str, revision: int = 0) -> KeyValue | None:
        """Read one key. See `Store.get`."""
        return self.state.get(key, revision)

    def range(self, prefix: str, *, revision: int = 0, limit: int = 0, after: str = "") -> Range:
        """Read the keys with a prefix. See `Store.range`."""
        return self.state.range(prefix, revision=revision, limit=limit, after=after)

    def watch(self, prefix: str, after: int) -> Watcher:
        """Watch the keys with a prefix. See `Store.watch`."""
        return self.hub.watch(prefix, after)
