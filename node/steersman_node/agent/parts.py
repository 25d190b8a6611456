"""Builds the agent's parts, each one after the parts that it uses. Nothing here starts anything: `agent.py` does.

Every part gets its collaborators in its constructor. Where an earlier part must call a later one, either the earlier
part's loop takes the later part as an argument, or it gets a method of `Parts`, which finds the later part when called.
"""

from __future__ import annotations

import shutil
from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from pathlib import Path

import msgspec

from steersman.clock import Clock
from steersman_common.kubelet.events import EventRecorder
from steersman_common.volumes.local import node_of
from steersman_net.dns.resolvconf import ResolvConf
from steersman_node.agent.configz import kubelet_configuration
from steersman_node.agent.streams import StreamServer
from steersman_node.checks.readiness import Readiness
from steersman_node.cleanup.housekeeping import Housekeeping
from steersman_node.cleanup.image_gc import ImageCollector
from steersman_node.cleanup.imageroom import ImageRoom
from steersman_node.controlplane.imagetracker import TrackerClient
from steersman_node.controlplane.leadercalls import LeaderCalls
from steersman_node.controlplane.reporter import Reporter
from steersman_node.controlplane.session import ControlPlane
from steersman_node.controlplane.waking import WakeReporter
from steersman_node.devices.allocator import DeviceAllocator, WaitingUser
from steersman_node.devices.registry import DeviceRegistry
from steersman_node.host.diskwatch import DiskWatch
from steersman_node.host.isolation import Sleep, Slots, in_thread
from steersman_node.host.notifier import Notifier
from steersman_node.host.stalls import Stalls
from steersman_node.inspection.measurements import Meter
from steersman_node.inspection.server import InspectionServer
from steersman_node.keptlogs.store import KeptLogs
from steersman_node.metrics import NodeMetrics
from steersman_node.metrics.claims import ClaimUsage
from steersman_node.metrics.host import Host
from steersman_node.metrics.pages import Pages, PageSources
from steersman_node.metrics.requests import RequestReporter
from steersman_node.metrics.sampler import Sampler
from steersman_node.metrics.storage import StorageUsage
from steersman_node.metrics.surges import SurgeWatch
from steersman_node.metrics.usage import Reader, Size
from steersman_node.network.dataplane import DataPlane
from steersman_node.network.networkhealth import NetworkHealth
from steersman_node.network.networking import MakeNetwork
from steersman_node.plugins.watcher import PluginWatcher
from steersman_node.pods import misplaced
from steersman_node.pods.checkpoint import Checkpoint
from steersman_node.pods.credentialproviders import CredentialProvider
from steersman_node.pods.credentials import docker_configs
from steersman_node.pods.exits import ExitWatch
from steersman_node.pods.fencer import Fencer
from steersman_node.pods.host import NodeFacts, PodHost
from steersman_node.pods.podworkers import PodWorkers
from steersman_node.pressure.diskguard import DiskGuard
from steersman_node.pressure.eviction import EvictionManager
from steersman_node.pressure.pausing import ContainerPauser
from steersman_node.pressure.shutdown import ShutdownManager
from steersman_node.pressure.signals import Signals, device_of
from steersman_node.pressure.usage import PodUsage
from steersman_node.runtime.interface import Runtime
from steersman_node.runtime.oci.cgroups import pod_path
from steersman_node.settings.agent import AgentConfig
from steersman_node.state.assignments import Assignments, Difference
from steersman_node.state.objectfiles import ObjectFiles
from steersman_node.state.persistentvolumes import PersistentVolume
from steersman_node.state.tokens import ServiceAccountTokens
from steersman_node.status.nodestatus import Observer, allocatable
from steersman_node.status.updater import StatusUpdater
from steersman_node.volumes import layouts
from steersman_node.volumes.csi.manager import CSIManager
from steersman_node.volumes.docker.survey import HostData
from steersman_node.volumes.failover.receiver import Receiver
from steersman_node.volumes.failover.sender import Sender
from steersman_node.volumes.files import seenmounts
from steersman_node.volumes.labpaths.labdisk import LabDisk
from steersman_node.volumes.pods.volumes import PROVISIONED_RECORDS, Volumes
from steersman_node.volumes.records import pathusers, userdirectories
from steersman_node.volumes.records.inventory import unreadable_directories, volumes_on_disk
from steersman_node.volumes.records.lineage import Stage
from steersman_node.volumes.records.provisioned import path_of
from steersman_node.volumes.sources import handmade
from steersman_node.volumes.space.reservations import Reservations
from steersman_node.volumes.space.room import Room
from steersman_node.volumes.transfer.streams import VolumeStreams
from steersman_node.volumes.trash.trash import Trash
from steersman_node.volumes.upkeep.health import VolumeMonitor
from steersman_node.volumes.upkeep.marginkeeper import MarginKeeper
from steersman_node.volumes.upkeep.provisioner import ProvisionedVolumes
from steersman_node.volumes.upkeep.trimming import OrphanTrimmer

