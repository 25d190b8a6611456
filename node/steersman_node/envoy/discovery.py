"""The protocol by which Envoy gets its configuration: delta xDS, all types on one stream (ADS).

Envoy subscribes to resources (to all clusters and listeners) and reports the versions that it has. It is sent the
differences, and ACKs or NACKs them. The order ensures that no route points at a missing cluster: first new clusters,
then their endpoints, then listeners and routes, and last the removal of unused clusters.

Envoy rejects a whole response for one bad resource. A rejected response is bisected until the bad resource is isolated.
That resource keeps its old version and is not offered again until it changes. Secrets are never reported as removed: a
connection waits for an on-demand secret, such as a pod's identity, and Envoy drops unused secrets by itself.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from steersman_node.envoy.api import discovery_pb2 as pb
from steersman_node.envoy.resources import CLUSTERS, ENDPOINTS, LISTENERS, PREFIX, ROUTES, SECRETS, Resource, Snapshot

log = logging.getLogger(__name__)

ALL: Final = "*"
ABSENT: Final = ""  # the version of a resource that was reported to Envoy as missing
UNKNOWN: Final = "?"  # the version of a resource whose response was rejected: it is sent again
DEPENDENCY_TYPES: Final = (CLUSTERS, ENDPOINTS, SECRETS)  # what listeners and routes depend on
DEPENDENT_TYPES: Final = (LISTENERS, ROUTES)
TABLES_MAX: Final = 64 << 10  # caps the bytes of routes per response, because Envoy applies only complete responses

Change = tuple[str, Resource | None]  # a resource's name and its new value, or None for a removal
# Called with the type, the versions by name, and the reason for a NACK ("" for an ACK).
Answered = Callable[[str, Mapping[str, str], str], None]


@dataclass(slots=True)
class _Subscription:
    """Envoy's subscription to one resource type: the names, the versions it has, and the unanswered response."""

    wildcard: bool = False
    names: set[str] = field(default_factory=set)
    versions: dict[str, str] = field(default_factory=dict)
    sent: dict[str, str] = field(default_factory=dict)
    removed: list[str] = field(default_factory=list)  # the names that the unacknowledged response removes
    nonce: str = ""
    suspects: list[set[str]] = field(default_factory=list)  # halves of rejected responses, each to be sent by itself
    rejected: dict[str, str] = field(default_factory=dict)  # the reasons, by name


