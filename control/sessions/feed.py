"""The objects that each node needs: caches shared by all sessions, and for each node the changes not yet sent to it.

One set of caches serves all sessions. What concerns every node (Namespaces, Nodes, Services, …) is encoded once for all
of them (`shared`). Any other change marks, in the feeds of the nodes that it concerns, the object that changed: a pod
in its node's, a ConfigMap or Secret in those of the nodes with pods that name it. When a session can send, its feed
turns the marks into events by comparing the caches *then* with what was sent; so a slow node gets the newest state once
instead of every step, and a needless mark costs nothing.

A volume claim goes to the nodes with pods that name it, and its PersistentVolume with it, and the Secrets that the
volume's driver needs there. A VolumeAttachment goes to its node. A volume that is a directory which its node made is
also sent to that node: it deletes the directory when the volume goes. NetworkPolicies go to the nodes of the pods that
they select, and with them what those policies must know of other pods (`networkpolicies`).

ConfigMaps and Secrets are not cached: there may be very many, of which few are named by pods. Their changes are
followed in the member's own store, for their names only, and what is sent is read there then.

Within one message an agent takes in everything before it acts. Between messages, what pods need travels before the
pods: what all nodes share first, then the node's own kind by kind, pods last.
"""

from __future__ import annotations

import asyncio
import logging
from collections import deque
from collections.abc import Iterable
from operator import attrgetter
from typing import Any, Final

from control.sessions.documents import (
    ClaimDocument,
    ConfigMapDocument,
    CSIDriverDocument,
    Document,
    EndpointSliceDocument,
    NamespaceDocument,
    NetworkPolicyDocument,
    NodeDocument,
    PodDocument,
    RuntimeClassDocument,
    SecretDocument,
    ServiceDocument,
    VolumeAttachmentDocument,
    VolumeDocument,
)
from control.sessions.earliest_timer import EarliestTimer
from control.sessions.follower import Changed, Follower, Sleep, key_prefix
from control.sessions.networkpolicies import KINDS as OF_POLICIES
from control.sessions.networkpolicies import PolicyScope
from control.sessions.published import PodPeerDocument, ProxyHostDocument, ProxyPortsDocument, Published
from control.sessions.shared import Mark, Part, SharedState, deleted, watch_event
from control.store.encryption import DecryptionError
from control.store.interface import Store
from steersman.cache import Cache, Index
from steersman.client import AsyncClient
from steersman.v1 import node_pb2
from steersman.v1 import objects_pb2 as pb

log = logging.getLogger(__name__)

MESSAGE_BYTES = 1 << 20  # of documents in one message: large enough to be cheap, small enough to let heartbeats through
KINDS: tuple[type[Document], ...] = (  # in the order in which they are sent
    NamespaceDocument,
    NodeDocument,
    RuntimeClassDocument,
    CSIDriverDocument,
    ServiceDocument,
    EndpointSliceDocument,
    ConfigMapDocument,
    SecretDocument,
    VolumeAttachmentDocument,
    ProxyHostDocument,
    ProxyPortsDocument,  # names the hosts, which must be there then
    NetworkPolicyDocument,
    PodPeerDocument,
    VolumeDocument,
    ClaimDocument,
    PodDocument,
)
RANK = {kind.KIND: rank for rank, kind in enumerate(KINDS)}
PUBLISHED = (ProxyHostDocument.KIND, ProxyPortsDocument.KIND)
NAMED: Final[dict[str, type[Document]]] = {"ConfigMap": ConfigMapDocument, "Secret": SecretDocument}
REFERENCES: Final[dict[str, Index[PodDocument]]] = {  # what a pod names, by kind
    "ConfigMap": attrgetter("config_maps"),
    "Secret": attrgetter("secrets"),
    "PersistentVolumeClaim": attrgetter("claims"),
}
# What all nodes share costs one message to each. So in a large cluster there is a pause after each broadcast, in which
# the next changes gather: a tenth of a second with 100 nodes. Nodes that join can wait for longer, because the
# endpoints of their pods do not.
FEW_NODES, PAUSE_S, NODES_PAUSE_S = 20, 0.001, 0.005
WAKE_EVERY_S: Final = 0.004  # between every `FEW_NODES` sessions: heartbeats are answered in between


