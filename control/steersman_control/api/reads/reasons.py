"""The calls `Why`, `Changes` and `Trace`: explain an object's state, list users' changes and trace their effects.

The rules (`steersman_control.insight`) run in a thread. Their reads run in the event loop, with the caller's own rights.
"""

from __future__ import annotations

import asyncio
import contextvars
import threading
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache, partial
from typing import Any, Final, TypeVar

import msgspec

from steersman.answers import Answer, LogReference
from steersman.errors import ApiError, bad_request, not_found
from steersman.v1 import objects_pb2 as pb
from steersman_common.images import namespaces
from steersman_common.images.reference import Reference
from steersman_common.nodes.inspections import Url
from steersman_control.api import audit
from steersman_control.api.authorization import Access, denied
from steersman_control.api.cluster import backup_schedule
from steersman_control.api.context import ApiContext, access_to
from steersman_control.api.errors import as_api_errors
from steersman_control.api.reads.agents import AgentLink
from steersman_control.api.reads.history import HistoryReader
from steersman_control.api.reads.incarnation import first_visible_revision
from steersman_control.api.reads.keptlogs import KeptLogReader, KeptLogsForWhy
from steersman_control.api.reads.logtails import log_tail
from steersman_control.api.reads.objects import check_namespace
from steersman_control.ca.identity import Caller
from steersman_control.images.history import kept as kept_images
from steersman_control.images.names import ImageNames
from steersman_control.images.scopes import Scope
from steersman_control.images.tags import find_tag
from steersman_control.images.usage import ImageUsage
from steersman_control.insight import changes, healthreport, trace
from steersman_control.insight.changes import Change
from steersman_control.insight.inloop import in_loop
from steersman_control.insight.point_in_time import PointInTime
from steersman_control.insight.undo import effects
from steersman_control.insight.why.answer import overview, questions
from steersman_control.insight.why.clues import story
from steersman_control.insight.why.cluster.inspector import Inspector
from steersman_control.insight.why.cluster.source import LoopSource, StateSource
from steersman_control.insight.why.cluster.view import Tag, View
from steersman_control.registry import Resource
from steersman_control.registry.kinds.metrics import CLAIM_METRICS
from steersman_control.transport.duplex import OpenStream

R = TypeVar("R")
USAGE_TIMEOUT_S: Final = 1.0  # the timeout for the leader's metrics, without which an answer is still useful
OVERVIEW_TIMEOUT_S: Final = 15.0  # half of a client's default timeout
CHANGES: Final = 20  # the default number of changes to list
THREADS: Final = 16  # a separate pool: rules wait for nodes, and must not occupy the event loop's default pool


