"""Asks agents to stop, start and signal containers whose pods stay, and waits for that. See `pods.stopping`."""

from __future__ import annotations

from collections.abc import Callable, Collection

import msgspec
from msgspec.structs import replace

from steersman.client import AsyncClient
from steersman.document import Document
from steersman.types import Pod
from steersman_cli.compose.releases._polling import Poller
from steersman_cli.compose.releases._states import Container, Service, service_of
from steersman_common.notfound import ignoring
from steersman_common.pods import stopping
from steersman_common.pods.stopping import Request
from steersman_storage.updates import update_object


def are_taken_by(service: Service) -> bool:
    """Whether a service has containers, and all of them can be stopped without losing them."""
    pods = [container.pod for container in service.containers if not container.pod.finished]
    answers = {stopping.takes_requests(pod) for pod in pods if not pod.deleting}
    return True in answers and False not in answers and service.kind != "cronjobs"


async def carry_out(
    poller: Poller,
    service: Service,
    request: Request,
    say: Callable[[str], None],
    only: Collection[str] | None = None,
) -> bool:
    """Send a request to a service's pods, or `only` to those with some UIDs. Return False if an agent takes none."""
    serials: dict[str, int] = {}  # by UID
    silent_nodes: set[str] = set()
    while True:
        pods = [pod for pod in await poller.unfinished_pods(service) if only is None or pod.uid in only]
        if any(stopping.takes_requests(pod) is False and not pod.deleting for pod in pods):
            return False
        for pod in pods:
            if pod.uid not in serials and not pod.deleting and (serial := await _send(poller.client, pod, request)):
                serials[pod.uid] = serial
        awaited = [pod for pod in pods if _is_awaited(pod, request, serials.get(pod.uid))]
        for pod in awaited:
            if Container(pod).state == "unknown" and pod.spec.node_name not in silent_nodes:
                silent_nodes.add(pod.spec.node_name)
                say(f"service/{service_of(service.workload)}: waiting for node {pod.spec.node_name} to respond")
        if not awaited or not await poller.pause():  # in a simulation, nothing changes any more
            return True


def _is_awaited(pod: Pod, request: Request, serial: int | None) -> bool:
    if pod.deleting:
        return request.ends_containers
    if serial is None:  # a signal waits for its turn, unless somebody has stopped the container meanwhile
        return not _only_signals(request) or not stopping.request_of(pod).ends_containers
    if not pod.spec.node_name:  # its agent will find the request
        return False
    is_running = Container(pod).status.state.running is not None
    return stopping.fulfilled(pod) < serial or (is_running and stopping.is_stopped(pod))


def _only_signals(request: Request) -> bool:
    return request.signal is not None and not request.stop


async def _send(client: AsyncClient, pod: Pod, request: Request) -> int | None:
    """Write a request, and return its serial number. Return None if it has to wait, or the pod is gone."""

    def change(document: Document) -> None:
        latest = Pod.from_dict(document)
        earlier, done = stopping.request_of(latest), stopping.fulfilled(latest)
        numbered = replace(request, serial=max(earlier.serial, done) + 1)
        if _only_signals(request):  # it must undo no other request
            if earlier.serial > done or earlier.ends_containers:
                return
            numbered = replace(numbered, stop=earlier.stop)
        document["metadata"].setdefault("annotations", {})[stopping.REQUEST] = msgspec.json.encode(numbered).decode()

    with ignoring("NotFound"):
        update = await update_object(client, "pods", pod.name, pod.namespace, change)
        if update.patch:
            return stopping.request_of(Pod.from_dict(update.after)).serial
    return None
