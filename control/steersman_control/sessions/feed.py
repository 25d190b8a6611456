"""Decides which objects each node needs, and marks their changes in that node's feed (`nodefeed`).

All sessions share one set of caches. Objects that every node needs, such as Namespaces, Nodes and Services, are encoded
once (see `shared`). Any other change *marks* the object in the feeds of the affected nodes. A pod is marked for its
node, and a ConfigMap or Secret for the nodes whose pods refer to it.

Other kinds are routed as follows:
- A claim goes to the nodes whose pods use it, with its PersistentVolume and the Secrets for the volume's driver.
- A local PersistentVolume also goes to the node that hosts it, which removes the directory when the volume is deleted.
- A replicated PersistentVolume goes to the node with its failover copy too, but as a FailoverSource.
- A hand-made PersistentVolume with a host path goes to the nodes that may have its data, so that they never erase it.
- A VolumeAttachment or TrashedVolume goes to its node.
- A node gets all of its own labels with a pod that has bypassed the scheduler, to check the pod's selectors.
- A NetworkPolicy goes to the nodes of the pods that it selects, with data about its peers (see `networkpolicies`).

ConfigMaps and Secrets are not cached, because a cluster can have many that no pod uses. The feeds watch only their
names, and read the contents from this member's store when sending.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterable
from contextlib import suppress
from functools import partial
from operator import attrgetter
from typing import Any, Final

from steersman.cache import Cache, Index, Subscriber
from steersman.client import AsyncClient
from steersman.v1 import node_pb2
from steersman_common import corefile
from steersman_common.nodes.nodelabels import EXCLUDED
from steersman_common.wellknown import HOSTNAME
from steersman_control.sessions.documents import (
    ANY_HOST,
    ClaimDocument,
    ConfigMapDocument,
    FailoverSourceDocument,
    NamespaceDocument,
    NetworkPolicyDocument,
    NodeDocument,
    NodeLabelsDocument,
    PodDocument,
    RawObject,
    SecretDocument,
    TrashedVolumeDocument,
    VolumeAttachmentDocument,
    VolumeDocument,
)
from steersman_control.sessions.earliest_timer import EarliestTimer
from steersman_control.sessions.follower import Changed, Follower, Sleep, key_prefix
from steersman_control.sessions.networkpolicies import KINDS as OF_POLICIES
from steersman_control.sessions.networkpolicies import PolicyScope
from steersman_control.sessions.nodefeed import KINDS, RANK, Feed
from steersman_control.sessions.published import PodPeerDocument, ProxyHostDocument, ProxyPortsDocument, Published
from steersman_control.sessions.shared import Mark, SharedState
from steersman_control.sessions.workloads import workload_of
from steersman_control.store.barrier import Barrier
from steersman_control.store.encryption import DecryptionError
from steersman_control.store.interface import Store
from steersman_control.watchdog.cache import GuardedCache

log = logging.getLogger(__name__)

OF_ONE_NODE: Final = (VolumeAttachmentDocument.KIND, TrashedVolumeDocument.KIND)
PUBLISHED = (ProxyHostDocument.KIND, ProxyPortsDocument.KIND)
DERIVED: Final = (
    PodPeerDocument.KIND,
    NodeLabelsDocument.KIND,
    FailoverSourceDocument.KIND,
)  # made from the objects of other kinds
CUSTOM_DNS: Final = ("ConfigMap", corefile.KEY)  # every node needs it
# The kinds that are watched by name only, and are not cached.
NAMED: Final[dict[str, type[RawObject]]] = {"ConfigMap": ConfigMapDocument, "Secret": SecretDocument}
REFERENCES: Final[dict[str, Index[PodDocument]]] = {  # the objects that a pod refers to, by kind
    "ConfigMap": attrgetter("config_maps"),
    "Secret": attrgetter("secrets"),
    "PersistentVolumeClaim": attrgetter("claims"),
}
# A change to a shared object costs one message per node. With more than FEW_NODES nodes, each broadcast is therefore
# followed by a pause in which further changes accumulate. The pause is PAUSE_S per node, or 0.1 s for 100 nodes. Node
# changes use the longer NODES_PAUSE_S, because they are less urgent than endpoints.
FEW_NODES, PAUSE_S, NODES_PAUSE_S = 20, 0.001, 0.005
# The delay between waking groups of FEW_NODES sessions, so that heartbeats get answered.
WAKE_EVERY_S: Final = 0.004
# The kinds that `on_document_change` supports.
LISTENED: Final = ("Namespace", "Service", "NetworkPolicy", "Node", "Pod")
PROGRESS_DELAY_S: Final = 0.1  # a progress notification wakes every watcher, so sessions that begin together share one


class Feeds:
    """The shared caches, and one feed per session. It exists only while this member serves sessions.

    Attributes:
        for_proxies: the ConfigMaps and Secrets that the proxies need.
        for_mesh: the subset of `for_proxies` that the mesh needs.
        proxy_version: increases when either set or a published document changes.
    """

    def __init__(self, client: AsyncClient, store: Store, sleep: Sleep = asyncio.sleep) -> None:
        self._store = store
        self._barrier = Barrier(store)
        self._followers = [Follower(store, kind, self._config_changed, sleep) for kind in NAMED.values()]
        self.pods: Cache[PodDocument] = GuardedCache(
            client,
            PodDocument,
            indexes={
                "node": lambda pod: (pod.node_name,) if pod.node_name else (),
                **REFERENCES,
            },
            by_pages=True,
        )
        self.claims: Cache[ClaimDocument] = GuardedCache(client, ClaimDocument)
        self.volumes: Cache[VolumeDocument] = GuardedCache(
            client,
            VolumeDocument,
            indexes={
                "node": lambda volume: (volume.node_name,) if volume.node_name else (),
                "failover": lambda volume: (volume.failover_node,) if volume.failover_node else (),
                "Secret": lambda volume: volume.secrets,
                "hand-made": lambda volume: (volume.hand_made_on,) if volume.hand_made_on else (),
            },
        )
        self.attachments: Cache[VolumeAttachmentDocument] = GuardedCache(
            client, VolumeAttachmentDocument, indexes={"node": lambda attachment: (attachment.node_name,)}
        )
        self.nodes: Cache[NodeDocument] = GuardedCache(client, NodeDocument, by_pages=True)
        self._caches: dict[str, Cache[Any]] = {
            "Pod": self.pods,
            "Node": self.nodes,
            "PersistentVolumeClaim": self.claims,
            "PersistentVolume": self.volumes,
            "VolumeAttachment": self.attachments,
            "TrashedVolume": GuardedCache(
                client, TrashedVolumeDocument, indexes={"node": lambda trashed: (trashed.node_name,)}
            ),
        }
        for kind in KINDS:
            if kind.KIND not in self._caches and kind.KIND not in (*NAMED, *PUBLISHED, *DERIVED):
                self._caches[kind.KIND] = GuardedCache(client, kind, by_pages=True)
        self._watched_caches = tuple(self._caches.values())
        self.published = {kind: Published() for kind in PUBLISHED}
        self._caches.update(self.published)  # type: ignore[arg-type] # Published reads like a Cache
        self._listeners: list[Changed] = []
        self._document_listeners: dict[str, list[Subscriber[Any]]] = {kind: [] for kind in LISTENED}
        self.for_proxies: frozenset[Mark] = frozenset()
        self.for_mesh: frozenset[Mark] = frozenset()
        self.proxy_version = 0
        self._progress_timer = EarliestTimer(store.progress)
        self.nodes.subscribe(self._node_changed)
        self._feeds: dict[str, set[Feed]] = {}
        self.shared = SharedState(RANK)
        self._pending_broadcast: dict[Mark, None] = {}  # changes to shared objects that wait for the next broadcast
        self._broadcast_at = 0.0  # the time of the last broadcast, by the event loop's clock
        self._broadcast_timer = EarliestTimer(self._broadcast)
        for name, cache in self._caches.items():
            if name not in OF_POLICIES:
                cache.subscribe(self._subscriber(name))
        for name in LISTENED:
            self._caches[name].subscribe(partial(self._tell_listeners, name))
        for published in self.published.values():
            published.subscribe(self._proxies_changed)
        self._policies = PolicyScope(
            self.pods, self._caches[NetworkPolicyDocument.KIND], self._caches[NamespaceDocument.KIND], self._mark
        )

    async def run(self) -> None:
        """Keep the caches up to date until cancelled."""
        async with asyncio.TaskGroup() as group:
            for cache in self._watched_caches:
                group.create_task(cache.run())
            for follower in self._followers:
                group.create_task(follower.run())

    async def synced(self) -> None:
        """Wait until every cache has loaded its initial state."""
        await asyncio.gather(
            *(cache.synced() for cache in self._watched_caches),
            *(follower.following.wait() for follower in self._followers),
        )

    async def caught_up(self) -> None:
        """Wait until the caches show every write that was acknowledged before the call. Raises StoreError."""
        revision = await self._barrier.wait()
        for cache in self._watched_caches:
            if cache.revision < revision:
                # The cache of a quiet kind learns the revision only from a progress notification.
                self._progress_timer.at(asyncio.get_running_loop().time() + PROGRESS_DELAY_S)
                await cache.reached(revision)

    async def attachments_reached(self, revision: int) -> None:
        """Wait until every change to a VolumeAttachment up to a revision is marked in the feeds."""
        while self.attachments.revision < revision:
            # Ask repeatedly, because this member's store may not have the revision yet.
            self._progress_timer.at(asyncio.get_running_loop().time() + PROGRESS_DELAY_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(2 * PROGRESS_DELAY_S):
                    await self.attachments.reached(revision)

    @property
    def revision(self) -> int:
        """The newest revision that any cache has seen."""
        return max(cache.revision for cache in self._caches.values())

    def get(self, kind: str, key: str) -> RawObject | None:
        if kind in NAMED:
            try:
                stored = self._store.peek(key_prefix(NAMED[kind]) + key)
            except DecryptionError:
                return None  # treat an object that cannot be decrypted as missing
            return None if stored is None else NAMED[kind].decode(stored.value)
        if kind == PodPeerDocument.KIND:
            return self._policies.peer(key)
        if kind == NodeLabelsDocument.KIND:
            node = self.nodes.get("", key)
            return None if node is None else NodeLabelsDocument.of(node)
        if kind == FailoverSourceDocument.KIND:
            volume = self.volumes.get("", key)
            return None if volume is None else FailoverSourceDocument.of(volume, self.nodes.get("", volume.node_name))
        namespace, slash, name = key.rpartition("/")
        return self._caches[kind].get(namespace if slash else "", name)

    def workload_of(self, pod_json: bytes) -> node_pb2.Workload | None:
        return workload_of(self._store, pod_json)

    def is_newest(self, cached: PodDocument | NodeDocument) -> bool:
        """Return whether a cached object is the latest version in the store."""
        stored = self._store.peek(key_prefix(type(cached)) + cached.key)
        return stored is not None and stored.mod_revision == cached.metadata.revision

    def open(self, node: str) -> Feed:
        """Create the feed for a new session, with every object that the node needs marked."""
        feed = Feed(self, node)
        self._feeds.setdefault(node, set()).add(feed)
        for pod in self.pods.by_index("node", node):
            feed.mark(self._with_references(pod))
        feed.mark(("PersistentVolume", volume.name) for volume in self.volumes.by_index("node", node))
        feed.mark((FailoverSourceDocument.KIND, volume.name) for volume in self.volumes.by_index("failover", node))
        for host in self._hosts(node):
            feed.mark(("PersistentVolume", volume.name) for volume in self.volumes.by_index("hand-made", host))
        for kind in OF_ONE_NODE:
            feed.mark((kind, document.name) for document in self._caches[kind].by_index("node", node))
        feed.mark((*self.for_proxies, CUSTOM_DNS))
        feed.mark(self._policies.marks(node))
        return feed

    def _hosts(self, node: str) -> tuple[str, str]:
        """The values of `VolumeDocument.hand_made_on` that include a node."""
        document = self.nodes.get("", node)
        return ANY_HOST, document.metadata.labels.get(HOSTNAME, node) if document is not None else node

    def documents(self, kind: str) -> list[RawObject]:
        """Return all cached objects of a kind."""
        return self._caches[kind].list()

    def on_change(self, changed: Changed) -> None:
        """Call `changed(kind, key)` when a Service, Namespace, NetworkPolicy, ConfigMap or Secret changes.

        A key of None means that any object of the kind may have changed.
        """
        self._listeners.append(changed)

        def notify(old: RawObject | None, new: RawObject | None) -> None:
            obj = new or old
            assert obj is not None
            changed(obj.KIND, obj.key)

        for kind in ("Namespace", "Service", "NetworkPolicy"):
            self.on_document_change(kind, notify)

    def on_document_change(self, kind: str, changed: Subscriber[Any]) -> None:
        """Call `changed(old, new)` when an object of one of the `LISTENED` kinds changes."""
        self._document_listeners[kind].append(changed)

    def remove_listeners(self) -> None:
        """Undo `on_change` and `on_document_change`. The feeds can outlive a term of leadership."""
        self._listeners.clear()
        for listeners in self._document_listeners.values():
            listeners.clear()

    def _tell_listeners(self, kind: str, old: RawObject | None, new: RawObject | None) -> None:
        for changed in self._document_listeners[kind]:
            changed(old, new)

    def _proxies_changed(self, _old: RawObject | None, _new: RawObject | None) -> None:
        self.proxy_version += 1

    def need_for_proxies(self, edge: Iterable[Mark], mesh: Iterable[Mark]) -> None:
        """Set the ConfigMaps and Secrets that the nodes' proxies need, even if no pod references them.

        The `edge` objects belong to Ingresses and Gateways, and are not sent to nodes with the `EXCLUDED` label. The
        `mesh` objects are sent to all nodes.
        """
        before = self.for_proxies, self.for_mesh
        self.for_mesh = frozenset(mesh)
        self.for_proxies = self.for_mesh.union(edge)
        if marks := (before[0] ^ self.for_proxies) | (before[1] ^ self.for_mesh):
            self.proxy_version += 1
            self._mark_all(marks)

    def _node_changed(self, old: NodeDocument | None, new: NodeDocument | None) -> None:
        if _serves_ingresses(old) != _serves_ingresses(new):
            self._mark([(new or old).name], [*self.for_proxies])  # type: ignore[union-attr]
        for volume in self.volumes.by_index("node", (new or old).name):  # type: ignore[union-attr]
            self._mark_failover_source(volume)

    def _mark_failover_source(self, volume: VolumeDocument) -> None:
        if volume.failover_node:
            self._mark([volume.failover_node], [(FailoverSourceDocument.KIND, volume.name)])

    def _mark_all(self, marks: Iterable[Mark]) -> None:
        for feeds in self._feeds.values():
            for feed in feeds:
                feed.mark(marks)

    def close(self, feed: Feed) -> None:
        node_feeds = self._feeds.get(feed.node)
        if node_feeds is not None:
            node_feeds.discard(feed)
            if not node_feeds:
                del self._feeds[feed.node]

    def needed(self, kind: str, key: str, node: str) -> bool:
        """Return whether a node needs an object for its proxy, or through its pods, claims and volumes."""
        if (kind, key) in self.for_proxies and (
            (kind, key) in self.for_mesh or _serves_ingresses(self.nodes.get("", node))
        ):
            return True
        if (kind, key) == CUSTOM_DNS:
            return True
        if kind in OF_POLICIES:
            return self._policies.needed(kind, key, node)
        if kind == "PersistentVolume":
            volume = self.volumes.get("", key)
            if volume is None:
                return False
            is_stored_here = volume.node_name == node or volume.hand_made_on in self._hosts(node)
            return is_stored_here or self.needed("PersistentVolumeClaim", volume.claim, node)
        if kind == NodeLabelsDocument.KIND:
            return key == node
        if kind == FailoverSourceDocument.KIND:
            volume = self.volumes.get("", key)
            return volume is not None and volume.failover_node == node
        if kind in OF_ONE_NODE:
            document = self._caches[kind].get("", key)
            return document is not None and document.node_name == node
        if any(key in REFERENCES[kind](pod) for pod in self.pods.by_index("node", node)):
            return True
        return kind == "Secret" and any(
            self.needed("PersistentVolume", volume.name, node) for volume in self.volumes.by_index("Secret", key)
        )

    def _subscriber(self, kind: str) -> Any:
        """Return the callback that handles changes in the cache of this kind."""
        if kind == "Pod":
            return self._pod_changed
        if kind == "PersistentVolumeClaim":
            return self._claim_changed
        if kind == "PersistentVolume":
            return self._volume_changed
        if kind in OF_ONE_NODE:
            return self._mark_for_own_node

        def shared(old: RawObject | None, new: RawObject | None) -> None:
            if old is not None and new is not None and old.digest == new.digest:
                return
            self._pending_broadcast[kind, (new or old).key] = None  # type: ignore[union-attr]
            if len(self._feeds) <= FEW_NODES:
                self._broadcast()
            else:
                self._broadcast_soon(NODES_PAUSE_S if kind == "Node" else PAUSE_S)

        return shared

    def _broadcast_soon(self, pause_s: float) -> None:
        """Schedule a broadcast once the pause after the previous one has passed. `pause_s` is the pause per node."""
        self._broadcast_timer.at(
            max(self._broadcast_at + len(self._feeds) * pause_s, asyncio.get_running_loop().time())
        )

    def _broadcast(self) -> None:
        self._broadcast_timer.cancel()
        marks, self._pending_broadcast = self._pending_broadcast, {}
        previous_end = self.shared.end
        for mark in marks:
            try:
                self.shared.note(mark, self.get(*mark))
            except Exception:
                log.exception("cannot send %s %s to any node", *mark)
        if self.shared.end == previous_end:
            return
        feeds = [feed for node_feeds in self._feeds.values() for feed in node_feeds]
        if self.shared.remembers_many_deletions:
            self.shared.forget_deletions(min((feed.position for feed in feeds), default=self.shared.end))
        self._broadcast_at = asyncio.get_running_loop().time()
        self._wake(feeds)

    def _wake(self, feeds: list[Feed]) -> None:
        """Wake the feeds in groups of `FEW_NODES`, with a delay between the groups."""
        for feed in feeds[:FEW_NODES]:
            feed.pending.set()
        if len(feeds) > FEW_NODES:
            asyncio.get_running_loop().call_later(WAKE_EVERY_S, self._wake, feeds[FEW_NODES:])

    def _config_changed(self, kind: str, key: str | None) -> None:
        """Mark a changed ConfigMap or Secret. A key of None means that any object of the kind may have changed."""
        for changed in self._listeners:
            changed(kind, key)
        if key is None or (kind, key) == CUSTOM_DNS:
            self._mark_all((CUSTOM_DNS,))
        if key is None or (kind, key) in self.for_proxies:
            self._mark_all(self.for_proxies if key is None else ((kind, key),))
        if key is not None:
            nodes = {pod.node_name for pod in self.pods.by_index(kind, key)}
            if kind == "Secret":
                for volume in self.volumes.by_index("Secret", key):
                    nodes |= self._nodes_using(volume)
            self._mark(nodes, [(kind, key)])
            return
        for node, feeds in self._feeds.items():
            marks = [mark for pod in self.pods.by_index("node", node) for mark in self._with_references(pod)]
            for feed in feeds:
                feed.mark(marks)

    def _pod_changed(self, old: PodDocument | None, new: PodDocument | None) -> None:
        if old is not None and new is not None and old.digest == new.digest and old.node_name == new.node_name:
            return
        for pod in (old, new):
            if pod is not None and pod.node_name:
                for feed in self._feeds.get(pod.node_name, ()):
                    feed.mark(self._with_references(pod))

    def _claim_changed(self, old: ClaimDocument | None, new: ClaimDocument | None) -> None:
        versions = [claim for claim in (old, new) if claim is not None]
        marks = [("PersistentVolumeClaim", versions[0].key)]
        for claim in versions:
            marks += self._with_secrets(claim.volume_name)
        self._mark({pod.node_name for pod in self.pods.by_index("PersistentVolumeClaim", versions[0].key)}, marks)

    def _volume_changed(self, old: VolumeDocument | None, new: VolumeDocument | None) -> None:
        nodes: set[str] = set()
        for volume in (old, new):
            if volume is not None:
                nodes |= {volume.node_name, *self._nodes_using(volume)}
                self._mark_failover_source(volume)
                if volume.hand_made_on:
                    nodes.update(node for node in self._feeds if volume.hand_made_on in self._hosts(node))
        secrets = {key for volume in (old, new) if volume is not None for key in volume.secrets}
        marks = [("Secret", key) for key in secrets]
        self._mark(nodes, [*marks, ("PersistentVolume", (new or old).name)])  # type: ignore[union-attr]

    def _nodes_using(self, volume: VolumeDocument) -> set[str]:
        """Return the nodes whose pods use the volume's claim."""
        return {pod.node_name for pod in self.pods.by_index("PersistentVolumeClaim", volume.claim)}

    def _mark_for_own_node(self, *versions: VolumeAttachmentDocument | TrashedVolumeDocument | None) -> None:
        for document in filter(None, versions):
            self._mark({document.node_name}, [(document.KIND, document.name)])

    def _mark(self, nodes: Iterable[str], marks: list[Mark]) -> None:
        for node in nodes:
            for feed in self._feeds.get(node, ()):
                feed.mark(marks)

    def _with_references(self, pod: PodDocument) -> list[Mark]:
        marks = [("Pod", pod.key)]
        if pod.needs_node_labels:
            marks.append((NodeLabelsDocument.KIND, pod.node_name))
        for kind, keys in (("ConfigMap", pod.config_maps), ("Secret", pod.secrets)):
            marks += [(kind, key) for key in keys]
        for key in pod.claims:
            marks.append(("PersistentVolumeClaim", key))
            if (claim := self.claims.get(*key.split("/", 1))) is not None:
                marks += self._with_secrets(claim.volume_name)
        return marks

    def _with_secrets(self, volume: str) -> list[Mark]:
        """Return marks for a volume and the Secrets that its driver needs. An empty name gives no marks."""
        document = self.volumes.get("", volume) if volume else None
        secrets = [("Secret", key) for key in document.secrets] if document is not None else []
        return [*secrets, ("PersistentVolume", volume)] if volume else []


def _serves_ingresses(node: NodeDocument | None) -> bool:
    return node is not None and EXCLUDED not in node.metadata.labels
