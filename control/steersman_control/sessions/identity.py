"""Refuses agents that are too old for this release, or that belong to a different cluster with the same CA.

Such a cluster appears when a member starts with an empty data directory. That cluster has no pods, so an agent that
connected to it would stop every pod on its node.

A cluster is identified by the UID of the namespace kube-system, which cannot be deleted, and survives a restore and a
recovery. Raft's cluster ID cannot be used: a restore changes it, and a second cluster with the same members gets the
same ID.
"""

from __future__ import annotations

import logging
from typing import Final

from steersman._reconciliation.events import Recorder
from steersman.errors import ApiError
from steersman.types import Namespace, ObjectMeta
from steersman.types.core import ObjectReference
from steersman.v1 import node_pb2
from steersman.version import VERSION
from steersman_common.cluster import versions
from steersman_common.cluster.identity import foreign_cluster
from steersman_control.ca.identity import holder_of
from steersman_control.store.interface import Store

log = logging.getLogger(__name__)

NAMESPACE_KEY: Final = "/core/namespaces/kube-system"
AGENT_TOO_OLD: Final = "AgentTooOld"  # never Unauthorized, which makes an agent stop its pods


def outdated_agent(hello: node_pb2.Hello) -> ApiError | None:
    """Return the refusal of an agent that is older than the previous release. A simulated agent has no version."""
    build = versions.Build.parse(hello.agent_version)
    if not build.version or not versions.is_too_old(build):
        return None
    return ApiError(
        AGENT_TOO_OLD,
        f'node "{hello.node_name}" runs version {hello.agent_version}, which cannot run beside the control plane\'s '
        f"{VERSION}. Its containers keep running. First {versions.UPGRADE_THROUGH_PREVIOUS}",
        code=403,
    )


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
        """Raise ApiError if an agent is too old, or belongs to a different cluster."""
        error = outdated_agent(hello)
        uid = self.uid()
        name = holder_of(certificate).node if certificate else ""  # events are recorded only about the caller's node
        if name and uid and hello.cluster_uid not in ("", uid):
            error = foreign_cluster(name, hello.cluster_uid, uid)
        if error is None:
            return
        if name:
            node = ObjectReference(api_version="v1", kind="Node", name=name)
            self._events.record(node, "Warning", error.reason, error.message)
        if name not in self._logged:
            self._logged.add(name)
            log.warning("refusing a session: %s", error)
        raise error

    def _metadata(self) -> ObjectMeta:
        stored = self._store.peek(NAMESPACE_KEY)
        return Namespace.decode(stored.value).metadata if stored else ObjectMeta()
