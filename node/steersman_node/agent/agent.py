"""The agent: one process per node that runs the node's share of the desired state and reports what it observes.

`Agent` drives the parts that `steersman_node.agent.parts` builds: it starts them, and passes the session's messages to
them. The session delivers assignments, `PodWorkers` keeps one worker for each pod, and the `Reporter` sends the outcome
back.

The order of startup matters after a crash:

1. The last state received from the control plane is read from disk, and the network is set up from it.
2. Every recorded pod gets a worker again, which adopts the pod's containers. Neither step needs the control plane, so a
   node that is cut off keeps its containers running and restarts them.
3. Pods that are fenced by the lease are stopped if the lease expired while no agent was running.
4. The session begins. Once its initial state is complete, pods that are no longer assigned are stopped, and anything that
   belongs to no pod is removed.

Each part runs as a separate loop. A loop that fails is restarted, and the others are not affected.

Once the session has begun, nothing on the event loop may touch the disk, because heartbeats, probes and fencing share
the loop. Use `in_thread` or a `BackgroundWriter`.
"""

from __future__ import annotations

import asyncio
import logging
import math
from collections.abc import AsyncIterator, Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial

import grpc.aio
import msgspec

from steersman import _interfaces
from steersman.clock import Clock, Entropy
from steersman.v1 import node_pb2
from steersman.version import VERSION
from steersman_node.agent.parts import Parts
from steersman_node.controlplane.homecluster import HomeCluster
from steersman_node.controlplane.leader import Connect
from steersman_node.controlplane.session import ControlPlane, Lease
from steersman_node.devices import servers as device_servers
from steersman_node.host.isolation import Sleep, keep_running
from steersman_node.metrics import NodeMetrics
from steersman_node.metrics.kubelet import KubeletSeries
from steersman_node.network.networking import MakeNetwork, network_record
from steersman_node.pods.checkpoint import PodRecord
from steersman_node.pods.credentialproviders import CredentialProvider
from steersman_node.runtime.interface import Runtime, RuntimeEvent
from steersman_node.settings.agent import AgentConfig
from steersman_node.state.objectfiles import NETWORK
from steersman_node.status.absence import Absence
from steersman_node.status.nodestatus import NodeStatus

log = logging.getLogger(__name__)

LAST_WRITES_S = 5.0  # how long an exiting agent waits for its disk

Loops = dict[str, Callable[[], Awaitable[None]]]  # by the name under which failures are logged


