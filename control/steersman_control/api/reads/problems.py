"""The call `Problems`: lists the records of problems, as far as the caller may see them.

| Part of a record | Needs |
|---|---|
| The record | `get` or `list` for its object. For a node's effects in a namespace, `list` for pods there. |
| The warnings | `list` for events |
| The pod | `get` for that pod |
| The change and its author | `get` for the changed object, as its history does |
"""

from __future__ import annotations

import datetime as dt
from collections import defaultdict
from collections.abc import Sequence
from typing import Final

from msgspec.structs import replace

from steersman.answers import LogReference, ProblemRecord, ProblemRecords, RecordedChange
from steersman.clock import rfc3339
from steersman.errors import bad_request
from steersman.types.core import ObjectReference, Pod
from steersman.v1 import objects_pb2 as pb
from steersman_common.text.shell import shell_command
from steersman_control.api.authorization import Access
from steersman_control.api.context import ApiContext
from steersman_control.api.errors import as_api_errors
from steersman_control.api.reads.history import HistoryReader
from steersman_control.ca.identity import Caller
from steersman_control.insight import point_in_time
from steersman_control.insight.problems import bounds
from steersman_control.insight.problems.record import (
    PREFIX,
    Container,
    Record,
    Subject,
    decoded,
    milliseconds,
    namespace_of,
    prefix_of,
)
from steersman_control.store.encryption import is_encrypted
from steersman_control.store.mvcc import to_datetime
from steersman_control.watchdog.timeslice import TimeSlice

NODE_LOG_S: Final = 120  # of the journal, before and after the start of a node's problem


async def list_records(
    context: ApiContext, history: HistoryReader, request: pb.ProblemsRequest, caller: Caller
) -> pb.ProblemsResponse:
    """List the problems that lasted until `request.since` or longer, the latest first. Raises ApiError."""
    now = context.clock.now()
    since = milliseconds(await _time_of(request.since, now, history)) if request.since else 0
    if "/" in request.namespace:
        raise bad_request(f"invalid namespace {request.namespace!r}: a name has no slash")
    with as_api_errors():
        await context.barrier.wait()
    everything = context.store.present(PREFIX).kvs
    stored = context.store.present(prefix_of(request.namespace)).kvs if request.namespace else everything
    reader = _Reader(context, caller)
    time_slice = TimeSlice(context.clock)
    records = []
    visible = set()
    for kv in stored:
        await time_slice.yield_if_due()
        namespace = namespace_of(kv.key)
        record = decoded([kv]).get(kv.key)
        if record is None or record.is_expired(milliseconds(now)) or not reader.may_see(namespace, record):
            continue
        visible.add(namespace)
        if not record.end or record.end >= since:
            records.append(reader.shown(namespace, record))
    records.sort(key=lambda record: record.start, reverse=True)
    full = sorted(visible & bounds.full_namespaces(everything))
    return pb.ProblemsResponse(
        json=ProblemRecords(records=_with_effects(records), full=tuple(full), time=rfc3339(now)).encode()
    )


def _with_effects(records: Sequence[ProblemRecord]) -> tuple[ProblemRecord, ...]:
    """Move the records of a node's effects into the node's own record, if the caller sees that."""
    of_nodes: dict[ObjectReference, list[ProblemRecord]] = defaultdict(list)
    for record in records:
        if not record.namespace:
            of_nodes[record.object].append(record)
    effects: dict[ProblemRecord, list[ProblemRecord]] = defaultdict(list)
    remaining = []
    for record in records:
        causes = of_nodes.get(record.object, ()) if record.namespace else ()
        if cause := next((cause for cause in causes if _overlap(cause, record)), None):
            effects[cause].append(record)
        else:
            remaining.append(record)
    return tuple(replace(record, effects=tuple(effects.get(record, ()))) for record in remaining)


def _overlap(one: ProblemRecord, other: ProblemRecord) -> bool:
    """Whether the latest occurrences of two problems overlap."""
    return all(not earlier.end or earlier.end >= later.start for earlier, later in ((one, other), (other, one)))