class ReasonReader:
    """Serves `Why`, `Changes` and `Trace`.

    Attributes:
        open_stream: opens a stream to a node's agent, or None if agents are not reachable.
    """

    def __init__(self, context: ApiContext, history: HistoryReader, open_stream: OpenStream | None) -> None:
        self._context = context
        self._history = history
        self._threads = ThreadPoolExecutor(THREADS, "why")
        self.open_stream = open_stream
        self.kept_logs = KeptLogReader(context, open_stream)

    async def why(self, request: pb.WhyRequest, caller: Caller) -> pb.WhyResponse:
        """Explain an object's state, a URL or a refused request, or list all problems."""
        if request.url:
            return pb.WhyResponse(json=(await self._url(request, caller)).encode())
        if not request.HasField("type"):
            return pb.WhyResponse(json=(await self._overview(request, caller)).encode())
        resource = self._context.resource(request.type)
        if resource.virtual:
            raise ApiError(
                "MethodNotAllowed", f"{resource.qualified} are computed on request, so there is nothing to explain"
            )
        check_namespace(resource, request.namespace)
        if request.verb or request.refusal:
            return pb.WhyResponse(json=(await self._refusal(resource, request, caller)).encode())
        if not request.name:
            raise bad_request(f"specify the name of the {resource.singular} to explain")
        if request.client and resource.kind != "Service":
            raise bad_request("a client can be specified only when explaining a Service")
        self._context.require(caller, "get", resource, request.namespace, request.name)
        point = await self._history.at(request.at or "0s")
        since = (await self._history.at(request.since, or_start=True)).revision if request.since else 0
        view = self._view(caller, point, present=not request.at, passive=request.passive)
        ask = partial(questions.answer, since=since, client=request.client)
        answer = await self.run_rule(ask, view, resource, request.namespace, request.name)
        return pb.WhyResponse(json=answer.encode())

    async def _url(self, request: pb.WhyRequest, caller: Caller) -> Answer:
        """Explain how a request for a URL is routed."""
        if request.at or request.since or request.client:
            raise bad_request("a URL is followed now, from the nodes: it takes no earlier time and no client")
        try:
            url = Url.parse(request.url)
        except ValueError as error:
            raise bad_request(f"invalid URL {request.url!r}: {error}") from None
        view = self._view(caller, await self._history.at("0s"), present=True, passive=request.passive)
        return await self.run_rule(questions.answer_url, view, url, request.namespace or "default")

    async def _overview(self, request: pb.WhyRequest, caller: Caller) -> Answer:
        """List all problems."""
        if request.name or request.since or request.client or request.verb or request.refusal:
            raise bad_request("specify an object: only a namespace and a time apply to the list of all problems")
        view = self._view(
            caller, await self._history.at(request.at or "0s"), present=not request.at, passive=request.passive
        )
        backups = await backup_schedule.problems(self._context, caller, view.revision, view.now)
        clock = self._context.clock
        deadline = clock.monotonic() + OVERVIEW_TIMEOUT_S
        return await self.run_rule(
            overview.answer, view, request.namespace, lambda: clock.monotonic() > deadline, backups
        )

    async def health(self, namespace: str, at: str, caller: Caller) -> dict[str, Any]:
        """Judge all objects for the dashboard. `namespace` applies to the kinds that the caller may not list everywhere."""
        view = self._view(caller, await self._history.at(at or "0s"), present=not at)
        return await self.run_rule(healthreport.report, view, namespace)

    def _log_reader(self, caller: Caller) -> Callable[[str, LogReference], Future[list[str] | None]]:
        """Return a function that starts to read a log from a rule's thread, if the caller may read it."""
        loop = asyncio.get_running_loop()

        async def read(namespace: str, log: LogReference) -> list[str] | None:
            access = Access("get", "", "pods", namespace, log.pod, "log")
            if self.open_stream is None or self._context.authorizer.refusal(caller, access) is not None:
                return None
            audit.note_read(
                caller, "get", self._context.registry.find(name="pods"), namespace, log.pod, subresource="log"
            )
            return await log_tail(self.open_stream, namespace, log)

        return cache(lambda namespace, log: asyncio.run_coroutine_threadsafe(read(namespace, log), loop))

    async def _refusal(self, resource: Resource, request: pb.WhyRequest, caller: Caller) -> Answer:
        """Explain whether a caller may perform a verb, or why a request was refused."""
        message = request.refusal
        if not message:
            access = access_to(request.verb, resource, request.namespace, request.name)
            refusal = self._context.authorizer.refusal(caller, access)
            message = denied(caller, access, refusal).message if refusal is not None else ""
        view = await self.view(caller.behind or caller)  # with --as, the reader is the user who impersonates
        return await self.run_rule(
            questions.refused, view, resource, request.namespace, request.name, request.verb or "write", message
        )

    async def changes(self, request: pb.ChangesRequest, caller: Caller, at: str = "") -> pb.ChangesResponse:
        """List users' recent changes to the objects that the caller may read."""
        if request.limit < 0:
            raise bad_request(f"limit must not be negative: {request.limit}")
        view = self._view(caller, await self._history.at(at or "0s"), present=not at)
        recent = await self.run_rule(changes.recent, view, request.limit or CHANGES, request.namespace)
        return pb.ChangesResponse(json=msgspec.json.encode(recent))

    async def trace(self, request: pb.TraceRequest, caller: Caller) -> pb.TraceResponse:
        """Return the effects of a change."""
        view = await self.view(caller)
        change = await self.change(view, request.change, caller)
        change_name = request.change
        subject = (
            self._context.resource(change_name.type).key(change_name.namespace, change_name.name)
            if change_name.HasField("type")
            else ""
        )
        return pb.TraceResponse(json=(await self.run_rule(trace.trace, view, change, subject)).encode())

    async def change(self, view: View, change_name: pb.ChangeName, caller: Caller) -> Change:
        """Return the change that a request names. Raises ApiError."""
        revision = change_name.revision
        if change_name.HasField("type"):
            resource = self._context.resource(change_name.type)
            self._context.require(caller, "get", resource, change_name.namespace, change_name.name)
            revision = await self.run_rule(
                _last_change_revision, view, resource, change_name.namespace, change_name.name
            )
            if not revision:
                raise not_found(resource.plural, change_name.name, group=resource.group)
        if revision <= 0:
            raise bad_request("specify a change, by the revision of one of its writes or by an object")
        change = await self.run_rule(changes.change, view, revision)
        if (
            change is None
            or self._predates_namespace(view, change, caller)
            or not await self.run_rule(changes.is_visible, view, change, revision)
        ):
            raise ApiError(
                "NotFound",
                f"revision {revision} cannot be traced to a user's change in the retained history: run `steer "
                "history` without an object to list the changes",
            )
        return change

    def _predates_namespace(self, view: View, change: Change, caller: Caller) -> bool:
        """Whether a change wrote only to earlier incarnations of namespaces, which the caller may not see."""
        hidden = [
            write.revision < first_visible_revision(self._context, caller, "get", *location)
            for write in change.writes
            for location in map(view.resolve_key, write.keys)
            if location is not None
        ]
        return bool(hidden) and all(hidden)

    async def view(self, caller: Caller) -> View:
        """Return a view of the current state with the caller's permissions."""
        return self._view(caller, await self._history.at("0s"), present=True)

    async def unrestricted_view(self) -> View:
        """Return a view of all current objects. Nothing from it may reach a caller unchecked."""
        source = self._unrestricted_source((await self._history.at("0s")).revision)
        return View(source, self._context.registry, self._context.clock.now())

    def _unrestricted_source(self, revision: int) -> LoopSource:
        state = StateSource(self._history.retained(), None, lambda *_: True, revision, lambda: 0)
        return LoopSource(state, asyncio.get_running_loop())

    def _view(self, caller: Caller, point: PointInTime, *, present: bool, passive: bool = False) -> View:
        context = self._context
        now = context.clock.now() if present or point.time is None else point.time

        audited: set[Access] = set()

        def is_allowed(verb: str, resource: Resource, namespace: str, name: str) -> bool:
            access = access_to(verb, resource, namespace, name)
            if context.authorizer.refusal(caller, access) is not None:
                return False
            # Audit only Secrets: one answer reads hundreds of other objects, which would flood the audit log.
            if (resource.group, resource.plural) == ("", "secrets") and access not in audited:
                audited.add(access)
                audit.note_read(caller, verb, resource, namespace, name)
            return True

        state = StateSource(
            self._history.retained(),
            context.index,
            is_allowed,
            point.revision,
            lambda: context.store.revision,
            partial(first_visible_revision, context, caller),
        )
        loop = asyncio.get_running_loop()
        loop_thread = threading.get_ident()

        def measure(namespace: str, name: str) -> dict[str, Any] | None:
            if threading.get_ident() == loop_thread:
                return None  # a simulation runs rules in its loop, which cannot wait for itself
            return asyncio.run_coroutine_threadsafe(self._claim_usage(namespace, name, caller), loop).result()

        link = None
        if present and self.open_stream is not None:
            link = AgentLink(context, caller, self.open_stream, self._unrestricted_source(point.revision))
        inspector = Inspector(link, passive=passive)
        view = View(LoopSource(state, loop), context.registry, now, measure if present else None, inspector)
        if link is not None:  # a simulation has no agents, and would wait for its own loop
            view.kept_logs = KeptLogsForWhy(self.kept_logs, caller)
            view.request_log = request_log = self._log_reader(caller)
            view.read_log = lambda namespace, log: request_log(namespace, log).result()
        if present:
            view.tls_time = (context.credentials_clock or context.clock).now()
            view.undo_effects = partial(effects.of_undo, view)
            view.find_tag = lambda namespace, name: in_loop(loop, partial(self._tag, namespace, name, caller))
        return view

    def _tag(self, namespace: str, name: Reference, caller: Caller) -> Tag | None:
        """Return the tag that a namespace's pods use, if the caller may read that namespace's images."""
        context = self._context
        if (
            context.authorizer.refusal(caller, Access("get", namespaces.GROUP, namespaces.RESOURCE, namespace))
            is not None
        ):
            return None
        image = find_tag(ImageNames(context.store), Scope(namespace, context.namespace_uid(namespace)), name)
        if image is None:
            return None
        kept = kept_images(image, context.clock.now(), ImageUsage(context.store).by_workload_or_revision)
        return Tag(image, [entry.digest for entry in kept])

    async def _claim_usage(self, namespace: str, name: str, caller: Caller) -> dict[str, Any] | None:
        """Return a claim's metrics, if there are any and the caller may read them."""
        try:
            self._context.require(caller, "get", CLAIM_METRICS, namespace, name)
            metrics = self._context.virtuals.get(CLAIM_METRICS.prefix)
            async with asyncio.timeout(USAGE_TIMEOUT_S):
                return await metrics.get(namespace, name, caller) if metrics is not None else None
        except (ApiError, TimeoutError):
            return None

    async def run_rule(self, rule: Callable[..., R], *arguments: Any) -> R:
        """Run a rule in a thread, and return its result. Raises ApiError."""
        with as_api_errors():
            in_context = partial(contextvars.copy_context().run, rule, *arguments)
            return await asyncio.get_running_loop().run_in_executor(self._threads, in_context)


def _last_change_revision(view: View, resource: Resource, namespace: str, name: str) -> int:
    """Return the revision of the last user change behind an object. Fall back to its last write, and then to 0."""
    change = story.author(view, resource, namespace, name)
    if change is not None:
        return change.revision
    writes = view.writes(resource, namespace, name)
    return writes[-1].kv.mod_revision if writes else 0