class DeltaStream:
    """The state of one xDS stream, without I/O. `receive` takes requests, and `next_response` returns responses."""

    def __init__(self, snapshot: Snapshot, answered: Answered = lambda _kind, _sent, _reason: None) -> None:
        self.snapshot = snapshot
        self._answered = answered
        self._subscriptions: dict[str, _Subscription] = {}
        self._count = 0

    def receive(self, request: pb.DeltaDiscoveryRequest) -> None:
        """Process Envoy's subscriptions, the versions it holds, and its ACK or NACK of the last response."""
        known = self._subscriptions.get(request.type_url)
        subscription = known or self._subscriptions.setdefault(request.type_url, _Subscription())
        subscribed = set(request.resource_names_subscribe)
        if known is None:
            subscription.wildcard = not subscribed or ALL in subscribed
            subscription.versions.update(request.initial_resource_versions)
            self._answered(request.type_url, dict(request.initial_resource_versions), "")
        subscription.names |= subscribed - {ALL}
        for name in subscribed - set(request.initial_resource_versions):
            subscription.versions.pop(name, None)  # a repeated subscription means that Envoy has dropped it
        for name in request.resource_names_unsubscribe:
            subscription.names.discard(name)
            subscription.versions.pop(name, None)
        if request.response_nonce and request.response_nonce == subscription.nonce:
            sent, subscription.nonce, subscription.sent = subscription.sent, "", {}
            reason = (request.error_detail.message or "no reason given") if request.HasField("error_detail") else ""
            if reason and sent:
                subscription.versions.update(dict.fromkeys(subscription.removed, UNKNOWN))
            if reason and len(sent) > 1:
                # Bisect the rejected response: each half is sent again separately.
                names, half = list(sent), len(sent) // 2
                subscription.versions.update({name: UNKNOWN for name in names if name in subscription.versions})
                subscription.suspects += [set(names[half:]), set(names[:half])]
                return
            for name in sent:
                if reason:
                    subscription.rejected[name] = reason
                else:
                    subscription.rejected.pop(name, None)
            self._answered(request.type_url, sent, reason)

    def rejections(self) -> dict[str, str]:
        """Return why Envoy rejected resources of the snapshot, by name."""
        return {
            name: reason
            for kind, subscription in self._subscriptions.items()
            for name, reason in subscription.rejected.items()
            if name in self.snapshot.get(kind, {})
        }

    def report_again(self) -> None:
        """Repeat Envoy's latest answer about each resource."""
        for kind, subscription in self._subscriptions.items():
            answered = {
                name: version for name, version in subscription.versions.items() if name not in subscription.sent
            }
            accepted = {name: version for name, version in answered.items() if name not in subscription.rejected}
            self._answered(kind, accepted, "")
            for name in answered.keys() - accepted.keys():
                self._answered(kind, {name: answered[name]}, subscription.rejected[name])

    @property
    def is_settled(self) -> bool:
        """Whether Envoy has accepted or rejected the whole snapshot. A rejected route table is about to be sent again."""
        routes = self._subscriptions.get(ROUTES)
        if routes is not None and routes.rejected.keys() & self.snapshot.get(ROUTES, {}).keys():
            return False
        return LISTENERS in self._subscriptions and not self.waits

    def offer_again(self, kind: str, names: Iterable[str]) -> None:
        """Offer refused resources again: they may be accepted now, such as a port that was in use."""
        subscription = self._subscriptions.get(kind)
        if subscription is None:
            return
        for name in names:
            subscription.versions.pop(name, None)

    def next_response(self, *, patient: bool = True) -> pb.DeltaDiscoveryResponse | None:
        """Return the next response, or None if there is nothing to send or Envoy must answer first.

        If `patient` is set, listeners and routes are held back until Envoy has their dependencies.
        """
        for kind in DEPENDENCY_TYPES:
            if response := self._response_for(kind, removing=False):
                return response
        if patient and not self._has_all_clusters():
            return None
        for kind in DEPENDENT_TYPES:
            if response := self._response_for(kind, removing=True):
                return response
        if any(self._is_pending(kind) for kind in DEPENDENT_TYPES):
            return None
        return self._response_for(CLUSTERS, removing=True) or self._response_for(ENDPOINTS, removing=True)

    @property
    def waits(self) -> bool:
        """Whether any resources are waiting to be sent."""
        return any(self._is_pending(kind) for kind in self._subscriptions)

    def _has_all_clusters(self) -> bool:
        """Whether Envoy has all clusters with their endpoints."""
        endpoints = self._subscriptions.get(ENDPOINTS)
        if any(self._is_pending(kind, removing=False) for kind in DEPENDENCY_TYPES):
            return False
        missing = self.snapshot.get(ENDPOINTS, {}).keys() - (endpoints.versions if endpoints is not None else ())
        if missing and CLUSTERS in self._subscriptions and (rejected := self._subscriptions[CLUSTERS].rejected):
            # Envoy never asks for the endpoints of a cluster that it rejected.
            missing &= {cluster.endpoints for name, cluster in self.snapshot[CLUSTERS].items() if name not in rejected}
        return not missing

    def _is_pending(self, kind: str, *, removing: bool = True) -> bool:
        subscription = self._subscriptions.get(kind)
        return subscription is not None and (
            bool(subscription.nonce) or any(True for _ in self._changes(kind, subscription, removing=removing))
        )

    def _changes(self, kind: str, subscription: _Subscription, *, removing: bool) -> Iterator[Change]:
        removing = removing and kind != SECRETS
        resources = self.snapshot.get(kind, {})
        for name in resources if subscription.wildcard else subscription.names:
            resource = resources.get(name)
            if resource is not None and subscription.versions.get(name) != resource.version:
                yield name, resource
            elif resource is None and removing and subscription.versions.get(name) != ABSENT:
                yield name, None
        if removing and subscription.wildcard:
            for name in subscription.versions.keys() - resources.keys():
                yield name, None

    def _response_for(self, kind: str, *, removing: bool) -> pb.DeltaDiscoveryResponse | None:
        subscription = self._subscriptions.get(kind)
        if subscription is None or subscription.nonce:
            return None
        changes = list(self._changes(kind, subscription, removing=removing))
        if not changes:
            return None
        changes = _next_suspects(changes, subscription.suspects) or changes
        if kind == ROUTES:
            changes = _next_tables(changes, subscription.versions)
        self._count += 1
        subscription.nonce = str(self._count)
        subscription.removed = [name for name, resource in changes if resource is None]
        response = pb.DeltaDiscoveryResponse(type_url=kind, nonce=subscription.nonce)
        for name, resource in changes:
            subscription.versions.pop(name, None)  # the most recently sent comes last
            if resource is not None:
                response.resources.add(name=name, version=resource.version, resource=resource.body)
                subscription.versions[name] = subscription.sent[name] = resource.version
                if resource.endpoints and (endpoints := self._subscriptions.get(ENDPOINTS)) is not None:
                    # A new or changed cluster waits for its endpoints. Resend them, because Envoy does not request a
                    # name that it already has.
                    endpoints.versions.pop(resource.endpoints, None)
            else:
                response.removed_resources.append(name)
                if not subscription.wildcard:
                    subscription.versions[name] = ABSENT
        log.debug(
            "%s: %d resources sent, %d removed",
            kind.removeprefix(PREFIX),
            len(response.resources),
            len(response.removed_resources),
        )
        return response


def _next_suspects(changes: list[Change], suspects: list[set[str]]) -> list[Change]:
    """Take the next half of a rejected response that still has something to send."""
    while suspects:
        names = suspects.pop()
        if chosen := [change for change in changes if change[0] in names]:
            return chosen
    return []


def _next_tables(changes: list[Change], versions: Iterable[str]) -> list[Change]:
    """Select the route tables for one response, least recently sent first."""
    send_order = {name: number for number, name in enumerate(versions)}
    chosen: list[Change] = []
    size = 0
    for name, table in sorted(changes, key=lambda change: (send_order.get(change[0], -1), change[0])):
        chosen.append((name, table))
        size += len(table.body.value) if table is not None else 0
        if size > TABLES_MAX:
            break
    return chosen