async def _time_of(text: str, now: dt.datetime, history: HistoryReader) -> dt.datetime:
    try:
        parsed = point_in_time.parse(text, now)
    except ValueError as error:
        raise bad_request(f"since: {error}") from None
    if isinstance(parsed, dt.datetime):
        return parsed
    time = (await history.at(text)).time
    if time is None:
        raise bad_request(f"since: the time of revision {text} is not known: use a duration or a timestamp")
    return time


class _Reader:
    """Applies one caller's permissions."""

    def __init__(self, context: ApiContext, caller: Caller) -> None:
        self._context = context
        self._caller = caller

    def may_see(self, namespace: str, record: Record) -> bool:
        if namespace and record.namespace_uid != self._context.namespace_uid(namespace):
            return False  # the namespace was deleted
        subject = record.subject
        if namespace and subject.is_node:
            return self._may(Access("list", "", "pods", namespace))
        return self._may(Access("list", subject.group, subject.plural, namespace)) or self._may_get(namespace, subject)

    def shown(self, namespace: str, record: Record) -> ProblemRecord:
        change = None
        if record.change is not None and self._may_get(namespace, record.change.subject):
            change = RecordedChange(
                author=record.change.author,
                verb=record.change.verb,
                object=_reference(namespace, record.change.subject),
                time=_text(record.change.time),
            )
        log = None
        command = _journal_command(record) if record.subject.is_node and not namespace else ""
        if record.container is not None and self._may(Access("get", "", "pods", namespace, record.container.pod)):
            log, command = self._log(namespace, record.container)
        elif record.container is None and record.failed_run:  # such as a Job that was stopped at its deadline
            label = f"{record.subject.kind.lower()}/{record.subject.name}"
            command = shell_command("steer logs {} --deleted", label, namespace=namespace)
        return ProblemRecord(
            object=_reference(namespace, record.subject),
            namespace=namespace,
            start=_text(record.start),
            end=_text(record.end) if record.end else "",
            first_start=_text(record.first_start),
            count=record.count,
            reasons=record.reasons,
            warnings=record.warnings if self._may(Access("list", "", "events", namespace or "default")) else (),
            change=change,
            log=log,
            command=command,
            affected=record.affected,
        )

    def _log(self, namespace: str, container: Container) -> tuple[LogReference, str]:
        """Return where the failure's log is now, and the command that prints it."""
        log = LogReference(pod=container.pod, container=container.name)
        kv = self._context.store.peek(self._context.registry.find(name="pods").key(namespace, container.pod))
        pod = Pod.decode(kv.value) if kv is not None and not is_encrypted(kv.value) else None
        if pod is None or pod.uid != container.pod_uid:
            return log, shell_command("steer logs {} -c {} --deleted", log.pod, log.container, namespace=namespace)
        for status in (*pod.status.init_container_statuses, *pod.status.container_statuses):
            if status.name == container.name and status.last_state.terminated and not status.state.terminated:
                command = shell_command("steer logs {} -c {} --previous", log.pod, log.container, namespace=namespace)
                return replace(log, previous=True), command
        return log, shell_command("steer logs {} -c {}", log.pod, log.container, namespace=namespace)

    def _may_get(self, namespace: str, subject: Subject) -> bool:
        return self._may(Access("get", subject.group, subject.plural, namespace, subject.name))

    def _may(self, access: Access) -> bool:
        return self._context.authorizer.refusal(self._caller, access) is None


def _journal_command(record: Record) -> str:
    start_s = record.start // 1000
    period = (start_s - NODE_LOG_S, start_s + NODE_LOG_S)
    return shell_command("ssh {} sudo journalctl --since @{} --until @{}", record.subject.name, *period)


def _reference(namespace: str, subject: Subject) -> ObjectReference:
    scope = "" if subject.is_node else namespace
    return ObjectReference(api_version=subject.api_version, kind=subject.kind, namespace=scope, name=subject.name)


def _text(time: int) -> str:
    return rfc3339(to_datetime(time))
