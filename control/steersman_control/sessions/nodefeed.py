"""Builds the messages that bring one node up to date.

When a session is ready to send, its feed compares the current state of each marked object with the state that it last
sent. A slow node therefore receives only the latest state, never a backlog, and a needless mark sends nothing.

An agent processes a whole message before it acts. Across messages, a pod's dependencies arrive before the pod: first
the shared objects, then the node's own objects kind by kind, and pods last.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Iterable
from typing import Protocol

from steersman.v1 import node_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_control.sessions.documents import (
    ClaimDocument,
    ConfigMapDocument,
    CSIDriverDocument,
    EndpointSliceDocument,
    FailoverSourceDocument,
    NamespaceDocument,
    NetworkPolicyDocument,
    NodeDocument,
    NodeLabelsDocument,
    PodDocument,
    RawObject,
    RuntimeClassDocument,
    SecretDocument,
    ServiceDocument,
    TrashedVolumeDocument,
    VolumeAttachmentDocument,
    VolumeDocument,
)
from steersman_control.sessions.published import PodPeerDocument, ProxyHostDocument, ProxyPortsDocument
from steersman_control.sessions.shared import Mark, Part, SharedState, deleted, watch_event

log = logging.getLogger(__name__)

# Document bytes per message; large enough to be efficient, small enough not to delay heartbeats.
MESSAGE_BYTES = 1 << 20
KINDS: tuple[type[RawObject], ...] = (  # in the order in which they are sent
    NamespaceDocument,
    NodeDocument,
    NodeLabelsDocument,
    RuntimeClassDocument,
    CSIDriverDocument,
    ServiceDocument,
    EndpointSliceDocument,
    ConfigMapDocument,
    SecretDocument,
    VolumeAttachmentDocument,
    ProxyHostDocument,
    ProxyPortsDocument,  # refers to the hosts, so it must come after them
    NetworkPolicyDocument,
    PodPeerDocument,
    FailoverSourceDocument,  # before the volume, so that a node stops receiving a copy before it promotes it
    VolumeDocument,
    TrashedVolumeDocument,
    ClaimDocument,
    PodDocument,
)
RANK = {kind.KIND: rank for rank, kind in enumerate(KINDS)}


class Source(Protocol):
    """What a feed reads from the caches that all sessions share (`feed.Feeds`)."""

    shared: SharedState

    @property
    def revision(self) -> int: ...

    def get(self, kind: str, key: str) -> RawObject | None: ...

    def needed(self, kind: str, key: str, node: str) -> bool: ...

    def workload_of(self, pod_json: bytes) -> node_pb2.Workload | None: ...


class Feed:
    """Tracks the objects that one session has sent, and the marked objects that it must check again.

    Attributes:
        position: The session's position in the sequence of shared changes.
    """

    def __init__(self, feeds: Source, node: str) -> None:
        self.node = node
        self.position = 0
        self.pending = asyncio.Event()
        self._feeds = feeds
        self._parts: deque[Part] = deque()  # shared state that is waiting to be sent
        self._marks: dict[Mark, None] = {}
        # The UID and digest of each object as it was last sent.
        self._sent: dict[Mark, tuple[str, int]] = {}
        self._synced = False

    def mark(self, marks: Iterable[Mark]) -> None:
        """Note that these objects may have changed for this node."""
        previous_count = len(self._marks)
        self._marks.update(dict.fromkeys(marks))
        if len(self._marks) != previous_count:
            self.pending.set()

    def take(self) -> node_pb2.GatewayMessage | None:
        """Return the next message, or None if the node is up to date and has been told that it is synced."""
        self.pending.clear()
        if not self._parts:
            self._parts.extend(self._feeds.shared.after(self.position))
            self.position = self._feeds.shared.end
        if self._parts:
            part = self._parts.popleft()
            if self._parts or self._marks or not self._synced:
                self.pending.set()
            return part.packed
        if not self._marks and self._synced:
            return None
        changes = self._own_changes()
        return node_pb2.GatewayMessage(changes=changes) if changes.events or changes.synced else None

    def _own_changes(self) -> node_pb2.Changes:
        """Build the next message from this node's marked objects, stopping at `MESSAGE_BYTES`."""
        changes = node_pb2.Changes(revision=self._feeds.revision)
        size = 0
        for mark in sorted(self._marks, key=lambda mark: RANK[mark[0]]):
            if size >= MESSAGE_BYTES:
                break
            del self._marks[mark]
            try:
                sent_uid, _ = self._sent.get(mark, ("", 0))
                event = self._event(mark)
            except Exception:
                log.exception("cannot send to node %s: %s %s", self.node, *mark)
                continue
            if event is not None:
                changes.events.append(event)
                size += len(event.object.json) + 64
                is_new_pod = mark[0] == "Pod" and event.object.uid != sent_uid
                if is_new_pod and (workload := self._feeds.workload_of(event.object.json)):
                    changes.workloads[mark[1]].CopyFrom(workload)
        if self._marks:
            self.pending.set()
        elif not self._synced:
            self._synced = changes.synced = True
        return changes

    def _event(self, mark: Mark) -> pb.WatchEvent | None:
        """Return the event that updates the node's copy of an object, or None if the copy is current."""
        kind, key = mark
        last_sent = self._sent.get(mark)
        current = self._feeds.get(kind, key)
        if current is not None and not self._concerns(kind, key, current):
            current = None
        if current is None:
            if last_sent is None:
                return None
            del self._sent[mark]
            return deleted(kind, key, last_sent[0])
        state = (current.uid, current.digest)
        if last_sent == state:
            return None
        self._sent[mark] = state
        return watch_event(current, pb.WatchEvent.ADDED if last_sent is None else pb.WatchEvent.MODIFIED)

    def _concerns(self, kind: str, key: str, current: RawObject) -> bool:
        if isinstance(current, PodDocument):
            return current.node_name == self.node
        return self._feeds.needed(kind, key, self.node)
