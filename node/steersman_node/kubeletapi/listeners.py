"""The agent's listening ports: unauthenticated metrics on the loopback address, and the kubelet API.

Pods run without these ports. A port that cannot be opened causes a warning in the log and an event, and nothing else.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING, Any

from steersman_common.transport import httpserver
from steersman_node.host.isolation import keep_running
from steersman_node.settings.listening import KUBELET_FLAG, METRICS_FLAG

if TYPE_CHECKING:
    from steersman_node.agent.parts import Parts
    from steersman_node.runtime.images.sharing import Sharing

log = logging.getLogger("node")


class Listeners:
    """The agent's listening sockets.

    The constructor removes its flags from `options`. `open` binds the ports, and `run` serves them.
    """

    def __init__(self, options: dict[str, Any]) -> None:
        self._metrics_address = options.pop("metrics_listen")
        self._kubelet_address = options.pop("kubelet_listen")
        self._metrics: socket.socket | None = None
        self._kubelet: socket.socket | None = None
        self._problems: list[str] = []

    @property
    def kubelet_port(self) -> int:
        """The port of the kubelet API, or 0 if it is not served."""
        return int(self._kubelet.getsockname()[1]) if self._kubelet else 0

    def open(self) -> None:
        self._metrics = self._listen(self._metrics_address, METRICS_FLAG, "Local metrics and health checks are")
        self._kubelet = self._listen(self._kubelet_address, KUBELET_FLAG, "The kubelet API is")

    def close(self) -> None:
        for listener in filter(None, (self._metrics, self._kubelet)):
            listener.close()

    def _listen(self, address: tuple[str, int] | None, flag: str, subject: str) -> socket.socket | None:
        if address is None:
            return None
        try:
            return httpserver.listen(*address)
        except OSError as error:
            self._problems.append(
                f"{subject} not served: {error.strerror}. Stop the program that uses the port "
                f"(`sudo ss -ltnp sport = :{address[1]}` shows it) or change {flag}, and then restart the agent"
            )
            log.warning("%s", self._problems[-1])
            return None

    async def run(self, parts: Parts, cluster_ca: Callable[[], bytes], images: Sharing | None = None) -> None:
        """Serve until cancelled."""
        for problem in self._problems:
            parts.events.lasting("PortUnavailable", problem, lambda: True)  # ports are opened only at the start
        async with asyncio.TaskGroup() as group:
            if self._metrics:
                group.create_task(keep_running("metrics", partial(httpserver.serve, self._metrics, parts.pages.public)))
            if self._kubelet:
                from steersman_node.kubeletapi import server  # noqa: PLC0415 - not loaded if the API is off

                serve = partial(server.run, self._kubelet, parts, cluster_ca, images)
                group.create_task(keep_running("kubelet API", serve))
