"""Creates saved objects again, with the owners, field managers and status that their tools rely on.

Dependents are created before their owners, so that an operator finds its Secrets instead of generating new ones. Owner
references can therefore only be added in a second pass. Between the passes, an object's fields belong to
`RESTORE_MANAGER`. That is how a repeated restore tells its own unfinished objects from those that it must not change.
An object that starts without fields has no manager, so it has the annotation `UNFINISHED` until the second pass.
"""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from typing import Any, Final, cast

from steersman.client import AsyncClient
from steersman.document import Document, annotations_of
from steersman.errors import ApiError
from steersman.transport import Transport
from steersman_common.backups import savedobjects as objects
from steersman_common.backups.savedobjects import RESTORE_MANAGER
from steersman_common.notfound import ignoring, or_none
from steersman_common.volumes import standardclass
from steersman_storage.backup.repository.restic import BackupError
from steersman_storage.backup.restoring import helm
from steersman_storage.volumes import orphaned

ACCOUNT_FIELDS: Final = ("imagePullSecrets", "secrets", "automountServiceAccountToken")
UNFINISHED: Final = "steersman.io/unfinished"  # annotation: a restore or migration has not finished the object yet
NO_STATUS: Final = (
    "has no status in the copy, because a status can name resources of the original. Its operator may not know which "
    "replica has the newest data: check the copy's data before you rely on it"
)


class _ReportingTransport:
    """A transport for unary calls, which reports the API's warnings about each object that it creates."""

    def __init__(self, transport: Transport, report: Callable[[Document, str], None]) -> None:
        self._transport, self._report = transport, report

    async def unary(self, service: str, method: str, request: Any, **options: Any) -> Any:
        response = await self._transport.unary(service, method, request, **options)
        if method == "Create":
            for warning in response.warnings:
                self._report(json.loads(response.object.json), warning)
        return response


def with_warnings(client: AsyncClient, report: Callable[[Document, str], None]) -> AsyncClient:
    """Return a client for an `ObjectWriter`, which calls `report` with a created object and each warning about it."""
    return client.over(cast("Transport", _ReportingTransport(client.transport, report)))


