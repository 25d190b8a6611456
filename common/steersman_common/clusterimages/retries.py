"""Repeats an upload to the cluster's registry that a change of leader has interrupted."""

from __future__ import annotations

import time
from collections.abc import Callable

from steersman.errors import ApiError
from steersman_common.images import client


class PushInterruptedError(ApiError):
    """The cluster has no leader, or a new leader that does not know what was uploaded to the previous one."""


def retry_push(push: Callable[[], None], say: Callable[[str], None]) -> None:
    """Call `push`, which uploads an image's missing blobs and its manifests, again if the leader changed meanwhile."""
    for pause_s in client.BACKOFF_S:
        try:
            return push()
        except PushInterruptedError as error:
            say(f"repeating the interrupted upload: {error.message}")
            time.sleep(pause_s)
    return push()
