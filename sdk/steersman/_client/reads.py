"""Calls that read and watch objects."""

from __future__ import annotations

import builtins
from collections.abc import (
    AsyncGenerator,
    AsyncIterator,
    Iterable,
    Iterator,
    Mapping,
    Sequence,
)
from functools import partial
from typing import Any, Final, cast

import msgspec

from steersman._client.base import ClientBase, K, Kind, Labels, type_of
from steersman._client.iteration import Batched
from steersman._client.results import ObjectList, WatchEvent
from steersman._client.watches import resumed_watch, with_simulated_timeout
from steersman.document import Document
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.types.meta import KubeObject
from steersman.v1 import objects_pb2 as pb

_EVENT_TYPES: Final = {number: name for name, number in pb.WatchEvent.Kind.items()}


class Reads(ClientBase):
    async def get(
        self,
        kind: type[K] | str,
        name: str,
        namespace: str | None = None,
        *,
        subresource: str = "",
        revision: int = 0,
        at: str = "",
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> K:
        """Read one object.

        `revision` or `at` reads an earlier state. `at` is a duration ago ("10m"), an RFC 3339 time or a revision. A
        compacted state raises ApiError `Expired`. With `subresource="scale"`, the result is the object's Scale.
        """
        request = pb.GetRequest(
            type=type_of(kind),
            namespace=self._namespace(kind, namespace),
            name=name,
            subresource=subresource,
            revision=revision,
            at=at,
        )
        return self._decode(kind, (await self._objects("Get", request, timeout)).object.json)

    async def list(
        self,
        kind: type[K] | str,
        namespace: str | None = "",
        *,
        labels: Labels = "",
        fields: str = "",
        limit: int = 0,
        continue_token: str = "",
        revision: int = 0,
        at: str = "",
        stale_ok: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> ObjectList[K]:
        """List the objects of one kind in a namespace, or in all namespaces (""). None means the client's namespace.

        `labels` is a selector or a dictionary. `revision` or `at` reads an earlier state, as in `get`.
        """
        request = pb.ListRequest(
            type=type_of(kind),
            namespace=self._namespace(kind, namespace),
            label_selector=self._selector(labels, namespace),
            field_selector=fields,
            limit=limit,
            continue_token=continue_token,
            revision=revision,
            at=at,
            stale_ok=stale_ok,
        )
        response = await self._objects("List", request, timeout)
        return ObjectList(self._decode_all(kind, response.items), response.revision, response.continue_token)

    def watch(
        self,
        kind: type[K] | str,
        namespace: str = "",
        *,
        labels: Labels = "",
        fields: str = "",
        revision: int = 0,
        timeout: float | None = None,
    ) -> AsyncIterator[WatchEvent[K]]:
        """Iterate over the changes to objects of one kind in a namespace, or in all namespaces ("").

        The watch starts with an ADDED event for each existing object. A broken stream is resumed, on another member if
        necessary. If the missed changes have been compacted, the watch lists again and reports the differences. It
        keeps a copy of each object for that purpose.

        With `revision`, the watch reports every later change and keeps no copies. It raises ApiError `Expired` if
        changes have been compacted, or a custom kind's definition has changed.

        Raises:
            TimeoutError: the watch has run for `timeout` seconds.
        """
        batches = (
            self._events(kind, events)
            async for events in self._resumed_watch(kind, namespace, labels, fields, revision, timeout)
        )
        return Batched(batches, timeout, f"watching {getattr(kind, 'PLURAL', kind)}")

    def _resumed_watch(
        self, kind: Kind, namespace: str, labels: Labels, fields: str, revision: int, timeout: float | None = None
    ) -> AsyncGenerator[builtins.list[pb.WatchEvent], None]:
        batches = resumed_watch(
            lambda after: self.watch_batches(kind, namespace, labels=labels, fields=fields, revision=after),
            revision,
            self._entropy,
            resume=not self._is_simulated,  # in a simulation, `Expired` means that nothing will change any more
        )
        return with_simulated_timeout(batches, timeout) if self._is_simulated else batches

    def _selector(self, labels: Labels, namespace: str | None) -> str:
        # A selector that is passed as the namespace would silently match nothing.
        if self.lossless and namespace and "=" in namespace:
            raise ValueError(f"{namespace!r} is not a namespace: to select by labels, pass labels={namespace!r}")
        if not isinstance(labels, Mapping):
            return labels
        from steersman import selectors  # noqa: PLC0415 - commands pass a string, and start sooner without it

        return str(selectors.from_labels(labels))

    def _events(self, kind: Kind, events: Iterable[pb.WatchEvent]) -> Iterator[WatchEvent[Any]]:
        is_model = isinstance(kind, type) and not issubclass(kind, KubeObject)
        decode = cast(Any, kind).decode if is_model else partial(self._decode, kind)
        for event in events:
            obj = event.object
            yield WatchEvent(_EVENT_TYPES[event.kind], decode(obj.json), obj.revision, obj.cause)

    def watch_batches(
        self,
        kind: Kind,
        namespace: str = "",
        *,
        labels: Labels = "",
        fields: str = "",
        revision: int = 0,
    ) -> AsyncIterator[pb.WatchResponse]:
        """Open a raw watch stream. Each response holds whole revisions, and a broken stream is not resumed."""
        request = pb.WatchRequest(
            type=type_of(kind),
            namespace=namespace,
            label_selector=self._selector(labels, namespace),
            field_selector=fields,
            revision=revision,
            bookmarks=True,
        )
        return self.transport.stream("Objects", "Watch", request)

    async def kinds(self, *, timeout: float = DEFAULT_TIMEOUT_S) -> Sequence[pb.KindInfo]:
        """List the kinds that the cluster serves."""
        return (await self._objects("Kinds", pb.KindsRequest(), timeout)).kinds

    async def moment(self, at: str = "", *, timeout: float = DEFAULT_TIMEOUT_S) -> pb.MomentResponse:
        """Return the revision at a point in time (`at`, see `get`; empty means now), and the oldest readable
        revision.
        """
        return await self._objects("Moment", pb.MomentRequest(at=at), timeout)

    async def schema(self, kind: Kind, *, timeout: float = DEFAULT_TIMEOUT_S) -> pb.SchemaResponse:
        """Return a kind's OpenAPI schema, and the schemas that it refers to."""
        return await self._objects("Schema", pb.SchemaRequest(type=type_of(kind)), timeout)

    async def table(self, request: pb.ListRequest, *, timeout: float = DEFAULT_TIMEOUT_S) -> Document:
        """List objects as a meta.k8s.io/v1 Table, with the columns that `steer get` prints."""
        request.as_table = True
        return msgspec.json.decode((await self._objects("List", request, timeout)).table)
