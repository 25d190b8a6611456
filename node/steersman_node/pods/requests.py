"""Carries out the requests to stop, start and signal a pod's containers (see `steersman_common.pods.stopping`).

A stop ends the running instances as a failed probe does, and `is_held` keeps the workers from starting the next ones.
The pod keeps its sandbox and its volumes. A shutdown of the host holds the containers in the same way.

A start is no restart: as with Docker, the container's restart count and back-off begin again.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from typing import Final

from steersman.types.core import ContainerStatus, Pod
from steersman_common.kubelet.phase import default_waiting_state
from steersman_common.kubelet.state import ContainerLocal, Fulfilled, PodLocal, Running, Terminated, Waiting
from steersman_common.kubelet.status import RUNTIME_PREFIX
from steersman_common.pods import stopping
from steersman_common.pods.containeroptions import STOPPED, valid_options_of
from steersman_common.pods.stopping import Request
from steersman_node.pods.context import PodContext
from steersman_node.pods.spec import key_of
from steersman_node.runtime import interface as rt

log = logging.getLogger(__name__)

RETRY_S: Final = 1.0  # the delay after the runtime has failed to send a signal
MAX_STARTS: Final = 10_000  # how far the search for a lost attempt number goes; this takes some milliseconds

# Stops the running instance of the container with this name, with a grace period. Returns False if it has no worker yet.
StopInstance = Callable[[str, float | None], bool]


def adopt(pod: Pod, local: PodLocal) -> None:
    """Begin to take a pod's requests. If the pod's record was lost, its status says what earlier agents have done."""
    if local.fulfilled is not None or not valid_options_of(pod).keep:
        return
    local.fulfilled = Fulfilled(stopping.fulfilled(pod), stopping.is_stopped(pod))
    for status in pod.status.container_statuses:
        container = local.containers.get(status.name)
        if container is not None and not container.container_id and status.container_id:
            _recover(pod, container, status)


def _recover(pod: Pod, container: ContainerLocal, status: ContainerStatus) -> None:
    """Continue after the last reported instance. Its attempt orders the logs, and each start has reset the restarts."""
    container_id = (status.container_id or "").removeprefix(RUNTIME_PREFIX)
    attempts = range(status.restart_count, status.restart_count + MAX_STARTS)
    attempt = next((each for each in attempts if container_id.startswith(key_of(pod, status.name, each).stem)), None)
    if attempt is None:
        return
    container.container_id, container.attempt = container_id, attempt
    container.restart_count = status.restart_count
    if (ended := status.state.terminated) is not None and ended.finished_at:
        container.state = Terminated(ended.exit_code, ended.reason or "", ended.finished_at, container_id=container_id)
        container.crashes = int(ended.reason != STOPPED)


def is_stopped(context: PodContext, name: str) -> bool:
    """Whether a container must not run. Its exit is then no crash."""
    if context.local.fulfilled is None or name not in context.local.containers:
        return False
    return context.is_suspended or stopping.request_of(context.pod).stop


def is_held(context: PodContext, name: str) -> bool:
    """Whether a container's next instance must wait."""
    done = context.local.fulfilled
    is_pending = done is not None and stopping.request_of(context.pod).serial > done.serial
    return is_pending or is_stopped(context, name)


def begin_again(pod: Pod, container: ContainerLocal) -> None:
    """Make a container that does not run look like a new one. Its files and logs stay."""
    container.state = default_waiting_state(pod)
    container.last = None
    container.restart_count = 0
    container.is_restart_pending = False
    container.crashes = 0
    if container.health:
        container.health = "Starting"


class RequestFollower:
    """Follows the requests of one pod. `wake` makes its container workers check whether they are still held."""

    def __init__(self, context: PodContext, stop_instance: StopInstance, wake: Callable[[], None]) -> None:
        self._context = context
        self._stop_instance = stop_instance
        self._wake = wake
        self._reached: set[str] = set()  # the instances that have got `_request`
        self._request = Request()

    async def run(self) -> None:
        """Run until cancelled."""
        while True:
            changed = self._context.turns.changed
            try:
                await self._follow(stopping.request_of(self._context.pod))
            except rt.RuntimeFailure as error:
                log.warning("cannot signal a container of pod %s, will retry: %s", self._context.pod.key, error)
                await self._context.host.sleep(RETRY_S)
            else:
                await changed.wait()

    async def _follow(self, request: Request) -> None:
        context = self._context
        assert context.local.fulfilled is not None
        is_new = request.serial > context.local.fulfilled.serial
        if not is_new and not request.ends_containers:  # a stop also holds for an instance that is adopted later
            return
        if request != self._request:
            self._request, self._reached = request, set()
        results = [await self._apply(request, container) for container in list(context.local.containers.values())]
        if is_new and all(results):
            context.local.fulfilled = Fulfilled(request.serial, request.stop)
            context.changed(urgent=True)
            self._wake()

    async def _apply(self, request: Request, container: ContainerLocal) -> bool:
        """Take the next step for one container, and return whether the request is carried out."""
        if container.name in self._context.turns.starting:
            return False
        is_start = not request.stop and request.signal is None
        if not isinstance(container.state, Running):
            if request.stop and isinstance(container.state, Waiting):
                container.state = container.last or Waiting(STOPPED)
            elif is_start and not container.done:
                begin_again(self._context.pod, container)
            return True
        if is_start:
            return container.stop is None  # an earlier stop is completed first
        if container.container_id not in self._reached:
            if request.signal is not None:
                await self._signal(container.container_id, request.signal)
            elif not self._stop_instance(container.name, request.grace):
                return False
            self._reached.add(container.container_id)
        return not request.ends_containers

    async def _signal(self, container_id: str, name: str) -> None:
        try:
            await self._context.host.runtime.signal(container_id, name)
        except rt.NotFound:
            log.info("container %s has exited before it got %s", container_id[:12], name)
