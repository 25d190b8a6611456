"""Groups all writes of one command into one change, for `history`, `trace` and `undo`.

The first write identifies the change, and each later write names it as its cause. Writes are therefore sent one at a
time until one of them has changed something. Members keep no state for this, so a change survives a failover. The same
transport warns about changes to objects that come from Git.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property, partial
from typing import Any, Final

from google.protobuf.message import Message

from steersman.errors import ApiError
from steersman.transport import DEFAULT_TIMEOUT_S, GrpcTransport
from steersman.v1 import objects_pb2 as pb
from steersman_cli.framework.output import print_warnings

WRITE_OUTCOMES: Final = (
    pb.WriteResponse.CREATED,
    pb.WriteResponse.CHANGED,
    pb.WriteResponse.DELETED,
    pb.WriteResponse.DELETING,
)


@dataclass(slots=True)
class OpenChange:
    """The change to which a command's writes belong. Several of its transports can share it."""

    revision: int = 0  # of the first write; 0 until there is a write


class CommandTransport(GrpcTransport):
    """A gRPC transport that sets a command's first write as the cause of its later writes."""

    warn: Callable[[Iterable[str]], None] = staticmethod(print_warnings)

    @cached_property
    def change(self) -> OpenChange:
        return OpenChange()

    @property
    def first_revision(self) -> int:
        return self.change.revision

    def end_change(self) -> int:
        """Return the revision that identifies the writes so far. The next write starts another change."""
        revision = self.first_revision
        self.change.revision = 0
        return revision

    async def unary(
        self,
        service: str,
        method: str,
        request: Message,
        *,
        timeout: float = DEFAULT_TIMEOUT_S,
        idempotent: bool = True,
    ) -> Any:
        send = partial(super().unary, service, method, request, timeout=timeout, idempotent=idempotent)
        writes = list(_options(request)) if service == "Objects" else []
        if not writes or any(options.dry_run for options in writes):
            return await send()
        from steersman_cli.framework.gitwarnings import git_warnings  # noqa: PLC0415 - reading commands do without it

        answer = await self._write(request, writes, send)
        read = partial(super().unary, service, "Get", timeout=timeout)
        if isinstance(request, pb.SequenceRequest):  # each warning is printed with its object
            for write, result in zip(request.writes, answer.results, strict=False):
                if warnings := await git_warnings(_single(write), result.response, read):
                    result.response.warnings[:0] = warnings
        else:
            self.warn(await git_warnings(request, answer, read))
        return answer

    async def find_lost_write(self, request: Message, answer: Any, sent_at: float) -> pb.HistoryEntry | None:
        """Return what a request has written whose reply was lost. `sent_at` is a time of the event loop."""
        from steersman_cli.framework.lostwrites import lost_write  # noqa: PLC0415 - it is rarely needed

        call = partial(GrpcTransport.unary, self, "Objects")
        return await lost_write(call, request, answer, lambda: asyncio.get_running_loop().time() - sent_at)

    @cached_property
    def _first_write(self) -> asyncio.Lock:
        return asyncio.Lock()

    async def _write(
        self, request: Message, writes: Sequence[pb.WriteOptions], send: Callable[[], Awaitable[Any]]
    ) -> Any:
        async with self._first_write:
            if not self.first_revision:
                return await self._open_change(request, send)
        for options in writes:
            options.cause.revision = options.cause.revision or self.first_revision
        return await send()

    async def _open_change(self, request: Message, send: Callable[[], Awaitable[Any]]) -> Any:
        """Send a write that may be the first to change something, also if its reply is lost."""
        lost_before = self._lost_replies
        began = asyncio.get_running_loop().time()

        async def revision_of(write: Message, answer: Any) -> int:
            was_repeated = isinstance(answer, pb.WriteResponse) and answer.repeated  # by the member that forwarded it
            if self._lost_replies == lost_before and not was_repeated:
                return first_written_revision(answer)
            found = await self.find_lost_write(write, answer, began)
            return found.revision if found else first_written_revision(answer)

        try:
            answer = await send()
        except ApiError as error:
            if error.reason == "NotFound":  # the reply to a repeated deletion
                self.change.revision = await revision_of(request, None)
            raise
        if isinstance(request, pb.SequenceRequest):  # it has ended with the first write that stored something
            last = len(answer.results) - 1
            self.change.revision = await revision_of(_single(request.writes[last]), answer.results[last].response)
        else:
            self.change.revision = await revision_of(request, answer)
        return answer


def _single(write: pb.BatchRequest.Write) -> Any:
    return getattr(write, write.WhichOneof("write") or "create")


def _options(request: Any) -> Iterator[pb.WriteOptions]:
    """The options of the writes in a request."""
    if isinstance(request, pb.BatchRequest | pb.SequenceRequest):
        for write in request.writes:
            yield from _options(_single(write))
    elif isinstance(request, pb.DeleteCollectionRequest):
        yield request.delete.options
    elif isinstance(getattr(request, "options", None), pb.WriteOptions):
        yield request.options


def first_written_revision(answer: Any) -> int:
    """Return the revision of the first write in a response, or 0 if nothing was written."""
    if isinstance(answer, pb.BatchResponse):
        return next((revision for result in answer.results if (revision := first_written_revision(result.response))), 0)
    if isinstance(answer, pb.WriteResponse) and answer.outcome in WRITE_OUTCOMES:
        return answer.object.revision
    return 0
