"""Refuses agents that belong to a different cluster with the same CA.

Such a cluster appears when a member starts with an empty data directory. That cluster has no pods, so an agent that
connected to it would stop every pod on its node.

A cluster is identified by the UID of the namespace kube-system, which cannot be deleted, and survives a restore and a
recovery. Raft's cluster ID cannot be used: a restore changes it, and a second cluster with the same members gets the
same ID.
"""

from __future__ import annotations

import logging
from typing import Final

from control.ca.certificates import BACKDATED
from control.ca.identity import Caller, holder_of
from control.ca.node_keys import NodeKeys
from control.sessions.documents import NodeDocument
from control.sessions.follower import key_prefix
from control.store.interface import Store
from steersman._reconciliation.events import Recorder
from steersman.clock import parse_time
from steersman.types import Namespace, ObjectMeta
from steersman.types.core import ObjectReference
from steersman.v1 import node_pb2
from steersman_common.cluster.identity import foreign_cluster

log = logging.getLogger(__name__)

NAMESPACE_KEY: Final = "/core/namespaces/kube-system"


class ClusterIdentity:
    """The cluster's identity, according to the member's own copy of the store."""

    def __init__(self, store: Store, events: Recorder) -> None:
        self._store = store
        self._events = events
        self._logged: set[str] = set()  # nodes whose refusal was logged; a refused agent retries every second

    def uid(self) -> str:
        """Return the cluster's UID. It is empty until the first leader has set the cluster up."""
        return self._metadata().uid

    def check(self, hello: node_pb2.Hello, certificate: bytes) -> None:
        """Raise ApiError if an agent belongs to a different cluster."""
        uid = self.uid()
        if not uid or not certificate or hello.cluster_uid == uid:
            return
        holder = holder_of(certificate)
        if holder.node and (hello.cluster_uid or self._predates_cluster(holder)):
            error = foreign_cluster(holder.node, hello.cluster_uid, uid)
            node = ObjectReference(api_version="v1", kind="Node", name=holder.node)
            self._events.record(node, "Warning", error.reason, error.message)
            if holder.node not in self._logged:
                self._logged.add(holder.node)
                log.warning("refusing a session: %s", error)
            raise error

    def _predates_cluster(self, holder: Caller) -> bool:
        """Return whether a node is unknown and its certificate is older than the cluster.

        This check is for old agents, which do not name their cluster.
        """
        assert holder.certificate is not None
        if NodeKeys(self._store).peek(holder.node) or self._store.peek(key_prefix(NodeDocument) + holder.node):
            return False
        return holder.certificate.not_before + BACKDATED < parse_time(self._metadata().creation_timestamp)

    def _metadata(self) -> ObjectMeta:
        stored = self._store.peek(NAMESPACE_KEY)
        return Namespace.decode(stored.value).metadata if stored else ObjectMeta()
