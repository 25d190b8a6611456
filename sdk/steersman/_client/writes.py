"""Calls that write objects."""

from __future__ import annotations

import asyncio
import builtins
import io
import logging
import operator
import os
import re
from collections.abc import (
    Callable,
    Iterable,
)
from contextlib import suppress
from pathlib import Path
from typing import Any, Literal, overload

import msgspec

from steersman._client.base import K, Kind, call_back, type_of, warn_caller
from steersman._client.batches import Batches, PatchFormat, Propagation, encode
from steersman._client.conflicts import ConflictRetries
from steersman._client.results import WriteResult, write_result
from steersman._client.rollouts import has_rollouts
from steersman._client.waits import UNSET_TIMEOUT, Waits, wait_timeout
from steersman._decoding import decode, with_origin
from steersman._manifestfiles import read_objects
from steersman._objects import (
    Typed,
    dropped_items_warning,
    lacks_origin,
    may_drop_items,
)
from steersman.document import Document
from steersman.errors import ApiError
from steersman.manifests import manifests
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.v1 import objects_pb2 as pb

log = logging.getLogger("steersman.client")


class Writes(Waits, Batches):
    @overload
    async def create(
        self, obj: Document, *, namespace: str = ..., cause: int = ..., dry_run: bool = ..., timeout: float = ...
    ) -> Document: ...
    @overload
    async def create(
        self, obj: K, *, namespace: str = ..., cause: int = ..., dry_run: bool = ..., timeout: float = ...
    ) -> K: ...
    async def create(
        self,
        obj: Typed | Document,
        *,
        namespace: str = "",
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Any:
        """Create an object, and return it as stored. Raises ApiError `AlreadyExists` if the name is taken."""
        request = pb.CreateRequest(
            object=pb.Object(json=encode(obj)),
            namespace=namespace or self.namespace,
            options=self.options(cause, dry_run=dry_run),
        )
        response = await self._objects("Create", request, timeout, idempotent=False)
        return self._stored(_kind_of(obj), response)

    @overload
    async def update(
        self, obj: Document, *, subresource: str = ..., cause: int = ..., dry_run: bool = ..., timeout: float = ...
    ) -> Document: ...
    @overload
    async def update(
        self, obj: K, *, subresource: str = ..., cause: int = ..., dry_run: bool = ..., timeout: float = ...
    ) -> K: ...
    async def update(
        self,
        obj: Typed | Document,
        *,
        subresource: str = "",
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Any:
        """Replace an object. Raises ApiError `Conflict` if its resourceVersion is out of date."""
        body: Any = obj
        if self.lossless and lacks_origin(body):
            try:
                body = with_origin(
                    body, (await self._read(type(body), body.name, body.namespace or None, timeout)).json
                )
            except ApiError as error:
                if error.reason == "Forbidden":
                    warn_caller(
                        f"updating {body.KIND} {body.name!r} removes the fields that its view does not declare, because "
                        "the object may not be read. Use a class from steersman.models, or grant the permission to get it"
                    )
                elif error.reason != "NotFound":
                    raise
        request = pb.UpdateRequest(
            object=pb.Object(json=encode(body), namespace=self.namespace),
            subresource=subresource,
            options=self.options(cause, dry_run=dry_run),
        )
        return self._stored(_kind_of(obj), await self._objects("Update", request, timeout))

    async def modify(
        self,
        kind: type[K] | str,
        name: str,
        change: Callable[[K], object],
        namespace: str | None = None,
        *,
        subresource: Literal["", "status"] = "",
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> K:
        """Read an object, call `change` with it, write it back, and return it as stored.

        `change` edits the object in place and returns None, or returns an edited copy. If someone else writes the
        object in between, all three steps are repeated. ApiError `Conflict` is raised only after `timeout` seconds.
        """
        retries = ConflictRetries(timeout, self._entropy)
        while True:
            current = await self._read(kind, name, namespace, timeout)
            obj = decode(kind, current.json, lossless=True)
            result = await call_back(change, obj)
            request = pb.UpdateRequest(
                object=pb.Object(json=_encode_edited(obj if result is None else result, current)),
                subresource=subresource,
                options=self.options(dry_run=dry_run),
            )
            try:
                # If a lost response were retried, the write would conflict with itself, and `change` would apply twice.
                return self._stored(kind, await self._objects("Update", request, timeout, idempotent=False))
            except ApiError as error:
                await retries.wait_or_raise(error)

    async def apply(
        self,
        manifest: str | bytes | Path | Typed | Document | Iterable[Any],
        *,
        namespace: str = "",
        dry_run: bool = False,
        validation: str = "",
        server_side: bool = False,
        force: bool = False,
        field_manager: str = "",
        check: bool = False,
        timeout: float = UNSET_TIMEOUT,
        wait: bool = False,
    ) -> builtins.list[WriteResult]:
        """Create or update the objects in a manifest, in the manifest's order.

        Returns a result for each object, including failures. With `check`, the first failure is raised instead, and
        the objects after it are not applied. `wait` implies `check`, and then calls `wait_for_rollout` for each Deployment,
        StatefulSet and DaemonSet. `timeout` defaults to 30 seconds for each request, and 10 minutes for each rollout.

        `manifest` is YAML or JSON text, the `Path` of a file or directory, an object, or several objects. As in
        `steer apply -f`, a directory stands for its .yaml, .yml and .json files in name order, without subdirectories.
        All files are parsed before anything is applied.

        `validation` says how to treat unknown fields: "STRICT" (the default), "WARN" or "IGNORE". With
        `server_side`, the applied fields belong to `field_manager`, and changing another manager's field is a `Conflict`
        unless `force` is set.

        Raises:
            ValueError: the manifest does not consist of YAML or JSON objects, or the directory has none.
        """
        if isinstance(manifest, io.IOBase):
            raise ValueError("the manifest is an open file: pass its Path or its text")
        if isinstance(manifest, str) and _is_path(manifest):
            raise ValueError(f"a string is parsed as YAML: to apply a file or directory, pass Path({manifest!r})")
        if isinstance(manifest, Path):
            manifest = await asyncio.to_thread(read_objects, manifest)
        results = []
        for document in manifests(manifest):
            options = self.options(dry_run=dry_run, validation=validation)
            options.field_manager = field_manager or options.field_manager
            request = pb.ApplyRequest(
                object=pb.Object(json=encode(document)),
                namespace=namespace or self.namespace,
                options=options,
                server_side=server_side,
                force=force,
            )
            try:
                response = await self._objects("Apply", request, timeout)
            except ApiError as error:
                if check or wait:
                    raise
                self._log_warnings([f"a {document.get('kind', 'document')} was not applied: {error}"])
                results.append(WriteResult("", None, (), error))
            else:
                self._log_warnings(response.warnings)
                results.append(write_result(response))
        if wait and not dry_run:
            for result in results:
                if (obj := result.object) is not None and has_rollouts(obj):
                    await self.wait_for_rollout(
                        f"apps/v1/{obj.kind}", obj.name, obj.namespace, timeout=wait_timeout(timeout)
                    )
        return results

    async def patch(
        self,
        kind: type[K] | str,
        name: str,
        patch: Any,
        namespace: str | None = None,
        *,
        format: PatchFormat | None = None,  # noqa: A002 - the wire's name
        subresource: str = "",
        cause: int = 0,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> K:
        """Patch an object, and return it as stored.

        The format "strategic" merges list items by their key, such as containers by name. "merge" replaces each list
        that the patch contains, and "json" takes a list of operations (RFC 6902). The default is a merge patch, with a
        warning if it removes anything that a strategic patch would keep.
        """
        if format is None and isinstance(patch, builtins.list):
            raise ApiError(
                "BadRequest", 'a merge patch must be a JSON object: for a list of operations, pass format="json"'
            )
        request = self.patch_request(
            kind,
            name,
            patch,
            namespace,
            format=format or "merge",
            subresource=subresource,
            cause=cause,
            dry_run=dry_run,
        )
        # Dry-run a strategic patch first, to warn if the merge patch drops list items that it would have kept.
        preview = b""
        if format is None and self.lossless and may_drop_items(patch):
            strategic = self.patch_request(
                kind, name, patch, namespace, format="strategic", subresource=subresource, dry_run=True
            )
            with suppress(ApiError):  # custom resources have no strategic patches
                preview = (await self._objects("Patch", strategic, timeout)).object.json
        # Repeating a JSON patch could append or remove a second list item.
        response = await self._objects("Patch", request, timeout, idempotent=format != "json")
        if preview and (warning := dropped_items_warning(patch, preview, response.object.json)):
            warn_caller(warning)
        return self._stored(kind, response)

    async def scale(
        self,
        kind: Kind,
        name: str,
        replicas: int,
        namespace: str | None = None,
        *,
        current_replicas: int | None = None,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> None:
        """Set a workload's number of replicas. Raises ApiError `Conflict` if `current_replicas` does not match."""
        request = await scale_request(self, kind, name, replicas, namespace, current_replicas, timeout)
        request.options.dry_run = dry_run
        await self._objects("Patch", request, timeout)

    async def delete(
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
        timeout: float = UNSET_TIMEOUT,
        wait: bool = False,
    ) -> WriteResult:
        """Delete an object. The outcome is DELETING while finalizers or a grace period delay the deletion.

        With `wait`, the call returns when the object is gone, or raises TimeoutError. `timeout` defaults to 30 seconds
        for the request, and 10 minutes for the wait. `uid` and `revision` are preconditions, and `grace` is in seconds.
        """
        request = self.delete_request(
            kind,
            name,
            namespace,
            propagation=propagation,
            grace=grace,
            uid=uid,
            revision=revision,
            cause=cause,
            dry_run=dry_run,
        )
        result = write_result(await self._objects("Delete", request, timeout))
        if not wait or dry_run or result.outcome != "DELETING" or result.object is None:
            return result
        await self.wait_for_deletion(kind, name, namespace, uid=result.object.uid, timeout=wait_timeout(timeout))
        return WriteResult("DELETED", result.object, result.warnings)

    async def _read(self, kind: Kind, name: str, namespace: str | None, timeout: float) -> pb.Object:
        request = pb.GetRequest(type=type_of(kind), namespace=self._namespace(kind, namespace), name=name)
        return (await self._objects("Get", request, timeout)).object

    def _stored(self, kind: Kind, response: pb.WriteResponse) -> Any:
        """Return the object of a write's response, and log the server's warnings."""
        self._log_warnings(response.warnings)
        return self._decode(kind, response.object.json)

    def _log_warnings(self, messages: Iterable[str]) -> None:
        if not self.lossless:
            return
        for message in messages:
            log.warning("Warning: %s", message)


async def scale_request(
    client: Writes,
    kind: Kind,
    name: str,
    replicas: int,
    namespace: str | None,
    current_replicas: int | None,
    timeout: float,
) -> pb.PatchRequest:
    """Build the patch of a workload's scale. Raises ApiError `Conflict` if `current_replicas` does not match."""
    patch: Document = {"spec": {"replicas": operator.index(replicas)}}  # None would scale to zero
    if current_replicas is not None:
        request = pb.GetRequest(
            type=type_of(kind), namespace=namespace or client.namespace, name=name, subresource="scale"
        )
        scale = msgspec.json.decode(
            (await client.transport.unary("Objects", "Get", request, timeout=timeout)).object.json
        )
        if (actual := scale.get("spec", {}).get("replicas", 0)) != current_replicas:
            raise ApiError("Conflict", f"Expected replicas to be {current_replicas}, was {actual}")
        patch["metadata"] = {"resourceVersion": scale["metadata"]["resourceVersion"]}
    return client.patch_request(kind, name, patch, namespace, subresource="scale")


def _is_path(text: str) -> bool:
    """Whether a string names a manifest or a directory, instead of being YAML."""
    # Unlike pathlib, os.path does not raise for a text that is too long to be a name.
    return bool(re.fullmatch(r"[^\s#]+\.(ya?ml|json)", text)) or os.path.isdir(text)  # noqa: PTH112


def _kind_of(obj: Typed | Document) -> Kind:
    """Return the kind that decodes a response in the same form as `obj`."""
    return type(obj) if isinstance(obj, Typed) else ""


def _encode_edited(obj: Any, current: pb.Object) -> bytes:
    """Encode the result of a `modify` function. It must keep its resourceVersion, or conflicts would go unnoticed."""
    if isinstance(obj, dict | Typed):
        json = encode(with_origin(obj, current.json) if lacks_origin(obj) else obj)
        if msgspec.json.decode(json).get("metadata", {}).get("resourceVersion") == str(current.revision):
            return json
    raise TypeError(
        "the function passed to modify() must return None or the whole object, and keep its resourceVersion"
    )
