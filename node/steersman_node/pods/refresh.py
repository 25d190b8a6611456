"""Keeps the files in a running pod's volumes up to date. A separate task per pod keeps failures from affecting other pods."""

from __future__ import annotations

import asyncio
from contextlib import suppress

from steersman_common.kubelet import backoff
from steersman_node.pods.context import PodContext, Spawn, Stopping


class Refresh:
    """Refreshes one pod's volumes. Call `ask` after a change to anything that they may project."""

    def __init__(self, pod: PodContext, spawn: Spawn) -> None:
        self._pod = pod
        self._spawn = spawn
        self._requested = False
        self._task: asyncio.Task[None] | None = None

    def ask(self) -> None:
        self._requested = True
        if self._task is None or self._task.done():
            self._task = self._spawn(self._run())

    async def _run(self) -> None:
        """Refresh the volumes until no request is pending. A failure is recorded as an event and retried."""
        pod, failures = self._pod, 0
        host = pod.host
        with suppress(Stopping):
            while self._requested:
                self._requested = False
                surroundings = host.surroundings(pod.local.ip, pod.pod.uid)
                try:
                    await pod.unless_stopping(host.in_thread(host.volumes.refresh, pod.pod, surroundings))
                except Stopping:
                    raise
                except Exception as error:
                    failures += 1
                    self._requested = True
                    host.events.pod(pod.pod, "FailedMount", str(error), warning=True)
                    await pod.pause(backoff.retry_delay(failures))
