"""The controller manager: runs all controllers and the scheduler in the leader, with one shared cache for each kind.

    manager = ControllerManager(client, clock, entropy, options=[nodelifecycle.Options(heartbeats)])
    await manager.run()        # until cancelled, when leadership ends

Followers run no controllers and keep none of these caches. The caches are synced before the first decision. If any
task fails, all tasks stop and `run` raises the error, because restarting is safer than running only some controllers.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pkgutil import resolve_name
from typing import Any, Final

from steersman import AsyncClient, Cache
from steersman._reconciliation.events import EventRecorder
from steersman.clock import Clock, Entropy
from steersman.types import Namespace, Node
from steersman.types.policy import PodDisruptionBudget
from steersman.types.storage import (
    CSIDriver,
    CSINode,
    CSIStorageCapacity,
    PersistentVolume,
    PersistentVolumeClaim,
    StorageClass,
    VolumeAttachment,
)
from steersman_control.controllers.framework.controller import Controller, ControllerContext
from steersman_control.controllers.framework.informers import Informers
from steersman_control.controllers.framework.runtime import ControllerRuntime
from steersman_control.controllers.requests import counted
from steersman_control.scheduler import siblings
from steersman_control.scheduler.extender import Extender
from steersman_control.scheduler.service import COMPONENT, Scheduler, VolumeCaches
from steersman_control.views.kinds import Pod

log = logging.getLogger(__name__)

SCHEDULER: Final = "scheduler"
# Every controller: its module in this package, and its class. Controllers are described in `framework/controller.py`.
CONTROLLERS: Final = (
    "network.addondetection:AddOnDetector",
    "network.announcer:Announcer",
    "storage.attachdetach:AttachDetachController",
    "auth.certificates:CertificateController",
    "auth.clusterroleaggregation:ClusterRoleAggregationController",
    "workloads.cronjob:CronJobController",
    "workloads.daemonset:DaemonSetController",
    "workloads.deployment:DeploymentController",
    "workloads.disruption:DisruptionController",
    "network.endpoints:EndpointsController",
    "network.endpointslice:EndpointSliceController",
    "network.endpointslicemirroring:EndpointSliceMirroringController",
    "storage.ephemeralvolumes:EphemeralVolumeController",
    "cleanup.eventexpiry:EventExpiryController",
    "workloads.exitedpods:ExitedPodController",
    "storage.failovercopies:FailoverCopyController",
    "cleanup.garbagecollector:GarbageCollector",
    "workloads.job:JobController",
    "network.loadbalancer:LoadBalancerController",
    "cleanup.namespace:NamespaceController",
    "network.nodebalancer:NodeBalancerController",
    "nodes.nodelease:NodeLeaseController",
    "nodes.nodelifecycle:NodeLifecycle",
    "storage.persistentvolumes:PersistentVolumeController",
    "workloads.podautoscaler:HorizontalPodAutoscalerController",
    "network.publishednodes:PublishedNodesController",
    "workloads.replicaset:ReplicaSetController",
    "workloads.replicaset:ReplicationControllerController",
    "workloads.resourcequota:ResourceQuotaController",
    "auth.serviceaccounts:ServiceAccountController",
    "auth.serviceaccounttokens:ServiceAccountTokenController",
    "workloads.statefulset:StatefulSetController",
    "storage.trash:TrashController",
    "cleanup.deletedpods:DeletedPodController",
    "cleanup.ttlafterfinished:TTLAfterFinishedController",
    "storage.volumeattributesclasses:VolumeAttributesClassController",
    "workloads.wake:WakeController",
)


def load() -> None:
    """Import every controller at startup, because an upgrade may replace the files before this member leads."""
    controller_classes()


def controller_classes() -> list[Any]:
    return [resolve_name(f"{__package__}.{reference}") for reference in CONTROLLERS]


class ControllerManager:
    """The controllers and the scheduler of a leading member.

    Create a new manager for each leadership term, because the nodes' heartbeat timeouts count from its creation.

    Args:
        client: calls the member's own handlers, or uses any other transport.
        options: an instance of each controller's `options` class. A controller whose options are missing is disabled.
        kinds_changed: returns an event that is set when the served kinds next change. None if they never change.
        without: the names of controllers to disable. `SCHEDULER` disables the scheduler.
        extender: external scheduling rules.
    """

    def __init__(
        self,
        client: AsyncClient,
        clock: Clock,
        entropy: Entropy,
        options: Iterable[object] = (),
        *,
        kinds_changed: Callable[[], asyncio.Event] | None = None,
        without: Collection[str] = (),
        extender: Extender | None = None,
        is_simulation: bool = False,
    ) -> None:
        self._client = counted(client, "controllers", clock)
        self._scheduler_client = counted(client, "scheduler", clock)
        self._clock = clock
        self._options: Mapping[type, object] = {type(settings): settings for settings in options}
        self._kinds_changed = kinds_changed
        self._without = without
        self._extender = extender
        self._is_simulation = is_simulation
        self.informers = Informers(self._client, entropy)
        self.recorders: list[EventRecorder] = []
        self.runtimes: list[ControllerRuntime[Any, Any]] = []
        self.scheduler: Scheduler | None = None

    @property
    def caches(self) -> dict[str, Cache[Any]]:
        """The shared caches, by kind."""
        return self.informers.caches

    async def run(self) -> None:
        """Start everything and keep it running until cancelled."""
        async with asyncio.TaskGroup() as group:
            await self.prepare(group)
            assert self.scheduler is not None
            for runtime in self.runtimes:
                group.create_task(runtime.run(), name=runtime.name)
            if SCHEDULER not in self._without:
                group.create_task(self.scheduler.run(), name=SCHEDULER)
            for recorder in self.recorders:
                group.create_task(recorder.run(), name=f"{recorder.component} events")
            if self._kinds_changed is not None:
                group.create_task(self.informers.follow(group, self._kinds_changed), name="custom kinds")
            log.info("started the controllers and the scheduler")

    async def prepare(self, group: asyncio.TaskGroup) -> None:
        """Create the controllers and the scheduler, and sync the caches. The simulator calls this instead of `run`."""
        await self.informers.discover()
        context = ControllerContext(self._client, self._clock, self.informers, self._is_simulation)
        controllers = list(self._controllers(context))
        self.scheduler = Scheduler(
            self._scheduler_client,
            context.cache(Pod),
            context.cache(Node),
            context.cache(Namespace),
            context.cache(PodDisruptionBudget),
            VolumeCaches(
                context.cache(PersistentVolumeClaim),
                context.cache(PersistentVolume),
                context.cache(StorageClass),
                context.cache(CSIDriver),
                context.cache(CSINode),
                context.cache(CSIStorageCapacity),
                context.cache(VolumeAttachment),
            ),
            siblings.cached_lookup(context.cache),
            self._recorder(COMPONENT),
            self._clock,
            self._extender,
        )
        self.informers.add_others()
        caches = self.caches
        for controller in controllers:
            recorder = self._recorder(controller.name)
            runtime = ControllerRuntime(controller, self._client, caches, recorder, self._clock)
            self.runtimes.append(runtime)
            runtime.start()
        self.scheduler.start()
        await self.informers.start(group)  # last: subscribers get the existing objects page by page, not all at once

    def _controllers(self, context: ControllerContext) -> Iterator[Controller[Any, Any]]:
        for controller in controller_classes():
            if controller.name in self._without:
                continue
            if controller.options is None:
                yield controller(context)
            elif controller.options in self._options:
                yield controller(context, self._options[controller.options])
            else:
                log.info("%s is disabled: it is not configured", controller.name)

    def _recorder(self, component: str) -> EventRecorder:
        recorder = EventRecorder(self._client, component, self._clock)
        self.recorders.append(recorder)
        return recorder
