"""Bug reports: recent history as one file, from which `steersman_control.simulation.replay` replays decisions.

The file holds the state at a point in time and every write since, with who made it and why, just as the log has them.
Values that may be passwords are replaced by markers (`steersman_control.api.redaction`). Keys that are not objects (join tokens,
allocated addresses) are left out altogether.

The client compresses the file. It consists of frames (`steersman_control.api.simulations`): `Header` as JSON, then the chunks of
a snapshot, then an empty frame.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncGenerator, Mapping
from functools import partial
from typing import Final

import msgspec

from steersman.clock import rfc3339
from steersman.errors import ApiError
from steersman.frames import framed
from steersman_control import registry
from steersman_control.api.context import ApiContext
from steersman_control.api.reads.history import HistoryReader
from steersman_control.api.redaction import Redactor
from steersman_control.api.simulations import Settings
from steersman_control.registry import Resource
from steersman_control.store.encryption import is_encrypted
from steersman_control.store.history import History

FORMAT: Final = 1
DEFAULT_SINCE: Final = "10m"


class Header(msgspec.Struct, frozen=True):
    """The report's format and time span, and the members' settings."""

    format: int
    version: str
    since: int  # the history starts after this revision
    taken: str
    settings: Settings = Settings()
    redacted: bool = False  # otherwise only Secrets are


class Reports:
    """A member's bug reports."""

    def __init__(self, context: ApiContext, settings: Settings, *, version: str) -> None:
        self._context = context
        self._settings = settings
        self._version = version

    async def parts(self, since: str, *, include_values: bool = False) -> AsyncGenerator[bytes, None]:
        """Yield the frames of a report that starts at `since`. Raises ApiError.

        By default, the report covers the last 10 minutes, or all retained history if that is shorter.
        """
        context = self._context
        history: History | None = getattr(context.store, "history", None)
        if history is None:
            raise ApiError("MethodNotAllowed", "this cluster's store does not keep history: there is nothing to report")
        try:
            after = (await HistoryReader(context).at(since or DEFAULT_SINCE, or_start=True)).revision
        except ApiError as error:
            if since or error.reason != "Expired":
                raise
            after = history.oldest - 1
        header = Header(FORMAT, self._version, after, rfc3339(context.clock.now()), self._settings, not include_values)
        yield framed(msgspec.json.encode(header))
        redactor = Redactor(context.entropy.token(32).encode(), include_values=include_values)
        resources = {resource.prefix: resource for resource in context.registry.resources if not resource.virtual}
        chunks = history.part(after, partial(_redacted, redactor, resources))
        while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
            yield framed(chunk)
        yield framed(b"")


def _redacted(redactor: Redactor, resources: Mapping[str, Resource], key: str, value: bytes) -> bytes:
    """Return a stored value as the report has it. `resources` are by key prefix."""
    resource = resources.get("/".join(key.split("/", 3)[:3]) + "/")
    if resource is None:
        return b""
    if not value or is_encrypted(value):
        return value
    return msgspec.json.encode(redactor.redact(resource, registry.decode_stored(value)))
