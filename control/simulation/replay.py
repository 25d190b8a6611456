"""`steer replay`: runs the controllers and the scheduler again on the state recorded in a bug report.

The report's writes happen again, each at its time. The real controllers and the scheduler follow them as they did in the
cluster and decide; but what they decide is noted instead of done, because the log says what was done. A decision depends on
the file alone: on what happened, and the times at which it did. So it comes out byte for byte the same on every machine, and
in a debugger, as often as one likes.

Each write that a controller made in the cluster is marked with whether the replay decides it again. One that is not was
made by another version, or by what is not in the log: measurements of pods, answers of webhooks and drivers.
"""

from __future__ import annotations

import asyncio
import hashlib
import json
import sys
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path
from typing import IO, Any, Final

import msgspec

from control import registry
from control.api.audit.messages import attributes_of
from control.api.local import LocalTransport
from control.api.reports import FORMAT, Header
from control.controllers.nodes import nodelifecycle
from control.scheduler import service as scheduler
from control.simulation.cluster import SimulatedCluster
from control.simulation.loop import SimulatedLoop
from control.store import snapshot
from control.store.interface import Cause, Delete, Put, StoreError, Txn
from control.store.mvcc import to_datetime
from steersman.clock import ManualClock
from steersman.frames import read_frame
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.v1 import objects_pb2 as pb
from steersman_common.images.packing import unpacked
from steersman_common.terminal import printable

WRITES: Final = {"create": "Create", "update": "Update", "patch": "Patch", "delete": "Delete", "apply": "Apply"}
STEP_S: Final = 1e-5  # on the replay's clock: time for all controllers to make their decisions
AFTER_S: Final = 1.0  # after the last write
EVENTS: Final = "/core/events/"
ALWAYS_ALLOWED_BYTES: Final = 64 << 20  # to which any report may expand; its records are held in memory
WRITES_SHOWN: Final = 20  # writes that are not decided again


@dataclass(frozen=True, slots=True)
class Decision:
    """A write that a controller or the scheduler asks for. `name` ends with - when the server completes it."""

    revision: int
    actor: str
    verb: str
    resource: str
    namespace: str
    name: str
    document: str

    def line(self) -> str:
        """As JSON, always in the same form."""
        return registry.text(
            [self.revision, self.actor, self.verb, self.resource, self.namespace, self.name, self.document]
        )


@dataclass(frozen=True, slots=True)
class Written:
    """A write of the log that a controller or the scheduler made. `node`: where a pod was bound to."""

    revision: int
    actor: str
    resource: str
    namespace: str
    name: str
    node: str = ""

    def is_decided(self, decision: Decision) -> bool:
        """Whether a decision asks for this write."""
        if (decision.actor, decision.resource, decision.namespace) != (self.actor, self.resource, self.namespace):
            return False
        if decision.name != self.name and not (decision.name.endswith("-") and self.name.startswith(decision.name)):
            return False
        return not self.node or (decision.verb, decision.document) == ("bind", self.node)


