"""`steer replay`: runs the controllers and the scheduler again on the state recorded in a bug report.

The report's writes are committed again at their recorded times. The controllers and the scheduler react as they did in
the cluster, but their writes are only recorded. These decisions depend on nothing but the file, so they are identical
on every machine and in a debugger.

Each write that a controller made in the cluster is compared with the decisions. A write that is not reproduced came
from another version, or depended on data outside the log, such as pod metrics or responses of webhooks and drivers.
A value that the report has replaced can change a decision too.

The name of a ReplicaSet or a ControllerRevision ends in the hash of its template, which the report's markers change.
Such a creation is therefore compared by its template.

A replay needs Linux and the full installation.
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

from steersman.clock import ManualClock
from steersman.frames import read_frame
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.v1 import objects_pb2 as pb
from steersman_common.images.packing import unpacked
from steersman_common.text.terminal import printable
from steersman_control import registry
from steersman_control.api.audit.messages import OBJECT_METHODS, attributes_of
from steersman_control.api.local import LocalTransport
from steersman_control.api.reports import FORMAT, Header
from steersman_control.controllers.nodes import nodelifecycle
from steersman_control.controllers.workloads.rollout import template_hash
from steersman_control.scheduler import service as scheduler
from steersman_control.simulation.cluster import SimulatedCluster
from steersman_control.simulation.loop import SimulatedLoop
from steersman_control.store import snapshot
from steersman_control.store.interface import Cause, Delete, Put, StoreError, Txn
from steersman_control.store.mvcc import to_datetime

WRITES: Final = {"create": "Create", "update": "Update", "patch": "Patch", "delete": "Delete", "apply": "Apply"}
STEP_S: Final = 1e-5  # the shortest pause in simulated time; it lets all controllers make their decisions
AFTER_S: Final = 1.0  # how long the replay continues after the last write
EVENTS: Final = "/core/events/"
ALWAYS_ALLOWED_BYTES: Final = 64 << 20  # any report may decompress to this size; its records are held in memory
HASHED: Final = ("replicasets.apps", "controllerrevisions.apps")
WRITES_SHOWN: Final = 20  # list at most this many of the writes that were not reproduced


@dataclass(frozen=True, slots=True)
class Decision:
    """A write that a controller or the scheduler asks for. A `name` that ends with - is a generateName."""

    revision: int
    actor: str
    verb: str
    resource: str
    namespace: str
    name: str
    document: str

    def line(self) -> str:
        """Return the decision as canonical JSON."""
        return registry.text(
            [self.revision, self.actor, self.verb, self.resource, self.namespace, self.name, self.document]
        )


@dataclass(frozen=True, slots=True)
class Written:
    """A write that a controller or the scheduler made in the cluster. `node` is set for a pod's binding."""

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
    """A report, and the decisions of its replay."""

    def __init__(self, file: Path) -> None:
        """Load a report. Raises ValueError if the file is not a report, is damaged, or expands too much."""
        self.decisions: list[Decision] = []
        self.written: list[Written] = []
        self._created_templates: dict[Written, tuple[str, ...]] = {}
        self._decided_templates: set[tuple[str, ...]] = set()
        try:
            with file.open("rb") as packed, unpacked(packed, ALWAYS_ALLOWED_BYTES) as stream:
                self.header = msgspec.json.decode(read_frame(stream), type=Header)
                if self.header.format != FORMAT:
                    raise ValueError(
                        f"the report has format {self.header.format}, but this version reads format {FORMAT}: upgrade "
                        "Steersman"
                    )
                state, records = snapshot.read(_frames(stream))
                all_records = list(records)
        except (OSError, EOFError, StoreError, msgspec.DecodeError) as error:
            raise ValueError(f"{file} is not a report from `steer report`, or is truncated: {error}") from None
        except ValueError as error:
            raise ValueError(f"cannot read {file}: {error}") from None
        self._base, self._history = all_records[: state.base], all_records[state.base :]
        self.revision = state.revision
        # A `snapshot.Record` has its revision at index 3, and its time at index 7.
        self._began = max(
            (record[7] for record in self._base), default=all_records[0][7] if all_records else state.time
        )

    def run(self, stop_at: int = 0) -> None:
        """Replay the report. With `stop_at`, enter the debugger just before that revision."""
        clock = ManualClock(to_datetime(self._began))
        loop = SimulatedLoop(clock)
        loop.run_until_complete(self._run(clock, stop_at))
        loop.close()

    async def _run(self, clock: ManualClock, stop_at: int) -> None:
        cluster = SimulatedCluster(
            clock=clock,
            settings=self.header.settings,
            transport=lambda local: _RecordingTransport(local, self._record_decision),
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
                breakpoint()  # noqa: T100 - what the user asked for: set breakpoints in control/steersman_control/controllers, then continue
            self._record_writes(records)
            await cluster.store.commit([_txn(records)])
        await cluster.pause(AFTER_S)
        await cluster.stop()

    def _follow_nodes(self, clock: ManualClock) -> None:
        """Derive the agents' heartbeats, which are not in the log, from the nodes' Ready conditions."""
        loop, now = asyncio.get_running_loop(), clock.now()
        nodes = self._cluster.nodes
        grace = self.header.settings.node_lease_s + nodelifecycle.MARGIN_S + nodelifecycle.CHECK_SLACK_S
        for key, value, _, _, deleted, actor, _, time in (*self._base, *self._history):
            if not key.startswith("/core/nodes/") or deleted:
                continue
            node = registry.decode_stored(value)
            name, conditions = node["metadata"]["name"], node.get("status", {}).get("conditions", ())
            ready = next((condition["status"] for condition in conditions if condition["type"] == "Ready"), "")
            at = max((to_datetime(time) - now).total_seconds(), 0.0)
            if ready == "Unknown":
                if actor == nodelifecycle.NAME or not at:
                    loop.call_later(max(at - grace, 0.0), nodes.alive.discard, name)
            else:
                loop.call_later(at, nodes.alive.add, name)

    def _record_writes(self, records: Sequence[snapshot.Record]) -> None:
        """Record the writes that controllers made in the cluster."""
        actors = {runtime.name for runtime in self._cluster.controllers.runtimes} | {scheduler.NAME}
        for key, value, _, revision, deleted, actor, _, _ in records:
            place = self._cluster.context.registry.resolve_key(key)
            if actor not in actors or place is None or key.startswith(EVENTS):
                continue
            resource, namespace, name = place
            node = ""
            before = self._cluster.store.peek(key)
            if actor == scheduler.NAME and resource.kind == "Pod" and not deleted and before is not None:
                old_node, new_node = (
                    registry.decode_stored(version)["spec"].get("nodeName", "") for version in (before.value, value)
                )
                node = new_node if not old_node else ""
            write = Written(revision, actor, resource.qualified, namespace, name, node)
            self.written.append(write)
            if resource.qualified in HASHED and before is None and not deleted:
                self._created_templates[write] = _template_identity(resource.qualified, namespace, value)

    def _record_decision(self, method: str, request: Any) -> None:
        kinds = self._cluster.context.registry
        for attributes, body in attributes_of(OBJECT_METHODS[method], request, self._cluster.caller, kinds):
            if attributes.resource == "events":
                continue
            name, document, verb = attributes.name, body.decode(), attributes.verb
            if attributes.subresource == "binding":
                verb, document = "bind", msgspec.json.decode(body)["target"]["name"]
            elif verb == "create" and not name:
                name = msgspec.json.decode(body)["metadata"].get("generateName", "")
            qualified = f"{attributes.resource}.{attributes.group}" if attributes.group else attributes.resource
            if qualified in HASHED and verb == "create":
                self._decided_templates.add(_template_identity(qualified, attributes.namespace, body))
            actor = request.options.cause.actor
            revision = self._cluster.store.revision
            self.decisions.append(Decision(revision, actor, verb, qualified, attributes.namespace, name, document))

    def transcript(self) -> str:
        """Return one line for each decision. Decisions at the same revision are independent, and sorted alphabetically."""
        return "".join(
            f"{line}\n" for _, line in sorted((decision.revision, decision.line()) for decision in self.decisions)
        )

    def others(self) -> list[Written]:
        """Return the controllers' writes that the replay did not reproduce."""
        decisions: dict[tuple[str, str], list[Decision]] = {}
        for decision in self.decisions:
            decisions.setdefault((decision.actor, decision.resource), []).append(decision)
        others = []
        for write in self.written:
            candidates = decisions.get((write.actor, write.resource), ())
            is_same_template = (
                write in self._created_templates and self._created_templates[write] in self._decided_templates
            )
            if not is_same_template and not any(write.is_decided(decision) for decision in candidates):
                others.append(write)
        return others


def _template_identity(resource: str, namespace: str, document: bytes) -> tuple[str, ...]:
    """Identify one of the `HASHED` objects without the hash in its name."""
    content = msgspec.json.decode(document)
    template = content.get("data", content).get("spec", {}).get("template", {})
    stem = content["metadata"]["name"].rpartition("-")[0]
    return resource, namespace, stem, template_hash(msgspec.Raw(msgspec.json.encode(template)))


def _frames(stream: IO[bytes]) -> Iterator[bytes]:
    while frame := read_frame(stream):
        yield frame


def _txn(records: Sequence[snapshot.Record]) -> Txn:
    """Rebuild the transaction of one revision."""
    _, _, _, _, _, actor, observed, _ = records[0]
    ops = tuple(
        Delete(key, None, value or None) if deleted else Put(key, value)
        for key, value, _, _, deleted, _, _, _ in records
    )
    return Txn(ops, Cause(observed, actor))


class _RecordingTransport:
    """A `steersman.transport.Transport` that serves reads, and records writes instead of executing them."""

    def __init__(self, local: LocalTransport, record_decision: Any) -> None:
        self._local = local
        self._record_decision = record_decision
        self.stream, self.duplex, self.close = local.stream, local.duplex, local.close

    async def unary(
        self, service: str, method: str, request: Any, *, timeout: float = DEFAULT_TIMEOUT_S, idempotent: bool = True
    ) -> Any:
        if method == "Batch":
            answer = pb.BatchResponse()
            for write in request.writes:
                write_type = write.WhichOneof("write")
                self._record_decision(WRITES[write_type], getattr(write, write_type))
                answer.results.add(response=_DONE)
            return answer
        if method in WRITES.values():
            self._record_decision(method, request)
            return _DONE
        return await self._local.unary(service, method, request, timeout=timeout, idempotent=idempotent)


_DONE: Final = pb.WriteResponse(outcome=pb.WriteResponse.CHANGED, object=pb.Object())


def main() -> None:
    """Run `steer replay`. The arguments are the file, the output (text, json or decisions) and the revision to stop at."""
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
            "others": [msgspec.to_builtins(write) for write in others],
        }
        print(json.dumps(summary, indent=2))
    else:
        print(printable("\n".join(_report_lines(report, digest, others))))


def _report_lines(report: Replay, digest: str, others: Sequence[Written]) -> Iterator[str]:
    yield (f"revisions {report.header.since + 1} to {report.revision} of version {report.header.version}")
    for actor, count in sorted(Counter(decision.actor for decision in report.decisions).items()):
        yield (f"  {actor}: {count} decisions")
    yield (f"digest of all decisions (identical on every machine): sha256:{digest}")
    same = len(report.written) - len(others)
    yield (f"the replay reproduced {same} of the {len(report.written)} writes that they made in the cluster")
    for write in others[:WRITES_SHOWN]:
        place = f" on {write.node}" if write.node else ""
        yield (
            f"  not reproduced: {write.actor} wrote {write.resource} {write.namespace}/{write.name}{place} at revision "
            f"{write.revision}"
        )
    if len(others) > WRITES_SHOWN:
        yield (f"  and {len(others) - WRITES_SHOWN} more: use -o json to list them")


if __name__ == "__main__":
    main()
