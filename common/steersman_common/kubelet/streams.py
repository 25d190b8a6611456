"""Interprets a request for a container's log, and refuses streams in the kubelet's words. Pure."""

from __future__ import annotations

import datetime as dt
from typing import Literal

from steersman._streamframes import POD_STARTING
from steersman.clock import parse_time
from steersman.types.core import Pod
from steersman.v1.streams_pb2 import LogsRequest, StreamFrame
from steersman_common.kubelet.phase import default_waiting_state
from steersman_common.kubelet.state import ContainerLocal, Waiting

Stream = Literal["stdout", "stderr"]

STREAMS: dict[str, Stream | None] = {"": None, "All": None, "Stdout": "stdout", "Stderr": "stderr"}
WAITING_FOR_ATTACH = "WaitingForAttach"  # a container's waiting reason: attaching to it starts it
_WAITING = {"ErrImagePull": "image can't be pulled", "ImagePullBackOff": "trying and failing to pull image"}


class RefusedError(Exception):
    """The request cannot be served."""

    def __init__(self, code: int, reason: str, message: str, cause: str = "") -> None:
        super().__init__(message)
        self.frame = StreamFrame(refused=StreamFrame.Refused(code=code, reason=reason, message=message, cause=cause))


def _waiting_error(pod: Pod, name: str, reason: str) -> RefusedError:
    message = f'container "{name}" in pod "{pod.name}" is waiting to start: {_WAITING.get(reason, reason)}'
    cause = POD_STARTING if reason in ("ContainerCreating", "PodInitializing", WAITING_FOR_ATTACH) else ""
    return RefusedError(400, "BadRequest", message, cause)


def no_previous_instance(pod: Pod, name: str) -> RefusedError:
    return RefusedError(400, "BadRequest", f'previous terminated container "{name}" in pod "{pod.name}" not found')


def log_instance(pod: Pod, name: str, state: ContainerLocal | None, *, previous: bool) -> str:
    """Return the ID of the instance whose log is requested.

    Raises:
        RefusedError: the container has not started yet, or has no previous instance.
    """
    if previous and (state is None or state.last is None):
        raise no_previous_instance(pod, name)
    if state is None:
        raise _waiting_error(pod, name, default_waiting_state(pod).reason)
    if previous:
        container_id = state.last.container_id if state.last is not None else ""
    elif isinstance(state.state, Waiting):
        container_id = state.last.container_id if state.last is not None else ""
        if not container_id:
            raise _waiting_error(pod, name, state.state.reason)
    else:
        container_id = state.container_id
    return container_id


def log_stream(request: LogsRequest) -> Stream | None:
    """Return the requested stream, or None for both. Raises RefusedError."""
    if request.stream not in STREAMS:
        raise RefusedError(400, "BadRequest", f"stream {request.stream!r} is not supported: use All, Stdout or Stderr")
    return STREAMS[request.stream]


def log_start(request: LogsRequest, now: dt.datetime) -> dt.datetime | None:
    """Return the time of the oldest line to send, or None for all lines. Raises RefusedError."""
    if request.HasField("since_seconds"):
        return now - dt.timedelta(seconds=request.since_seconds)
    try:
        return parse_time(request.since_time) if request.since_time else None
    except ValueError as error:
        raise RefusedError(400, "BadRequest", f"sinceTime {request.since_time!r} is not an RFC 3339 time") from error
