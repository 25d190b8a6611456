"""The REST verbs get and list.

An object is its stored document plus the null fields that Kubernetes sends (`serialized`). A list is joined from such
bytes between a head and a tail. Only Tables are built from fully decoded objects.

A list's resourceVersion selects the state to read (KEP 2340):

    not set         the newest state
    0               the state that this member has
    N with Exact    the state at N
    any other N     a state at least as new as N
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

import msgspec

from steersman.errors import bad_request, not_found
from steersman_common.volumes import standardclass
from steersman_control import registry
from steersman_control.api.errors import from_store
from steersman_control.api.handlers import Handlers
from steersman_control.api.reads.objects import ENCODED, JOINED, Listing
from steersman_control.api.requestinfo import Target
from steersman_control.api.rest import responses, summaries
from steersman_control.api.rest.helmsessions import is_helm
from steersman_control.api.rest.negotiation import JSON_TYPE, METADATA, TABLE, WHOLE, Representation
from steersman_control.api.rest.query import EXACT, ListOptions, Query, list_options
from steersman_control.api.rest.request import Request
from steersman_control.api.rest.responses import Response
from steersman_control.api.rest.serialized import SerializedObjects
from steersman_control.api.selection import Selection
from steersman_control.config import sizing
from steersman_control.registry import Resource
from steersman_control.registry.kinds.storage import STORAGE_CLASSES
from steersman_control.registry.scale import scale_warnings
from steersman_control.registry.serialization import TYPE_META
from steersman_control.store.interface import StoreError


class _Object(msgspec.Struct, gc=False):
    metadata: msgspec.Raw


_metadata = msgspec.json.Decoder(_Object)


def _is_hidden_class(request: Request, value: bytes) -> bool:
    """Helm installs a chart's own class `standard` only if it finds none."""
    user_agent = request.headers.get("User-Agent", "")
    return is_helm(user_agent) and standardclass.is_placeholder(registry.decode_stored(value))


class ReadHandlers:
    """Serves get and list requests."""

    def __init__(self, handlers: Handlers) -> None:
        self._reads = handlers.reads
        self._clock = handlers.context.clock
        self.serialized = SerializedObjects(sizing.buffer_bytes(sizing.available_memory()))

    async def get(self, request: Request, target: Target, query: Query, representation: Representation) -> Response:
        """Get one object."""
        resource, subresource = target.resource, target.subresource
        warnings: Sequence[str] = ()
        if resource.virtual:
            document = await self._reads.virtual_get(resource, target.namespace, target.name, target.caller)
            value = msgspec.json.encode(document)
        elif subresource == "scale":
            kv = await self._reads.find(resource, target.namespace, target.name, target.caller, subresource=subresource)
            scaled = registry.decode_stored(kv.value)
            warnings = scale_warnings(resource, scaled)
            resource, value = registry.SCALES, msgspec.json.encode(registry.to_scale(resource, scaled))
        else:
            stale_ok = query.get("resourceVersion") == "0"
            kv = await self._reads.find(
                resource, target.namespace, target.name, target.caller, subresource=subresource, stale_ok=stale_ok
            )
            value = kv.value
            if resource is STORAGE_CLASSES and _is_hidden_class(request, value):
                raise not_found(resource.plural, target.name, group=resource.group)
        if representation.kind is WHOLE:
            value = self.serialized.whole(resource, value, cache=True)
        else:
            value = self.represent_one(resource, value, representation, query)
        return responses.of_bytes(request, query, value, representation, warnings=warnings)

    async def list(self, request: Request, target: Target, query: Query, representation: Representation) -> Response:
        """List objects at one revision."""
        resource = target.resource
        representation = summaries.negotiate(resource, query, representation)
        options = list_options(query)
        selection = selection_of(target, options)
        if resource.virtual:
            documents = await self._reads.virtual_list(resource, target.namespace, target.caller, selection)
            if representation.kind is WHOLE:  # as in metrics-server's lists
                documents = [{name: item[name] for name in item if name not in TYPE_META} for item in documents]
            listing, values = Listing((), 0), [msgspec.json.encode(document) for document in documents]
        else:
            listing = await self._collect(target, options, selection)
            values = [kv.value for kv in listing.kvs]

        def response() -> Response:
            body = self.represent_list(resource, listing, values, representation, query)
            warnings = selection.warnings()
            return responses.of_bytes(request, query, body, representation, warnings=warnings)

        joined_only = representation.kind is WHOLE and representation.media == JSON_TYPE
        if values and not self.serialized.is_ready(resource, values[-1]):
            joined_only = False
        return await asyncio.to_thread(response) if len(values) > (JOINED if joined_only else ENCODED) else response()

    async def _collect(self, target: Target, options: ListOptions, selection: Selection) -> Listing:
        revision = options.revision or 0
        exact = revision and (options.match == EXACT or (options.limit and not options.match))
        if revision and not exact and not options.continue_token:
            try:
                await self._reads.reached(revision)
            except StoreError as error:
                raise from_store(error) from None
        return await self._reads.collect(
            target.resource,
            target.namespace,
            target.caller,
            selection,
            limit=options.limit,
            continue_token=options.continue_token,
            revision=revision if exact else 0,
            stale_ok=options.revision is not None,
            watchable=bool(exact) and not options.match,  # client-go lists like this after a watch's 410
        )

    # --- representations ---

    def represent_one(self, resource: Resource, value: bytes, representation: Representation, query: Query) -> bytes:
        """Return one object in the representation that the client wants."""
        if representation.kind is WHOLE or representation is summaries.SUMMARIZED:  # a bookmark has no summary
            return self.serialized.whole(resource, value)
        if representation.kind is METADATA:
            return partial(value, representation)
        revision = msgspec.json.decode(value).get("metadata", {}).get("resourceVersion", "0")
        return self.table(resource, Listing((), int(revision or 0)), (value,), representation, query)

    def represent_list(
        self,
        resource: Resource,
        listing: Listing,
        values: Sequence[bytes],
        representation: Representation,
        query: Query,
    ) -> bytes:
        """Return a list in the representation that the client wants."""
        if representation.kind is TABLE:
            return self.table(resource, listing, values, representation, query)
        if representation.kind is METADATA:
            kind, api_version = "PartialObjectMetadataList", representation.api_version
            values = [partial(value, representation, typed=not representation.for_protobuf) for value in values]
        else:
            kind, api_version = f"{resource.kind}List", resource.api_version
            if representation is summaries.SUMMARIZED:
                values = [summaries.with_summary(resource, value) for value in values]
            else:
                values = self.serialized.items(resource, values)
        return joined(kind, api_version, listing, values)

    def table(
        self,
        resource: Resource,
        listing: Listing,
        values: Sequence[bytes],
        representation: Representation,
        query: Query,
        *,
        headers: bool = True,
    ) -> bytes:
        """Build a Table. It includes the column definitions only if `headers` is set."""
        include = included(query)
        table: dict[str, Any] = registry.table(
            resource,
            map(msgspec.json.decode, values),
            self._clock.now(),
            include=include,
            revision=listing.revision,
            continue_token=listing.continue_token,
            remaining=listing.remaining,
        )
        table["apiVersion"] = representation.api_version
        if include == "Metadata":
            for row in table["rows"]:
                row["object"]["apiVersion"] = representation.api_version
        elif include == "Object":
            for row, value in zip(table["rows"], values, strict=True):
                row["object"] = msgspec.Raw(self.serialized.whole(resource, value))
        if not headers:
            table["columnDefinitions"] = None
        return msgspec.json.encode(table)


