"""Decides whether the copy of a volume is consistent, which means that its files are from one moment.

A node says whether it stopped the writes. If it could not, the copy is still consistent if nothing wrote during the whole
read. Only the API knows that, because pods on any node can use a shared volume. So the pods are watched meanwhile.

A hook that succeeds does not make a live copy consistent, because nobody knows what the hook does.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Collection, Iterable, Mapping, Sequence
from contextlib import asynccontextmanager
from typing import NamedTuple

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.types import Pod
from steersman_common.pods.references import claim_name, claim_names


class Reading(NamedTuple):
    """What is known about the time in which one volume was copied.

    Attributes:
        claim: "" if no claim is bound to the volume.
        moment: the same for all volumes that were copied together. None for a shared volume, which never is.
        unfrozen: why the node did not stop the writes; "" if it did.
        pods: the pods that had the claim at any time of the copy.
        may_have_changed: whether the node saw files change, or the pods could not be watched.
        failed_hooks: why pre-backup hooks failed, by the UID of their pod.
    """

    volume: str
    claim: str
    moment: str | None
    unfrozen: str = ""
    pods: Sequence[Pod] = ()
    may_have_changed: bool = False
    failed_hooks: Mapping[str, str] = {}


def written_claims(pod: Pod) -> set[str]:
    """The claims, as "namespace/name", that a pod can write to."""
    containers = (*pod.spec.init_containers, *pod.spec.containers, *pod.spec.ephemeral_containers)
    written = {mount.name for container in containers for mount in container.volume_mounts if not mount.read_only}
    written |= {device.name for container in containers for device in container.volume_devices}
    claims = set()
    for volume in pod.spec.volumes:
        is_read_only = (volume.persistent_volume_claim or {}).get("readOnly")
        if volume.name in written and not is_read_only and (name := claim_name(pod.name, volume)):
            claims.add(f"{pod.namespace}/{name}")
    return claims


def live_reasons(readings: Sequence[Reading]) -> dict[str, str]:
    """By volume: why its copy is not consistent. Consistent copies are left out."""
    reasons = _copied_apart(readings)
    for reading in readings:
        writers = [pod for pod in reading.pods if reading.claim in written_claims(pod)]
        failures = [reading.failed_hooks[pod.uid] for pod in reading.pods if pod.uid in reading.failed_hooks]
        if reading.unfrozen and (writers or reading.may_have_changed):
            reasons[reading.volume] = reading.unfrozen
        elif failures and writers:
            reasons[reading.volume] = failures[0]
    return reasons


def _copied_apart(readings: Sequence[Reading]) -> dict[str, str]:
    """The volumes of one pod that were copied at different moments, as when the pod started during the backup."""
    by_claim = {reading.claim: reading for reading in readings if reading.claim and reading.moment is not None}
    reasons = {}
    for pod in (pod for reading in by_claim.values() for pod in reading.pods):
        of_pod = [by_claim[claim] for claim in written_claims(pod) if claim in by_claim]
        if len({reading.moment for reading in of_pod}) > 1:
            for reading in of_pod:
                reasons[reading.volume] = f"the volumes of the new pod {pod.key} were copied at different moments"
    return reasons


class Users:
    """The pods of one namespace that have had any of some claims since `watching` began."""

    def __init__(self, client: AsyncClient, claims: Collection[str]) -> None:
        self._client = client
        self._namespace = next(iter(claims), "").partition("/")[0]
        self._names = {claim.partition("/")[2] for claim in claims}
        self._pods: dict[str, Pod] = {}
        self.is_complete = True

    @property
    def pods(self) -> list[Pod]:
        return list(self._pods.values())

    def _add(self, pods: Iterable[Pod]) -> None:
        for pod in pods:
            if pod.spec.node_name and not pod.finished and self._names & claim_names(pod):
                self._pods[pod.uid] = pod

    @asynccontextmanager
    async def watching(self) -> AsyncIterator[None]:
        """Raises ApiError if the pods cannot be listed."""
        if not self._names:
            yield
            return
        pods = await self._client.list(Pod, self._namespace)
        self._add(pods)
        watch = asyncio.create_task(self._watch(pods.revision))
        try:
            yield
        finally:
            watch.cancel()
            await asyncio.gather(watch, return_exceptions=True)

    async def _watch(self, revision: int) -> None:
        try:
            async for event in self._client.watch(Pod, self._namespace, revision=revision):
                self._add([event.object])
        finally:
            self.is_complete = False

    async def catch_up(self) -> None:
        """Add the pods that the watch has not reported yet."""
        try:
            if self._names:
                self._add(await self._client.list(Pod, self._namespace))
        except ApiError:
            self.is_complete = False