SPARE_STARTS = 2  # concurrent pod starts beyond one per core, to use the CPU while other starts wait
CONCURRENT_PULLS = 32  # most pulls only wait for a registry and must not block the others; the runtime limits downloads


class Parts:
    """All parts of one agent, connected but not running."""

    def __init__(
        self,
        config: AgentConfig,
        runtime: Runtime,
        make_network: MakeNetwork,
        control: ControlPlane,
        metrics: NodeMetrics,
        clock: Clock,
        sleep: Sleep,
        credential_providers: tuple[CredentialProvider, ...],
    ) -> None:
        self.config = config
        self._credential_providers = credential_providers
        self.runtime = runtime
        self.control = control
        self.metrics = metrics
        self.clock = clock
        self.sleep = sleep
        self.status_changed = Notifier()  # any part calls this when the Node's status may have changed
        self.stalls = Stalls(clock, metrics.loop_lag.observe, sleep)
        metrics.disk_wait.set_function(self.stalls.disk_wait_s)
        self._build_state()
        self._build_reporting()
        self._build_network(make_network)
        self._build_volumes()
        self._build_devices()
        self._build_pods()
        self._build_reclaiming()
        self._build_shutdown()
        self._build_status()
        self._build_endpoints()

    def _build_state(self) -> None:
        """The host's properties, the desired state, and the files from which the next agent resumes."""
        config = self.config
        self.facts = replace(Observer(config.data_dir).facts(), max_pods=config.max_pods)
        self.host_stats = Host(config.node_cgroup, data_dir=config.data_dir)
        self.checkpoint = Checkpoint(config.data_dir, self.stalls.on_disk)
        self.disk_watch = DiskWatch(config.data_dir, self.stalls, self.status_changed, self.clock, self.sleep)
        self.object_files = ObjectFiles(config.data_dir, self.sleep)
        self.assignments = Assignments(keep=self.object_files.changed)

    def _build_reporting(self) -> None:
        """Everything that sends to the control plane: statuses, events, and requests for tokens."""
        self.reporter = Reporter(
            self.control.send, self.metrics, self.sleep, on_node_acknowledged=self._node_status_stored
        )
        self.events = EventRecorder(self.config.name, self.clock, self.reporter.event)
        self.leader = LeaderCalls(self.control)
        self.image_tracker = TrackerClient(self.control.send, self.clock)
        self.tokens = ServiceAccountTokens(self.leader.account_token, self.config.pods_dir, self.control.cluster_clock)

    def _build_network(self, make_network: MakeNetwork) -> None:
        """The pod network, Envoy and the mesh."""
        self.data_plane = DataPlane(
            self.config,
            make_network,
            self.assignments,
            self.checkpoint,
            self.leader,
            self.events,
            self.status_changed,
            self.control.cluster_clock,
            self.sleep,
        )
        self.wake_reporter = WakeReporter(self.data_plane.envoy.awaited_services, self.control.send, self.sleep)
        self.data_plane.envoy.wake = self.wake_reporter.request_waits
        self.network_health = NetworkHealth(
            self.config.name,
            self.data_plane.network.self_test,
            lambda: self.control.lease.lease_s if self.control.connected else None,
            self.status_changed,
            self.sleep,
        )

    def _build_volumes(self) -> None:
        """CSI drivers, the pods' volumes, local PersistentVolumes and their usage."""
        config, assignments = self.config, self.assignments

        def copy_failed(volume: PersistentVolume, message: str) -> None:
            self.events.about(volume.spec["claimRef"], "CopyFailed", message, warning=True)

        self.csi = CSIManager(
            config.name,
            config.kubelet_root,
            config.data_dir,
            self.facts.boot_id,
            self.reporter,
            self.events,
            assignments.objects["CSIDriver"],
            self.tokens,
            self.status_changed,
            in_thread,
            self.sleep,
            on_drivers_changed=self._csi_drivers_changed,
        )
        self.signals = Signals(config.pressure, self.host_stats, config.cgroup_parent, config.data_dir)
        notes = config.pods_dir.parent / PROVISIONED_RECORDS
        self.room = Room(self.signals.disk_thresholds, assignments.objects["TrashedVolume"], self.clock)
        self.reservations = Reservations(self.room)
        self.volumes = Volumes(
            config.pods_dir,
            [self.csi.plugin],
            config.kubelet_dir,
            self.room.keep_free,
            self.reservations.obstacle,
            LabDisk(config.data_dir, config.lab_shared_paths) if config.lab_shared_paths else None,
        )
        self.local_volumes = ProvisionedVolumes(
            assignments.volumes,
            assignments.pods,
            notes,
            self.status_changed,
            in_thread,
            self.sleep,
            copy_failed,
            self.room,
            config.cgroup_parent,
        )
        self.failover_sender = Sender(
            config.name,
            assignments.volumes,
            notes,
            self._transfer_stage,
            self.metrics.failover_copy_ages,
            self.clock,
            self.sleep,
        )
        self.failover_receiver = Receiver(
            config.name,
            assignments.objects["FailoverSource"],
            notes,
            self.room,
            self._has_volume_at,
            lambda: assignments.synced,
            self.status_changed,
            self.clock,
            self.sleep,
            self.control.send,
        )
        self.margins = MarginKeeper(config.name, assignments.volumes, self.room, self.clock, self.sleep)
        self.orphan_trimmer = OrphanTrimmer(notes, self._is_orphan, self.sleep)
        self.claim_usage = ClaimUsage(assignments, self.volumes, self.events, in_thread, self.clock, self.sleep)

    def _build_devices(self) -> None:
        """Device plug-ins, and the watcher that finds the sockets of both device plug-ins and CSI drivers."""
        self.device_registry = DeviceRegistry(
            self.config.data_dir / "device-resources.json", self.clock, self._devices_changed
        )
        self.device_allocator = DeviceAllocator(
            self.device_registry, self.events, self.facts.boot_id, self._unfinished_pods
        )
        self.plugin_watcher = PluginWatcher(
            self.config.kubelet_root / "plugins_registry",
            {"CSIPlugin": self.csi.registration, "DevicePlugin": self.device_registry},
            self.csi.registration.mark_complete,
            in_thread,
            self.sleep,
        )

    def _build_pods(self) -> None:
        """The pod workers, and the parts that stop or restart pods through them."""
        config, facts = self.config, self.facts
        self.exits = ExitWatch(self.runtime, self._runtime_connection_changed)
        self.pod_host = PodHost(
            node=NodeFacts(
                config.name,
                config.address,
                facts.memory,
                allocatable(facts, config.pressure),
                config.logs_dir,
                ResolvConf(config.resolv_conf),
                docker_configs=docker_configs(config.kubelet_root),
                credential_providers=self._credential_providers,
                allowed_unsafe_sysctls=config.allowed_unsafe_sysctls,
            ),
            cluster=self.data_plane.cluster,
            runtime=self.runtime,
            network=self.data_plane.network,
            addresses=self.data_plane.addresses,
            volumes=self.volumes,
            checkpoint=self.checkpoint,
            assignments=self.assignments,
            exits=self.exits,
            events=self.events,
            metrics=self.metrics,
            clock=self.clock,
            stalls=self.stalls,
            wait_for_disk=self.disk_watch.wait_for_disk,
            report=self.reporter.changed,
            starts=Slots(facts.cpus + SPARE_STARTS),
            set_ups=Slots(facts.cpus + SPARE_STARTS),
            pulls=Slots(CONCURRENT_PULLS),
            sleep=self.sleep,
            tokens=self.tokens,
            devices=self.device_allocator,
        )
        self.kept_logs = KeptLogs(
            config.kept_logs_dir,
            config.kept_logs_bytes,
            self.assignments,
            lambda: self.room.spare(config.data_dir).size,
            self.events,
            self.control.cluster_clock,
            in_thread,
            self.sleep,
        )
        self.workers = workers = PodWorkers(self.pod_host, self.reporter, self.kept_logs)
        self.fencer = Fencer(self.control.lease, workers, self.checkpoint, facts.boot_id, self.clock, self.sleep)
        pauser = ContainerPauser(self.pod_host, workers, config.cgroup_parent)
        self.disk_guard = DiskGuard(self.pod_host, pauser, self.room, self.volumes.notes, self._hold_changed)
        self.volume_monitor = VolumeMonitor(
            self.config.name,
            self.assignments.volumes,
            self.volumes.notes,
            self.control.send,
            workers.restart_users,
            in_thread,
            self.sleep,
            self.room.keep_free,
            self.room.is_low,
            self.reservations.obstacle,
            self.failover_sender.problem,
            self.disk_guard.report_of,
        )

    def _build_reclaiming(self) -> None:
        """The parts that free resources: cleanup of leftovers, image garbage collection, the trash and eviction."""
        config, signals = self.config, self.signals
        self.housekeeping = Housekeeping(self.pod_host, self.workers, self.data_plane.network)
        self.images = ImageCollector(
            self.runtime,
            self.assignments,
            free=lambda: shutil.disk_usage(signals.image_dir).free,
            disk=shutil.disk_usage(signals.image_dir).total,
            events=self.events,
            clock=self.clock,
            erase_logs=partial(self.kept_logs.give_way, device_of(signals.image_dir)),
        )
        self.image_room = ImageRoom(
            self.room, signals.image_dir, self.images.remove_unused, in_thread, self.kept_logs.give_way
        )
        self.trash = Trash(
            self.assignments.objects["TrashedVolume"],
            self.assignments.volumes,
            self.assignments.pods,
            self.assignments.objects["Namespace"],
            self.volumes.notes,
            self.room,
            self.control.send,
            self.events,
            in_thread,
            self.clock,
            self.sleep,
            self.image_room.remove_unused,
            self.disk_guard.measure_afresh,
            self.disk_guard.needed_by_images,
        )
        self.storage_usage = StorageUsage(
            signals.directories, self.assignments.objects["TrashedVolume"], in_thread, self.clock, self.trash.disk_usage
        )
        self.evictions = EvictionManager(
            config.pressure,
            self.pod_host,
            self.workers,
            signals,
            PodUsage(self.pod_host, self.host_stats, signals),
            self.kept_logs.give_way,
            self.images.remove_unused,
            self.status_changed,
            self.trash.freeable,
            self.disk_guard.measure_afresh,
        )

    def _build_shutdown(self) -> None:
        """Graceful node shutdown, if it is enabled."""
        self.shutdown: ShutdownManager | None = None
        periods = self.config.pressure.shutdown
        if periods.total_s:
            from steersman_node.pressure.logind import Logind  # noqa: PLC0415 - other agents need no D-Bus library in memory

            self.shutdown = ShutdownManager(
                periods, self.pod_host, self.workers, Logind.connect, self.status_changed, self.reporter.is_idle
            )

    def _build_status(self) -> None:
        """The reports about the node itself: its status and its resource usage."""

        def volumes_in_use() -> list[str]:
            return [*self.local_volumes.names(), *self.failover_receiver.names(), *self.csi.in_use()]

        self.status = StatusUpdater(
            self.pod_host,
            self.data_plane,
            self.images,
            volumes_in_use,
            self.device_registry.counts,
            self.reporter,
            partial(self.room.floors, self.signals.directories),
            disk_problem=lambda: self.disk_watch.problem,
            network_problem=lambda: self.network_health.problem,
        )
        self.status_changed.subscribe(self.status.update)
        self.request_reporter = RequestReporter(
            self.data_plane.envoy, self.assignments, self.clock, self.control.send, self.config.metrics_interval_s
        )
        self.sampler = Sampler(
            self.runtime,
            self.host_stats,
            self.config.cgroup_parent,
            self.clock,
            self.control.send,
            self.config.metrics_interval_s,
            self.sleep,
            self.claim_usage.samples,
            self.workers.record_oom_kill,
            self.request_reporter.sample,
        )
        self.surge_watch = SurgeWatch(self.sampler, self.host_stats, self.clock, self.control.send, self.sleep)

    def _build_endpoints(self) -> None:
        """The kubelet's endpoints (metrics, stats, configz), and the streams for logs, exec and port-forward."""
        config, facts, data_plane = self.config, self.facts, self.data_plane
        size = Size(facts.cpus, facts.memory)
        reader = Reader(
            self.runtime, self.host_stats, config.cgroup_parent, config.logs_dir, config.pods_dir, size, self.clock
        )
        sources = PageSources(
            node=config.name,
            problem=self.status.problem,
            readiness=self._readiness,
            pods=self._pod_documents,
            configuration=lambda: kubelet_configuration(config, data_plane.cluster, data_plane.network.facts),
            identity={
                "boot_id": facts.boot_id,
                "machine_id": facts.machine_id,
                "system_uuid": facts.system_uuid,
                "kernel": facts.kernel,
                "os": facts.os_image,
            },
            claims=self.claim_usage.render,
            volumes=self.claim_usage.of_pod,
            storage=self.storage_usage.render,
            proxy=data_plane.envoy.metrics,
            room=self.room.of_disk,
            spare=self.room.for_restore,
            stored=lambda parents: volumes_on_disk(self.volumes.notes, parents, self.trash.paths()),
            failover_copies=self.failover_receiver.on_disk,
            btrfs_obstacle=layouts.BtrfsImage.unsupported_reason,
            margins=self.margins.report,
            hand_made=lambda: handmade.with_data(list(self.assignments.volumes.values()), self.volumes.lab.find),
            in_place=lambda: userdirectories.presence(
                list(self.assignments.volumes.values()), self.volumes.notes, self.volumes.lab.find
            ),
            unreadable=partial(unreadable_directories, self.volumes.notes),
        )
        self.pages = Pages(self.metrics, reader, sources)
        self.host_data = host_data = HostData(
            pod_path(config.cgroup_parent, ""), is_lab=config.lab_shared_paths is not None
        )
        self.volume_streams = VolumeStreams(
            self.assignments,
            self.volumes.notes,
            config.cgroup_parent,
            self.trash,
            self.room,
            host_data.volume_directory,
            self.volumes.lab.find,
        )
        inspections = InspectionServer(
            self.workers.find,
            self.pod_host.checkpoint.directory,
            data_plane.cluster,
            self.assignments,
            data_plane.envoy,
            Meter(self.host_stats, self.sampler, config.cgroup_parent, self.clock),
            partial(misplaced.find, self.pod_host),
            self.kept_logs,
            data_plane.network.test_large_packets,
            host_data,
        )
        self.streams = StreamServer(
            self.runtime,
            self.workers.find,
            config.logs_dir,
            self.clock,
            self.pages,
            self.volume_streams,
            inspections,
            self.pod_host.arrivals,
        )

    async def record_mount_points(self) -> None:
        """Record the host's mount points until cancelled, except those that the agent and its plug-ins create."""
        config = self.config
        own = (config.pods_dir, config.kubelet_root, config.data_dir / "runtime")
        await seenmounts.keep_recording(self.volumes.notes, own, in_thread, self.sleep)

    # --- calls from earlier parts to later ones ---

    def _node_status_stored(self, status: bytes) -> None:
        self.csi.status_stored(status)

    def _hold_changed(self, volume: PersistentVolume) -> None:
        self.volume_monitor.check_again(volume)

    def _transfer_stage(self, path: Path) -> Stage:
        return self.volume_streams.stage_of(path)

    def _has_volume_at(self, path: Path) -> bool:
        own = [volume for volume in list(self.assignments.volumes.values()) if node_of(volume) == self.config.name]
        return path in map(path_of, own) or str(path) in self.trash.paths()

    def _is_orphan(self, path: Path) -> bool:
        if not self.assignments.synced or self._has_volume_at(path):
            return False
        users = pathusers.of_users(list(self.assignments.volumes.values()), list(self.assignments.pods.values()))
        return not any(Path(user.path).is_relative_to(path) for user in users)

    def _csi_drivers_changed(self) -> None:
        self.workers.surroundings_changed(Difference(volumes=True))

    def _devices_changed(self, resource: str) -> None:
        self.device_allocator.devices_changed(resource)
        self.status_changed()

    def _unfinished_pods(self) -> Iterable[WaitingUser]:
        return self.workers.unfinished()

    def _runtime_connection_changed(self, connected: bool) -> None:
        self.status.runtime_connection_changed(connected)

    def _readiness(self) -> Readiness:
        control, network = self.control, self.network_health.problem
        return Readiness(
            self.config.name,
            problem=self.status.problem(),
            connected=control.connected,
            lease_expired=self.clock.monotonic() > control.lease.acknowledged + control.lease.lease_s,
            session_problem=control.problem,
            network=network.fields if network and network.is_own else None,
        )

    def _pod_documents(self) -> list[bytes]:
        """The assigned pods with their current status. The leader does not send back what the agent has reported."""
        documents = []
        for document in self.assignments.documents.values():
            pod = msgspec.json.decode(document)
            if observation := self.workers.observe(pod["metadata"]["uid"]):
                pod["status"] = msgspec.Raw(observation.status)
            documents.append(msgspec.json.encode(pod))
        return documents
