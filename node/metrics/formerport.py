"""Keeps serving metrics on port 9100 after an upgrade from a release that used it by default, until a pod needs the port.

Scrapers on an upgraded host may still use the old default, while node-exporter needs the same port. A host that has
given the port up never takes it again, and a new host never takes it. A file in the data directory records this.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from node.host.isolation import Sleep, in_thread
from steersman.types.core import Pod
from steersman_common.transport import httpserver

log = logging.getLogger(__name__)

HOST, PORT = "127.0.0.1", 9100
RELEASED: Final = "port-9100-released"
CHECK_PERIOD_S: Final = 0.5  # a container that starts before the port is released fails, and is restarted


def listen(data_dir: Path, *, may_be_in_use: bool, port: int = PORT) -> socket.socket | None:
    """Return a listening socket if this host still serves the port, or else None.

    `may_be_in_use` means that an agent with the default flag has run here before.
    """
    if may_be_in_use and not (data_dir / RELEASED).exists():
        with suppress(OSError):  # another program has the port, so no scraper expects the agent there
            return httpserver.listen(HOST, port)
    _record_release(data_dir)
    return None


async def serve(
    listener: socket.socket, handle: httpserver.Handler, pods: Callable[[], Iterable[Pod]], data_dir: Path, sleep: Sleep
) -> Pod:
    """Serve until a pod needs the port. Then close the socket, and return that pod."""
    port = listener.getsockname()[1]
    with listener:
        serving = asyncio.ensure_future(httpserver.serve(listener, handle))
        try:
            while not (claimants := [pod for pod in pods() if _listens_on_host(pod, port)]):
                await sleep(CHECK_PERIOD_S)
        finally:
            serving.cancel()
            await asyncio.wait([serving])
    await in_thread(_record_release, data_dir)
    return claimants[0]


def _listens_on_host(pod: Pod, port: int) -> bool:
    """Return whether a hostNetwork pod declares the port. Other pods' host ports need no socket on the host."""
    containers = (*pod.spec.init_containers, *pod.spec.containers) if pod.spec.host_network else ()
    return any(declared.container_port == port for container in containers for declared in container.ports)


def _record_release(data_dir: Path) -> None:
    try:
        (data_dir / RELEASED).touch()
    except OSError as error:
        log.warning("cannot record that port %d is free for node-exporter: %s", PORT, error)
