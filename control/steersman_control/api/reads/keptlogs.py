"""The calls `KeptLogs` and `ReadKeptLog`: find and read the logs that nodes keep of deleted pods.

The cluster has no index of them, so a search asks every node, and depends on neither the history nor the leader's memory.
Both calls need the permission for `pods/log`: of the pod, or of the whole namespace for a search by workload. Nodes are
asked for the UID that the namespace has now, so nobody reads the logs of an earlier namespace with that name.

`steer logs --previous` reads a deleted pod's log if no existing pod has restarted. A pod has failed if a container
exited with an error by itself or was failing its readiness probe, or if its node evicted it. With more than 100 nodes,
`steer why` reads kept logs only for deleted objects and failed Jobs.

A search matches a workload by kind and name, so it also finds the logs of a deleted workload. Whoever may create pods
chooses their labels and owners, and so can add a pod to a workload's results. The audit log records both calls as reads
of `pods/log`. The REST API does not use kept logs, so kubectl gets NotFound for a deleted pod.
"""

from __future__ import annotations

import asyncio
import datetime as dt
from collections import defaultdict
from collections.abc import Sequence
from typing import Final

import msgspec

from steersman import selectors
from steersman.clock import parse_time
from steersman.errors import ApiError, bad_request, unavailable
from steersman.v1 import objects_pb2 as pb
from steersman_common.nodes.inspections import ListKeptLogs, ReadKeptLog
from steersman_common.pods.keptlogs import KeptLog, KeptPod, KeptPods, Owner, newest, search_for
from steersman_common.process.concurrency import map_concurrently
from steersman_control.api import audit
from steersman_control.api.authorization import Access
from steersman_control.api.context import ApiContext
from steersman_control.api.reads import logtails
from steersman_control.ca.identity import Caller
from steersman_control.insight.why.cluster.view import KeptLogs
from steersman_control.transport.duplex import OpenStream
from steersman_control.transport.questions import NODES_AT_ONCE, Unchecked, ask_agent

SEARCH_TIMEOUT_S: Final = 20.0  # for all nodes, within a client's default timeout
NODE_TIMEOUT_S: Final = 8.0  # longer than a member waits for a node that is reconnecting
WHY_TIMEOUT_S: Final = 3.0  # an answer of `steer why` is useful without the logs
MAX_OPTIONAL_NODES: Final = 100  # above this, `steer why` searches only if it lacks evidence
MAX_SELECTOR: Final = 4 << 10  # characters, which every node parses
NAMED_NODES: Final = 3  # in a note


class KeptLogReader:
    """Serves both calls. `open_stream` is None if agents are not reachable."""

    def __init__(self, context: ApiContext, open_stream: OpenStream | None) -> None:
        self._context = context
        self._open_stream = open_stream

    def nodes(self) -> list[str]:
        prefix = self._context.registry.find(name="nodes").namespace_prefix("")
        return [kv.key.removeprefix(prefix) for kv in self._context.store.present(prefix).kvs]

    def permits(self, caller: Caller, namespace: str, pod: str) -> bool:
        """Check the permission without an entry in the audit log."""
        return (
            self._context.authorizer.refusal(caller, Access("get", "", "pods", namespace or "default", pod, "log"))
            is None
        )

    async def find(self, request: pb.KeptLogsRequest, caller: Caller, timeout_s: float = SEARCH_TIMEOUT_S) -> KeptPods:
        """Search all nodes. Raises ApiError."""
        namespace_uid = self._authorize(caller, request.namespace, request.pod)
        _check_selector(request.label_selector)
        owner = Owner(request.owner_kind, request.owner_name, request.owner_uid) if request.owner_name else None
        question = ListKeptLogs(namespace_uid, request.pod, owner, request.label_selector, self._since(request))
        if not namespace_uid:
            return KeptPods()
        deadline = asyncio.get_running_loop().time() + timeout_s

        async def ask(node: str) -> KeptPods:
            return _listing(node, await self._ask(node, question, deadline))

        nodes = self.nodes()
        return _merged(dict(zip(nodes, await map_concurrently(ask, nodes, NODES_AT_ONCE), strict=True)))

    async def read(self, request: pb.ReadKeptLogRequest, caller: Caller, timeout_s: float = NODE_TIMEOUT_S) -> bytes:
        """Read one log that `find` has listed. Raises ApiError."""
        namespace_uid = self._authorize(caller, request.namespace, request.pod)
        if not (request.node and request.pod and request.pod_uid and request.container):
            raise bad_request("specify the node, the pod, its UID and the container, as KeptLogs lists them")
        if request.tail_lines < 0:
            raise bad_request(f"tail_lines must not be negative: {request.tail_lines}")
        question = ReadKeptLog(
            namespace_uid,
            request.pod,
            request.pod_uid,
            request.container,
            request.previous,
            request.tail_lines if request.HasField("tail_lines") else None,
            self._since(request),
            request.timestamps,
        )
        reply = await self._ask(request.node, question, asyncio.get_running_loop().time() + timeout_s)
        if isinstance(reply, Unchecked):
            raise unavailable(f"cannot read the log of pod {request.pod} on node {request.node}: {reply.reason}")
        data = msgspec.json.decode(reply, type=bytes | None)
        if data is None:
            raise ApiError("NotFound", f"node {request.node} does not keep this log of pod {request.pod}")
        return bytes(data)

    def _authorize(self, caller: Caller, namespace: str, pod: str) -> str:
        """Check and audit the read. Returns the namespace's UID, or "" if it does not exist. Raises ApiError."""
        namespace = namespace or "default"
        pods = self._context.registry.find(name="pods")
        try:
            self._context.require(caller, "get", pods, namespace, pod, "log")
        except ApiError as error:
            audit.note_read(caller, "get", pods, namespace, pod, error, subresource="log")
            raise
        audit.note_read(caller, "get", pods, namespace, pod, subresource="log")
        stored = self._context.namespace(namespace)
        return str(stored[1]["metadata"]["uid"]) if stored is not None else ""

    def _since(self, request: pb.KeptLogsRequest | pb.ReadKeptLogRequest) -> dt.datetime | None:
        try:
            if request.since_seconds:
                return self._context.clock.now() - dt.timedelta(seconds=request.since_seconds)
            return parse_time(request.since_time).astimezone(dt.UTC) if request.since_time else None
        except (ValueError, OverflowError):
            raise bad_request("since_time must be an RFC 3339 time, and since_seconds a realistic age") from None

    async def _ask(self, node: str, question: ListKeptLogs | ReadKeptLog, deadline: float) -> bytes | Unchecked:
        if self._open_stream is None:
            return Unchecked("nodes cannot be reached from here")
        timeout_s = min(deadline - asyncio.get_running_loop().time(), NODE_TIMEOUT_S)
        reply = await ask_agent(self._open_stream, node, question, timeout_s)
        if isinstance(reply, Unchecked) and reply.is_simulated and isinstance(question, ListKeptLogs):
            return msgspec.json.encode(KeptPods())
        return reply


