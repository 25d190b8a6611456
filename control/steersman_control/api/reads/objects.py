"""Get and list, which return the stored bytes without re-encoding them.

Reads are linearizable on every member: they wait for a barrier (see `barrier`; concurrent reads share one), unless the
request names a revision or accepts staleness. All pages of a list use the first page's revision. If that revision is
compacted, the next page fails with Expired, and the client must list again.
"""

from __future__ import annotations

import asyncio
import builtins
from collections.abc import AsyncIterator, Sequence
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import msgspec

from steersman.errors import ApiError, bad_request, expired, not_found
from steersman.v1 import objects_pb2 as pb
from steersman_control import registry
from steersman_control.api import conversion
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import from_store, oldest_revision_time
from steersman_control.api.messages import array_of, object_of_kv
from steersman_control.api.openapi_definitions import component_schemas, definition_name
from steersman_control.api.reads import paging
from steersman_control.api.reads.history import HistoryReader
from steersman_control.api.reads.incarnation import first_visible_revision
from steersman_control.api.selection import Selection
from steersman_control.ca.identity import Caller
from steersman_control.insight.point_in_time import PointInTime
from steersman_control.registry import Resource
from steersman_control.store.interface import CompactedError, FutureRevisionError, KeyValue, StoreError
from steersman_control.watchdog.timeslice import TimeSlice

if TYPE_CHECKING:
    from steersman_control.api.virtual import Virtual

# Subresources that return an object or a part of it. The others are streams (log, exec, proxy) or actions (eviction,
# token), and permission to use them does not imply permission to read the whole object.
READABLE_SUBRESOURCES = frozenset(("status", "scale", "ephemeralcontainers", "resize", "approval"))
PAGE = 1_000  # objects read from the store before yielding to the event loop: a few milliseconds
# Objects per batch of a watch's initial state. A cache and its subscribers need about 20 ms for this many pods.
WATCH_PAGE = 100
# Lists with more items are built in a thread. ENCODED applies if the items are re-encoded (kubectl asks for tables of
# 500 rows), and JOINED otherwise.
ENCODED, JOINED = 500, 5_000

Page = tuple[Sequence[KeyValue], bool, int]  # the objects, whether more follow, and how many remain (0: not counted)


@dataclass(frozen=True, slots=True)
class Listing:
    """Objects at one revision; `continue_token` and `remaining` (0: not known) describe those that follow."""

    kvs: Sequence[KeyValue]
    revision: int
    continue_token: str = ""
    remaining: int = 0
    point: PointInTime | None = None  # set for a read of the past


