"""Calls that explain the cluster's state and its history."""

from __future__ import annotations

import builtins

from steersman._client.base import Kind, type_of
from steersman._client.reads import Reads
from steersman.answers import Answer, Finding, ProblemRecords
from steersman.traces import Trace
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.undoing import Undoing
from steersman.v1 import objects_pb2 as pb


class Insight(Reads):
    async def history(
        self,
        kind: Kind,
        name: str,
        namespace: str | None = None,
        *,
        limit: int = 0,
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> pb.HistoryResponse:
        """List the writes to an object, newest first, with their time, author, cause and changed fields."""
        request = pb.HistoryRequest(
            type=type_of(kind), namespace=self._namespace(kind, namespace), name=name, limit=limit
        )
        return await self._objects("History", request, timeout)

    async def why(
        self,
        kind: Kind,
        name: str,
        namespace: str | None = None,
        *,
        at: str = "",
        since: str = "",
        client: str = "",
        verb: str = "",
        refusal: str = "",
        timeout: float = DEFAULT_TIMEOUT_S,
    ) -> Answer:
        """Explain an object's state, or why it does not exist.

        `at` explains an earlier state (see `get`). `since` adds what has changed since that point. For a Service,
        `client` checks whether that pod ("NAME" or "NAMESPACE/NAME") can reach it. `verb` explains the caller's
        permission instead, and `refusal` explains an error message.
        """
        request = pb.WhyRequest(
            type=type_of(kind),
            namespace=self._namespace(kind, namespace),
            name=name,
            at=at,
            since=since,
            client=client,
            verb=verb,
            refusal=refusal,
        )
        return Answer.decode((await self._objects("Why", request, timeout)).json)

    async def why_url(self, url: str, namespace: str = "default", *, timeout: float = DEFAULT_TIMEOUT_S) -> Answer:
        """Follow a GET request through an Ingress or Gateway, and name the first step that fails.

        If no route matches and the caller may not list routes in all namespaces, those of `namespace` are examined.
        """
        return Answer.decode((await self._objects("Why", pb.WhyRequest(url=url, namespace=namespace), timeout)).json)

    async def problems(self, namespace: str = "", *, at: str = "", timeout: float = DEFAULT_TIMEOUT_S) -> Answer:
        """List everything that is wrong in a namespace, or in all. Each finding is a cause, with its consequences."""
        return Answer.decode((await self._objects("Why", pb.WhyRequest(namespace=namespace, at=at), timeout)).json)

    async def problem_records(
        self, namespace: str = "", *, since: str = "", timeout: float = DEFAULT_TIMEOUT_S
    ) -> ProblemRecords:
        """List the recorded problems of a namespace, or of all. `since`, such as "12h", omits those that ended before."""
        request = pb.ProblemsRequest(namespace=namespace, since=since)
        return ProblemRecords.decode((await self._objects("Problems", request, timeout)).json)

    async def changes(
        self, namespace: str = "", *, limit: int = 0, timeout: float = DEFAULT_TIMEOUT_S
    ) -> builtins.list[Finding]:
        """List recent changes made by users, newest first. All writes of one command form one change."""
        response = await self._objects("Changes", pb.ChangesRequest(namespace=namespace, limit=limit), timeout)
        return builtins.list(Finding.decode_all(response.json))

    async def trace(self, change: int | pb.ChangeName, *, timeout: float = DEFAULT_TIMEOUT_S) -> Trace:
        """Return the timeline of a change, from the write until its containers were ready. A number is a revision."""
        return Trace.decode((await self._objects("Trace", pb.TraceRequest(change=_change_name(change)), timeout)).json)

    async def undo(
        self,
        change: int | pb.ChangeName,
        *,
        dry_run: bool = False,
        timeout: float = DEFAULT_TIMEOUT_S,
        confirm: str = "",
        partial: bool = False,
        started_at: int = 0,
    ) -> Undoing:
        """Revert a change, given as a revision or as a `ChangeName`. Check `done` in the result.

        Nothing is reverted if an object has a conflict, unless `partial` is set. An undo that would delete data, or
        objects that the change did not create, needs `confirm`: the `confirmation` of an earlier result, or "all".

        An undo by revision is safe to repeat. To repeat an undo by object, pass the revision that `moment` returned
        before the first attempt as `started_at`.
        """
        request = pb.UndoRequest(
            change=_change_name(change), dry_run=dry_run, confirm=confirm, partial=partial, started_at=started_at
        )
        return Undoing.decode((await self._objects("Undo", request, timeout, idempotent=False)).json)


def _change_name(change: int | pb.ChangeName) -> pb.ChangeName:
    return pb.ChangeName(revision=change) if isinstance(change, int) else change
