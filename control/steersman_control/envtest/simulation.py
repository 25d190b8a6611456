"""A member with its controllers, and the simulated nodes of a test cluster."""

from __future__ import annotations

import asyncio
import logging
from typing import Final

from steersman._testing.protocol import Settings
from steersman.clock import SystemClock, SystemEntropy
from steersman_control.config.member import MemberConfig
from steersman_control.member.member import Member
from steersman_control.member.substitutes import Substitutes
from steersman_control.testcluster import streams
from steersman_control.testcluster.nodes import Nodes, SimulatedHeartbeats

log = logging.getLogger("control.envtest")

POLL_S: Final = 0.002


class Simulation:
    """It starts with one node. Every Node that a test creates is simulated too."""

    def __init__(self, config: MemberConfig) -> None:
        substitutes = Substitutes(
            heartbeats=SimulatedHeartbeats,
            open_stream=lambda target: self._nodes.open_stream(target, _log_warning),
            open_for_why=streams.open_for_why,
            address_problem=streams.address_problem,
            on_warning=_log_warning,
        )
        is_restart = config.data_dir.exists()  # the stored nodes return by themselves
        self.member = Member(config, SystemClock(), SystemEntropy(), substitutes=substitutes)
        self._nodes: Nodes = Nodes(self.member, Settings(str(config.data_dir), nodes=0 if is_restart else 1))

    async def start(self) -> None:
        """Return when the node is ready and the controllers run. The member is ready."""
        await self._nodes.start()
        while not self.member.controllers_started:
            await asyncio.sleep(POLL_S)


def _log_warning(request: str, text: str) -> None:
    log.warning("%s: %s", request, text)
