"""Secondary indexes, which find objects by label, owner, node and more without a full scan.

Mechanism. A resource is indexed from its first lookup on. Until then, its writes cost the index neither time nor
memory. Afterwards, a write only adds its key to a set of *stale* keys. The next lookup decodes the indexed fields of
the stale documents (about 3 µs each), so ten writes between two lookups cost one decode. `refresh` does that work in
slices while idle, and `catch_up` does it ahead of a lookup.

Invariant: `lookup` answers as of the state that `read` reads. Keys whose value is not a JSON document with metadata are
in no index. The index only needs `read`, `keys`, `mark` and `reset`: a mirror of an external store, fed by a watch, can
drive it as well as the embedded state machine does.

Indexes (name: value):
    label   "app=web": one per label; and "app": has the label at all
    owner   uid of an owner reference
    uid     metadata.uid
    name    metadata.name
    node    spec.nodeName (pods)
    phase   status.phase (pods, namespaces)
    ip      status.podIP (pods)
    involved  involvedObject.uid (events)
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from itertools import islice
from typing import Literal, get_args

import msgspec

from steersman_control.store.interface import KeyValue
from steersman_control.store.keys import SortedKeys

IndexName = Literal["label", "owner", "uid", "name", "node", "phase", "ip", "involved"]
Term = tuple[str, str]  # index name, value


class _Part(msgspec.Struct, gc=False, rename="camel"):
    """A JSON object of which only some members are read."""


class _Owner(_Part):
    uid: str = ""


class _Metadata(_Part):
    name: str = ""
    uid: str = ""
    labels: dict[str, str] | None = None
    owner_references: list[_Owner] | None = None


class _Spec(_Part):
    node_name: str | None = None


class _Status(_Part):
    phase: str | None = None
    pod_ip: str | None = msgspec.field(default=None, name="podIP")


class _Object(_Part):
    metadata: _Metadata


class _Pod(_Object):
    spec: _Spec | None = None
    status: _Status | None = None


class _Namespace(_Object):
    status: _Status | None = None


class _Event(_Object):
    involved_object: _Owner | None = None


_default_decoder = msgspec.json.Decoder(_Object)
_decoders: dict[str, msgspec.json.Decoder[_Object]] = {
    "/core/pods/": msgspec.json.Decoder(_Pod),
    "/core/namespaces/": msgspec.json.Decoder(_Namespace),
    "/core/events/": msgspec.json.Decoder(_Event),
    "/events.k8s.io/events/": msgspec.json.Decoder(_Event),
}


class _ResourceIndex:
    """The index of one resource."""

    __slots__ = ("keys", "stale", "terms")

    def __init__(self) -> None:
        self.stale: set[str] = set()
        self.terms: dict[str, tuple[Term, ...]] = {}  # by key, to find the old terms when an object changes
        self.keys: dict[Term, str | SortedKeys] = {}  # most terms (uids, addresses) have one key: no set for those


class Index:
    """All indexes of a store. `read` gives a key's newest state, `keys` the live keys under a prefix."""

    def __init__(self, read: Callable[[str], KeyValue | None], keys: Callable[[str], Iterable[str]]) -> None:
        self._read = read
        self._keys = keys
        # The indexes of the resources that are looked up. Pods are always looked up, by node.
        self._resources = {"/core/pods/": _ResourceIndex()}

    def mark(self, key: str) -> None:
        """Note that `key` was written or removed."""
        resource_index = self._resources.get(resource_of(key))
        if resource_index is not None:
            resource_index.stale.add(key)

    def reset(self) -> None:
        """Mark all keys as stale, because the state was replaced."""
        for resource in self._resources:
            self._resources[resource] = self._stale_index(resource)

    def _stale_index(self, resource: str) -> _ResourceIndex:
        resource_index = _ResourceIndex()
        resource_index.stale.update(self._keys(resource))
        return resource_index

    def lookup(self, prefix: str, index: IndexName, value: str, *, after: str = "", limit: int = 0) -> list[str]:
        """The keys of a resource ("/core/pods/"), or of one of its namespaces, that have `value` in `index`, in key order.

        The cost is proportional to the keys returned: those after `after`, at most `limit` (0: all).

        Raises:
            ValueError: there is no such index.
        """
        if index not in get_args(IndexName):
            raise ValueError(f"unknown index {index!r}: choose one of {', '.join(get_args(IndexName))}")
        resource = resource_of(prefix)
        resource_index = self._index_for(resource)
        self._reindex(resource, resource_index, len(resource_index.stale))
        matches = resource_index.keys.get((index, value))
        if matches is None:
            return []
        if isinstance(matches, str):
            return [matches] if matches.startswith(prefix) and matches > after else []
        return list(islice(matches.under(prefix, after), limit or None))

    def catch_up(self, resource: str, limit: int) -> int:
        """Bring up to `limit` stale keys of a resource into its indexes; return how many stay stale."""
        resource_index = self._index_for(resource)
        self._reindex(resource, resource_index, limit)
        return len(resource_index.stale)

    def _index_for(self, resource: str) -> _ResourceIndex:
        if resource not in self._resources:
            self._resources[resource] = self._stale_index(resource)
        return self._resources[resource]

    def refresh(self, limit: int) -> int:
        """Reindex up to `limit` stale keys of all indexed resources. Return the number that remain stale."""
        left = 0
        for resource, resource_index in self._resources.items():
            limit -= self._reindex(resource, resource_index, max(limit, 0))
            left += len(resource_index.stale)
        return left

    def _reindex(self, resource: str, resource_index: _ResourceIndex, limit: int) -> int:
        done = 0
        decoder = _decoders.get(resource, _default_decoder)
        while done < limit and resource_index.stale:
            key = resource_index.stale.pop()
            kv = self._read(key)
            _replace(resource_index, key, () if kv is None else _terms(decoder, kv.value))
            done += 1
        return done


