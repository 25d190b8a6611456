"""Two nodes that keep logs with the agent's own code, connected to a member's handlers without a network."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock

from steersman.clock import rfc3339
from steersman.errors import ApiError
from steersman.v1.streams_pb2 import ExitStatus, StreamFrame
from steersman_common.kubelet.streams import RefusedError
from steersman_common.pods.keptlogs import KeptLog, KeptPod, Owner
from steersman_control.api.handlers import Handlers
from steersman_node.host.isolation import in_thread
from steersman_node.inspection.server import InspectionServer
from steersman_node.keptlogs.files import Entry
from steersman_node.keptlogs.store import KeptLogs
from steersman_node.runtime.stdio.logs import frame, timestamp
from steersman_node.state.assignments import Assignments
from tests.unit.control.api.conftest import ApiUnderTest, node


class KeepingNodes:
    """`faults` has, by node, the error of a connection or the message of a refusal."""

    def __init__(self, api: ApiUnderTest, root: Path, namespace_uid: str) -> None:
        self.faults: dict[str, ApiError | str] = {}
        self._api = api
        self._root = root
        self._namespace_uid = namespace_uid
        self._count = 0
        assignments = Assignments()
        assignments.objects["Namespace"] = {uid: Mock(uid=uid) for uid in (namespace_uid, "earlier")}
        self._stores = {
            name: KeptLogs(
                root / name, 1 << 28, assignments, lambda: 1 << 30, Mock(), api.clock, in_thread, asyncio.sleep
            )
            for name in ("node-1", "node-2")
        }

    @classmethod
    async def of(cls, api: ApiUnderTest, root: Path) -> KeepingNodes:
        nodes = cls(api, root, (await api.client.get("namespaces", "default"))["metadata"]["uid"])
        api.handlers = Handlers(api.context, open_stream=nodes._open_stream)
        api.client = api.client_of(api.admin)
        for name in nodes._stores:
            await api.client.create(node(name))
        return nodes

    async def keep(
        self,
        name: str,
        output: bytes,
        *owners: Owner,
        exit_code: int = 0,
        node: str = "node-1",
        namespace_uid: str = "",
        uid: str = "",
    ) -> None:
        """A pod prints something, exits and is deleted. Its UID counts up from `uid-0`."""
        clock = self._api.clock
        clock.advance(60)
        path = self._root / "0.log"
        path.write_bytes(frame(output, "stdout", timestamp(clock.now())))
        log = KeptLog("main", exit_code=exit_code, finished_at=rfc3339(clock.now()), failed=exit_code != 0)
        pod = KeptPod(name, uid or f"uid-{self._count}", node, "", (log,), owners)
        self._count += 1
        await self._stores[node].keep(Entry(pod, namespace_uid or self._namespace_uid, {"app": "web"}), [path])

    async def _open_stream(self, start: StreamFrame) -> Any:
        fault = self.faults.get(start.inspect.node) if start.HasField("inspect") else "there is no such pod"
        if isinstance(fault, ApiError):
            raise fault
        if fault:
            frames = [RefusedError(503, "ServiceUnavailable", fault).frame]
        else:
            server = InspectionServer(
                Mock(), Mock(), Mock(), Mock(), Mock(), Mock(), Mock(), self._stores[start.inspect.node], Mock(), Mock()
            )
            frames = [StreamFrame(stdout=await server.answer(start.inspect.question)), StreamFrame(exit=ExitStatus())]
        return AsyncMock(receive=AsyncMock(side_effect=frames))
