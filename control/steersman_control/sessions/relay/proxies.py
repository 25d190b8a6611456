"""Copies the proxy configuration from the leader's feeds to a follower's, since it is not in the store."""

from __future__ import annotations

from collections.abc import Iterable

from steersman_control.sessions import relay_pb2
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.published import KINDS
from steersman_control.sessions.shared import Mark

_DOCUMENTS = {kind.KIND: kind for kind in KINDS.values()}


class ProxyChanges:
    """Tracks what one follower has been sent."""

    def __init__(self, feeds: Feeds) -> None:
        self._feeds = feeds
        self._version = 0  # until the leader has published something, the follower keeps what it has
        self._sent: dict[Mark, str] = {}  # a document's uid is a digest of its contents

    def take(self) -> relay_pb2.ProxyState | None:
        """The state to send, or None if it has not changed."""
        feeds = self._feeds
        if feeds.proxy_version == self._version:
            return None
        self._version = feeds.proxy_version
        state = relay_pb2.ProxyState(
            for_edge=_proxy_objects(feeds.for_proxies), for_mesh=_proxy_objects(feeds.for_mesh)
        )
        before, self._sent = self._sent, {}
        for kind, published in feeds.published.items():
            for key, document in published.documents.items():
                self._sent[kind, key] = document.uid
                is_new = before.get((kind, key)) != document.uid
                state.documents.add(kind=kind, key=key, json=document.raw if is_new else b"")
        return state


def _proxy_objects(marks: Iterable[Mark]) -> list[relay_pb2.ProxyObject]:
    return [relay_pb2.ProxyObject(kind=kind, key=key) for kind, key in marks]


def apply(state: relay_pb2.ProxyState, feeds: Feeds) -> None:
    """Update a follower's feeds with the leader's proxy configuration."""
    feeds.need_for_proxies(
        ((ref.kind, ref.key) for ref in state.for_edge), ((ref.kind, ref.key) for ref in state.for_mesh)
    )
    for document in state.documents:
        if document.json:
            feeds.published[document.kind].publish(document.key, _DOCUMENTS[document.kind].decode(document.json))
    current = {(document.kind, document.key) for document in state.documents}
    for kind, published in feeds.published.items():
        for key in [key for key in published.documents if (kind, key) not in current]:
            published.publish(key, None)
