"""What members and agents read from the start of an exec."""

from __future__ import annotations

from collections.abc import Sequence

from steersman.v1.streams_pb2 import ExecStart


def command_of(start: ExecStart) -> Sequence[str]:
    # Serves 0.9.0: it ignores `user`, but refuses an empty `command`.
    return start.user_command if start.user else start.command
