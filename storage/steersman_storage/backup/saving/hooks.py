"""Backup hooks: commands that run in a pod before and after its volumes are copied. The annotations are Velero's.

A hook that is invalid or fails affects only its pod's volumes. The post hook runs as soon as the node has its copy. It
also runs if the pre hook or the copy fails, and after Ctrl-C or SIGTERM. If the node is unreachable, it is retried
until its timeout.
"""

from __future__ import annotations

import asyncio
import json
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from steersman import streams
from steersman.client import AsyncClient
from steersman.clock import SystemClock
from steersman.errors import ApiError
from steersman.types import Pod
from steersman.v1 import streams_pb2
from steersman_common.pods import stopping
from steersman_common.text.durations import parse_duration
from steersman_storage.backup.repository.restic import BackupError

PRE, POST = "pre", "post"
DEFAULT_TIMEOUT: Final = "30s"
BUDGET_S: Final = 3 * 3600.0
MIN_POST_S: Final = 30.0  # a post-backup hook may release a lock, so it gets this long even beyond the budget
RETRY_S: Final = 0.5
OUTPUT_TAIL: Final = 500  # bytes of a failed command's output


@dataclass(slots=True)
class Budget:
    """How much longer one namespace's hooks may delay a backup."""

    remaining_s: float = BUDGET_S


class Hook(NamedTuple):
    """One hook command. If a `required` hook fails, the backup of the pod's volumes fails."""

    pod: Pod
    phase: str
    container: str
    command: list[str]
    timeout_s: float
    required: bool


def hook_of(pod: Pod, phase: str) -> Hook | None:
    """The pod's hook for a phase. Raises BackupError if its annotations are invalid."""
    prefix, annotations = f"{phase}.hook.backup.velero.io/", pod.metadata.annotations

    def invalid(key: str, expected: str) -> BackupError:
        return BackupError(f"the annotation {prefix}{key} of pod {pod.key} must be {expected}")

    if not (text := annotations.get(f"{prefix}command", "").strip()):
        return None
    try:
        command = json.loads(text) if text.startswith("[") else [text]
        "".join(command).encode()  # only strings of valid Unicode
    except (ValueError, TypeError, RecursionError):
        command = []
    if not command:
        raise invalid("command", 'a JSON list such as ["sh", "-c", "sync"]')
    if any("fsfreeze" in word for word in command):  # the post hook could not even start on a frozen disk
        raise invalid("command", "removed, because fsfreeze would stop the node's whole disk, and not only the volume")
    try:
        timeout_s = parse_duration(annotations.get(f"{prefix}timeout") or DEFAULT_TIMEOUT)
    except ValueError:
        raise invalid("timeout", "a duration such as 30s or 5m") from None
    on_error = annotations.get(f"{prefix}on-error", "Fail")
    if on_error not in ("Fail", "Continue"):
        raise invalid("on-error", "Fail or Continue")
    container = annotations.get(f"{prefix}container") or pod.spec.containers[0].name
    return Hook(pod, phase, container, command, timeout_s, on_error == "Fail")


async def _execute(client: AsyncClient, hook: Hook) -> streams.Completed:
    """Run a hook's command once. Only the end of its output is kept, because the output may be endless."""
    start = streams_pb2.ExecStart(
        namespace=hook.pod.namespace,
        pod=hook.pod.name,
        container=hook.container,
        command=hook.command,
        stdout=True,
        stderr=True,
    )
    duplex, stdout, stderr = await client.exec(start), b"", b""
    try:
        while (frame := await duplex.receive()) is not None and frame.WhichOneof("frame") in ("stdout", "stderr"):
            stdout, stderr = (stdout + frame.stdout)[-OUTPUT_TAIL:], (stderr + frame.stderr)[-OUTPUT_TAIL:]
        return streams.Completed(streams.ended(frame), stdout, stderr)
    finally:
        duplex.cancel()


async def _run(client: AsyncClient, hook: Hook) -> streams.Completed:
    """Run a hook's command.

    A post-backup hook may release a lock, so it is retried during an agent restart or a leader election.
    """
    while True:
        try:
            return await _execute(client, hook)
        except ApiError as error:
            if hook.phase == PRE or error.reason != "ServiceUnavailable":
                raise
        await asyncio.sleep(RETRY_S)


async def _failure(client: AsyncClient, hook: Hook, budget: Budget) -> str:
    """Run a hook. Returns why it failed, or ""."""
    name = f"the {hook.phase}-backup hook of pod {hook.pod.key}"
    started = SystemClock().monotonic()
    timeout_s = min(hook.timeout_s, max(budget.remaining_s, MIN_POST_S if hook.phase == POST else 0))
    try:
        async with asyncio.timeout(timeout_s):
            result = await _run(client, hook)
    except TimeoutError:
        limit = ", the time that its namespace's hooks had left" if timeout_s < hook.timeout_s else ""
        return f"{name} did not finish within {timeout_s:g} s{limit}"
    except ApiError as error:
        return f"{name} could not be run: {error.message}"
    finally:
        budget.remaining_s -= SystemClock().monotonic() - started
    output = (result.stderr or result.stdout).decode(errors="replace").strip()
    return f"{name} exited with {result.code}{f': {output}' if output else ''}" if result.code else ""


class Hooks:
    """The hooks of the pods that use a group of volumes. Raises BackupError if annotations are invalid.

    Attributes:
        warnings: the failures of hooks with `on-error: Continue`.
        errors: the failures of the other post-backup hooks.
        unprepared: the failures of pre-backup hooks with `on-error: Continue`, by the UID of their pod.
    """

    def __init__(self, client: AsyncClient, pods: Sequence[Pod], budget: Budget) -> None:
        self._budget = budget
        self._client = client
        running = [pod for pod in pods if pod.status.phase == "Running" and not stopping.is_stopped(pod)]
        self._hooks = [(hook_of(pod, PRE), hook_of(pod, POST)) for pod in running]
        self._due: list[Hook] = []
        self.warnings: list[str] = []
        self.errors: list[str] = []
        self.unprepared: dict[str, str] = {}

    async def before(self) -> None:
        """Run the pre-backup hooks. Raises BackupError. Call `after` whether or not this succeeds."""
        for pre, post in self._hooks:
            if (pre or post) and self._budget.remaining_s <= 0:
                raise BackupError("its namespace's backup hooks have used up their time: make them faster")
            if post is not None:
                self._due.append(post)
            if pre is not None and (failure := await _failure(self._client, pre, self._budget)):
                if pre.required:
                    raise BackupError(failure)
                self.warnings.append(failure)
                self.unprepared[pre.pod.uid] = failure

    async def after(self) -> None:
        """Run the post-backup hooks that have not finished yet. They may release locks, so a cancellation waits."""
        running = asyncio.create_task(self._run_due())
        try:
            await asyncio.shield(running)
        finally:
            await running

    async def _run_due(self) -> None:
        while self._due:
            if failure := await _failure(self._client, self._due[-1], self._budget):
                (self.errors if self._due[-1].required else self.warnings).append(failure)
            self._due.pop()
