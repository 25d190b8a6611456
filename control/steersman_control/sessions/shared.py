"""The state that all nodes share: kept in the order of its changes, and encoded once for all of them.

Each session has a position in that order, where 0 means that its node has nothing yet. It sends each object
that changed after its position once, in its latest state, so a slow node gets no backlog. Sessions at the same position
share the same encoded messages.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import Final

from steersman.v1 import node_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_control.sessions.documents import RawObject

Mark = tuple[str, str]  # kind, key
# A message of this size is compressed in a few milliseconds, and heartbeats can pass between messages.
PART_BYTES: Final = 1 << 18
COMPRESSION_LEVEL: Final = 1  # documents of one kind are so similar that higher zlib levels gain little
MAX_REMEMBERED_DELETIONS: Final = 1_000  # above this, deletions that every session has been sent are dropped


@dataclass(frozen=True, slots=True)
class _Entry:
    """The last change of an object.

    `event` is a serialized `Changes` message with only this change, so events can be concatenated.
    """

    number: int
    uid: str
    digest: int | None  # None if the object was deleted
    event: bytes


class Part:
    """A batch of changes that is sent as one message."""

    def __init__(self, changes: bytes) -> None:
        self._changes = changes

    @cached_property
    def packed(self) -> node_pb2.GatewayMessage:
        """The compressed message, which is about a tenth of the size."""
        return node_pb2.GatewayMessage(packed_changes=zlib.compress(self._changes, COMPRESSION_LEVEL))


class SharedState:
    """The objects that every node receives, in the order of their last change.

    Args:
        ranks: the order in which kinds are sent to a node.

    Attributes:
        end: the position of a session that was sent everything.
    """

    def __init__(self, ranks: Mapping[str, int]) -> None:
        self.end = 0
        self._ranks = ranks
        self._entries: dict[Mark, _Entry] = {}  # the latest change is the last
        self._deletions = 0
        self._parts: dict[int, Sequence[Part]] = {}  # by starting position

    def note(self, mark: Mark, current: RawObject | None) -> bool:
        """Record an object's current state, or its deletion if None. Return whether nodes need an update."""
        old = self._entries.get(mark)
        known = old is not None and old.digest is not None
        if current is None:
            if old is None or not known:
                return False
            uid, digest = old.uid, None
        else:
            uid, digest = current.uid, current.digest
            if old is not None and (old.uid, old.digest) == (uid, digest):
                return False
        if old is not None:
            del self._entries[mark]
            self._deletions -= not known
        self.end += 1
        self._entries[mark] = _Entry(self.end, uid, digest, _event(mark, uid, current, known=known))
        self._deletions += current is None
        self._parts.clear()
        return True

    def after(self, position: int) -> Sequence[Part]:
        """Return the messages with all changes after a position."""
        if position >= self.end:
            return ()
        if position not in self._parts:
            fresh = list(self._changed_after(position))
            fresh.sort(key=lambda change: self._ranks[change[0]])
            self._parts[position] = [*_parts(event for _, event in fresh)]
        return self._parts[position]

    def _changed_after(self, position: int) -> Iterator[tuple[str, bytes]]:
        """Kind and event of each object that changed, the latest change first."""
        for (kind, _), entry in reversed(self._entries.items()):
            if entry.number <= position:
                return
            if position or entry.digest is not None:  # a node at position 0 has nothing to delete
                yield kind, entry.event

    @property
    def remembers_many_deletions(self) -> bool:
        return self._deletions > MAX_REMEMBERED_DELETIONS

    def forget_deletions(self, position: int) -> None:
        """Forget the deletions up to a position that every session has reached."""
        sent = [mark for mark, entry in self._entries.items() if entry.digest is None and entry.number <= position]
        for mark in sent:
            del self._entries[mark]
        self._deletions -= len(sent)


def _event(mark: Mark, uid: str, current: RawObject | None, *, known: bool) -> bytes:
    kind, key = mark
    if current is None:
        event = deleted(kind, key, uid)
    else:
        event = watch_event(current, pb.WatchEvent.MODIFIED if known else pb.WatchEvent.ADDED)
    return node_pb2.Changes(events=[event]).SerializeToString()


def _parts(events: Iterator[bytes]) -> Iterator[Part]:
    gathered: list[bytes] = []
    size = 0
    for event in events:
        gathered.append(event)
        size += len(event)
        if size >= PART_BYTES:
            yield Part(b"".join(gathered))
            gathered, size = [], 0
    if gathered:
        yield Part(b"".join(gathered))


def watch_event(document: RawObject, event_type: pb.WatchEvent.Kind.ValueType) -> pb.WatchEvent:
    """Build the watch event with an object's current state."""
    return pb.WatchEvent(
        kind=event_type,
        object=pb.Object(
            api_version=document.API_VERSION,
            kind=document.KIND,
            namespace=document.namespace,
            name=document.name,
            uid=document.uid,
            revision=document.metadata.revision,
            json=document.for_nodes,
        ),
    )


def deleted(kind: str, key: str, uid: str) -> pb.WatchEvent:
    """Build the watch event for an object's deletion."""
    namespace, _, name = key.rpartition("/")
    return pb.WatchEvent(
        kind=pb.WatchEvent.DELETED, object=pb.Object(kind=kind, namespace=namespace, name=name, uid=uid)
    )
