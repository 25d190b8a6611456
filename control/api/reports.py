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
from collections.abc import AsyncGenerator, Callable
from typing import Any, Final

import msgspec

from control import registry
from control.api.context import ApiContext
from control.api.reads.history import HistoryReader
from control.api.simulations import Settings
from control.store.encryption import is_encrypted
from control.store.history import History
from steersman.clock import rfc3339
from steersman.errors import ApiError
from steersman.frames import framed
from steersman_common.changes import LAST_APPLIED

FORMAT: Final = 1
DEFAULT_SINCE: Final = "10m"
SECRETS: Final = "/core/secrets/"


class Header(msgspec.Struct, frozen=True):
    """The report's format and time span, and the members' settings."""

    format: int
    version: str
    since: int  # the history starts after this revision
    taken: str
    settings: Settings = Settings()


class Reports:
    """A member's bug reports."""

    def __init__(self, context: ApiContext, settings: Settings, *, version: str) -> None:
        self._context = context
        self._settings = settings
        self._version = version

    async def parts(self, since: str) -> AsyncGenerator[bytes, None]:
        """Yield the frames of a report that starts at `since`. Raises ApiError.

        By default, the report covers the last 10 minutes, or all retained history if that is shorter.
        """
        context = self._context
        history: History | None = getattr(context.store, "history", None)
        if history is None:
            raise ApiError("MethodNotAllowed", "this cluster's store does not keep history: there is nothing to report")
        try:
            after = (await HistoryReader(context).at(since or DEFAULT_SINCE)).revision
        except ApiError as error:
            if since or error.reason != "Expired":
                raise
            after = history.oldest - 1
        header = Header(FORMAT, self._version, after, rfc3339(context.clock.now()), self._settings)
        yield framed(msgspec.json.encode(header))
        chunks = history.part(after, redactor(context.entropy.token(32).encode(), self._prefixes()))
        while (chunk := await asyncio.to_thread(next, chunks, None)) is not None:
            yield framed(chunk)
        yield framed(b"")

    def _prefixes(self) -> frozenset[str]:
        return frozenset(resource.prefix for resource in self._context.registry.resources if not resource.virtual)


def redactor(salt: bytes, object_prefixes: frozenset[str]) -> Callable[[str, bytes], bytes]:
    """Return a function that redacts a stored value for a report. The salt is not written to the report."""

    def redact(key: str, value: bytes) -> bytes:
        if "/".join(key.split("/", 3)[:3]) + "/" not in object_prefixes:
            return b""
        if not key.startswith(SECRETS) or not value or is_encrypted(value):
            return value
        document = registry.decode_stored(value)
        for field in ("data", "stringData"):
            if document.get(field):
                document[field] = {name: _marker(salt, secret) for name, secret in document[field].items()}
        document["metadata"].get("annotations", {}).pop(LAST_APPLIED, None)
        return msgspec.json.encode(document)

    return redact


def _marker(salt: bytes, secret: Any) -> str:
    mark = hmac.digest(salt, str(secret).encode(), "sha256").hex()[:12]
    return base64.b64encode(f"redacted {mark}".encode()).decode()
