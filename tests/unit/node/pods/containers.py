"""Builds the containers of a pod, and reads their state from a node under test."""

from __future__ import annotations

from typing import Any

from tests.unit.node.conftest import settle


def container(name: str, policy: str = "", **fields: Any) -> dict[str, Any]:
    return {"name": name, "image": "busybox", "restartPolicy": policy, **fields}


def statuses(worker: Any) -> dict[str, dict[str, Any]]:
    status = worker.status()
    return {entry["name"]: entry for entry in (*status["initContainerStatuses"], *status["containerStatuses"])}


async def running(node: Any) -> set[str]:
    await settle()
    return {container.key.container for container in await node.runtime.containers() if container.running}


async def reboot(node: Any) -> Any:
    await node.kill()
    node.runtime._containers.clear()
    node.runtime._sandboxes.clear()
    (worker,) = (await node.restart()).values()
    return worker