class Agent:
    """One node's agent, and the `Handler` of its session.

    The container runtime, the pod network, the connection to the control plane and time are passed in, so that tests can
    replace them.
    """

    def __init__(
        self,
        config: AgentConfig,
        runtime: Runtime,
        make_network: MakeNetwork,
        members: list[str],
        connect: Connect,
        clock: Clock,
        entropy: Entropy,
        *,
        save_members: Callable[[Sequence[str]], None],
        credential_providers: tuple[CredentialProvider, ...] = (),
        lock_wait_s: float = 0.0,
        sleep: Sleep = asyncio.sleep,
    ) -> None:
        metrics = NodeMetrics()
        control = ControlPlane(
            members, connect, Lease(0.0, -math.inf), metrics, clock, entropy, sleep, save_members=save_members
        )
        self.parts = Parts(config, runtime, make_network, control, metrics, clock, sleep, credential_providers)
        self._home = HomeCluster(config.data_dir)
        self._absence = Absence(clock, self.parts.stalls, lock_wait_s)
        self._early_exits: AsyncIterator[RuntimeEvent] | None = None

    # --- startup and shutdown ---

    async def run(self) -> None:
        """Run until cancelled. Pods keep running when the agent exits."""
        parts = self.parts
        parts.csi.start()
        records = parts.checkpoint.load()
        parts.fencer.restore_lease()
        await self._restore_assignments(records)
        parts.disk_guard.restore()
        try:
            async with asyncio.TaskGroup() as group:
                self._start_loops(group, self._network_loops())
                early_fencing = group.create_task(parts.fencer.run_without_workers(records, parts.runtime))
                await self._connect_to_runtime()
                early_fencing.cancel()
                self._adopt_pods(records)
                self._register_pod_metrics()
                self._absence.begin_search()
                self._start_loops(group, self._main_loops())
        finally:
            await parts.streams.close()
            await parts.workers.close()
            await parts.device_registry.close()
            await parts.data_plane.network.stop()
            await parts.runtime.close()
            with suppress(TimeoutError):
                async with asyncio.timeout(LAST_WRITES_S):
                    await parts.checkpoint.flush()

    def _start_loops(self, group: asyncio.TaskGroup, loops: Loops) -> None:
        for name, loop in loops.items():
            group.create_task(keep_running(name, loop, self.parts.sleep), name=name)

    def _network_loops(self) -> Loops:
        """The loops that start first, because Services must work even while the container runtime is down."""
        data_plane = self.parts.data_plane
        return {
            "event loop lag": self.parts.stalls.run,
            "network sync": data_plane.run_network,
            "network setup": data_plane.network.retry_setup,
            "load balancer ports": data_plane.balancers.run,
            "proxy health check": data_plane.proxy_health.run,
            "pod traffic encryption": data_plane.network.keep_protected,
            "Envoy manager": data_plane.envoy.run,
            "waiting requests": self.parts.wake_reporter.run,
            "mesh certificates": data_plane.mesh.run,
            "mesh status": data_plane.report_mesh,
        }

    def _main_loops(self) -> Loops:
        """The loops that start once the existing pods are adopted."""
        parts = self.parts
        return {
            "container exits": self._follow_exits,
            "status reports": partial(parts.reporter.run, parts.workers.observe),
            "event reports": parts.reporter.run_events,
            "fencing": parts.fencer.run,
            "disk guard": parts.disk_guard.run,
            "eviction manager": parts.evictions.run,
            **({"shutdown manager": parts.shutdown.run} if parts.shutdown else {}),
            "node status": parts.status.run,
            "disk watch": parts.disk_watch.run,
            "disk floors": parts.status.report_disk_floors,
            "Docker's data": lambda: parts.status.report_docker_data(parts.host_data.summary),
            "runtime outages": parts.status.report_runtime_outages,
            "housekeeping": parts.housekeeping.run,
            "kept logs": parts.kept_logs.run,
            "object cache": parts.object_files.run,
            "local volumes": parts.local_volumes.run,
            "volume health": parts.volume_monitor.run,
            "mount points": parts.record_mount_points,
            "volume snapshots": parts.failover_sender.run,
            "failover copies": parts.failover_receiver.run,
            "volume margins": parts.margins.run,
            "orphan trimming": parts.orphan_trimmer.run,
            "volume trash": parts.trash.run,
            "volume cloning": parts.local_volumes.copy,
            "volume usage": parts.claim_usage.run,
            "plug-in watcher": parts.plugin_watcher.run,
            "device plug-in API": partial(
                device_servers.serve, parts.config.kubelet_root, parts.device_registry, parts.device_allocator
            ),
            "CSI republishing": partial(parts.csi.republish, parts.workers.refresh_volumes),
            "CSI unstaging": parts.csi.unstager.run,
            "CSI attach limits": parts.csi.recount,
            "request counts": parts.request_reporter.run,
            "usage sampling": parts.sampler.run,
            "CPU surges": parts.surge_watch.run,
            "session": partial(parts.control.run, self),
            "network self-test": parts.network_health.run,
        }

    async def _restore_assignments(self, records: Mapping[str, PodRecord]) -> None:
        """Resume from the last state on disk: Services, DNS, and the objects that containers need to restart."""
        parts = self.parts
        try:
            parts.object_files.prepare()
        except OSError as error:
            log.warning("cannot create the on-disk cache of API objects: %s", error)
        knows_cluster = False
        for kind, key, document in parts.object_files.load():
            try:
                parts.assignments.restore(kind, key, document)
                knows_cluster |= kind in NETWORK
            except (msgspec.MsgspecError, ValueError) as error:
                log.warning("ignoring the damaged cached copy of %s %s: %s", kind, key, error)
        # The first rules must protect the running pods, whose workers start only once the container runtime answers.
        for uid, record in records.items():
            if record.local.ip and record.local.netns:
                parts.data_plane.addresses.adopt(uid, record.local.ip, record.local.second_ip)
                parts.data_plane.network.adopted_namespaces[uid] = record.local.netns
                with suppress(msgspec.MsgspecError, ValueError):  # `_adopt_pods` reports it
                    parts.assignments.seed(bytes(record.document))
        await parts.data_plane.restore(knows_cluster=knows_cluster)

    async def _connect_to_runtime(self) -> None:
        """Wait for the container runtime, and subscribe to exits before any pod is adopted, so that none is missed."""
        parts, config = self.parts, self.parts.config
        await parts.runtime.start()
        self._early_exits = await parts.exits.start()
        runtime_version = await parts.runtime.version()
        parts.status.start(
            NodeStatus(
                config.name,
                config.address,
                parts.facts,
                runtime_version,
                config.pressure,
                config.registration,
                kubelet_port=config.kubelet_port,
            )
        )

    async def _follow_exits(self) -> None:
        """Follow the subscription made at startup. After a failure, subscribe again."""
        subscription, self._early_exits = self._early_exits, None
        await self.parts.exits.follow(subscription or await self.parts.exits.start())

    def _adopt_pods(self, records: Mapping[str, PodRecord]) -> None:
        """Take over the pods that the previous agent recorded, and fence those whose lease has expired."""
        parts = self.parts
        for uid, record in records.items():
            if record.local.ip:
                parts.data_plane.addresses.adopt(uid, record.local.ip, record.local.second_ip)
        for uid in parts.volumes.start_pins.pods():  # the previous agent may have exited during a start
            parts.volumes.start_pins.release(uid)
        parts.workers.adopt(records)
        parts.device_allocator.restore()
        parts.fencer.fence_due_pods()
        if records:
            log.info("%d pods adopted", len(records))

    def _register_pod_metrics(self) -> None:
        metrics, workers = self.parts.metrics, self.parts.workers.snapshot
        metrics.pods.labels("running").set_function(lambda: sum(not worker.torn_down for worker in workers()))
        metrics.pods.labels("finished").set_function(lambda: sum(worker.torn_down for worker in workers()))
        kubelet_series = KubeletSeries(
            self.parts.config.name, metrics.phase, lambda: [worker.local.running_and_ended() for worker in workers()]
        )
        metrics.registry.register(kubelet_series)

    # --- messages of the session ---

    def hello(self) -> node_pb2.Hello:
        """The first message of a session, which registers the node."""
        return node_pb2.Hello(
            node_name=self.parts.config.name,
            node_json=msgspec.json.encode(self.parts.status.node_document()),
            agent_version=VERSION,
            cluster_uid=self._home.uid,
            absence=self._absence.report(),
            host_addresses=[own.ip for own in _interfaces.read()],
            ipv6_obstacle=self.parts.data_plane.network.ipv6_obstacle(),
        )

    def check_cluster(self, cluster_uid: str) -> None:
        """Raise ApiError if a Welcome comes from another cluster. Nothing in the Welcome has been used yet."""
        self._home.accept(self.parts.config.name, cluster_uid)
        self.parts.checkpoint.writer.submit(self._home, self._home.save)  # ahead of the records of this cluster's pods

    async def welcomed(self, welcome: node_pb2.Welcome) -> None:
        """The leader accepted the session: apply the network's address ranges, and report everything again."""
        parts = self.parts
        parts.data_plane.cluster.confine_by_default = welcome.confine_by_default
        parts.checkpoint.save_confinement(by_default=welcome.confine_by_default)
        network = parts.data_plane.network
        await network.set_ranges(network_record(welcome, network.facts))
        for worker in parts.workers.values():
            worker.check_address()
        parts.data_plane.set_revoked(revoked=False)
        parts.data_plane.mesh.follow_ca(welcome.ca_pem)
        parts.fencer.save_lease()
        parts.assignments.begin()
        parts.workers.report_all()
        parts.csi.report()
        parts.image_tracker.session_began()

    def changes(self, changes: node_pb2.Changes) -> None:
        """Store changed objects, and wake the parts that they concern. `changes.synced` ends the initial state."""
        parts = self.parts
        difference = parts.assignments.apply(changes)
        parts.data_plane.changed(difference, synced=changes.synced)  # first: a new pod waits for the network's rules
        if difference.pods or changes.synced:
            parts.workers.follow(None if changes.synced else difference.pods)
        parts.workers.surroundings_changed(difference)
        if difference.volumes:
            parts.failover_receiver.wake()
            parts.local_volumes.wake()
        if difference.volumes or difference.pods:
            parts.volume_monitor.wake()
            parts.disk_guard.wake()
        if changes.synced:
            parts.object_files.synced()
            parts.housekeeping.wake()
            parts.sampler.session_began()

    def status_ack(self, ack: node_pb2.StatusAck) -> None:
        """The leader has processed a status report."""
        for error in ack.errors:
            log.debug("the control plane rejected a status: %s", error.message)
        self.parts.reporter.acknowledged(ack)

    def heartbeat_acked(self) -> None:
        self.parts.fencer.lease_renewed()
        self.parts.image_tracker.heartbeat_acked()
        self._absence.heard(self.parts.control.lease.acknowledged)

    def open_stream(self, command: node_pb2.OpenStream, channel: grpc.aio.Channel) -> asyncio.Task[None]:
        """Open a stream for a client that wants logs, exec, attach, port-forward or a kubelet endpoint."""
        return self.parts.streams.open(command, channel)

    def close_stream(self, stream_id: str) -> None:
        self.parts.streams.end(stream_id)

    def image_source(self, source: node_pb2.ImageSource) -> None:
        """The leader has answered an ImageQuery."""
        self.parts.image_tracker.answered(source)

    def cpu_thresholds(self, thresholds: node_pb2.CpuRates) -> None:
        """The leader has answered ResourceSamples."""
        self.parts.surge_watch.follow(thresholds)

    def request_query(self, query: node_pb2.RequestQuery) -> None:
        """The leader asks for the proxy's current requests."""
        self.parts.request_reporter.ask(query.id)

    def revoked(self) -> None:
        """Stop all pods, because the Node was deleted.

        The pods are replaced elsewhere, and no session will tell this agent to stop them.
        """
        log.error("this node was deleted from the cluster, or its certificate was replaced: stopping its pods")
        self.parts.data_plane.set_revoked(revoked=True)
        self.parts.workers.kill_all("the node's certificate was revoked")

    def disconnected(self) -> None:
        log.info("the session ended")
