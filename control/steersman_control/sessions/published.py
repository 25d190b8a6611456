"""Derived documents that are sent to nodes but never stored, such as the proxy routes made from Ingresses."""

from __future__ import annotations

import hashlib
from collections.abc import Callable, Mapping
from typing import Any

import msgspec

from steersman.types import KubeObject, ObjectMeta
from steersman.types.networking import PodPeer
from steersman.types.proxy import ProxyHost, ProxyPorts
from steersman_control.sessions.documents import RawObject, of_kind

Changed = Callable[[Any, Any], None]  # the old and the new document; None: there is none


@of_kind(ProxyHost)
class ProxyHostDocument(RawObject, frozen=True):
    """A ProxyHost."""


@of_kind(ProxyPorts)
class ProxyPortsDocument(RawObject, frozen=True):
    """A ProxyPorts."""


@of_kind(PodPeer)
class PodPeerDocument(RawObject, frozen=True):
    """A PodPeer."""


KINDS: Mapping[type[KubeObject], type[RawObject]] = {
    ProxyHost: ProxyHostDocument,
    ProxyPorts: ProxyPortsDocument,
    PodPeer: PodPeerDocument,
}


def document(obj: KubeObject) -> RawObject:
    """Convert an object to a document.

    The UID is a hash of the content, so a node recognizes an unchanged document from any leader.
    """
    digest = hashlib.blake2b(obj.encode(), digest_size=16).hexdigest()
    labels = obj.metadata.labels
    metadata = ObjectMeta(name=obj.name, namespace=obj.namespace, labels=labels, uid=digest, resource_version="1")
    return KINDS[type(obj)].decode(msgspec.structs.replace(obj, metadata=metadata).encode())


class Published:
    """The documents of one kind; feeds read them as they read a cache."""

    def __init__(self) -> None:
        self.revision = 0
        self.documents: dict[str, RawObject] = {}
        self._subscribers: list[Changed] = []

    def get(self, namespace: str, name: str) -> RawObject | None:
        return self.documents.get(f"{namespace}/{name}" if namespace else name)

    def subscribe(self, changed: Changed) -> None:
        self._subscribers.append(changed)

    def publish(self, key: str, new: RawObject | None) -> None:
        """Replace the document with this key, or remove it if `new` is None."""
        old = self.documents.pop(key, None)
        if new is not None:
            self.documents[key] = new
        if old is not None or new is not None:
            for changed in self._subscribers:
                changed(old, new)