class ObjectWriter:
    """Writes saved objects, whose metadata names the namespace to write to. Raises ApiError, BackupError, VolumeError."""

    def __init__(self, client: AsyncClient, warn: Callable[[str], None]) -> None:
        self._client = AsyncClient(client.transport, field_manager=RESTORE_MANAGER, lossless=False)
        self._warn = warn
        self._unfinished_uids: set[str] = set()

    async def current(self, saved: Document) -> Document | None:
        """Return the cluster's object with the same kind and name as a saved object, or None if it can be created."""
        metadata = saved["metadata"]
        current: Document | None = await or_none(
            self._client.get(_type(saved), metadata["name"], metadata.get("namespace", ""))
        )
        if current is not None and standardclass.replaces(saved, current):
            return None
        return current

    async def _patch(self, current: Document, patch: Document, subresource: str = "") -> Document:
        metadata = current["metadata"]
        patch = patch | {"metadata": {**patch.get("metadata", {}), "uid": metadata["uid"]}}
        patched: Document = await self._client.patch(
            _type(current), metadata["name"], patch, metadata.get("namespace", ""), subresource=subresource
        )
        return patched

    async def write_all(
        self,
        documents: Sequence[Document],
        owners: Mapping[str, Document],
        attempt: Callable[[Document], AbstractContextManager[None]],
        *,
        with_status: bool = False,
    ) -> list[tuple[Document, bool]]:
        """Run both passes. Returns the objects that now exist, each with the result of `create`.

        `attempt` wraps the work on one object, and may suppress its errors. With `with_status`, custom resources get
        their saved status. Otherwise each one that loses its status gets a warning.
        """
        written, failed = [], {document["metadata"]["uid"] for document in documents}
        for document in documents:
            with attempt(document):
                if not await self.is_superseded(document, owners):
                    is_restored = await self.create(document, with_status=with_status)
                    written.append((document, is_restored))
                    if is_restored and not with_status and await self._drops_status(document):
                        self._warn(f"{objects.display_name(document)} {NO_STATUS}")
                failed.discard(document["metadata"]["uid"])
        for document in documents:
            if failed.isdisjoint({document["metadata"]["uid"], *objects.owner_uids(document)}):
                with attempt(document):
                    await self.finish(document, owners)
        return written

    async def create(self, saved: Document, *, with_status: bool = False) -> bool:
        """The first pass: create an object unless it exists. Returns whether a restore, and nobody else, created it."""
        current, created = await self.current(saved), False
        if current is None:
            document = objects.first_version(saved)
            if with_status:
                document = objects.with_saved_status(document, saved)
            if _is_empty(document):
                document = _marked(document)
            try:
                current, created = await self._create_new(document), True
                self._unfinished_uids.add(current["metadata"]["uid"])
            except ApiError as error:
                if error.reason != "AlreadyExists" or (current := await self.current(saved)) is None:
                    raise
        if current["metadata"].get("deletionTimestamp"):
            raise BackupError("it is being deleted: wait until it is gone, or use --into")
        if (
            is_blank_default_account(current)
            and not is_blank_default_account(saved)
            and not _is_original(current, saved)
        ):
            current = await self._patch(current, _marked(objects.first_version(saved)))
        if not (created or RESTORE_MANAGER in _managers(current)):
            return False
        if objects.core_kind(saved) == "CustomResourceDefinition":
            await self._wait_until_served(saved["metadata"]["name"])
        return True

    async def _drops_status(self, saved: Document) -> bool:
        """Whether an ordinary create loses an operator's status, because the kind has a status subresource."""
        return objects.has_operator_status(saved) and any(
            (kind.api_version, kind.kind) == (saved["apiVersion"], saved["kind"]) and "status" in kind.subresources
            for kind in await self._client.kinds()
        )

    async def _create_new(self, document: Document) -> Document:
        created: Document
        try:
            created = await self._client.create(document)
        except ApiError as error:
            if error.reason != "Invalid" or objects.core_kind(document) != "Service":
                raise
            ports = any(cause.field.endswith(("nodePort", "healthCheckNodePort")) for cause in error.causes)
            reduced = objects.without_addresses(document, cluster_ip=not ports, node_ports=ports)
            if reduced == document:
                raise
            created = await self._create_new(reduced)
            change = "new node ports" if ports else "a new cluster IP"
            self._warn(f"{objects.display_name(document)} has {change}: {error.message}")
        return created

    async def _wait_until_served(self, name: str) -> None:
        async def is_served() -> bool:
            kinds = await self._client.kinds()
            return any(f"{kind.plural}.{kind.api_version.partition('/')[0]}" == name for kind in kinds)

        await orphaned.until(is_served, f"the CustomResourceDefinition {name} is not established")

    async def finish(self, saved: Document, owners: Mapping[str, Document]) -> None:
        """The second pass: give an unfinished object its owners and field managers. `owners` are saved objects by UID."""

        async def attempt() -> bool:
            with ignoring("Conflict", "NotFound"):  # a controller has changed or deleted the object
                await self._finish(saved, owners)
                return True
            return False

        await orphaned.until(attempt, f"{objects.display_name(saved)} is still being changed by others")

    async def _finish(self, saved: Document, owners: Mapping[str, Document]) -> None:
        current = await self.current(saved)
        if current is None or _is_original(current, saved) or not self._is_unfinished(current):
            return
        references, new_uids = list(current["metadata"].get("ownerReferences", ())), {}
        for reference in saved["metadata"].get("ownerReferences", ()):
            owner = await self.current(owners[reference["uid"]]) if reference["uid"] in owners else None
            if owner is None or owner["metadata"].get("deletionTimestamp"):
                continue  # the garbage collector would delete the object
            uid = new_uids[reference["uid"]] = owner["metadata"]["uid"]
            if not any(
                other["uid"] == uid or (other.get("controller") and reference.get("controller")) for other in references
            ):
                references.append(reference | {"uid": uid})
        if references != current["metadata"].get("ownerReferences", []):
            current = await self._set_metadata(current, ownerReferences=references)
        entries = objects.managed_fields(saved, current["metadata"].get("managedFields", ()), new_uids)
        entries = [entry for entry in entries if entry.get("manager") != RESTORE_MANAGER]
        marker = {"annotations": {UNFINISHED: None}} if UNFINISHED in annotations_of(current) else {}
        await self._set_metadata(current, managedFields=entries or [{}], **marker)
        self._unfinished_uids.discard(current["metadata"]["uid"])

    def _is_unfinished(self, current: Document) -> bool:
        return (
            current["metadata"]["uid"] in self._unfinished_uids
            or RESTORE_MANAGER in _managers(current)
            or UNFINISHED in annotations_of(current)
        )

    async def _set_metadata(self, current: Document, **fields: Any) -> Document:
        return await self._patch(
            current, {"metadata": {**fields, "resourceVersion": current["metadata"]["resourceVersion"]}}
        )

    async def is_superseded(self, saved: Document, others: Mapping[str, Document]) -> bool:
        """Whether an object is a revision of a workload or a Helm release that has its own history in the cluster."""
        if objects.is_history(saved):
            owner = others.get(objects.controller_of(saved)["uid"])
            return owner is None or await self.current(owner) is not None
        if release := helm.release_name(saved):
            records = await self._client.list(
                _type(saved), saved["metadata"]["namespace"], labels=f"owner=helm,name={release}"
            )
            revisions = [other["data"] for other in others.values() if helm.release_name(other) == release]
            return any(record.get("data") not in revisions for record in records.items)
        return False


def _type(document: Document) -> str:
    return f"{document['apiVersion']}/{document['kind']}"


def _marked(document: Document) -> Document:
    annotations = {**annotations_of(document), UNFINISHED: "true"}
    return document | {"metadata": {**document["metadata"], "annotations": annotations}}


def _is_empty(document: Document) -> bool:
    """Whether an object has no field that a manager could own."""
    fields = {key: value for key, value in document.items() if key not in ("apiVersion", "kind", "metadata", "status")}
    fields |= {key: document["metadata"].get(key) for key in ("labels", "annotations")}
    return _has_no_values(fields)


def _has_no_values(value: object) -> bool:
    if isinstance(value, dict):
        return all(map(_has_no_values, value.values()))
    return not value


def _managers(current: Document) -> list[str]:
    entries = current["metadata"].get("managedFields", ())
    return [entry.get("manager", "") for entry in entries if not entry.get("subresource")]


def _is_original(current: Document, saved: Document) -> bool:
    return bool(current["metadata"]["uid"] == saved["metadata"]["uid"])


def is_blank_default_account(document: Document) -> bool:
    """Whether this is the ServiceAccount that every new namespace gets, without any settings."""
    metadata = document["metadata"]
    has_settings = (
        any(key in document for key in ACCOUNT_FIELDS) or metadata.get("labels") or metadata.get("annotations")
    )
    return (objects.core_kind(document), metadata["name"]) == ("ServiceAccount", "default") and not has_settings
