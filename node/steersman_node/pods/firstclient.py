"""Delays a container's first start until a client is attached, so that the client gets all of its output.

A pod asks for this with the annotation `WAIT_FOR_ATTACH`. When the container is ready to start, its status shows the
reason `WAITING_FOR_ATTACH`. The next client that attaches starts it. The runtime connects that client before the process
exists, so the client misses nothing, even if the process exits at once.

If no client arrives, a pod that runs only once fails, because its command would run without its input and its reader.
Any other pod starts without a client.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager
from typing import Final

from steersman_common.annotations import WAIT_FOR_ATTACH
from steersman_common.kubelet.streams import WAITING_FOR_ATTACH
from steersman_node.pods.context import ContainerContext, Stopping
from steersman_node.runtime.interface import FirstClient, RuntimeFailure

WAIT_S: Final = 60.0  # a live client needs less than a second, or a few seconds during an election
NOT_ATTACHED: Final = "NotAttached"


@asynccontextmanager
async def before_start(
    worker: ContainerContext, set_waiting: Callable[[str, str], None]
) -> AsyncIterator[FirstClient | None]:
    """Wait for the client if the pod asks for one. The block starts the container. Raises Stopping.

    If the start fails, the client gets the error.
    """
    pod, name = worker.pod.pod, worker.spec.name
    if pod.metadata.annotations.get(WAIT_FOR_ATTACH) != name or worker.local.container_id or worker.local.attempt:
        yield None
        return
    waiting = worker.pod.host.arrivals.waiting
    arrival = waiting[pod.uid, name] = asyncio.get_running_loop().create_future()
    failure = RuntimeFailure(NOT_ATTACHED, "its pod was stopped")
    try:
        set_waiting(WAITING_FOR_ATTACH, "the container starts when a client attaches to it")
        await _wait(worker, arrival)
        yield None if arrival.cancelled() else arrival.result()
    except Exception as error:
        if str(error):
            failure = RuntimeFailure(NOT_ATTACHED, str(error))
        raise
    finally:
        del waiting[pod.uid, name]
        if arrival.done() and not arrival.cancelled() and not arrival.result().attachment.done():
            arrival.result().attachment.set_exception(failure)


async def _wait(worker: ContainerContext, arrival: asyncio.Future[FirstClient]) -> None:
    """Wait for the client, and cancel `arrival` if it does not come. Raises Stopping."""
    pod = worker.pod
    timer = asyncio.ensure_future(pod.host.sleep(WAIT_S))
    try:
        await pod.unless_stopping(asyncio.wait((arrival, timer), return_when=asyncio.FIRST_COMPLETED))
    finally:
        timer.cancel()
    if arrival.done():
        return
    arrival.cancel()
    message = f"No client attached to container {worker.spec.name} within {WAIT_S:.0f} s"
    if pod.pod.spec.restart_policy == "Never":
        pod.end(NOT_ATTACHED, f"{message}, so its command did not run", 0.0)
        raise Stopping
    worker.event(NOT_ATTACHED, f"{message}, so it starts without one", warning=True)
