"""Builds write requests, and sends many of them in one call."""

from __future__ import annotations

import builtins
from collections.abc import (
    Sequence,
)
from typing import Any, Literal

from steersman._client.base import ClientBase, Kind, type_of
from steersman._client.results import WriteResult, batch_result
from steersman._objects import (
    Typed,
    encode_json,
)
from steersman.document import Document
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.v1 import objects_pb2 as pb

Propagation = Literal["", "Background", "Foreground", "Orphan"]
PatchFormat = Literal["json", "merge", "strategic"]

_PROPAGATION: dict[str, Any] = {
    "": pb.DeleteRequest.PROPAGATION_UNSPECIFIED,
    "Background": pb.DeleteRequest.BACKGROUND,
    "Foreground": pb.DeleteRequest.FOREGROUND,
    "Orphan": pb.DeleteRequest.ORPHAN,
}

_FORMAT: dict[str, Any] = {
    "json": pb.PatchRequest.JSON,
    "merge": pb.PatchRequest.MERGE,
    "strategic": pb.PatchRequest.STRATEGIC,
}

_BATCH_FIELD: dict[type, str] = {
    pb.CreateRequest: "create",
    pb.UpdateRequest: "update",
    pb.PatchRequest: "patch",
    pb.DeleteRequest: "delete",
    pb.ApplyRequest: "apply",
}


def encode(obj: Typed | Document) -> bytes:
    """Encode an object as JSON."""
    return obj.encode() if isinstance(obj, Typed) else encode_json(obj)


class Batches(ClientBase):
    async def batch(
        self,
        writes: Sequence[pb.CreateRequest | pb.UpdateRequest | pb.PatchRequest | pb.DeleteRequest | pb.ApplyRequest],
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> builtins.list[WriteResult]:
        """Send many independent writes in one request. Returns a result for each in order, including failures."""
        request = pb.BatchRequest()
        for write in writes:
            request.writes.add(**{_BATCH_FIELD[type(write)]: write})
        response = await self._objects("Batch", request, timeout, idempotent=False)
        return [batch_result(result) for result in response.results]

    def create_request(
        self, obj: Typed | Document, namespace: str = "", *, subresource: str = "", name: str = "", cause: int = 0
    ) -> pb.CreateRequest:
        """Build a create request for `batch`."""
        return pb.CreateRequest(
            object=pb.Object(json=encode(obj)),
            namespace=namespace or self.namespace,
            subresource=subresource,
            name=name,
            options=self.options(cause),
        )

    def patch_request(
        self,
        kind: Kind,
        name: str,
        patch: Any,
        namespace: str | None = None,
        *,
        format: PatchFormat = "merge",  # noqa: A002 - the wire's name
        subresource: str = "",
        cause: int = 0,
        dry_run: bool = False,
    ) -> pb.PatchRequest:
        """Build a patch request for `batch`. A `metadata.resourceVersion` in the patch acts as a precondition."""
        return pb.PatchRequest(
            type=type_of(kind),
            namespace=self._namespace(kind, namespace),
            name=name,
            format=_choice("format", format, _FORMAT),
            patch=patch if isinstance(patch, bytes) else encode_json(patch),
            subresource=subresource,
            options=self.options(cause, dry_run=dry_run),
        )

    def delete_request(
        self,
        kind: Kind,
        name: str,
        namespace: str | None = None,
        *,
        propagation: Propagation = "",
        grace: int | None = None,
        uid: str = "",
        revision: int = 0,
        cause: int = 0,
        dry_run: bool = False,
    ) -> pb.DeleteRequest:
        """Build a delete request for `batch`. `uid` and `revision` are preconditions, and `grace` is in seconds."""
        request = pb.DeleteRequest(
            type=type_of(kind),
            namespace=self._namespace(kind, namespace),
            name=name,
            propagation=_choice("propagation", propagation, _PROPAGATION),
            preconditions=pb.Preconditions(uid=uid, revision=revision),
            options=self.options(cause, dry_run=dry_run),
        )
        if grace is not None:
            request.grace_period_seconds = grace
        return request


def _choice(parameter: str, value: str, choices: dict[str, Any]) -> Any:
    if value not in choices:
        raise ValueError(f"{parameter} must be one of {', '.join(filter(None, choices))}, not {value!r}")
    return choices[value]