class Replay:
    """One report, and what is decided about it."""

    def __init__(self, file: Path) -> None:
        """Raises ValueError: it is no report, is damaged, or expands too much."""
        self.decisions: list[Decision] = []
        self.written: list[Written] = []
        try:
            with file.open("rb") as packed, unpacked(packed, ALWAYS_ALLOWED_BYTES) as stream:
                self.header = msgspec.json.decode(read_frame(stream), type=Header)
                if self.header.format != FORMAT:
                    raise ValueError(
                        f"the report has format {self.header.format}, but this version reads format {FORMAT}: upgrade "
                        "Steersman"
                    )
                state, records = snapshot.read(_frames(stream))
                found = list(records)
        except (OSError, EOFError, StoreError, msgspec.DecodeError) as error:
            raise ValueError(f"{file} is not a report from `steer report`, or is truncated: {error}") from None
        except ValueError as error:
            raise ValueError(f"cannot read {file}: {error}") from None
        self._base, self._history = found[: state.base], found[state.base :]
        self.revision = state.revision
        self._began = max((record[7] for record in self._base), default=found[0][7] if found else state.time)

    def run(self, stop_at: int = 0) -> None:
        """Let it happen again; with `stop_at` a debugger takes over just before that revision."""
        clock = ManualClock(to_datetime(self._began))
        loop = SimulatedLoop(clock)
        loop.run_until_complete(self._run(clock, stop_at))
        loop.close()

    async def _run(self, clock: ManualClock, stop_at: int) -> None:
        cluster = SimulatedCluster(
            clock=clock, settings=self.header.settings, transport=lambda local: _RecordingTransport(local, self._note)
        )
        since = self.header.since
        start = snapshot.Header(since, since, self._began, len(self._base), 0)
        cluster.store.restore(snapshot.write(start, self._base))
        self._cluster = cluster
        await cluster.start(alone=True)
        self._follow_nodes(clock)
        for revision, group in groupby(self._history, key=lambda record: record[3]):
            records = list(group)
            wait = to_datetime(records[0][7]) - clock.now()
            await cluster.pause(max(wait.total_seconds(), STEP_S))
            if revision == stop_at:
                breakpoint()  # noqa: T100 - what the user asked for: set breakpoints in control/controllers, then continue
            self._remember(records)
            await cluster.store.commit([_txn(records)])
        await cluster.pause(AFTER_S)
        await cluster.stop()

    def _follow_nodes(self, clock: ManualClock) -> None:
        """Agents' heartbeats are not in the log; that a node was called lost is, and when it reported again."""
        loop, now = asyncio.get_running_loop(), clock.now()
        nodes = self._cluster.nodes
        grace = self.header.settings.node_lease_s + nodelifecycle.MARGIN_S + nodelifecycle.CHECK_SLACK_S
        for key, value, _, _, deleted, actor, _, time in (*self._base, *self._history):
            if not key.startswith("/core/nodes/") or deleted:
                continue
            node = registry.decode_stored(value)
            name, conditions = node["metadata"]["name"], node.get("status", {}).get("conditions", ())
            ready = next((one["status"] for one in conditions if one["type"] == "Ready"), "")
            at = max((to_datetime(time) - now).total_seconds(), 0.0)
            if ready == "Unknown":
                if actor == nodelifecycle.NAME or not at:
                    loop.call_later(max(at - grace, 0.0), nodes.alive.discard, name)
            else:
                loop.call_later(at, nodes.alive.add, name)

    def _remember(self, records: Sequence[snapshot.Record]) -> None:
        """Note what controllers wrote in the cluster."""
        actors = {runtime.name for runtime in self._cluster.controllers.runtimes} | {scheduler.NAME}
        prefixes = {resource.prefix: resource for resource in self._cluster.context.registry.resources}
        for key, value, _, revision, deleted, actor, _, _ in records:
            resource = prefixes.get("/".join(key.split("/", 3)[:3]) + "/")
            if actor not in actors or resource is None or key.startswith(EVENTS):
                continue
            namespace, _, name = key[len(resource.prefix) :].rpartition("/")
            node = ""
            before = self._cluster.store.peek(key)
            if actor == scheduler.NAME and resource.kind == "Pod" and not deleted and before is not None:
                was, now = (registry.decode_stored(one)["spec"].get("nodeName", "") for one in (before.value, value))
                node = now if not was else ""
            self.written.append(Written(revision, actor, resource.qualified, namespace, name, node))

    def _note(self, method: str, request: Any) -> None:
        """Note a decision."""
        kinds = self._cluster.context.registry
        for attributes, body in attributes_of(method, request, self._cluster.caller, kinds):
            if attributes.resource == "events":
                continue
            name, document, verb = attributes.name, body.decode(), attributes.verb
            if attributes.subresource == "binding":
                verb, document = "bind", msgspec.json.decode(body)["target"]["name"]
            elif verb == "create" and not name:
                name = msgspec.json.decode(body)["metadata"].get("generateName", "")
            qualified = f"{attributes.resource}.{attributes.group}" if attributes.group else attributes.resource
            actor = request.options.cause.actor
            revision = self._cluster.store.revision
            self.decisions.append(Decision(revision, actor, verb, qualified, attributes.namespace, name, document))

    def transcript(self) -> str:
        """All decisions, a line each. Those at one revision are independent of each other, and are listed in
        alphabetical order.
        """
        return "".join(f"{line}\n" for _, line in sorted((one.revision, one.line()) for one in self.decisions))

    def others(self) -> list[Written]:
        """Writes that controllers made in the cluster, and that are not decided again."""
        made: dict[tuple[str, str], list[Decision]] = {}
        for decision in self.decisions:
            made.setdefault((decision.actor, decision.resource), []).append(decision)
        return [
            one
            for one in self.written
            if not any(one.is_decided(decision) for decision in made.get((one.actor, one.resource), ()))
        ]