def resource_of(key: str) -> str:
    """The prefix of a key's resource: "/core/pods/" of "/core/pods/default/web"."""
    second = key.find("/", key.find("/", 1) + 1)
    return key[: second + 1] if second > 0 else key


def _terms(decoder: msgspec.json.Decoder[_Object], value: bytes) -> tuple[Term, ...]:
    """Return the (index name, value) pairs under which a stored document is indexed."""
    try:
        document = decoder.decode(value)
    except msgspec.MsgspecError:
        return ()  # not an API object, but for example an allocation or a token
    metadata = document.metadata
    terms: list[Term] = []
    if metadata.name:
        terms.append(("name", metadata.name))
    if metadata.uid:
        terms.append(("uid", metadata.uid))
    for name, text in (metadata.labels or {}).items():
        terms += (("label", name), ("label", f"{name}={text}"))
    terms += (("owner", owner.uid) for owner in metadata.owner_references or ())
    if isinstance(document, _Pod):
        if document.spec and document.spec.node_name:
            terms.append(("node", document.spec.node_name))
        if document.status and document.status.pod_ip:
            terms.append(("ip", document.status.pod_ip))
    if isinstance(document, _Pod | _Namespace) and document.status and document.status.phase:
        terms.append(("phase", document.status.phase))
    if isinstance(document, _Event) and document.involved_object and document.involved_object.uid:
        terms.append(("involved", document.involved_object.uid))
    return tuple(terms)


def _replace(resource_index: _ResourceIndex, key: str, terms: tuple[Term, ...]) -> None:
    """Index `key` under `terms`, and remove it from its other terms."""
    before = resource_index.terms.get(key, ())
    if before == terms:
        return
    keys = resource_index.keys
    for term in set(before).difference(terms):
        matches = keys[term]
        if isinstance(matches, str):
            del keys[term]
        else:
            matches.discard(key)
            if len(matches) == 1:
                keys[term] = next(matches.under(""))
    for term in set(terms).difference(before):
        others = keys.get(term)
        if others is None:
            keys[term] = key
        elif isinstance(others, str):
            keys[term] = SortedKeys((others, key))
        else:
            others.add(key)
    if terms:
        resource_index.terms[key] = terms
    else:
        resource_index.terms.pop(key, None)
