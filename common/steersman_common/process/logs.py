"""One form of log line for every process: time, level, component, message, key=value pairs."""

from __future__ import annotations

import logging
import sys
from typing import Any, Final

GRPC_LOGGER: Final = "grpc._cython.cygrpc"


class LineFormatter(logging.Formatter):
    """Formats a record as one line, followed by its traceback if it has one.

    Example: `2026-01-02T03:04:05.678Z INFO control.raft became leader term=7`
    """

    default_time_format = "%Y-%m-%dT%H:%M:%S"
    default_msec_format = "%s.%03dZ"

    def __init__(self) -> None:
        super().__init__("%(asctime)s %(levelname)s %(name)s %(message)s")
        self.converter = _gmtime


def _gmtime(seconds: float | None = None) -> Any:
    import time  # noqa: PLC0415 - formatting a record's own time, not reading the clock

    return time.gmtime(seconds)


def _is_worth_logging(record: logging.LogRecord) -> bool:
    """Whether a record of gRPC's is about something other than a peer that left while its response was being sent.

    gRPC ignores that failure itself only if it has already noticed that the peer is gone. It sends the end of a response
    after the method has returned, so no method can catch the error.
    """
    return not (record.exc_info and str(record.exc_info[1]).startswith('Failed "execute_batch"'))


def setup(level: str = "INFO") -> None:
    """Send every logger's records to standard error."""
    handler = logging.StreamHandler(sys.stderr)
    handler.setFormatter(LineFormatter())
    logging.basicConfig(level=level, handlers=[handler], force=True)
    logging.getLogger(GRPC_LOGGER).addFilter(_is_worth_logging)


def fields(**pairs: object) -> str:
    """Write pairs as `key=value`, quoting values with spaces."""
    return " ".join(
        f"{key}={value!r}" if isinstance(value, str) and " " in value else f"{key}={value}"
        for key, value in pairs.items()
    )
