"""Relays all input and output of a new pod's container, for `run` and `compose run`.

The pod asks its node not to start the container until a client is attached (`steersman_node.pods.firstclient`). The output then
comes straight from the process. It is never read from the log, which is rotated, and drops output on a full disk.

If the container has not waited for the client, its output is relayed as far as possible, and the command fails.
"""

from __future__ import annotations

import asyncio
import sys
from contextlib import suppress
from typing import Final

import click

from steersman._causes import COMMAND_NOT_STARTED, NODE_SIMULATED, has_cause
from steersman.client import AsyncClient
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Pod
from steersman.types.core import ContainerStatus
from steersman.v1 import streams_pb2 as pb
from steersman_cli.commands.containers.attach import OutputCutError, attach_to
from steersman_cli.framework.terminal import run_stream
from steersman_common.annotations import WAIT_FOR_ATTACH
from steersman_common.kubelet.streams import WAITING_FOR_ATTACH
from steersman_common.text.shell import shell_command

START_FAILED: Final = 128  # the exit code that Kubernetes reports for a container that could not be started


class CannotStartError(click.ClickException):
    """The container's command did not run."""


def delay_start(pod: Document) -> None:
    """Make the first container of a new pod wait for `relay`."""
    annotations = pod["metadata"].get("annotations") or {}
    pod["metadata"]["annotations"] = annotations | {WAIT_FOR_ATTACH: pod["spec"]["containers"][0]["name"]}


def is_ready(pod: Pod) -> bool:
    """Whether to call `relay` now."""
    return _waits_for_client(pod) or _has_started(pod) or pod.finished


def _status(pod: Pod) -> ContainerStatus:
    name = pod.spec.containers[0].name
    return next((status for status in pod.status.container_statuses if status.name == name), ContainerStatus(name))


def _waits_for_client(pod: Pod) -> bool:
    waiting = _status(pod).state.waiting
    return not pod.finished and waiting is not None and waiting.reason == WAITING_FOR_ATTACH


def _has_started(pod: Pod) -> bool:
    status = _status(pod)
    has_exited = (status.state.terminated or status.last_state.terminated) is not None
    return status.state.running is not None or (has_exited and bool(status.container_id))


async def relay(client: AsyncClient, pod: Pod, *, stdin: bool, terminal: bool, quiet: bool) -> None:
    """Start the container, and relay its streams until its output ends.

    Raises:
        CannotStartError: the command did not run.
        click.ClickException: output may be missing.
    """
    if not _waits_for_client(pod):
        await _relay_late(client, pod, stdin=stdin, terminal=terminal, quiet=quiet)
        return
    name = pod.spec.containers[0].name
    try:
        await attach_to(client, pod, name, stdin=stdin, terminal=terminal, quiet=quiet, from_start=True)
    except ApiError as error:
        for cause in error.causes:
            if cause.reason == COMMAND_NOT_STARTED:
                raise CannotStartError(f"{pod.name} cannot start: {cause.message}") from error
        raise OutputCutError(pod, error) from error


async def _relay_late(client: AsyncClient, pod: Pod, *, stdin: bool, terminal: bool, quiet: bool) -> None:
    """Relay what remains of a container that did not wait."""
    ended = _status(pod).state.terminated
    if ended is not None and ended.reason == "StartError":
        raise CannotStartError(f"{pod.name} cannot start: {ended.message}")
    if not _has_started(pod):
        raise CannotStartError(f"{pod.name} cannot start: {pod.status.message or 'its pod failed'}")
    name = pod.spec.containers[0].name
    is_relayed = False
    if stdin:
        with suppress(ApiError):  # it has exited
            await attach_to(client, pod, name, stdin=True, terminal=terminal, quiet=quiet)
            is_relayed = True
    if not is_relayed:
        await asyncio.gather(_copy_log(client, pod, "Stdout"), _copy_log(client, pod, "Stderr"))
        if await _is_simulated(client, pod):
            return  # it has no other output than its log
    if not terminal:
        logs = shell_command("steer logs -n {} {}", pod.namespace, pod.name)
        raise click.ClickException(
            f"the output of {pod.name} may be incomplete: its command started before this client was attached. "
            f"The command did run, so check its effects before you repeat it. Unless the pod is removed, see `{logs}`"
        )


async def _is_simulated(client: AsyncClient, pod: Pod) -> bool:
    """Ask without the permission to read nodes: a test cluster says so when it refuses to attach."""
    start = pb.AttachStart(namespace=pod.namespace, pod=pod.name, container=pod.spec.containers[0].name)
    try:
        await run_stream(await client.attach(start), stdin=False, terminal=False)
    except ApiError as error:
        return has_cause(error, NODE_SIMULATED)
    return False


async def _copy_log(client: AsyncClient, pod: Pod, stream: str) -> None:
    out = sys.stdout.buffer if stream == "Stdout" else sys.stderr.buffer
    name = pod.spec.containers[0].name
    request = pb.LogsRequest(namespace=pod.namespace, pod=pod.name, container=name, follow=True, stream=stream)
    async for response in client.logs(request):
        out.write(response.data)
        out.flush()
