"""Resolves a command's arguments to a pod and one of its containers."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Final

import click

from steersman._client.reads import Reads
from steersman.document import Document
from steersman.types.core import Pod
from steersman_cli.framework.session import Session, Target, label_of, namespace_for, targets
from steersman_cli.framework.units import duration_option
from steersman_common.wellknown import DEFAULT_CONTAINER

POLL_S: Final = 0.5
pod_timeout_option = duration_option("--pod-running-timeout", default=0.0, text="How long to wait for a running pod.")


class NoPodsError(click.ClickException):
    """A workload exists, but has no pods."""

    def __init__(self, target: Target, name: str, uid: str) -> None:
        super().__init__(f"{label_of(target.info.api_version, target.info.kind, name)} has no pods")
        self.uid = uid


async def pods_of(session: Session, client: Reads, target: Target, name: str, timeout: float = 0.0) -> list[Pod]:
    """Return the named pod, or a workload's pods. Wait up to `timeout` seconds for one that is not pending.

    Pods are sorted by preference: running, not terminating, ready, oldest.
    """
    namespace = namespace_for(target.info, session)
    workload = None if target.info.kind == "Pod" else await client.get(target.key, name, namespace)
    loop = asyncio.get_running_loop()
    deadline = loop.time() + timeout
    while True:
        pods = [await client.get(Pod, name, namespace)] if workload is None else await _selected_pods(client, workload)
        has_started = any(pod.status.phase != "Pending" for pod in pods)
        if has_started or loop.time() >= deadline or not await client.pause(POLL_S):
            break
    if workload is not None and not pods:
        raise NoPodsError(target, name, workload["metadata"]["uid"])
    return pods


async def pods_of_cron_job(session: Session, client: Reads, target: Target, name: str) -> list[Pod]:
    """Return the pods of a CronJob's Jobs, newest first."""
    namespace = namespace_for(target.info, session)
    uid = (await client.get(target.key, name, namespace))["metadata"]["uid"]
    pods = []
    for job in await client.list("jobs.batch", namespace):
        if any(owner["uid"] == uid for owner in job["metadata"].get("ownerReferences", ())):
            pods += await _selected_pods(client, job)
    if not pods:
        raise NoPodsError(target, name, uid)
    return sorted(pods, key=lambda pod: pod.metadata.creation_timestamp or "", reverse=True)


async def _selected_pods(client: Reads, owner: Document) -> list[Pod]:
    from steersman._client.pods import selected_pods  # noqa: PLC0415 - loads the models, which a pod's name does not need

    return await selected_pods(client, owner)


async def pod_target(session: Session, client: Reads, words: Sequence[str]) -> tuple[Target, str]:
    if len(words) == 1 and "/" not in words[0]:
        return Target(await session.kind(client, "pods")), words[0]
    (target,) = await targets(session, client, words)
    if len(target.names) != 1:
        raise click.UsageError("specify one pod or workload, such as `web-1` or `deploy/web`")
    return target, target.names[0]


def container_of(pod: Pod, requested: str, *, quiet: bool = False) -> str:
    """The named container, else the pod's default or first one, with a notice if there are others."""
    kinds = (
        ("", pod.spec.containers),
        (" (init)", pod.spec.init_containers),
        (" (ephem)", pod.spec.ephemeral_containers),
    )
    names = {container.name: mark for mark, containers in kinds for container in containers}
    if requested:
        if requested not in names:
            raise click.ClickException(f"container {requested} is not valid for pod {pod.name}")
        return requested
    default = pod.metadata.annotations.get(DEFAULT_CONTAINER, "")
    if default in names:
        return default
    first = pod.spec.containers[0].name
    if len(names) > 1 and not quiet:
        others = ", ".join(name + mark for name, mark in names.items())
        click.echo(f'Defaulted container "{first}" out of: {others}', err=True)
    return first
