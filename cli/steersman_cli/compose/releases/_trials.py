"""Watches the new containers of services with `failure_action: rollback`, and prints the log of one that has failed.

Such a service is on trial from its update until one container has been healthy for `update_config.monitor`. Containers
may come and go meanwhile, with their nodes or by an autoscaler. If all are lost, the time starts again.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman_cli.compose.releases._states import Service
from steersman_cli.compose.releases._waiting import StartError
from steersman_common.text.terminal import printable

LOG_LINES: Final = 40


@dataclass(slots=True)
class Trial:
    """The trial of one service.

    Attributes:
        earlier_restarts: by UID, the restarts of the pods that ran before the trial. They are no failure.
        ready_since: by UID, when each pod was first seen ready.
    """

    name: str
    monitor_s: float
    earlier_restarts: dict[str, int]
    ready_since: dict[str, float] = field(default_factory=dict)

    @classmethod
    def of(cls, name: str, monitor_s: float, old: Service | None) -> Trial:
        containers = old.containers if old else ()
        # The start of an exited container resets its count.
        restarts = {each.pod.uid: each.status.restart_count for each in containers if each.state != "exited"}
        return cls(name, monitor_s, restarts)

    def observe(self, existing: Mapping[str, Service]) -> None:
        """Take note of the service's containers. Raises StartError if one has restarted."""
        if (service := existing.get(self.name)) is None:
            return
        for container in service.current:
            earlier = self.earlier_restarts.get(container.pod.uid, 0)
            if container.status.restart_count > earlier and container.exit_code is not None:
                raise StartError(f"service {self.name} exited with code {container.exit_code}", service=self.name)
        now = asyncio.get_running_loop().time()
        ready = [container.pod.uid for container in service.current if container.pod.ready]
        self.ready_since = {uid: self.ready_since.get(uid, now) for uid in ready}

    def is_over(self, service: Service) -> bool:
        if not service.current and service.is_complete:  # it is asleep or stopped, or no node should run it
            return True
        now = asyncio.get_running_loop().time()
        return any(now - since >= self.monitor_s for since in self.ready_since.values())


async def print_log(client: AsyncClient, service: Service, say: Callable[[str], None]) -> None:
    """Print the end of the log of a service's failed container, before that is removed."""
    started = [each for each in service.current if each.status.state.running or each.exit_code is not None]
    for container in sorted(started, key=lambda each: (each.exit_code is None, each.pod.ready))[:1]:
        # A container that waits for its restart may already run again, with an empty log, when the node is asked.
        is_restarted = container.status.last_state.terminated is not None and container.state != "exited"
        say(f"service/{container.service}: the end of the log of {container.pod.name}:")
        try:
            async for line in client.logs(container.pod, tail=LOG_LINES, previous=is_restarted):
                say(f"  {printable(line)}")
            if container.health == "unhealthy":
                fields = f"involvedObject.uid={container.pod.uid},reason=Unhealthy"
                for event in (await client.list("events", container.pod.namespace, fields=fields)).items[-1:]:
                    say(f"service/{container.service}: {printable(event['message'].strip())}")
        except ApiError as error:
            say(f"Warning: cannot read the log: {error.message}")
