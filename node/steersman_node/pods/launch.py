"""Starts one instance of a container whose images are present, and records the attempt before the instance exists."""

from __future__ import annotations

from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from dataclasses import replace

import msgspec

from steersman.types.core import Container
from steersman_common.kubelet.environment import FileValues
from steersman_common.kubelet.phase import default_waiting_state
from steersman_common.kubelet.resolution import options_for
from steersman_common.kubelet.state import LayerImage, Terminated
from steersman_common.pods.containeroptions import NamespaceKind
from steersman_common.process.cancellation import is_cancelled
from steersman_node.pods import healthcheck, paused, plan, sharing
from steersman_node.pods.context import ContainerContext, PodContext, Stopping
from steersman_node.pods.owners import Owner
from steersman_node.pods.spec import container_spec
from steersman_node.runtime import interface as rt


async def wait_for_turn(pod: PodContext, name: str) -> None:
    """Wait for the regular containers before this one. Their images are pulled at the same time."""

    def is_due() -> bool:
        return not plan.is_held_back(pod.pod, pod.local, name, pod.turns.untried)

    if name in pod.local.containers and not is_due():
        await pod.unless_stopping(pod.turns.wait_for(is_due))


async def start_instance(
    worker: ContainerContext,
    spec: Container,
    image: rt.Image,
    file_values: FileValues,
    joined: dict[NamespaceKind, Owner],
    client: rt.FirstClient | None,
    *,
    is_restart: bool,
) -> rt.Container:
    """Make one attempt. A restart takes the next attempt number.

    Raises Stopping, RuntimeFailure, ConfigError or VolumeError.
    """
    host = worker.pod.host
    try:
        return await _start_instance(worker, spec, image, file_values, joined, client, is_restart=is_restart)
    finally:
        has_sub_path = any(mount.sub_path or mount.sub_path_expr for mount in spec.volume_mounts)
        if has_sub_path and not is_cancelled():  # the runtime continues a cancelled start
            await host.in_thread(host.volumes.start_pins.release, worker.pod.pod.uid, spec.name)


@asynccontextmanager
async def _turn_to_start(pod: PodContext) -> AsyncIterator[None]:
    """Wait until the node can start another container, and the pod is not paused."""
    host = pod.host
    while True:
        async with host.starts:
            with host.pauses.starting(pod.pod.uid) as may_start:
                if may_start:
                    yield
                    return
        await pod.unless_stopping(host.sleep(paused.POLL_S))


async def _start_instance(
    worker: ContainerContext,
    spec: Container,
    image: rt.Image,
    file_values: FileValues,
    joined: dict[NamespaceKind, Owner],
    client: rt.FirstClient | None,
    *,
    is_restart: bool,
) -> rt.Container:
    pod, local = worker.pod, worker.local
    host, pod_level = pod.host, pod.pod.spec.resources
    local.healthcheck = healthcheck.resolve(options_for(pod.pod, spec), spec, image.healthcheck)
    local.health = "Starting" if local.healthcheck is not None else ""
    if is_restart:
        local.attempt += 1
    try:
        assert pod.sandbox is not None
        building = host.in_thread(
            container_spec, host, pod.pod, pod.local, pod.sandbox, spec, local.attempt, image, file_values
        )
        built = await pod.unless_stopping(building)
        if joined:
            joining = host.in_thread(sharing.joined_spec, pod, built, joined)
            built = await pod.unless_stopping(joining)
    except BaseException:
        local.attempt -= is_restart
        raise
    if isinstance(local.state, Terminated):
        local.last = local.state
    is_counted = is_restart and local.last is not None  # a requested start has no earlier exit
    if is_counted:
        local.restart_count += 1
        local.is_restart_pending = True
    elif not is_restart:
        for reason, message in built.warnings:
            worker.event(reason, message, warning=True)
    local.state = default_waiting_state(pod.pod)
    local.applied, local.applied_pod_level = spec.resources, pod_level
    local.probed_at_pod_ip = True
    pod.changed()
    await host.checkpoint.flush()  # the attempt is on disk before the instance exists
    async with _turn_to_start(pod):
        if pod.stopping:
            raise Stopping
        began = host.clock.monotonic()
        try:
            container = await host.runtime.start_container(replace(built, first_client=client))
        except rt.RuntimeFailure as error:
            if error.reason == rt.RUN_CONTAINER_ERROR:  # the container was created, and its process failed
                local.image, local.image_id = image.name, image.repo_digest
                worker.event("Created", f"Created container: {spec.name}")
            raise
    host.metrics.phase.labels("start").observe(host.clock.monotonic() - began)
    local.layer_image = LayerImage(spec.image, msgspec.json.encode(image).decode()) if built.keeps_layer else None
    if is_counted:
        host.metrics.restarts.inc()
    worker.event("Created", f"Created container: {spec.name}")
    worker.event("Started", f"Started container {spec.name}")
    return container
