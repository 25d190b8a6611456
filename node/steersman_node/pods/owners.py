"""The pods of this node that let other pods join their namespaces. `sharing` has the rules."""

from __future__ import annotations

import asyncio
from collections.abc import Collection
from pathlib import Path
from typing import Protocol

from steersman.types.core import Pod
from steersman_common.kubelet.state import ContainerLocal, PodLocal
from steersman_common.pods.containeroptions import Join, NamespaceKind, valid_options_of
from steersman_node.runtime.interface import Sandbox


class Owner(Protocol):
    """The worker of a pod whose namespaces others may join."""

    pod: Pod
    local: PodLocal
    sandbox: Sandbox | None

    @property
    def stopping(self) -> bool: ...

    def directory(self) -> Path: ...


def shared_kinds(pod: Pod) -> set[NamespaceKind]:
    """The namespaces that a pod shares. It must have a single container, and never shares the host's namespaces."""
    spec = pod.spec
    if len(spec.containers) != 1 or spec.init_containers:
        return set()
    of_host = {"network": spec.host_network, "ipc": spec.host_ipc, "pid": spec.host_pid}
    return {kind for kind in valid_options_of(pod).shares if not of_host[kind]}


def container_of(owner: Owner) -> ContainerLocal:
    name = owner.pod.spec.containers[0].name
    return owner.local.containers.get(name) or ContainerLocal(name)


def is_available(owner: Owner, join: Join, running: Collection[str]) -> bool:
    """Whether an owner's container can be joined. `running` has the runtime's IDs: a checkpoint may be outdated."""
    container = container_of(owner)
    is_up = owner.sandbox is not None and container.container_id in running and container.started
    return bool(is_up and (container.ready or not join.healthy))


class Owners:
    """The owners on this node, from their admission until they begin to stop."""

    def __init__(self) -> None:
        self._by_uid: dict[str, Owner] = {}
        self.changed = asyncio.Event()  # set and replaced at each change of an owner

    def update(self, worker: Owner) -> None:
        """Take note of a change in any pod."""
        if shared_kinds(worker.pod) and not worker.stopping:
            self._by_uid[worker.pod.uid] = worker
        elif self._by_uid.pop(worker.pod.uid, None) is None:
            return
        self.changed.set()
        self.changed = asyncio.Event()

    def matching(self, namespace: str, kind: NamespaceKind, join: Join) -> list[Owner]:
        """The owners that a pod of this namespace asks for."""
        return [
            owner
            for owner in self._by_uid.values()
            if owner.pod.namespace == namespace
            and kind in shared_kinds(owner.pod)
            and join.labels.items() <= owner.pod.metadata.labels.items()
        ]