def included(query: Query) -> str:
    """Return `includeObject`: how much of its object each Table row includes. Raises ApiError 400."""
    include = query.get("includeObject") or "Metadata"
    if include not in ("None", "Metadata", "Object"):
        raise bad_request(
            f"includeObject: Invalid value: \"{include}\": must be 'Metadata', 'Object', 'None', or empty"
        )
    return include


def joined(kind: str, api_version: str, listing: Listing, values: Sequence[bytes]) -> bytes:
    """Join encoded items into a list document."""
    metadata: dict[str, Any] = {"resourceVersion": str(listing.revision) if listing.revision else ""}
    if listing.continue_token:
        metadata["continue"] = listing.continue_token
        if listing.remaining:
            metadata["remainingItemCount"] = listing.remaining
    head = b'{"kind":"%b","apiVersion":"%b","metadata":%b,"items":[' % (
        kind.encode(),
        api_version.encode(),
        msgspec.json.encode(metadata),
    )
    if not values:
        return head + b"]}"
    # Head and tail become parts of the first and the last item, so that megabytes are copied once and not twice.
    items = list(values)
    items[0] = head + items[0]
    items[-1] += b"]}"
    return b",".join(items)


def partial(value: bytes, representation: Representation, *, typed: bool = True) -> bytes:
    """Wrap an object's raw metadata in a PartialObjectMetadata. `typed` adds kind and apiVersion."""
    if not typed:
        return b'{"metadata":%b}' % bytes(_metadata.decode(value).metadata)
    return b'{"kind":"PartialObjectMetadata","apiVersion":"%b","metadata":%b}' % (
        representation.api_version.encode(),
        bytes(_metadata.decode(value).metadata),
    )


def selection_of(target: Target, options: ListOptions) -> Selection:
    """Return the selectors of a list or watch. A name in the path becomes a field selector. Raises ApiError 400."""
    fields = options.fields
    if target.name:
        fields = ",".join(filter(None, (fields, f"metadata.name={target.name}")))
    return Selection(target.resource, options.labels, fields)
