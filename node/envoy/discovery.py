"""The protocol by which Envoy gets its configuration: delta xDS, all types on one stream (ADS).

Envoy names the resources that it wants (of clusters and listeners: all) and what it holds of them; it is sent what
differs, and acknowledges or refuses it. The order makes sure that no request meets a route to something that is not
there yet: new clusters first, then their endpoints, then listeners and routes when Envoy has both; clusters that nobody
needs any more go last.

Envoy rejects a whole response for one bad resource. The resources of such a response are sent again in halves, until the
bad one is alone. That one stays as it was, and is not offered again until it changes. Secrets are never reported as removed: a
connection waits for a secret that it is the first to need, such as a pod's identity, and Envoy drops those that it no
longer needs.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Final

from node.envoy.api import discovery_pb2 as pb
from node.envoy.resources import CLUSTERS, ENDPOINTS, LISTENERS, PREFIX, ROUTES, SECRETS, Resource, Snapshot

log = logging.getLogger(__name__)

ALL: Final = "*"
ABSENT: Final = ""  # the version of a resource that was reported to Envoy as missing
UNKNOWN: Final = "?"  # the version of a resource whose response was rejected: it is sent again
DEPENDENCY_TYPES: Final = (CLUSTERS, ENDPOINTS, SECRETS)  # what listeners and routes depend on
DEPENDENT_TYPES: Final = (LISTENERS, ROUTES)
TABLES_MAX: Final = 64 << 10  # bytes of routes after which a response ends: Envoy reads all of it before it uses any

Change = tuple[str, Resource | None]  # a name, and its new value
# Type, versions by name, why Envoy refuses them; "": it took them.
Answered = Callable[[str, Mapping[str, str], str], None]


@dataclass(slots=True)
class _Subscription:
    """What Envoy wants of a type, what it holds of it, and what it was sent and did not answer yet."""

    everything: bool = False
    names: set[str] = field(default_factory=set)
    held: dict[str, str] = field(default_factory=dict)
    sent: dict[str, str] = field(default_factory=dict)
    removed: list[str] = field(default_factory=list)  # by the response that is not answered yet
    nonce: str = ""
    suspects: list[set[str]] = field(default_factory=list)  # halves of rejected responses, each to be sent by itself
    rejected: set[str] = field(default_factory=set)


class DeltaStream:
    """One stream. `receive` takes a request, `next_response` returns a response; both touch only its state."""

    def __init__(self, snapshot: Snapshot, answered: Answered = lambda _kind, _sent, _reason: None) -> None:
        self.snapshot = snapshot
        self._answered = answered
        self._subscriptions: dict[str, _Subscription] = {}
        self._count = 0

    def receive(self, request: pb.DeltaDiscoveryRequest) -> None:
        """Process Envoy's subscriptions, the versions it holds, and its ACK or NACK of the last response."""
        known = self._subscriptions.get(request.type_url)
        one = known or self._subscriptions.setdefault(request.type_url, _Subscription())
        subscribed = set(request.resource_names_subscribe)
        if known is None:
            one.everything = not subscribed or ALL in subscribed
            one.held.update(request.initial_resource_versions)
            self._answered(request.type_url, dict(request.initial_resource_versions), "")
        one.names |= subscribed - {ALL}
        for name in subscribed - set(request.initial_resource_versions):
            one.held.pop(name, None)  # a repeated subscription means that Envoy has dropped it
        for name in request.resource_names_unsubscribe:
            one.names.discard(name)
            one.held.pop(name, None)
        if request.response_nonce and request.response_nonce == one.nonce:
            sent, one.nonce, one.sent = one.sent, "", {}
            reason = (request.error_detail.message or "no reason given") if request.HasField("error_detail") else ""
            if reason and sent:
                one.held.update(dict.fromkeys(one.removed, UNKNOWN))
            if reason and len(sent) > 1:
                names, half = list(sent), len(sent) // 2
                one.held.update({name: UNKNOWN for name in names if name in one.held})
                one.suspects += [set(names[half:]), set(names[:half])]
                return
            one.rejected = one.rejected | sent.keys() if reason else one.rejected - sent.keys()
            self._answered(request.type_url, sent, reason)

    def offer_again(self, kind: str, names: Iterable[str]) -> None:
        """Offer refused resources again: they may be accepted now, such as a port that was in use."""
        one = self._subscriptions.get(kind)
        for name in names if one is not None else ():
            one.held.pop(name, None)  # type: ignore[union-attr]

    def next_response(self, *, patient: bool = True) -> pb.DeltaDiscoveryResponse | None:
        """The next response; None: there is nothing to send, or Envoy must answer first.

        `patient`: listeners and routes wait until Envoy has what they depend on.
        """
        for kind in DEPENDENCY_TYPES:
            if response := self._news(kind, removing=False):
                return response
        if patient and not self._has_all_clusters():
            return None
        for kind in DEPENDENT_TYPES:
            if response := self._news(kind, removing=True):
                return response
        if any(self._open(kind) for kind in DEPENDENT_TYPES):
            return None
        return self._news(CLUSTERS, removing=True) or self._news(ENDPOINTS, removing=True)

    @property
    def waits(self) -> bool:
        """Whether something is left to send."""
        return any(self._open(kind) for kind in self._subscriptions)

    def _has_all_clusters(self) -> bool:
        """Whether Envoy has all clusters with their endpoints."""
        endpoints = self._subscriptions.get(ENDPOINTS)
        if any(self._open(kind, removing=False) for kind in DEPENDENCY_TYPES):
            return False
        missing = self.snapshot.get(ENDPOINTS, {}).keys() - (endpoints.held if endpoints is not None else ())
        if missing and CLUSTERS in self._subscriptions and (rejected := self._subscriptions[CLUSTERS].rejected):
            # Envoy never asks for the endpoints of a cluster that it rejected.
            missing &= {cluster.endpoints for name, cluster in self.snapshot[CLUSTERS].items() if name not in rejected}
        return not missing

    def _open(self, kind: str, *, removing: bool = True) -> bool:
        one = self._subscriptions.get(kind)
        return one is not None and (bool(one.nonce) or any(True for _ in self._changes(kind, one, removing=removing)))

    def _changes(self, kind: str, one: _Subscription, *, removing: bool) -> Iterator[Change]:
        removing = removing and kind != SECRETS
        there = self.snapshot.get(kind, {})
        for name in there if one.everything else one.names:
            resource = there.get(name)
            if resource is not None and one.held.get(name) != resource.version:
                yield name, resource
            elif resource is None and removing and one.held.get(name) != ABSENT:
                yield name, None
        if removing and one.everything:
            for name in one.held.keys() - there.keys():
                yield name, None

    def _news(self, kind: str, *, removing: bool) -> pb.DeltaDiscoveryResponse | None:
        one = self._subscriptions.get(kind)
        if one is None or one.nonce:
            return None
        changes = list(self._changes(kind, one, removing=removing))
        if not changes:
            return None
        changes = _next_suspects(changes, one.suspects) or changes
        if kind == ROUTES:
            changes = _next_tables(changes, one.held)
        self._count += 1
        one.nonce = str(self._count)
        one.removed = [name for name, resource in changes if resource is None]
        response = pb.DeltaDiscoveryResponse(type_url=kind, nonce=one.nonce)
        for name, resource in changes:
            one.held.pop(name, None)  # the most recently sent comes last
            if resource is not None:
                response.resources.add(name=name, version=resource.version, resource=resource.body)
                one.held[name] = one.sent[name] = resource.version
                if resource.endpoints and (endpoints := self._subscriptions.get(ENDPOINTS)) is not None:
                    # A new or changed cluster waits for its endpoints, but does not ask for a name that Envoy has.
                    endpoints.held.pop(resource.endpoints, None)
            else:
                response.removed_resources.append(name)
                if not one.everything:
                    one.held[name] = ABSENT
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


def _next_tables(changes: list[Change], held: Iterable[str]) -> list[Change]:
    """As many as make one response; those first that were sent longest ago."""
    turn = {name: number for number, name in enumerate(held)}
    chosen: list[Change] = []
    size = 0
    for name, table in sorted(changes, key=lambda change: (turn.get(change[0], -1), change[0])):
        chosen.append((name, table))
        size += len(table.body.value) if table is not None else 0
        if size > TABLES_MAX:
            break
    return chosen
