"""The base of errors that `steer` prints without a traceback, for code that does not depend on click."""

from __future__ import annotations


class OperationError(Exception):
    """An operation is refused or did not finish. The message says why, and what to do."""

    def __init__(self, message: str) -> None:
        super().__init__(message)
        self.message = message
