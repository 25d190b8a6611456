"""Reading the past through the API: the `at` option of reads, and the calls `Moment` and `History`.

Any member can serve them, after a read barrier. They are refused if the store is external and keeps no history.
"""

from __future__ import annotations

from steersman.clock import rfc3339_micro
from steersman.errors import ApiError, bad_request, not_found
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import as_api_errors, expired_before, from_store
from steersman_control.api.messages import object_of
from steersman_control.api.reads.incarnation import first_visible_revision
from steersman_control.ca.identity import Caller
from steersman_control.insight import history, point_in_time
from steersman_control.insight.point_in_time import PointInTime
from steersman_control.registry import Resource
from steersman_control.store.encryption import is_encrypted, key_id
from steersman_control.store.history import History
from steersman_control.store.interface import CompactedError, StoreError


class HistoryReader:
    """Reads the past of objects."""

    def __init__(self, context: ApiContext) -> None:
        self._context = context

    async def moment(self, request: pb.MomentRequest, _caller: Caller) -> pb.MomentResponse:
        """Return the newest revision at a point in time. Any authenticated caller may ask."""
        retained = self.retained()
        point = await self.at(request.at or "0s")
        return pb.MomentResponse(
            revision=point.revision,
            at=point.text,
            simulates_undo=True,  # Serves 0.9.0: its clients refuse a partial undo without it
            time=rfc3339_micro(point.time) if point.time is not None else "",
            oldest_revision=retained.oldest,
            oldest_time=_oldest_time(retained),
        )

    async def at(self, text: str, *, or_start: bool = False) -> PointInTime:
        """Resolve a request's `at` to a point in time. Raises ApiError.

        With `or_start`, a time before the cluster existed means its first revision.
        """
        retained, now = self.retained(), self._context.clock.now()
        try:
            parsed = point_in_time.parse(text, now)
        except ValueError as error:
            raise bad_request(f"at: {error}") from None
        try:
            await self._context.barrier.wait()
            if parsed == now:
                return point_in_time.present(retained, self._context.store.revision, now)
            return point_in_time.resolve(retained, parsed)
        except point_in_time.TooEarlyError:
            if or_start and retained.oldest <= 1:
                return PointInTime(1, text, retained.since)
            raise expired_before(text, retained.oldest, retained.since) from None
        except KeyError:
            newest = self._context.store.revision
            if isinstance(parsed, int) and parsed <= newest:  # with etcd: the revision changed none of our keys
                return PointInTime(parsed, text, None)
            raise bad_request(f"at: revision {parsed} does not exist yet: the latest revision is {newest}") from None
        except StoreError as error:
            raise from_store(error) from None

    def of_revision(self, revision: int) -> PointInTime:
        """Return a revision as a point in time. Its time is known only if the revision is in the retained history."""
        retained: History | None = getattr(self._context.store, "history", None)
        try:
            return PointInTime(
                revision, str(revision), retained.cause_of(revision)[1] if retained is not None else None
            )
        except (CompactedError, KeyError):
            return PointInTime(revision, str(revision), None)

    async def history(self, request: pb.HistoryRequest, caller: Caller) -> pb.HistoryResponse:
        """Return the change history of one object."""
        context = self._context
        resource = context.resource(request.type)
        if not request.name:
            raise bad_request(f"specify the name of the {resource.singular} to show the history of")
        if resource.namespaced and not request.namespace:
            raise bad_request(f"{resource.plural} are namespaced: specify a namespace")
        if request.limit < 0:
            raise bad_request(f"limit must not be negative: {request.limit}")
        context.require(caller, "get", resource, request.namespace, request.name)
        retained = self.retained()
        key = resource.key(request.namespace, request.name)
        with as_api_errors():
            await context.barrier.wait()
        for write in retained.of(key, request.limit + 1 if request.limit else 0):
            if is_encrypted(write.kv.value):
                raise ApiError(
                    "InternalError", f"{key} needs the encryption key {key_id(write.kv.value)}, which this member lacks"
                )
        first = first_visible_revision(context, caller, "get", resource, request.namespace, request.name)
        entries, more = history.entries(retained, key, request.limit, first)
        if not entries:
            raise not_found(resource.plural, request.name, group=resource.group)
        return pb.HistoryResponse(
            entries=[_message(resource, key, entry) for entry in entries],
            oldest_revision=retained.oldest,
            oldest_time=_oldest_time(retained),
            more=more,
        )

    def retained(self) -> History:
        """Return the store's history. Raises ApiError if the store keeps none."""
        retained: History | None = getattr(self._context.store, "history", None)
        if retained is None:
            raise ApiError(
                "MethodNotAllowed",
                "this cluster's store does not keep a history of changes: past states can be read only by revision",
            )
        return retained


def _message(resource: Resource, key: str, entry: history.Entry) -> pb.HistoryEntry:
    write = entry.write
    object_message = None
    if entry.document is not None:
        object_message = object_of(resource, key, entry.document, write.kv.mod_revision, write.cause)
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
        object=object_message,
        create_revision=write.kv.create_revision,
    )


def _oldest_time(retained: History) -> str:
    return rfc3339_micro(retained.since) if retained.since is not None else ""
