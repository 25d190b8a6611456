"""Writes agents' status reports to the store, batching the reports of many sessions into one log entry.

Reports that arrive within a few milliseconds form one batch. The next batch accumulates while the previous one is
committed. Each status write is based on the cached object, and carries its UID and revision as preconditions. After a
conflict, the write is rebuilt from the newer object. A report replaces a pod's whole status, except for the conditions
that other components own. A report about a pod that was deleted or replaced is dropped.
A deleted pod's final status is committed before the pod is removed, so watchers see its exit codes.

These writes have the control plane's permissions, so this module limits what an agent can change. An agent may write
the status of its pods and its Node, its CSI drivers, the expansion of the claims that its pods use, and Events. Anything
else is rejected, and a malformed report cannot stop the writer.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import logging
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any

import msgspec

from steersman._wallclock import is_future
from steersman.client import AsyncClient, WriteResult
from steersman.clock import Clock, rfc3339
from steersman.errors import ApiError, conflict, forbidden, not_found
from steersman.types import Event, Pod
from steersman.v1 import node_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_common.network import podencryption
from steersman_common.network.externaladdresses import ExternalPorts
from steersman_common.network.nodebalancer import PORTS_IN_USE
from steersman_common.nodes import conditionfields, silences
from steersman_control.sessions.documents import NodeDocument, PodDocument
from steersman_control.sessions.expansions import ExpansionReport, claim_status
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.localvolumes import LocalVolumeReports
from steersman_control.sessions.podstatus import agent_options, final_status, merged_status
from steersman_control.sessions.storage import NodeDrivers
from steersman_control.watchdog.timeslice import TimeSlice

log = logging.getLogger(__name__)

WINDOW_S = 0.005  # how long the first report of a batch waits for others
MAX_WRITES = 200  # writes per batch; about 100 ms of API time, so that other requests run between batches
RETRY_S = 0.1  # the delay before retrying failed writes
TRANSIENT = ("ServiceUnavailable", "Timeout", "TooManyRequests")  # errors that are not caused by the write itself
# The number of attempts after conflicts. It must be enough for a busy member's caches to catch up. A status that is
# dropped is lost, because the agent does not send a report twice.
CONFLICT_ATTEMPTS = 100
EVENT_ATTEMPTS = 5  # attempts to write an Event, switching between create and update
# The conditions that the agent writes.
NODE_CONDITIONS = frozenset(
    {
        "Ready",
        "MemoryPressure",
        "DiskPressure",
        "PIDPressure",
        "MeshReady",
        conditionfields.PodNetworkProblem.TYPE,
        PORTS_IN_USE,
        ExternalPorts.TYPE,
        podencryption.CONDITION,
    }
)

# The exceptions that parsing a malformed report can raise.
UNREADABLE = (msgspec.MsgspecError, ValueError, AttributeError, TypeError, LookupError, RecursionError)

Write = pb.CreateRequest | pb.UpdateRequest | pb.DeleteRequest


@dataclass(slots=True, eq=False)
class _Intent:
    """One write of a report.

    `build` creates the request from the latest cached state. It returns None if nothing needs writing, and raises
    ApiError if the write is obsolete or forbidden.
    """

    build: Callable[[], Write | None]
    report: _PendingReport
    then: _Intent | None = None  # the write to make next, even if this one is refused
    attempts: int = 0


@dataclass(slots=True)
class _PendingReport:
    sequence: int
    acknowledge: Callable[[node_pb2.StatusAck], None]
    remaining: int = 0
    revision: int = 0
    errors: list[pb.Status] = field(default_factory=list)


class StatusWriter:
    """Writes status reports. `submit` never blocks, and a report is acknowledged when all its writes have finished."""

    def __init__(
        self, client: AsyncClient, feeds: Feeds, clock: Clock, sleep: Callable[[float], Awaitable[None]] = asyncio.sleep
    ) -> None:
        self._client = client
        self._feeds = feeds
        self._clock = clock
        self._sleep = sleep
        self._waiting: list[_Intent] = []
        self._batch_size = MAX_WRITES  # halved after a timeout, so that a slow member still makes progress
        self._written: set[str] = set()  # UIDs of the pods whose status is in the current batch
        self._node_statuses: Counter[str] = Counter()  # by node: the number of its newest status
        self._has_follow_ups = False  # the next batch continues a report, so it does not wait for more reports
        self._ready = asyncio.Event()
        self.drivers = NodeDrivers(client, feeds, sleep)
        self.local_volumes = LocalVolumeReports(client, feeds, clock)

    def submit(
        self, node: str, report: node_pb2.StatusReport, acknowledge: Callable[[node_pb2.StatusAck], None]
    ) -> None:
        """Queue the writes for a report from a node's agent."""
        pending = _PendingReport(report.sequence, acknowledge)
        intents = [
            _Intent(partial(self._pod_status_write, node, status), pending)
            for status in report.pods
            if not status.terminated
        ]
        intents += [self._pod_deletion(node, status, pending) for status in report.pods if status.terminated]
        if report.node_status_json:
            self._node_statuses[node] += 1
            build = partial(self._node_status_write, node, report.node_status_json, self._node_statuses[node], pending)
            intents.append(_Intent(build, pending))
        intents += [_Intent(_EventWrite(node, document), pending) for document in report.events_json]
        intents += [_Intent(partial(self._expansion_write, node, claim), pending) for claim in report.grown_claims]
        intents += [_Intent(partial(self._expansion_write, node, claim), pending) for claim in report.expansions]
        if report.HasField("csi_drivers"):
            self.drivers.submit(node, report.csi_drivers.drivers)
        pending.remaining = len(intents)
        if not intents:
            acknowledge(node_pb2.StatusAck(sequence=report.sequence))
            return
        self._waiting += intents
        self._ready.set()

    async def run(self) -> None:
        """Write batches until cancelled."""
        while True:
            await self._ready.wait()
            await self._sleep(0 if self._has_follow_ups else WINDOW_S)
            self._has_follow_ups = False
            batch, self._waiting = self._waiting[: self._batch_size], self._waiting[self._batch_size :]
            if not self._waiting:
                self._ready.clear()
            self._written.clear()
            await self._write(batch)

    # --- one batch ---

    async def _write(self, batch: list[_Intent]) -> None:
        writes: list[Write] = []
        written: list[_Intent] = []
        time_slice = TimeSlice()
        for intent in batch:
            await time_slice.yield_if_due()
            try:
                write = intent.build()
            except ApiError as error:
                self._finish(intent, error=error)
            except UNREADABLE as error:
                self._finish(intent, error=ApiError("BadRequest", f"cannot parse the agent's report: {error}"))
            else:
                if write is None:
                    self._finish(intent)
                else:
                    writes.append(write)
                    written.append(intent)
        if not writes:
            return
        try:
            results: list[WriteResult] = await self._client.batch(writes)
        except Exception as error:
            if not isinstance(error, ApiError) or error.reason not in TRANSIENT:
                await self._write_halves(written, error)
                return
            # The store is slow or full, or this member has lost leadership and will soon cancel this task.
            log.warning("%d status writes will be retried: %s", len(writes), error.message)
            if error.reason == "Timeout":
                self._batch_size = max(1, len(writes) // 2)
            self._waiting[:0] = written
            self._ready.set()
            await self._sleep(RETRY_S)
            return
        self._batch_size = min(MAX_WRITES, self._batch_size + 1)
        to_retry = [
            candidate
            for candidate, result in zip(written, results, strict=True)
            if _should_retry(candidate, result.error)
        ]
        for intent, result in zip(written, results, strict=True):
            if intent not in to_retry:
                revision = result.object.revision if result.object is not None else 0
                self._finish(intent, error=result.error, revision=revision)
        if to_retry:
            self._waiting[:0] = to_retry
            self._ready.set()
            if len(to_retry) == len(written):
                await self._sleep(RETRY_S)

    async def _write_halves(self, intents: list[_Intent], error: Exception) -> None:
        """Retry a rejected batch in two halves, so that one bad write does not fail the others."""
        if len(intents) == 1:
            log.error("cannot write a status: %s", error, exc_info=error)
            refused = error if isinstance(error, ApiError) else ApiError("InternalError", repr(error))
            self._finish(intents[0], error=refused)
            return
        half = len(intents) // 2
        await self._write(intents[:half])
        await self._write(intents[half:])

    def _finish(self, intent: _Intent, *, error: ApiError | None = None, revision: int = 0) -> None:
        report = intent.report
        report.revision = max(report.revision, revision)
        if intent.then is not None:
            # A refused status, for example because the store is full, must not keep a pod from being deleted.
            if error is not None and error.reason not in ("NotFound", "Conflict"):
                log.warning("deleting a pod without its final status: %s", error.message)
            self._waiting.append(intent.then)
            self._has_follow_ups = True
            self._ready.set()
            return
        if error is not None and error.reason != "NotFound":
            report.errors.append(error.to_proto())
        report.remaining -= 1
        if report.remaining == 0:
            report.acknowledge(
                node_pb2.StatusAck(sequence=report.sequence, revision=report.revision, errors=report.errors)
            )

    # --- building the writes ---

    def _reported_pod(self, node: str, status: node_pb2.PodStatus) -> PodDocument:
        """Return the cached pod. Raises ApiError if it is missing, has another UID, or is bound to another node."""
        pod = self._feeds.pods.get(status.namespace, status.name)
        if pod is None:
            raise not_found("pods", status.name)
        if pod.uid != status.uid:
            raise conflict("pods", status.name, f"the report is for uid {status.uid}, but the pod has uid {pod.uid}")
        if pod.node_name != node:
            raise conflict("pods", status.name, f'the pod is bound to node "{pod.node_name}", not to "{node}"')
        return pod

    def _pod_status_write(self, node: str, status: node_pb2.PodStatus) -> Write | None:
        pod = self._reported_pod(node, status)
        body: dict[str, Any] = msgspec.json.decode(pod.raw)
        reported: dict[str, Any] = msgspec.json.decode(status.status_json)
        old_status = body.get("status") or {}
        new_status = merged_status(reported, old_status)
        if status.terminated:
            new_status = final_status(new_status, old_status.get("phase", ""), rfc3339(self._clock.now()))
        body["status"] = new_status
        if pod.uid not in self._written and _matches_stored(body["status"], old_status) and self._feeds.is_newest(pod):
            return None  # unchanged; agents report all their pods again to each new leader
        self._written.add(pod.uid)
        return pb.UpdateRequest(
            object=pb.Object(json=msgspec.json.encode(body)),
            subresource="status",
            options=agent_options(node, status.observed_revision),
        )

    def _pod_deletion(self, node: str, status: node_pb2.PodStatus, pending: _PendingReport) -> _Intent:
        """Write the final status of a pod that its node has cleaned up, and then delete the pod."""

        def remove() -> Write:
            self._reported_pod(node, status)
            request = self._client.delete_request(
                Pod, status.name, status.namespace, grace=0, uid=status.uid, cause=status.observed_revision
            )
            request.options.CopyFrom(agent_options(node, status.observed_revision))
            return request

        return _Intent(partial(self._pod_status_write, node, status), pending, then=_Intent(remove, pending))

    def _node_status_write(self, node: str, status_json: bytes, number: int, pending: _PendingReport) -> Write | None:
        """Build the update of a Node's status. It must be stored by the acknowledged revision: mounts depend on that."""
        if number != self._node_statuses[node]:
            return None  # it is from an ended session, and could overwrite the next session's status
        cached_node = self._feeds.nodes.get("", node)
        if cached_node is None:
            raise not_found("nodes", node)
        pending.revision = max(pending.revision, cached_node.metadata.revision)  # in case nothing is written
        is_stale = not self._feeds.is_newest(cached_node)
        return node_status_request(node, cached_node, status_json, self._clock.now(), is_stale=is_stale)

    def _expansion_write(self, node: str, claim: ExpansionReport) -> Write | None:
        """Build the update of a claim's status, from the report of a node that expands its volume."""
        cached_claim = self._feeds.claims.get(claim.namespace, claim.name)
        if cached_claim is None or cached_claim.uid != claim.uid:
            raise not_found("persistentvolumeclaims", claim.name)
        if not self._feeds.needed("PersistentVolumeClaim", cached_claim.key, node):
            raise forbidden("persistentvolumeclaims", claim.name, f'no pod on node "{node}" uses this claim')
        document: dict[str, Any] = msgspec.json.decode(cached_claim.raw)
        document["status"] = claim_status(document.get("status") or {}, claim, rfc3339(self._clock.now()))
        # Write even an unchanged status: the cache may be behind, which only the conflict would show.
        body = msgspec.json.encode(document)
        return pb.UpdateRequest(object=pb.Object(json=body), subresource="status", options=agent_options(node, 0))


def _matches_stored(reported: Any, stored: Any) -> bool:
    """Compare a reported value with a stored value, ignoring unreported fields that are stored as null or `{}`."""
    if reported == stored:
        return True
    if isinstance(reported, dict) and isinstance(stored, dict):
        unreported = (stored[name] for name in stored.keys() - reported.keys())
        return all(value in (None, {}) for value in unreported) and all(
            _matches_stored(value, stored.get(name)) for name, value in reported.items()
        )
    if isinstance(reported, list) and isinstance(stored, list):
        return len(reported) == len(stored) and all(map(_matches_stored, reported, stored))
    return False


def _should_retry(intent: _Intent, problem: ApiError | None) -> bool:
    """Return whether a failed write should be rebuilt and retried, and count the attempt."""
    if problem is None:
        return False
    if problem.reason in TRANSIENT:
        return True  # keep trying, because the agent does not send a report twice
    intent.attempts += 1
    if problem.reason == "Conflict":
        return intent.attempts <= CONFLICT_ATTEMPTS
    if isinstance(intent.build, _EventWrite) and problem.reason in ("AlreadyExists", "NotFound"):
        intent.build.exists = problem.reason == "AlreadyExists"
        return intent.attempts <= EVENT_ATTEMPTS
    return False


class _Kind(msgspec.Struct, gc=False, rename="camel"):
    api_version: str
    kind: str


_kind = msgspec.json.Decoder(_Kind)


class _EventWrite:
    """Builds the write for an Event: a create the first time, and an update with the higher count after that."""

    def __init__(self, node: str, document: bytes) -> None:
        self._node = node
        self._document = document
        self.exists: bool | None = None

    def __call__(self) -> Write | None:
        type_meta = _kind.decode(self._document)
        if (type_meta.api_version, type_meta.kind) != (Event.API_VERSION, Event.KIND):
            raise forbidden(
                "events", "", f"an event report must contain an Event, not a {type_meta.api_version} {type_meta.kind}"
            )
        event = Event.decode(self._document)
        if self.exists is None:
            self.exists = event.count > 1
        if self.exists:
            return pb.UpdateRequest(object=pb.Object(json=self._document), options=agent_options(self._node, 0))
        return pb.CreateRequest(
            object=pb.Object(json=self._document), namespace=event.namespace, options=agent_options(self._node, 0)
        )


def node_status_request(
    node: str,
    cached_node: NodeDocument,
    status_json: bytes,
    now: dt.datetime,
    *,
    is_stale: bool = False,
    silence: silences.Silence | None = None,
) -> pb.UpdateRequest | None:
    """Build the update of a Node's status from its agent's report, or return None if nothing has changed.

    Conditions that other components own are kept. So are extended resources, which have a domain in their name.
    A Node that `is_stale` cannot show that nothing has changed, so it gets an update, which will conflict.

    A lost node stays lost until its Hello explains the `silence`. Any other report may have been under way since before.
    """
    reported: dict[str, Any] = msgspec.json.decode(status_json)
    body: dict[str, Any] = msgspec.json.decode(cached_node.raw)
    old: dict[str, Any] = body.get("status") or {}
    fields, old_fields = reported.pop(conditionfields.REPORTED_AS, ""), conditionfields.stored(body["metadata"])
    conditionfields.store(body["metadata"], fields)
    foreign = [condition for condition in old.get("conditions") or () if condition.get("type") not in NODE_CONDITIONS]
    agent_conditions = [
        condition for condition in reported.get("conditions") or () if condition.get("type") in NODE_CONDITIONS
    ]
    old_conditions = {condition.get("type"): condition for condition in old.get("conditions") or ()}
    for condition in agent_conditions:
        if before := old_conditions.get(condition["type"]):
            _set_transition_time(condition, before, now, rebooted=has_rebooted(old, reported))
    if silence is not None:
        annotations = body["metadata"].setdefault("annotations", {})
        annotations |= silences.annotation([*silences.recorded(annotations), silence])
    elif cached_node.lost:
        agent_conditions = [condition for kind, condition in old_conditions.items() if kind in NODE_CONDITIONS]
    for name in {"capacity", "allocatable"} & reported.keys():
        advertised = {resource: amount for resource, amount in (old.get(name) or {}).items() if "/" in resource}
        reported[name] = {**advertised, **reported[name]}
    body["status"] = {**old, **reported, "conditions": [*agent_conditions, *foreign]}
    if not body["status"].get("volumesInUse"):
        body["status"].pop("volumesInUse", None)  # the store omits an empty list
    is_unchanged = fields == old_fields and _without_heartbeat_times(body["status"]) == _without_heartbeat_times(old)
    if is_unchanged and not is_stale:
        return None
    return pb.UpdateRequest(
        object=pb.Object(json=msgspec.json.encode(body)), subresource="status", options=agent_options(node, 0)
    )


def has_rebooted(stored: dict[str, Any], reported: dict[str, Any]) -> bool:
    """Whether two statuses of a Node have different boot IDs."""
    before, after = ((status.get("nodeInfo") or {}).get("bootID") for status in (stored, reported))
    return bool(before and after and before != after)


def _set_transition_time(
    condition: dict[str, Any], stored: dict[str, Any], now: dt.datetime, *, rebooted: bool
) -> None:
    """Date a reported condition. An agent does not know that it was marked as lost, or what its predecessor reported."""
    since = stored.get("lastTransitionTime")
    if rebooted or stored.get("status") != condition.get("status") or is_future(since, now):
        condition["lastTransitionTime"] = rfc3339(now)
    elif since:
        condition["lastTransitionTime"] = since


def _without_heartbeat_times(status: dict[str, Any]) -> dict[str, Any]:
    """Return a node status without its conditions' lastHeartbeatTime, for comparison."""
    conditions = [
        {key: value for key, value in condition.items() if key != "lastHeartbeatTime"}
        for condition in status.get("conditions") or ()
    ]
    return {**status, "conditions": sorted(conditions, key=lambda condition: str(condition.get("type")))}
