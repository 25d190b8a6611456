"""Installs or updates monitoring in a cluster, and waits until it runs.

Prometheus and Grafana each have a local volume, on one node. They survive the failure of any other node, and of the
control plane, but a full disk can evict them. The users and dashboards that were added to Grafana are lost with that
node's disk.

Grafana's image has 1.4 GB. With a receiver, the images of Prometheus and Alertmanager need /tmp, and the latter
needs `rm`.

Files that a user has added to the ConfigMaps stay, and so does an autoscaler that the user has connected.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from typing import Final

from steersman import quantity
from steersman.client import AsyncClient
from steersman.clock import SystemEntropy
from steersman.document import Document
from steersman.errors import ApiError
from steersman.types import Node, Pod
from steersman_monitoring import autoscaler, edits, manifests, removal, standby
from steersman_monitoring.alertmanager import secrecy, versions
from steersman_monitoring.alertmanager.integration import NotificationError
from steersman_monitoring.manifests import Key, documents
from steersman_monitoring.settings import FIELD_MANAGER, INSTALLED_URL, NAMESPACE, Settings, installed_settings
from steersman_monitoring.state import Part, Status, status, volume_nodes

__all__ = ["ShrinkError", "Status", "check", "install", "installed_settings", "status", "wait"]

POLL_S: Final = 0.25
DOWNLOAD_REPORT_S: Final = 20.0
SCHEDULING_S: Final = 60.0  # how long the standby's placement waits for Prometheus to get a node


class ShrinkError(Exception):
    """The requested size is below that of Prometheus' existing volume."""


async def install(client: AsyncClient, settings: Settings) -> list[str]:
    """Create or update the objects, delete those that the settings no longer need, and return warnings.

    An existing password, the volumes and a user's section `alerting` are kept.
    Raises ApiError, NotificationError, ShrinkError.
    """
    await check(client, settings)
    own_alerting = await edits.own_alerting(client)
    namespace, *objects = documents(settings, own_alerting)
    await client.apply([namespace], check=True)
    if settings.grafana:
        await _create_password(client)
    warnings = await _apply(client, objects)
    warnings += await autoscaler.connect(client, settings.prometheus_url or INSTALLED_URL)
    if settings.has_standby:
        nodes = await client.list(Node)
        node = standby.node_of_external(settings, nodes) if settings.prometheus_url else await _prometheus_node(client)
        if node or settings.prometheus_url:
            standby_objects = manifests.standby_documents(settings, standby.placement(node, nodes))
            warnings += await _apply(client, standby_objects)
            objects += standby_objects
    if not settings.prometheus_host:
        warnings += versions.warnings(settings.notifications, settings.alertmanager_version)
    return warnings + await _prune(client, objects)


async def check(client: AsyncClient, settings: Settings) -> None:
    """Raise NotificationError or ShrinkError for settings that `install` refuses."""
    if fields := secrecy.file_fields(settings.notifications):
        raise NotificationError(
            f"the Alertmanager configuration names files, which its pod does not have: {', '.join(fields)}. "
            "Put their content into the configuration, which is stored in a Secret"
        )
    versions.require(settings.notifications, settings.alertmanager_version, versions.IMAGE_REMEDY)
    size = (await installed_settings(client)).get("storage")
    if size and not settings.prometheus_url and quantity.parse(settings.storage) < quantity.parse(size):
        # The API would refuse only the claim. Prometheus would get the lower size limit, and delete data.
        raise ShrinkError(
            f"Prometheus' volume has {size}, and cannot shrink to {settings.storage}. Leave out --storage."
        )


async def _create_password(client: AsyncClient) -> None:
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "grafana"}}
    try:
        await client.create({**secret, "stringData": {"password": SystemEntropy().token(24)}}, namespace=NAMESPACE)
    except ApiError as error:
        if error.reason != "AlreadyExists":
            raise


async def _apply(client: AsyncClient, objects: list[Document]) -> list[str]:
    warnings = await edits.overwritten(client, objects)
    await client.apply(
        objects, namespace=NAMESPACE, server_side=True, force=True, field_manager=FIELD_MANAGER, check=True
    )
    return warnings


async def _prometheus_node(client: AsyncClient) -> str:
    """Wait until the installed Prometheus has a node, and return it. Return "" if it gets none."""
    deadline = asyncio.get_running_loop().time() + SCHEDULING_S
    while asyncio.get_running_loop().time() < deadline:
        if node := (await volume_nodes(client)).get("prometheus"):
            return node
        for pod in await client.list(Pod, NAMESPACE, labels="app.kubernetes.io/name=prometheus"):
            if pod.spec.node_name and not pod.deleting:
                return pod.spec.node_name
        await asyncio.sleep(POLL_S)
    return ""


async def _prune(client: AsyncClient, objects: list[Document]) -> list[str]:
    wanted = set(map(Key.of, objects))
    unwanted = [key for key in reversed(manifests.all_keys()) if key not in wanted and key.kind != removal.CLAIM]
    outcome = removal.Outcome()
    await removal.delete_installed(client, unwanted, outcome)
    stopped = [name.removeprefix("deployment/") for name in outcome.deleted if name.startswith("deployment/")]
    return [
        f"the installed {name.title()} was removed. Its data stays in the claim {NAMESPACE}/{name}"
        for name in stopped
        if name != standby.NAME
    ]


async def wait(client: AsyncClient, seconds: float | None, progress: Callable[[str], None]) -> Status | None:
    """Wait until each part is ready or has failed, or the time is over, and return the state then.

    Time does not count while a node downloads an image. A download that stalls ends as a failed pull.
    """
    now = asyncio.get_running_loop().time
    began = last_poll = now()
    waited = 0.0
    reported: dict[str, float] = {}
    is_over = False
    while (current := await status(client, only_parts=not is_over)) is not None:
        if await _adapt_to_old_alertmanager(client, current, progress):
            continue
        for part in current.parts:
            line = _progress_line(part)
            if line not in reported:
                reported[line] = now()
                progress(line)
            elif part.downloading and now() - reported[line] >= DOWNLOAD_REPORT_S:
                reported[line] = now()
                progress(f"{line} ({now() - began:.0f}s so far)")
        if not any(part.downloading for part in current.parts):
            waited += now() - last_poll
        last_poll = now()
        is_complete = is_over  # only the last poll reads the whole state
        is_late = seconds is not None and waited >= seconds
        is_over = is_late or all(part.ready or part.failed for part in current.parts)
        if not is_over:
            await asyncio.sleep(POLL_S)
        elif is_complete:
            break
    return current


async def _adapt_to_old_alertmanager(client: AsyncClient, current: Status, progress: Callable[[str], None]) -> bool:
    """Install again without the flag that a tag promised, and return whether that was needed. Raises ApiError."""
    if not any(versions.REFUSED_FLAG in part.alertmanager_crash for part in current.parts):
        return False
    settings = Settings(**await installed_settings(client))
    if settings.alertmanager_version is None:
        return False
    progress(f"{settings.alertmanager_image} has an older Alertmanager than its tag says: leaving out a newer flag")
    await install(client, replace(settings, mistagged_image=settings.alertmanager_image))
    return True


def _progress_line(part: Part) -> str:
    if part.ready:
        return f"{part.name.title()} has started"
    return part.problem if part.downloading else f"waiting for {part.name.title()}"