def _frames(stream: IO[bytes]) -> Iterator[bytes]:
    while frame := read_frame(stream):
        yield frame


def _txn(records: Sequence[snapshot.Record]) -> Txn:
    """The writes of one revision, as they were."""
    _, _, _, _, _, actor, observed, _ = records[0]
    ops = tuple(
        Delete(key, None, value or None) if deleted else Put(key, value)
        for key, value, _, _, deleted, _, _, _ in records
    )
    return Txn(ops, Cause(observed, actor))


class _RecordingTransport:
    """`steersman.transport.Transport`: reads are answered; writes are noted, and answered as if they were done."""

    def __init__(self, local: LocalTransport, note: Any) -> None:
        self._local = local
        self._note = note
        self.stream, self.duplex, self.close = local.stream, local.duplex, local.close

    async def unary(
        self, service: str, method: str, request: Any, *, timeout: float = DEFAULT_TIMEOUT_S, idempotent: bool = True
    ) -> Any:
        if method == "Batch":
            answer = pb.BatchResponse()
            for write in request.writes:
                which = write.WhichOneof("write")
                self._note(WRITES[which], getattr(write, which))
                answer.results.add(response=_DONE)
            return answer
        if method in WRITES.values():
            self._note(method, request)
            return _DONE
        return await self._local.unary(service, method, request, timeout=timeout, idempotent=idempotent)


_DONE: Final = pb.WriteResponse(outcome=pb.WriteResponse.CHANGED, object=pb.Object())


def main() -> None:
    """`steer replay` starts it with the file, what is to be printed (text, json or decisions) and the revision to stop at."""
    name, output, stop_at = sys.argv[1:]
    file = Path(name)
    try:
        report = Replay(file)
    except ValueError as error:
        sys.exit(f"error: {error}")
    report.run(int(stop_at))
    transcript, others = report.transcript(), report.others()
    digest = hashlib.sha256(transcript.encode()).hexdigest()
    if output == "decisions":
        sys.stdout.write(transcript)
    elif output == "json":
        summary = {
            "version": report.header.version,
            "since": report.header.since,
            "revision": report.revision,
            "decisions": len(report.decisions),
            "digest": f"sha256:{digest}",
            "written": len(report.written),
            "others": [msgspec.to_builtins(one) for one in others],
        }
        print(json.dumps(summary, indent=2))
    else:
        print(printable("\n".join(_report_lines(report, digest, others))))


def _report_lines(report: Replay, digest: str, others: Sequence[Written]) -> Iterator[str]:
    yield (f"revisions {report.header.since + 1} to {report.revision} of version {report.header.version}")
    for actor, count in sorted(Counter(one.actor for one in report.decisions).items()):
        yield (f"  {actor}: {count} decisions")
    yield (f"digest of all decisions (identical on every machine): sha256:{digest}")
    same = len(report.written) - len(others)
    yield (f"the replay reproduced {same} of the {len(report.written)} writes that they made in the cluster")
    for one in others[:WRITES_SHOWN]:
        place = f" on {one.node}" if one.node else ""
        yield (
            f"  not reproduced: {one.actor} wrote {one.resource} {one.namespace}/{one.name}{place} at revision "
            f"{one.revision}"
        )
    if len(others) > WRITES_SHOWN:
        yield (f"  and {len(others) - WRITES_SHOWN} more: use -o json to list them")