class Feeds:
    """The caches, and the feeds of the nodes that have a session. Lives as long as this member leads."""

    def __init__(self, client: AsyncClient, store: Store, sleep: Sleep = asyncio.sleep) -> None:
        self._store = store
        self._followers = [Follower(store, kind, self._named_changed, sleep) for kind in NAMED.values()]
        self.pods: Cache[PodDocument] = Cache(
            client,
            PodDocument,
            indexes={
                "node": lambda pod: (pod.node_name,) if pod.node_name else (),
                **REFERENCES,
            },
            by_pages=True,
        )
        self.claims: Cache[ClaimDocument] = Cache(client, ClaimDocument)
        self.volumes: Cache[VolumeDocument] = Cache(
            client,
            VolumeDocument,
            indexes={
                "node": lambda volume: (volume.node_name,) if volume.node_name else (),
                "Secret": lambda volume: volume.secrets,
            },
        )
        self.attachments: Cache[VolumeAttachmentDocument] = Cache(
            client, VolumeAttachmentDocument, indexes={"node": lambda attachment: (attachment.node_name,)}
        )
        self.nodes: Cache[NodeDocument] = Cache(client, NodeDocument, by_pages=True)
        self._caches: dict[str, Cache[Any]] = {
            "Pod": self.pods,
            "Node": self.nodes,
            "PersistentVolumeClaim": self.claims,
            "PersistentVolume": self.volumes,
            "VolumeAttachment": self.attachments,
        }
        for kind in KINDS:
            if kind.KIND not in self._caches and kind.KIND not in (*NAMED, *PUBLISHED, PodPeerDocument.KIND):
                self._caches[kind.KIND] = Cache(client, kind, by_pages=True)
        self._followed = tuple(self._caches.values())
        self.published = {kind: Published() for kind in PUBLISHED}
        self._caches.update(self.published)  # type: ignore[arg-type] # it reads alike
        self._listeners: list[Changed] = []
        self._for_all: frozenset[Mark] = frozenset()  # ConfigMaps and Secrets that every node's proxy needs
        self._feeds: dict[str, set[Feed]] = {}
        self.shared = SharedState(RANK)
        self._gathered: dict[Mark, None] = {}  # changes that all nodes are sent together
        self._broadcast_at = 0.0  # by the event loop's clock
        self._broadcast_timer = EarliestTimer(self._broadcast)
        for name, cache in self._caches.items():
            if name not in OF_POLICIES:
                cache.subscribe(self._subscriber(name))
        self._policies = PolicyScope(
            self.pods, self._caches[NetworkPolicyDocument.KIND], self._caches[NamespaceDocument.KIND], self._mark
        )

    async def run(self) -> None:
        """Follow until cancelled."""
        async with asyncio.TaskGroup() as group:
            for cache in self._followed:
                group.create_task(cache.run())
            for follower in self._followers:
                group.create_task(follower.run())

    async def synced(self) -> None:
        """Wait until every cache shows a complete state."""
        await asyncio.gather(
            *(cache.synced() for cache in self._followed),
            *(follower.following.wait() for follower in self._followers),
        )

    @property
    def revision(self) -> int:
        """The newest revision that any cache has seen."""
        return max(cache.revision for cache in self._caches.values())

    def get(self, kind: str, key: str) -> Document | None:
        if kind in NAMED:
            try:
                stored = self._store.peek(key_prefix(NAMED[kind]) + key)
            except DecryptionError:
                return None  # what no key decrypts is as good as absent
            return None if stored is None else NAMED[kind].decode(stored.value)
        if kind == PodPeerDocument.KIND:
            return self._policies.peer(key)
        namespace, slash, name = key.rpartition("/")
        return self._caches[kind].get(namespace if slash else "", name)

    def is_newest(self, pod: PodDocument) -> bool:
        """Whether the store has no newer state of a pod than the cache has."""
        stored = self._store.peek(key_prefix(PodDocument) + pod.key)
        return stored is not None and stored.mod_revision == pod.metadata.revision

    def open(self, node: str, *, takes_packed: bool = False) -> Feed:
        """A feed for a new session of a node, which has been sent nothing yet."""
        feed = Feed(self, node, takes_packed=takes_packed)
        self._feeds.setdefault(node, set()).add(feed)
        for pod in self.pods.by_index("node", node):
            feed.mark(self._with_references(pod))
        feed.mark(("PersistentVolume", volume.name) for volume in self.volumes.by_index("node", node))
        feed.mark(("VolumeAttachment", attachment.name) for attachment in self.attachments.by_index("node", node))
        feed.mark(self._for_all)
        feed.mark(self._policies.marks(node))
        return feed

    def documents(self, kind: str) -> list[Document]:
        """All of a kind that is cached."""
        return self._caches[kind].list()

    def on_change(self, changed: Changed) -> None:
        """Call `changed(kind, key)` when a Service, Namespace, ConfigMap or Secret changes; None: perhaps any of the kind."""
        self._listeners.append(changed)

        def notify(old: Document | None, new: Document | None) -> None:
            obj = new or old
            assert obj is not None
            changed(obj.KIND, obj.key)

        for kind in ("Namespace", "Service"):
            self._caches[kind].subscribe(notify)

    def need_everywhere(self, named: Iterable[Mark]) -> None:
        """These ConfigMaps and Secrets, and no others, are needed by all nodes, whatever their pods name."""
        before, self._for_all = self._for_all, frozenset(named)
        if marks := before ^ self._for_all:
            self._mark_all(marks)

    def _mark_all(self, marks: Iterable[Mark]) -> None:
        for feeds in self._feeds.values():
            for feed in feeds:
                feed.mark(marks)

    def close(self, feed: Feed) -> None:
        held = self._feeds.get(feed.node)
        if held is not None:
            held.discard(feed)
            if not held:
                del self._feeds[feed.node]

    def needed(self, kind: str, key: str, node: str) -> bool:
        """Whether a pod of the node names this ConfigMap, Secret or claim, or the claim of this volume, or such a
        volume this Secret, or all nodes need it.
        """
        if (kind, key) in self._for_all:
            return True
        if kind in OF_POLICIES:
            return self._policies.needed(kind, key, node)
        if kind == "PersistentVolume":
            volume = self.volumes.get("", key)
            return volume is not None and (
                volume.node_name == node or self.needed("PersistentVolumeClaim", volume.claim, node)
            )
        if kind == "VolumeAttachment":
            attachment = self.attachments.get("", key)
            return attachment is not None and attachment.node_name == node
        if any(key in REFERENCES[kind](pod) for pod in self.pods.by_index("node", node)):
            return True
        return kind == "Secret" and any(
            self.needed("PersistentVolume", volume.name, node) for volume in self.volumes.by_index("Secret", key)
        )

    def _subscriber(self, kind: str) -> Any:
        if kind == "Pod":
            return self._pod_changed
        if kind == "PersistentVolumeClaim":
            return self._claim_changed
        if kind == "PersistentVolume":
            return self._volume_changed
        if kind == "VolumeAttachment":
            return self._attachment_changed

        def shared(old: Document | None, new: Document | None) -> None:
            if old is not None and new is not None and old.essence == new.essence:
                return
            self._gathered[kind, (new or old).key] = None  # type: ignore[union-attr]
            if len(self._feeds) <= FEW_NODES:
                self._broadcast()
            else:
                self._broadcast_soon(NODES_PAUSE_S if kind == "Node" else PAUSE_S)

        return shared

    def _broadcast_soon(self, pause_s: float) -> None:
        """Broadcast the gathered changes after a pause since the last broadcast, which grows with the number of nodes;
        at once after a quiet time.
        """
        self._broadcast_timer.at(
            max(self._broadcast_at + len(self._feeds) * pause_s, asyncio.get_running_loop().time())
        )

    def _broadcast(self) -> None:
        self._broadcast_timer.cancel()
        marks, self._gathered = self._gathered, {}
        before = self.shared.end
        for mark in marks:
            try:
                self.shared.note(mark, self.get(*mark))
            except Exception:
                log.exception("cannot send %s %s to any node", *mark)
        if self.shared.end == before:
            return
        feeds = [feed for held in self._feeds.values() for feed in held]
        if self.shared.remembers_many_deletions:
            self.shared.forget_deletions(min((feed.place for feed in feeds), default=self.shared.end))
        self._broadcast_at = asyncio.get_running_loop().time()
        self._wake(feeds)

    def _wake(self, feeds: list[Feed]) -> None:
        for feed in feeds[:FEW_NODES]:
            feed.pending.set()
        if len(feeds) > FEW_NODES:
            asyncio.get_running_loop().call_later(WAKE_EVERY_S, self._wake, feeds[FEW_NODES:])

    def _named_changed(self, kind: str, key: str | None) -> None:
        """A ConfigMap or Secret changed; None: perhaps any of them."""
        for changed in self._listeners:
            changed(kind, key)
        if key is None or (kind, key) in self._for_all:
            self._mark_all(self._for_all if key is None else ((kind, key),))
        if key is not None:
            nodes = {pod.node_name for pod in self.pods.by_index(kind, key)}
            if kind == "Secret":
                for volume in self.volumes.by_index("Secret", key):
                    nodes |= self._users(volume)
            self._mark(nodes, [(kind, key)])
            return
        for node, feeds in self._feeds.items():
            marks = [mark for pod in self.pods.by_index("node", node) for mark in self._with_references(pod)]
            for feed in feeds:
                feed.mark(marks)

    def _pod_changed(self, old: PodDocument | None, new: PodDocument | None) -> None:
        if old is not None and new is not None and old.essence == new.essence and old.node_name == new.node_name:
            return
        for pod in (old, new):
            if pod is not None and pod.node_name:
                for feed in self._feeds.get(pod.node_name, ()):
                    feed.mark(self._with_references(pod))

    def _claim_changed(self, old: ClaimDocument | None, new: ClaimDocument | None) -> None:
        present = [claim for claim in (old, new) if claim is not None]
        marks = [("PersistentVolumeClaim", present[0].key)]
        for claim in present:
            marks += self._with_secrets(claim.volume_name)
        self._mark({pod.node_name for pod in self.pods.by_index("PersistentVolumeClaim", present[0].key)}, marks)

    def _volume_changed(self, old: VolumeDocument | None, new: VolumeDocument | None) -> None:
        nodes: set[str] = set()
        for volume in (old, new):
            if volume is not None:
                nodes |= {volume.node_name, *self._users(volume)}
        secrets = {key for volume in (old, new) if volume is not None for key in volume.secrets}
        marks = [("Secret", key) for key in secrets]
        self._mark(nodes, [*marks, ("PersistentVolume", (new or old).name)])  # type: ignore[union-attr]

    def _users(self, volume: VolumeDocument) -> set[str]:
        """The nodes with pods that name a volume's claim."""
        return {pod.node_name for pod in self.pods.by_index("PersistentVolumeClaim", volume.claim)}

    def _attachment_changed(self, old: VolumeAttachmentDocument | None, new: VolumeAttachmentDocument | None) -> None:
        present = new or old
        assert present is not None
        self._mark({present.node_name}, [("VolumeAttachment", present.name)])

    def _mark(self, nodes: Iterable[str], marks: list[Mark]) -> None:
        for node in nodes:
            for feed in self._feeds.get(node, ()):
                feed.mark(marks)

    def _with_references(self, pod: PodDocument) -> list[Mark]:
        marks = [("Pod", pod.key)]
        for kind, keys in (("ConfigMap", pod.config_maps), ("Secret", pod.secrets)):
            marks += [(kind, key) for key in keys]
        for key in pod.claims:
            marks.append(("PersistentVolumeClaim", key))
            if (claim := self.claims.get(*key.split("/", 1))) is not None:
                marks += self._with_secrets(claim.volume_name)
        return marks

    def _with_secrets(self, volume: str) -> list[Mark]:
        """A volume, if there is a name, and the Secrets that it needs on its nodes."""
        found = self.volumes.get("", volume) if volume else None
        secrets = [("Secret", key) for key in found.secrets] if found is not None else []
        return [*secrets, ("PersistentVolume", volume)] if volume else []