class KeptLogsForWhy(KeptLogs):
    """Reads for the rules of one answer. Create it in the event loop, and call it from another thread."""

    def __init__(self, reader: KeptLogReader, caller: Caller) -> None:
        self._reader = reader
        self._caller = caller
        self._loop = asyncio.get_running_loop()

    def find(self, namespace: str, subject: Owner, *, is_optional: bool) -> KeptPods:
        async def search() -> KeptPods:
            if is_optional and len(self._reader.nodes()) > MAX_OPTIONAL_NODES:
                return KeptPods()
            request = search_for(namespace, subject)
            if not self._reader.permits(self._caller, namespace, request.pod):  # the caller has not asked for logs
                return KeptPods(notes=("you may not get pods/log",))
            return await self._reader.find(request, self._caller, WHY_TIMEOUT_S)

        return asyncio.run_coroutine_threadsafe(search(), self._loop).result()

    def last_lines(self, namespace: str, pod: KeptPod, log: KeptLog) -> Sequence[str]:
        request = pb.ReadKeptLogRequest(
            namespace=namespace,
            pod=pod.name,
            pod_uid=pod.uid,
            node=pod.node,
            container=log.container,
            previous=log.previous,
            tail_lines=logtails.LINES,
        )
        reading = self._reader.read(request, self._caller, logtails.TIMEOUT_S)
        try:
            data = asyncio.run_coroutine_threadsafe(reading, self._loop).result()
        except ApiError:
            return ()
        return logtails.lines_of(data[-logtails.LIMIT_BYTES :])


def _check_selector(text: str) -> None:
    if len(text) > MAX_SELECTOR:
        raise bad_request(f"the label selector must have at most {MAX_SELECTOR} characters")
    try:
        selectors.parse(text)
    except ValueError as error:
        raise bad_request(str(error)) from None


def _listing(node: str, reply: bytes | Unchecked) -> KeptPods:
    if isinstance(reply, Unchecked):
        return KeptPods(unanswered={node: reply.reason})
    try:
        return msgspec.json.decode(reply, type=KeptPods)
    except msgspec.DecodeError:
        return KeptPods(unanswered={node: "this member does not understand its reply"})


def _merged(listings: dict[str, KeptPods]) -> KeptPods:
    """Merge the answers, by node."""
    pods: list[KeptPod] = []
    unanswered = {}
    noted: dict[str, list[str]] = defaultdict(list)
    for node, listing in listings.items():
        pods += (msgspec.structs.replace(pod, node=node) for pod in listing.pods if pod.logs)
        if node in listing.unanswered:
            unanswered[node] = listing.unanswered[node]
        for note in listing.notes:
            noted[note].append(node)
    notes = []
    for note, nodes in noted.items():
        others = f", as do {len(nodes) - NAMED_NODES} more nodes" if len(nodes) > NAMED_NODES else ""
        notes += [f"node {node} {note}" for node in nodes[:NAMED_NODES]]
        notes[-1] += others
    listed = newest(pods)
    omitted = len(pods) - len(listed) + sum(listing.omitted for listing in listings.values())
    return KeptPods(listed, omitted, unanswered, tuple(notes))