class ObjectReader:
    """The reading methods of `Objects`."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context
        self.history = HistoryReader(context)
        # The cached Kinds response, and the resources from which it was built.
        self._kinds: tuple[Sequence[Resource], pb.KindsResponse] = ((), pb.KindsResponse())

    async def get(self, request: pb.GetRequest, caller: Caller) -> pb.ObjectResponse:
        """Read one object, now or as of a revision."""
        resource = self._context.resource(request.type)
        point = await self._point_in_time(request.at, request.revision)
        if resource.virtual:
            return pb.ObjectResponse(object=await self._virtual_one(resource, request, caller))
        kv = await self.find(
            resource, request.namespace, request.name, caller, subresource=request.subresource, point=point
        )
        message = object_of_kv(resource, kv)
        if request.subresource == "scale":
            message.json = msgspec.json.encode(registry.to_scale(resource, msgspec.json.decode(kv.value)))
            message.api_version, message.kind = "autoscaling/v1", "Scale"
            resource = registry.SCALES
        if request.as_table:
            message.json = self.table(resource, (message.json,), revision=kv.mod_revision, point=point)
        return pb.ObjectResponse(object=message)

    async def find(
        self,
        resource: Resource,
        namespace: str,
        name: str,
        caller: Caller,
        *,
        subresource: str = "",
        point: PointInTime | None = None,
        stale_ok: bool = False,
    ) -> KeyValue:
        """Return one stored object, now or at `point`. `stale_ok` skips the read barrier. Raises ApiError."""
        context = self._context
        if not name:
            raise bad_request(f"specify the name of the {resource.singular} to get")
        if subresource and subresource not in resource.subresources:
            raise unknown_subresource(resource, name, subresource)
        context.require(caller, "get", resource, namespace, name, subresource)
        if subresource and subresource not in READABLE_SUBRESOURCES:
            raise ApiError(
                "MethodNotAllowed",
                f"{resource.qualified}/{subresource} cannot be read as an object: it is a stream or an action",
            )
        check_namespace(resource, namespace)
        if point is not None and point.revision < first_visible_revision(
            context, caller, "get", resource, namespace, name
        ):
            raise not_found(resource.plural, name, group=resource.group)
        try:
            if point is None and not stale_ok:
                await context.barrier.wait()
            kv = await context.store.get(resource.key(namespace, name), point.revision if point is not None else 0)
        except StoreError as error:
            raise from_store(error) from None
        if kv is None:
            raise not_found(resource.plural, name, group=resource.group)
        if resource.served_as_stored:
            return kv
        return (await conversion.states(context.registry.current(resource), (kv,)))[0]

    async def list(self, request: pb.ListRequest, caller: Caller) -> pb.ListResponse:
        """List the matching objects at one revision."""
        return (await self.listed(request, caller))[0]

    async def listed(
        self, request: pb.ListRequest, caller: Caller, verb: str = "list"
    ) -> tuple[pb.ListResponse, Sequence[KeyValue]]:
        """Return the response to a list, and the stored objects in it (none of a virtual resource). Raises ApiError."""
        resource = self._context.resource(request.type)
        if resource.virtual:
            return await self._virtual_list(resource, request, caller), ()
        listing = await self.collect(
            resource,
            request.namespace,
            caller,
            Selection(resource, request.label_selector, request.field_selector),
            limit=request.limit,
            continue_token=request.continue_token,
            revision=request.revision,
            at=request.at,
            stale_ok=request.stale_ok,
            verb=verb,
        )
        response = pb.ListResponse(
            revision=listing.revision, continue_token=listing.continue_token, remaining=listing.remaining
        )
        values = [kv.value for kv in listing.kvs]

        def fill() -> None:
            if request.as_table:
                response.table = self.table(
                    resource, values, revision=listing.revision, following=response, point=listing.point
                )
            else:
                response.items = array_of(values)

        if len(values) > (ENCODED if request.as_table else JOINED):
            await asyncio.to_thread(fill)
        else:
            fill()
        return response, listing.kvs

    async def collect(
        self,
        resource: Resource,
        namespace: str,
        caller: Caller,
        selection: Selection,
        *,
        limit: int = 0,
        continue_token: str = "",
        revision: int = 0,
        at: str = "",
        stale_ok: bool = False,
        watchable: bool = False,
        verb: str = "list",
    ) -> Listing:
        """Return the matching stored objects at one revision. The caller needs permission for `verb`.

        With `watchable`, a revision from which no watch can start is refused. An informer would otherwise list and
        watch at that revision forever. Raises ApiError.
        """
        context = self._context
        if limit < 0:
            raise bad_request(f"limit must not be negative: {limit}")
        name = selection.name if verb == "list" else ""  # as in Kubernetes, deletecollection has no name
        context.require(caller, verb, resource, namespace, name, selection=selection)
        prefix = resource.namespace_prefix(namespace)
        point = None if continue_token else await self._point_in_time(at, revision)
        token = paging.decode(continue_token) if continue_token else None
        now = int(context.clock.now().timestamp())
        begun = now if token is None or token.revision == paging.LATEST else token.begun
        if token is not None and now - begun > paging.TOKEN_LIFETIME_S:
            raise _too_old(token, f"the list was started {now - begun} s ago")
        try:
            if token is None and point is None:
                await self.prepare_index(resource, prefix, selection)
            list_revision, after = await self._list_start(token, prefix, point, stale_ok=stale_ok)
            resource = context.registry.current(resource)
            is_past = point is not None or token is not None
            is_hidden = is_past and list_revision < first_visible_revision(
                context, caller, verb, resource, namespace, selection.name
            )
            is_outdated = resource.lifetime is not None and list_revision < resource.lifetime.start
            if watchable and (is_hidden or is_outdated):
                raise expired(f"too old resource version: {list_revision}: it precedes the namespace or the definition")
            if is_hidden:
                return Listing((), list_revision, point=point)
            kvs, more, remaining = await self._collect(resource, prefix, selection, list_revision, after, limit)
            if more and token is not None:
                if token.revision == paging.LATEST:
                    remaining = await self._count(prefix, list_revision, kvs[-1].key) if not selection else 0
                else:
                    remaining = max(0, token.left - len(kvs))
        except CompactedError as error:
            if token is not None:
                raise _too_old(token, f"revisions {error.oldest} and newer are available") from None
            raise expired(
                f"The resourceVersion for the provided list is too old: {error.revision} (revisions "
                f"{error.oldest}{oldest_revision_time(error)} and "
                "newer are available)"
            ) from None
        except StoreError as error:
            raise from_store(error) from None
        if not more:
            return Listing(kvs, list_revision, point=point)
        return Listing(
            kvs,
            list_revision,
            paging.encode(list_revision, kvs[-1].key[len(prefix) :], remaining, begun),
            remaining,
            point,
        )

    # --- virtual resources ---

    async def virtual_get(self, resource: Resource, namespace: str, name: str, caller: Caller) -> dict[str, Any]:
        """Return one object of a virtual resource. Raises ApiError."""
        check_namespace(resource, namespace)
        self._context.require(caller, "get", resource, namespace, name)
        return await virtual_of(self._context, resource).get(namespace, name, caller)

    async def virtual_list(
        self, resource: Resource, namespace: str, caller: Caller, selection: Selection
    ) -> builtins.list[dict[str, Any]]:
        """Return the objects of a virtual resource. Raises ApiError."""
        self._context.require(caller, "list", resource, namespace, selection.name, selection=selection)
        return await virtual_of(self._context, resource).list(namespace, caller, selection)

    async def _virtual_one(self, resource: Resource, request: pb.GetRequest, caller: Caller) -> pb.Object:
        document = await self.virtual_get(resource, request.namespace, request.name, caller)
        message = pb.Object(
            api_version=resource.api_version,
            kind=resource.kind,
            namespace=request.namespace,
            name=request.name,
            json=msgspec.json.encode(document),
        )
        if request.as_table:
            message.json = self.table(resource, (message.json,), revision=0)
        return message

    async def _virtual_list(self, resource: Resource, request: pb.ListRequest, caller: Caller) -> pb.ListResponse:
        selection = Selection(resource, request.label_selector, request.field_selector)
        documents = await self.virtual_list(resource, request.namespace, caller, selection)
        if request.as_table:
            values = [msgspec.json.encode(document) for document in documents]
            return pb.ListResponse(table=self.table(resource, values, revision=0))
        return pb.ListResponse(items=msgspec.json.encode(documents))

    def table(
        self,
        resource: Resource,
        values: Sequence[bytes],
        *,
        revision: int,
        following: pb.ListResponse | None = None,
        point: PointInTime | None = None,
    ) -> bytes:
        """Return a meta.k8s.io/v1 Table of objects; ages are as of the point in time shown."""
        documents = [msgspec.json.decode(value) for value in values]
        table: dict[str, Any] = registry.table(
            resource,
            documents,
            self._context.clock.now() if point is None or point.time is None else point.time,
            include="Metadata",
            revision=revision,
            continue_token=following.continue_token if following is not None else "",
            remaining=following.remaining if following is not None else 0,
        )
        return msgspec.json.encode(table)

    async def kinds(self, _request: pb.KindsRequest, _caller: Caller) -> pb.KindsResponse:
        """Return the kinds that are served; anyone who was authenticated may ask."""
        resources = self._context.registry.resources
        if self._kinds[0] is not resources:
            self._kinds = resources, pb.KindsResponse(kinds=map(_kind_info, resources))
        return self._kinds[1]

    async def schema(self, request: pb.SchemaRequest, _caller: Caller) -> pb.SchemaResponse:
        """Return a kind's schema and those that it refers to; anyone who was authenticated may ask."""
        resource = self._context.resource(request.type)
        schemas = await asyncio.to_thread(component_schemas, resource)
        return pb.SchemaResponse(kind=_kind_info(resource), root=definition_name(resource), schemas=schemas)

    async def pages(
        self, resource: Resource, prefix: str, selection: Selection, revision: int
    ) -> AsyncIterator[Sequence[KeyValue]]:
        """Yield all matching objects at a revision in pages, for a watch's initial state."""
        after, time_slice = "", TimeSlice(self._context.clock)
        while True:
            kvs, more, _ = await self._collect(resource, prefix, selection, revision, after, PAGE)
            for start in range(0, len(kvs), WATCH_PAGE):
                yield kvs[start : start + WATCH_PAGE]
                # For in-process clients, nothing else yields to the event loop. A new leader whose caches read 100,000
                # objects without a pause would be silent for so long that the other members would elect another leader.
                await time_slice.yield_if_due()
            if not more:
                return
            after = kvs[-1].key

    async def prepare_index(self, resource: Resource, prefix: str, selection: Selection) -> None:
        """Update the index that a list will use.

        Call this before choosing the list's revision: an index covers only the newest revision, and takes time to
        build.
        """
        if selection and selection.index_term() is not None and not _names_one_key(resource, prefix, selection):
            await self._context.indexed(resource)

    async def reached(self, revision: int) -> None:
        """Wait until this member has applied a revision that the client saw on another member. Raises StoreError."""
        if revision > self._context.store.revision:
            await self._context.barrier.wait()
            if revision > self._context.store.revision:
                raise FutureRevisionError(f"{revision}, current: {self._context.store.revision}")

    async def _point_in_time(self, at: str, revision: int) -> PointInTime | None:
        """Return the point in time that a request asks for, or None for the present. Raises ApiError."""
        if at:
            if revision:
                raise bad_request("specify either a revision or a time (at), not both")
            return await self.history.at(at)
        if not revision:
            return None
        try:
            await self.reached(revision)
        except StoreError as error:
            raise from_store(error) from None
        return self.history.of_revision(revision)

    async def _list_start(
        self, token: paging.Token | None, prefix: str, point: PointInTime | None, *, stale_ok: bool
    ) -> tuple[int, str]:
        """Return the revision to list at, and the key after which to start."""
        if token is not None and token.revision != paging.LATEST:
            await self.reached(token.revision)
            return token.revision, prefix + token.after
        if token is not None:
            await self._context.barrier.wait()
            return self._context.store.revision, prefix + token.after
        if point is not None:
            return point.revision, ""
        if not stale_ok:
            await self._context.barrier.wait()
        return self._context.store.revision, ""

    async def _collect(
        self, resource: Resource, prefix: str, selection: Selection, revision: int, after: str, limit: int
    ) -> Page:
        """Return up to `limit` matching objects after the key `after`. A limit of 0 means all of them."""
        store = self._context.store
        if not selection:
            if not limit or limit > PAGE:
                return await self._collect_all(resource, prefix, revision, after, limit)
            page = await store.range(prefix, revision=revision, limit=limit, after=after)
            # `count` covers the whole prefix: the first page knows how many remain, and the token passes that on.
            remaining = page.count - len(page.kvs) if not after else 0
            return await conversion.states(resource, page.kvs), page.more, remaining if page.more else 0
        if _names_one_key(resource, prefix, selection):
            key = prefix + selection.name
            kv = await store.get(key, revision) if key > after else None
            kvs = await conversion.states(resource, (kv,)) if kv is not None else ()
            return [kv for kv in kvs if selection.matches(key, kv.value)], False, 0
        matching: builtins.list[KeyValue] = []
        time_slice = TimeSlice(self._context.clock)
        size = min(limit + 1, PAGE) if limit else PAGE  # one extra item shows whether more follow
        while True:
            matches, after = await self._select(resource, prefix, selection, revision, after, size)
            matching += matches
            if limit and len(matching) > limit:
                return matching[:limit], True, 0
            if not after:
                return matching, False, 0
            size = PAGE
            await time_slice.yield_if_due()

    async def _select(
        self, resource: Resource, prefix: str, selection: Selection, revision: int, after: str, size: int
    ) -> tuple[Sequence[KeyValue], str]:
        """Return the matches among the next `size` candidates, and the key to continue after (empty at the end)."""
        store, index, term = self._context.store, self._context.index, selection.index_term()
        kvs: Sequence[KeyValue]
        if index is not None and term is not None and revision == store.revision:
            keys = index.lookup(prefix, *term, after=after, limit=size)
            kvs, last = [kv for kv in map(store.peek, keys) if kv is not None], keys[-1] if len(keys) == size else ""
            if selection.has_one_requirement:
                return kvs, last
        else:
            page = await store.range(prefix, revision=revision, limit=size, after=after)
            kvs, last = await conversion.states(resource, page.kvs), page.kvs[-1].key if page.more else ""
        return [kv for kv in kvs if selection.matches(kv.key, kv.value)], last

    async def _collect_all(self, resource: Resource, prefix: str, revision: int, after: str, limit: int) -> Page:
        collected: builtins.list[KeyValue] = []
        while True:
            size = min(PAGE, limit - len(collected)) if limit else PAGE
            page = await self._context.store.range(prefix, revision=revision, limit=size, after=after)
            collected += await conversion.states(resource, page.kvs)
            if not page.more or len(collected) == limit:
                return collected, page.more, page.count - len(collected) if page.more else 0
            after = page.kvs[-1].key
            await asyncio.sleep(0)

    async def _count(self, prefix: str, revision: int, after: str) -> int:
        """Count the objects after a key by scanning. Only a list that continues at another revision needs this."""
        count = 0
        while True:
            page = await self._context.store.range(prefix, revision=revision, limit=PAGE, after=after)
            count += len(page.kvs)
            if not page.more:
                return count
            after = page.kvs[-1].key
            await asyncio.sleep(0)


