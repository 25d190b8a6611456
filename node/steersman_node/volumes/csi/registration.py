"""Registers the CSI drivers that `steersman_node.plugins.watcher` finds."""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from pathlib import Path

from steersman_node.host.isolation import InThread
from steersman_node.plugins.sockets import PluginError
from steersman_node.volumes.csi.driver import Drivers, query_driver

log = logging.getLogger(__name__)


class Registration:
    """Keeps `drivers` current. Calls `changed` when the initial discovery is complete, and after each later change."""

    def __init__(self, drivers: Drivers, changed: Callable[[], None], in_thread: InThread) -> None:
        self._drivers = drivers
        self._changed = changed
        self._in_thread = in_thread
        self.complete = False  # whether the drivers that existed at startup have registered or timed out

    def mark_complete(self) -> None:
        self.complete = True
        self._changed()

    async def register(self, socket: Path, name: str, endpoint: Path, versions: Sequence[str]) -> None:
        """Query a driver, and start using it. Raises ConfigError."""
        if not any(version.removeprefix("v").startswith("1.") for version in versions):
            supported = ", ".join(versions) or "none"
            raise PluginError(f'CSI driver "{name}" does not support CSI version 1 (it supports {supported})')
        self._drivers.add(str(socket), await self._in_thread(query_driver, name, endpoint))
        log.info("registered CSI driver %s", name)
        self._notify()

    def unregister(self, socket: Path) -> None:
        if self._drivers.remove(str(socket)):
            log.info("the CSI driver at %s was unregistered", socket)
            self._notify()

    def _notify(self) -> None:
        if self.complete:
            self._changed()