class Feed:
    """One session's view: what was sent, and what must be looked at again.

    Attributes:
        place: its position in the changes that all nodes share.
    """

    def __init__(self, feeds: Feeds, node: str, *, takes_packed: bool) -> None:
        self.node = node
        self.place = 0
        self.pending = asyncio.Event()
        self._feeds = feeds
        self._takes_packed = takes_packed
        self._parts: deque[Part] = deque()  # of the state that all nodes share
        self._marks: dict[Mark, None] = {}
        self._sent: dict[Mark, tuple[str, int]] = {}  # uid and essence
        self._synced = False

    def mark(self, marks: Iterable[Mark]) -> None:
        """These objects may have changed for this node."""
        before = len(self._marks)
        self._marks.update(dict.fromkeys(marks))
        if len(self._marks) != before:
            self.pending.set()

    def take(self) -> node_pb2.GatewayMessage | None:
        """The next message, or None when the node knows everything (and has been notified of that)."""
        self.pending.clear()
        if not self._parts:
            self._parts.extend(self._feeds.shared.after(self.place))
            self.place = self._feeds.shared.end
        if self._parts:
            part = self._parts.popleft()
            if self._parts or self._marks or not self._synced:
                self.pending.set()
            return part.packed if self._takes_packed else part.plain
        if not self._marks and self._synced:
            return None
        changes = self._own_changes()
        return node_pb2.GatewayMessage(changes=changes) if changes.events or changes.synced else None

    def _own_changes(self) -> node_pb2.Changes:
        changes = node_pb2.Changes(revision=self._feeds.revision)
        size = 0
        for mark in sorted(self._marks, key=lambda mark: RANK[mark[0]]):
            if size >= MESSAGE_BYTES:
                break
            del self._marks[mark]
            try:
                event = self._event(mark)
            except Exception:
                log.exception("cannot send to node %s: %s %s", self.node, *mark)
                continue
            if event is not None:
                changes.events.append(event)
                size += len(event.object.json) + 64
        if self._marks:
            self.pending.set()
        elif not self._synced:
            self._synced = changes.synced = True
        return changes

    def _event(self, mark: Mark) -> pb.WatchEvent | None:
        kind, key = mark
        held = self._sent.get(mark)
        current = self._feeds.get(kind, key)
        if current is not None and not self._concerns(kind, key, current):
            current = None
        if current is None:
            if held is None:
                return None
            del self._sent[mark]
            return deleted(kind, key, held[0])
        state = (current.uid, current.essence)
        if held == state:
            return None
        self._sent[mark] = state
        return watch_event(current, pb.WatchEvent.ADDED if held is None else pb.WatchEvent.MODIFIED)

    def _concerns(self, kind: str, key: str, current: Document) -> bool:
        if isinstance(current, PodDocument):
            return current.node_name == self.node
        return self._feeds.needed(kind, key, self.node)
