"""Bug reports: recent history as one file, from which `control.simulation.replay` replays decisions.

The file holds the state at a point in time and every write since, with who made it and why, just as the log has them.
Values of Secrets are replaced by a marker that is the same for the same value, so that a change can be seen, but
reveals nothing to someone who has only the file. Keys that are not objects (join tokens, allocated addresses) are left
out altogether. ConfigMaps and the environment of containers are included as they are.

The client compresses the file. It consists of frames (`control.api.simulations`): `Header` as JSON, then the chunks of
a snapshot, then an empty frame.
"""

from __future__ import annotations

import asyncio
import base64
import hmac
from collections.abc import AsyncIterator, Callable
from typing import Any, Final

import msgspec

from control import registry
from control.api.authorization import Access, require
from control.api.context import ApiContext
from control.api.reads.history import HistoryReader
from control.api.simulations import Settings
from control.identity import Caller
from control.store.encryption import is_encrypted
from control.store.history import History
from steersman.changes import LAST_APPLIED
from steersman.clock import rfc3339
from steersman.errors import ApiError
from steersman.frames import framed

FORMAT: Final = 1
DEFAULT_SINCE: Final = "10m"
SECRETS: Final = "/core/secrets/"


class Header(msgspec.Struct, frozen=True):
    """What the file is, and how the cluster's members ran."""

    format: int
    version: str
    since: int  # the revision that it begins after
    taken: str
    settings: Settings = Settings()


class Reports:
    """A member's bug reports."""

    def __init__(self, context: ApiContext, settings: Settings, *, version: str) -> None:
        self._context = context
        self._settings = settings
        self._version = version

    async def parts(self, since: str, caller: Caller) -> AsyncIterator[bytes]:
        """The file, part by part, starting at a point in time ("": 10 minutes ago, or as long as history is kept).
        Raises ApiError.
        """
        context = self._context
        require(context.authorizer, caller, Access("get", "cluster", "reports"))
        kept: History | None = getattr(context.store, "history", None)
        if kept is None:
            raise ApiError("MethodNotAllowed", "this cluster's store does not keep history: there is nothing to report")
        try:
            after = (await HistoryReader(context).at(since or DEFAULT_SINCE)).revision
        except ApiError as error:
            if since or error.reason != "Expired":
                raise
            after = kept.oldest - 1
        header = Header(FORMAT, self._version, after, rfc3339(context.clock.now()), self._settings)
        yield framed(msgspec.json.encode(header))
        chunks = kept.part(after, shown_as(context.entropy.token(32).encode(), self._prefixes()))
        while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
            yield framed(chunk)
        yield framed(b"")

    def _prefixes(self) -> frozenset[str]:
        return frozenset(resource.prefix for resource in self._context.registry.resources if not resource.virtual)


def shown_as(salt: bytes, objects: frozenset[str]) -> Callable[[str, bytes], bytes]:
    """How the values of keys appear in a report. `objects` are the key prefixes of objects; the salt is not kept."""

    def shown(key: str, value: bytes) -> bytes:
        if "/".join(key.split("/", 3)[:3]) + "/" not in objects:
            return b""
        if not key.startswith(SECRETS) or not value or is_encrypted(value):
            return value
        document = registry.decode_stored(value)
        for field in ("data", "stringData"):
            if document.get(field):
                document[field] = {name: _mark(salt, secret) for name, secret in document[field].items()}
        document["metadata"].get("annotations", {}).pop(LAST_APPLIED, None)
        return msgspec.json.encode(document)

    return shown


def _mark(salt: bytes, secret: Any) -> str:
    mark = hmac.digest(salt, str(secret).encode(), "sha256").hex()[:12]
    return base64.b64encode(f"redacted {mark}".encode()).decode()
