"""Reading the past through the API: the `at` option of reads, and the calls `Moment` and `History`.

Any member answers: it first makes sure that it knows everything acknowledged so far. A store that does not keep history
itself (an external one) refuses.
"""

from __future__ import annotations

from control.api.context import ApiContext
from control.api.errors import expired_before, from_store
from control.api.messages import object_of
from control.api.reads.incarnation import first_visible_revision
from control.identity import Caller
from control.insight import history, point_in_time
from control.insight.point_in_time import PointInTime
from control.registry import Resource
from control.store.encryption import is_encrypted, key_id
from control.store.history import History
from control.store.interface import CompactedError, StoreError
from steersman.clock import rfc3339_micro
from steersman.errors import ApiError, bad_request, not_found
from steersman.v1 import objects_pb2 as pb


class HistoryReader:
    """Reads the past of objects."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context

    async def moment(self, request: pb.MomentRequest, _caller: Caller) -> pb.MomentResponse:
        """Which revision was the newest at a point in time; anyone who was authenticated may ask."""
        kept = self.kept()
        found = await self.at(request.at or "0s")
        return pb.MomentResponse(
            revision=found.revision,
            at=found.text,
            simulates_undo=True,
            time=rfc3339_micro(found.time) if found.time is not None else "",
            oldest_revision=kept.oldest,
            oldest_time=_oldest_time(kept),
        )

    async def at(self, text: str) -> PointInTime:
        """The point in time that a request's `at` means. Raises ApiError."""
        kept = self.kept()
        try:
            parsed = point_in_time.parse(text, self._context.clock.now())
        except ValueError as error:
            raise bad_request(f"at: {error}") from None
        try:
            await self._context.barrier.wait()
            return point_in_time.resolve(kept, parsed)
        except point_in_time.TooEarlyError:
            raise expired_before(text, kept.oldest, kept.since) from None
        except KeyError:
            newest = self._context.store.revision
            if isinstance(parsed, int) and parsed <= newest:  # on etcd: it changed nothing of ours
                return PointInTime(parsed, text, None)
            raise bad_request(f"at: revision {parsed} does not exist yet: the latest revision is {newest}") from None
        except StoreError as error:
            raise from_store(error) from None

    def of_revision(self, revision: int) -> PointInTime:
        """A revision as a point in time; its time is known only where the store keeps history, as far as that reaches."""
        kept: History | None = getattr(self._context.store, "history", None)
        try:
            return PointInTime(revision, str(revision), kept.cause_of(revision)[1] if kept is not None else None)
        except (CompactedError, KeyError):
            return PointInTime(revision, str(revision), None)

    async def history(self, request: pb.HistoryRequest, caller: Caller) -> pb.HistoryResponse:
        """What became of one object."""
        context = self._context
        resource = context.resource(request.type)
        if not request.name:
            raise bad_request(f"specify the name of the {resource.singular} to show the history of")
        if resource.namespaced and not request.namespace:
            raise bad_request(f"{resource.plural} are namespaced: specify a namespace")
        if request.limit < 0:
            raise bad_request(f"limit must not be negative: {request.limit}")
        context.require(caller, "get", resource, request.namespace, request.name)
        kept = self.kept()
        key = resource.key(request.namespace, request.name)
        try:
            await context.barrier.wait()
        except StoreError as error:
            raise from_store(error) from None
        for write in kept.of(key, request.limit + 1 if request.limit else 0):
            if is_encrypted(write.kv.value):
                raise ApiError(
                    "InternalError", f"{key} needs the encryption key {key_id(write.kv.value)}, which this member lacks"
                )
        first = first_visible_revision(context, caller, "get", resource, request.namespace, request.name)
        found, more = history.entries(kept, key, request.limit, first)
        if not found:
            raise not_found(resource.plural, request.name, group=resource.group)
        return pb.HistoryResponse(
            entries=[_message(resource, key, entry) for entry in found],
            oldest_revision=kept.oldest,
            oldest_time=_oldest_time(kept),
            more=more,
        )

    def kept(self) -> History:
        kept: History | None = getattr(self._context.store, "history", None)
        if kept is None:
            raise ApiError(
                "MethodNotAllowed",
                "this cluster's store does not keep a history of changes: past states can be read only by revision",
            )
        return kept


def _message(resource: Resource, key: str, entry: history.Entry) -> pb.HistoryEntry:
    write = entry.write
    shown = None
    if entry.document is not None:
        shown = object_of(resource, key, entry.document, write.kv.mod_revision, write.cause)
    return pb.HistoryEntry(
        revision=write.kv.mod_revision,
        time=rfc3339_micro(write.time),
        kind=pb.WatchEvent.Kind.Value(entry.kind),
        cause=pb.Cause(revision=write.cause.revision, actor=write.cause.actor),
        chain=[
            pb.HistoryLink(revision=link.revision, actor=link.actor, time=rfc3339_micro(link.time))
            for link in entry.chain
        ],
        changes=[pb.FieldChange(path=p, before=b, after=a) for p, b, a in history.as_strings(entry.changes)],
        before_forgotten=entry.before_forgotten,
        object=shown,
    )


def _oldest_time(kept: History) -> str:
    return rfc3339_micro(kept.since) if kept.since is not None else ""
