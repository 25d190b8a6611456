"""Pauses the containers that can write to held volumes (`holds`), by freezing their cgroups.

A pause takes effect at once, whereas a runaway writer would go on for its whole grace period. It also ends no Job, and
runs no command twice. The container's status shows it as waiting, and not ready.

Unlike a backup's pause, this one outlasts the agent, or each restart would let the writers fill the disk. The next agent
reads the holds from a note.

Serves 0.9.0: its agent knows no holds, so a second note lists the paused pods for it to thaw.
"""

from __future__ import annotations

import logging
import os
from collections.abc import Callable, Collection, Mapping
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from steersman_common.kubelet.state import Waiting
from steersman_node.pods import paused
from steersman_node.pods.host import PodHost
from steersman_node.pods.worker import PodWorker
from steersman_node.pressure.holds import Hold
from steersman_node.runtime import interface as rt
from steersman_node.runtime.oci.cgroups import container_path
from steersman_node.volumes.copying import freezer, freezing

log = logging.getLogger(__name__)

HOLDS_NOTE: Final = ".holds"
NOTE_BYTES: Final = 16 << 10  # enough for about a hundred containers


class _Frozen(NamedTuple):
    target: Path
    end_pause: Callable[[], None]


class ContainerPauser:
    """Makes the node's containers follow `host.held_volumes`."""

    def __init__(self, host: PodHost, workers: Mapping[str, PodWorker], cgroup_parent: str) -> None:
        self._host = host
        self._workers = workers
        self._cgroup_parent = cgroup_parent
        self._frozen: dict[str, _Frozen] = {}  # by container ID
        self._is_new = True  # the previous agent may have left any container frozen

    def targets(self) -> list[Path]:
        return sorted(frozen.target for frozen in self._frozen.values())

    def stopping_volumes(self) -> set[str]:
        """Return the held volumes that a stopping pod has."""
        names = set()
        for worker in self._workers.values():
            if worker.stopping and not worker.torn_down:
                for container in worker.local.every():
                    names.update(paused.held_volumes_of(self._host, worker.pod, container.name))
        return names

    async def apply(self, may_stop: Collection[str]) -> None:
        """Pause and resume containers. Those of stopping pods run if all their held volumes are in `may_stop`."""
        host = self._host
        if not (host.held_volumes or self._frozen or self._is_new):
            return
        reasons: dict[tuple[str, str], Waiting] = {}  # by the pod's uid and the container's name
        wanted = set()
        for container in await host.runtime.containers():
            key = container.key
            if (reason := self._reason_to_pause(container, may_stop)) is not None:
                if await self._freeze(container):
                    wanted.add(container.id)
                    reasons[key.pod_uid, key.container] = reason
            elif self._is_new and container.id not in self._frozen:
                await host.in_thread(self._thaw_leftover, container)
        for container_id in self._frozen.keys() - wanted:
            await host.in_thread(freezer.thaw, self._frozen[container_id].target)
            self._frozen.pop(container_id).end_pause()
        self._is_new = False
        self._show(reasons)

    def _reason_to_pause(self, container: rt.Container, may_stop: Collection[str]) -> Waiting | None:
        worker = self._workers.get(container.key.pod_uid)
        if worker is None or not container.running:
            return None
        held = paused.held_volumes_of(self._host, worker.pod, container.key.container)
        if not held or (worker.stopping and all(name in may_stop for name in held)):
            return None
        return self._host.held_volumes[held[0]]

    def _target_of(self, container: rt.Container) -> Path | None:
        return freezing.cgroup_target(container_path(self._cgroup_parent, container.key.pod_uid, container.id))

    def _thaw_leftover(self, container: rt.Container) -> None:
        if target := self._target_of(container):
            freezer.thaw(target)

    async def _freeze(self, container: rt.Container) -> bool:
        """Return False if the container has just exited."""
        if container.id in self._frozen:
            return True
        if (target := self._target_of(container)) is None:
            return False
        end_pause = self._host.pauses.hold(container.key.pod_uid, target)
        self._frozen[container.id] = _Frozen(target, end_pause)
        try:
            await self._host.in_thread(target.write_text, "FROZEN" if target.name == freezer.CGROUP_V1 else "1")
        except OSError as error:
            log.warning("cannot pause container %s: %s", container.id, error)
            self._frozen.pop(container.id).end_pause()
            return False
        return True

    def _show(self, reasons: Mapping[tuple[str, str], Waiting]) -> None:
        events = self._host.events
        for uid, worker in self._workers.items():
            for container in worker.local.every():
                name = container.name
                reason = reasons.get((uid, name))
                if reason == container.paused:
                    continue
                is_init = name in worker.local.init
                if reason is not None and container.paused is None:
                    events.pod(worker.pod, "Paused", reason.message, warning=True, container=name, init=is_init)
                elif reason is None and not worker.stopping:
                    events.pod(worker.pod, "Resumed", f"Resumed container {name}", container=name, init=is_init)
                container.paused = reason
                worker.changed(urgent=True)


def load_holds(notes: Path) -> dict[str, Hold]:
    """Return the previous agent's holds, by volume. Without them, a volume is held again when it next grows."""
    try:
        return msgspec.json.decode((notes / HOLDS_NOTE).read_bytes().rstrip(b"\0"), type=dict[str, Hold])
    except (OSError, msgspec.DecodeError):
        return {}


def save(notes: Path, holds: Mapping[str, Hold], targets: Collection[Path]) -> None:
    """Write both notes. Raises OSError."""
    notes.mkdir(parents=True, exist_ok=True)
    _overwrite(notes / freezing.HELD_NOTE, b"".join(bytes(target) + b"\n" for target in targets))
    _overwrite(notes / HOLDS_NOTE, msgspec.json.encode(holds))


def _overwrite(note: Path, content: bytes) -> None:
    """Write in place, padded with zeros, because a new file would need space on a disk that may be full by now."""
    handle = os.open(note, os.O_WRONLY | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        os.pwrite(handle, content.ljust(max(NOTE_BYTES, os.fstat(handle).st_size), b"\0"), 0)
    finally:
        os.close(handle)
