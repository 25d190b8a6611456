"""Creates and removes pod sandboxes: the namespaces, the cgroup and the image volumes that outlive a pod's containers.

<state>/sandboxes/<pod uid>/      see `namespaces`
<state>/imagevolumes/<pod uid>/   see `imagevolumes`
"""

from __future__ import annotations

import asyncio
from pathlib import Path

from steersman.clock import Clock
from steersman_node.host.isolation import in_thread
from steersman_node.runtime import metrics
from steersman_node.runtime.client import Containerd, explained
from steersman_node.runtime.containers.imagevolumes import ImageVolumes
from steersman_node.runtime.containers.tracking import KILL_S
from steersman_node.runtime.interface import (
    CREATE_SANDBOX_ERROR,
    RESIZE_ERROR,
    Image,
    Resources,
    RuntimeFailure,
    Sandbox,
    SandboxSpec,
)
from steersman_node.runtime.oci.cgroups import Cgroups, pod_path
from steersman_node.runtime.oci.handlers import Handlers
from steersman_node.runtime.oci.namespaces import Namespaces


class Sandboxes:
    """The sandboxes of one node, by pod uid."""

    def __init__(
        self,
        client: Containerd,
        state: Path,
        cgroups: Cgroups,
        cgroup_parent: str,
        handlers: Handlers,
        clock: Clock,
        pod_max_pids: int = -1,
    ) -> None:
        self._pod_max_pids = pod_max_pids
        self._namespaces = Namespaces(state / "sandboxes")
        self._image_volumes = ImageVolumes(client, state / "imagevolumes")
        self._cgroups = cgroups
        self._cgroup_parent = cgroup_parent
        self._handlers = handlers
        self._clock = clock

    async def list(self) -> list[str]:
        return await in_thread(self._namespaces.list)

    async def create(self, spec: SandboxSpec) -> Sandbox:
        with metrics.OPERATION_SECONDS.labels("create_sandbox").time():
            await self._handlers.get(spec.runtime)  # a missing runtime is reported before anything is made
            sandbox = await self._namespaces.create(spec)
            if spec.resources is not None:
                try:
                    self._cgroups.create(pod_path(self._cgroup_parent, spec.pod_uid), spec.resources)
                    self._cgroups.limit_pids(pod_path(self._cgroup_parent, spec.pod_uid), self._pod_max_pids)
                except OSError as error:
                    raise RuntimeFailure(CREATE_SANDBOX_ERROR, f"cgroup of pod {spec.pod_uid}: {error}") from error
            return sandbox

    async def show_image(self, pod_uid: str, image: Image, place: Path) -> None:
        await self._image_volumes.show(pod_uid, image, place)

    async def update(self, pod_uid: str, resources: Resources) -> None:
        await self.change_cgroup(pod_path(self._cgroup_parent, pod_uid), resources, "pod")

    async def change_cgroup(self, path: str, resources: Resources, subject: str, *, swap: bool = False) -> None:
        """Change the limits of a pod's or container's cgroup. `subject` names it in errors."""
        try:  # in a thread, because the write blocks while the kernel reclaims memory
            await asyncio.to_thread(self._cgroups.change, path, resources, swap=swap)
        except OSError as error:
            raise RuntimeFailure(RESIZE_ERROR, f"{subject}: {error.strerror}") from error

    async def remove(self, pod_uid: str) -> None:
        """Remove a sandbox completely. Its containers must already be removed."""
        with explained(CREATE_SANDBOX_ERROR, f"remove sandbox of pod {pod_uid}"):
            await self._image_volumes.forget(pod_uid)
        try:
            await self._remove_cgroup(pod_uid)
            await in_thread(self._namespaces.remove, pod_uid)
        except OSError as error:
            raise RuntimeFailure(CREATE_SANDBOX_ERROR, f"remove sandbox of pod {pod_uid}: {error}") from error

    async def _remove_cgroup(self, pod_uid: str) -> None:
        """Remove the cgroup of a pod without containers, killing any remaining processes. Raises OSError."""
        await self._cgroups.empty(pod_path(self._cgroup_parent, pod_uid), KILL_S, self._clock)

    async def remove_stray_cgroups(self) -> None:
        """Remove the cgroups of pods that have no sandbox. Raises OSError."""
        for pod_uid in set(self._cgroups.pods(self._cgroup_parent)) - set(await self.list()):
            await self._remove_cgroup(pod_uid)
