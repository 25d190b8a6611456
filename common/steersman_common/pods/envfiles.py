"""Names the file of a `fileKeyRef` in the agent's messages. `steer why` recognises these messages by that name."""

from __future__ import annotations

from steersman.types.core import FileKeySelector


def env_file(reference: FileKeySelector) -> str:
    return f"file {reference.path} of volume {reference.volume_name}"
