"""`steer monitoring test`: sends a test message through each Alertmanager of an installation."""

from __future__ import annotations

import asyncio
from typing import Final

from steersman.client import AsyncClient
from steersman_monitoring import state
from steersman_monitoring.alertmanager import configuration, testalert
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.alertmanager.testalert import Delivery
from steersman_monitoring.settings import NAMESPACE
from steersman_monitoring.state import Part, Status

LOG_WINDOW_S: Final = 120


async def send_test(client: AsyncClient, current: Status, notifications: Notifications) -> dict[str, list[Delivery]]:
    """Return the deliveries by sender. Each sender is tested, because each node has its own way out. Raises ApiError."""
    senders = [part for part in current.parts if part.name in state.SENDERS]
    deliveries = await asyncio.gather(*(_send(client, part, notifications) for part in senders))
    return dict(zip(map(_title, senders), deliveries, strict=True))


def _title(part: Part) -> str:
    return f"{part.name.title()} on {part.node}" if part.node else part.name.title()


async def _send(client: AsyncClient, part: Part, notifications: Notifications) -> list[Delivery]:
    if not part.ready:
        destinations = configuration.destinations(notifications)
        return [Delivery(destination.title, f"it is not ready: {part.problem}") for destination in destinations]

    async def read_log() -> list[str]:
        return [line async for line in client.logs(part.pod, NAMESPACE, container="alertmanager", since=LOG_WINDOW_S)]

    async with client.port_forward(part.pod, configuration.PORT, NAMESPACE) as port:
        return await testalert.send(port, read_log, notifications, _title(part))