def _names_one_key(resource: Resource, prefix: str, selection: Selection) -> bool:
    """Return whether a selection identifies a single store key, which can be read directly."""
    return bool(selection.name) and (not resource.namespaced or prefix != resource.prefix)


def _kind_info(resource: Resource) -> pb.KindInfo:
    return pb.KindInfo(
        api_version=resource.api_version,
        kind=resource.kind,
        plural=resource.plural,
        singular=resource.singular,
        short_names=resource.short_names,
        namespaced=resource.namespaced,
        verbs=resource.verbs,
        categories=resource.categories,
        subresources=resource.subresources,
        stored_as=resource.duplicate_of,
    )


def virtual_of(context: ApiContext, resource: Resource) -> Virtual:
    """Return the handler of a virtual resource. Raises ApiError."""
    handler = context.virtuals.get(resource.prefix)
    if handler is None:
        raise ApiError("ServiceUnavailable", f"{resource.qualified} are not served by this member", retry_after=1)
    return handler


def check_namespace(resource: Resource, namespace: str) -> None:
    """Require a namespace where one is needed.

    Raises ApiError 400 when one object of a namespaced kind is named without its namespace.
    """
    if resource.namespaced and not namespace:
        raise bad_request(f"{resource.plural} are namespaced: specify a namespace")


def unknown_subresource(resource: Resource, name: str, subresource: str) -> ApiError:
    """Return the refusal of a subresource that the kind does not have."""
    available = ", ".join(resource.subresources) or "none"
    return ApiError(
        "NotFound",
        f'{resource.qualified} "{name}" has no subresource "{subresource}" (available: {available})',
        group=resource.group,
        kind=resource.plural,
        name=name,
    )


def _too_old(token: paging.Token, reason: str) -> ApiError:
    """Return the error for a list that cannot be continued at its revision."""
    return expired(
        f"The provided continue parameter is too old to display a consistent list result ({reason}). Start a new list "
        "without it, or use the continue token of this response: the remaining pages may then reflect objects "
        "created, modified or deleted since the first page",
        continue_token=paging.encode(paging.LATEST, token.after),
    )
