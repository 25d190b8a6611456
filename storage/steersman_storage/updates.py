"""Reads, changes and writes one object, without reverting what others write in between.

Commands and dashboard actions whose write depends on what they have read use `update_object`. The write carries the
resource version of the read. After a conflict, the object is read and changed again, so each check in a change holds
for the version that it replaces. Unlike the SDK's `modify`, it needs only the permission to patch, as kubectl does.
"""

from __future__ import annotations

import copy
import inspect
import json
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from steersman._client.conflicts import retry_on_conflict
from steersman._mergepatch import create_merge_patch, merge_patch
from steersman.client import AsyncClient, encode
from steersman.document import Document
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.v1 import objects_pb2 as pb
from steersman_storage.errors import OperationError

# Edits the object in place and returns None, or returns a strategic merge patch. It may be called several times.
Change = Callable[[Document], Awaitable[Document | None] | Document | None]

APPROVAL: Final = "approval"  # roles for this subresource grant only `update`


class Update(NamedTuple):
    """The result of `update_object`. `patch` is empty if the change left the object as it was."""

    before: Document
    after: Document
    patch: Document
    warnings: tuple[str, ...] = ()


async def update_object(
    client: AsyncClient,
    kind: str,
    name: str,
    namespace: str,
    change: Change,
    *,
    subresource: str = "",
    uid: str = "",
    resource_version: str = "",
    options: pb.WriteOptions | None = None,
    send: bool = True,
    exclusive: bool = False,
    timeout: float = DEFAULT_TIMEOUT_S,
) -> Update:
    """Apply `change` to the current version of an object, and write the difference.

    It fails if the object has another `uid` or `resource_version` than the given one. `send=False` is a dry run on
    the client. With `exclusive`, it does not count as success if another writer has made the same change first.

    Raises:
        ApiError: also `Conflict`, if others keep writing for `timeout` seconds.
        OperationError: the UID differs.
    """
    sent = Update({}, {}, {})

    async def attempt() -> Update:
        nonlocal sent, uid
        readable = "" if subresource == APPROVAL else subresource
        before: Document = await client.get(kind, name, namespace, subresource=readable, timeout=timeout)
        if uid and before["metadata"].get("uid") != uid:
            raise OperationError(f"{before['kind']} {name} was deleted and created again, and was not changed")
        uid = before["metadata"].get("uid", "")
        if sent.patch and not exclusive and merge_patch(before, sent.patch) == before:
            return sent._replace(after=before)  # the response was lost, and the repeated write conflicted with itself
        after = copy.deepcopy(before)
        result = change(after)
        strategic_patch = await result if inspect.isawaitable(result) else result
        patch = strategic_patch or create_merge_patch(before, after)
        sent = Update(before, after, patch)
        if not send or not (patch or resource_version):
            return sent
        precondition = {"resourceVersion": resource_version or before["metadata"]["resourceVersion"]}
        request: pb.PatchRequest | pb.UpdateRequest
        if subresource == APPROVAL:
            request = pb.UpdateRequest(object=pb.Object(json=encode(after)), subresource=subresource)
        else:
            body = patch | {"metadata": (patch.get("metadata") or {}) | precondition}
            request = client.patch_request(
                kind, name, body, namespace, format="strategic" if strategic_patch else "merge", subresource=subresource
            )
        request.options.CopyFrom(options or client.options())
        method = "Update" if subresource == APPROVAL else "Patch"
        answer = await client.transport.unary("Objects", method, request, timeout=timeout, idempotent=not exclusive)
        return Update(before, json.loads(answer.object.json), patch, tuple(answer.warnings))

    return await (attempt() if resource_version else retry_on_conflict(attempt, timeout))
