"""The agent: one process per node that runs its share of the cluster's desired state and reports what it observes.

`Agent` joins the parts: the session brings assignments, `podworkers` keeps one worker for each pod, the reporter sends the
outcome, `networking` follows Services and nodes. The order of a start matters for what a crash left behind:

1. what the control plane said last is read, and the network set up by it; then the runtime is asked what runs, and the
   records are read: every recorded pod gets its worker back, which adopts its containers. This needs no control plane,
   so a node that is cut off keeps its pods' containers running and restarts them.
2. the previous lease is checked: pods that ask to be fenced by it, and whose time was up while the agent
   was away, are stopped first.
3. the session begins. When its first state is complete, pods that are no longer assigned are ended and whatever
   belongs to no record is cleaned up (`housekeeping`).

Each part is a loop of its own: one that fails is started again, and the others do not notice.
"""

from __future__ import annotations

import asyncio
import logging
import math
import shutil
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import grpc.aio
import msgspec

from net.dns.resolvconf import ResolvConf
from node.cleanup.housekeeping import Housekeeping
from node.cleanup.image_gc import ENOUGH, FULL, ImageCollector
from node.controlplane.leader import Connect
from node.controlplane.reporter import Observation, Reporter
from node.controlplane.session import ControlPlane, Lease
from node.csi import CSI
from node.envoy.proxy import Proxy
from node.events import EventRecorder
from node.host.isolation import Slots, in_thread, keep_running
from node.metrics import NodeMetrics
from node.metrics.claims import ClaimUsage
from node.metrics.host import Host
from node.metrics.kubelet import KubeletSeries
from node.metrics.pages import Pages, PageSources
from node.metrics.sampler import INTERVAL_S, Sampler
from node.metrics.usage import Reader, Size
from node.network.addresses import AddressBook
from node.network.mesh import Mesh, NamespaceLinks
from node.network.networking import MakeNetwork, Networking
from node.nodestatus import MAX_PODS, POD_NETWORK_PROBLEM, HostFacts, NodeStatus, Observer, allocatable
from node.pods.checkpoint import Checkpoint, LeaseRecord, NetworkRecord
from node.pods.credentialproviders import CredentialProvider
from node.pods.credentials import docker_configs
from node.pods.exits import ExitWatch
from node.pods.host import ClusterFacts, NodeFacts, PodHost
from node.pods.podworkers import PodWorkers
from node.pressure.eviction import EvictionManager
from node.pressure.settings import PressureSettings
from node.pressure.signals import Signals
from node.pressure.usage import PodUsage
from node.runtime.interface import Runtime, RuntimeEvent
from node.state.assignments import Assignments, Difference
from node.state.objectfiles import NETWORK, ObjectFiles
from node.state.tokens import ServiceAccountTokens, TokenError
from node.streams import StreamServer
from node.volumes.health import VolumeMonitor
from node.volumes.inventory import volumes_on_disk
from node.volumes.provisioned import ProvisionedVolumes
from node.volumes.volumes import Volumes
from steersman import quantity
from steersman._shared.cancellation import is_cancelled
from steersman.clock import Clock, Entropy, rfc3339
from steersman.errors import ApiError
from steersman.v1 import node_pb2, node_pb2_grpc
from steersman.version import VERSION

log = logging.getLogger(__name__)

LOGS = "logs"  # in the data directory
NODE_STATUS_PERIOD_S = 10.0  # how often the node's own status is checked; it is sent only when it changed
LEASE_SAVE_PERIOD_S = 1.0  # how stale the lease on disk may be; stale means fencing too early, never too late
RUNTIME_GRACE_S = 5.0  # a runtime that is away for less does not make the node NotReady
FENCE_PERIOD_S = 0.5  # between lease checks while no fence is near: how late a pod that just arrived may be fenced
# Pods being set up beyond one per core: they fill the waits of the others; the runtime bounds runc itself.
SPARE_STARTS = 2
TOKEN_TIMEOUT_S = 10.0  # of asking for a token; a leader answers within milliseconds
CONCURRENT_PULLS = 32  # most only wait for a registry, and must not hold up the others; the runtime limits downloads


@dataclass(frozen=True, slots=True)
class AgentConfig:
    """The agent's command-line settings."""

    name: str
    address: str
    data_dir: Path
    resolv_conf: str = ""  # the path of the host's resolver configuration
    cgroup_parent: str = "steersman"
    node_cgroup: str = "/"  # the control group that counts as the node; "/" is the whole machine
    metrics_interval_s: float = INTERVAL_S
    kubelet_dir: Path | None = None  # what drivers of volumes know as /var/lib/kubelet; None: a folder below `data_dir`
    max_pods: int = MAX_PODS
    credential_providers: tuple[CredentialProvider, ...] = ()
    pressure: PressureSettings = field(default_factory=PressureSettings)


class Agent:
    """One node's agent. `run` until cancelled; injected are the runtime, the network and the way to the control plane."""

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
        metrics: NodeMetrics | None = None,
        observer: Observer | None = None,
        sleep: Callable[[float], Awaitable[None]] = asyncio.sleep,
    ) -> None:
        self.config = config
        self.metrics = metrics or NodeMetrics()
        self.assignments = Assignments()
        self._clock = clock
        self._sleep = sleep
        self._runtime = runtime
        self._runtime_lost = -math.inf
        self._observer = observer or Observer(config.data_dir)
        self._facts: HostFacts = replace(self._observer.facts(), max_pods=config.max_pods)
        self._checkpoint = Checkpoint(config.data_dir)
        self._files = ObjectFiles(config.data_dir, sleep)
        self.assignments.keep = self._files.changed
        self._addresses = AddressBook()
        self._lease = Lease(0.0, -math.inf)
        self._lease_saved = -math.inf
        self._next_fence = math.inf
        self._knows_cluster = False  # whether all nodes and Services are known, even if out of date
        self._tasks: set[asyncio.Task[None]] = set()
        self._exits = ExitWatch(runtime)
        self._exit_events: AsyncIterator[RuntimeEvent] | None = None  # from before the pods were adopted
        self._cluster = ClusterFacts()
        self.control = ControlPlane(members, connect, self, self._lease, self.metrics, clock, entropy, sleep)
        self.reporter = Reporter(self._observe, self.control.send, self.metrics, sleep)
        self.network = Networking(
            make_network,
            self._cluster,
            self._addresses,
            self.assignments,
            self._checkpoint,
            self._look_at_node,
            sleep,
            lambda: self.mesh.served(),  # noqa: PLW0108 - it is made below
            NamespaceLinks(config.data_dir / "envoy" / "namespaces"),
            lambda: self.proxy.open_ports,
        )
        logs_root = config.data_dir / LOGS
        host = Host(config.node_cgroup, data_dir=config.data_dir)
        self.sampler = Sampler(
            runtime,
            host,
            config.cgroup_parent,
            clock,
            self.control.send,
            config.metrics_interval_s,
            sleep,
            lambda: self._usage.samples(),  # noqa: PLW0108 - it is made below
        )
        size = Size(self._facts.cpus, self._facts.memory)
        self.pages = Pages(
            self.metrics,
            Reader(runtime, host, config.cgroup_parent, logs_root, config.data_dir / "pods", size, clock),
            PageSources(
                config.name,
                lambda: self.problem,
                lambda: list(self.assignments.documents.values()),
                self._configuration,
                {
                    "boot_id": self._facts.boot_id,
                    "machine_id": self._facts.machine_id,
                    "system_uuid": self._facts.system_uuid,
                    "kernel": self._facts.kernel,
                    "os": self._facts.os_image,
                },
                lambda: self._usage.render(),  # noqa: PLW0108 - likewise
                lambda pod: self._usage.of_pod(pod),  # noqa: PLW0108 - likewise
                lambda: self.proxy.metrics(),  # noqa: PLW0108 - likewise
                stored=lambda parents: volumes_on_disk(self._host.volumes.made, parents),
            ),
        )
        self._status: NodeStatus | None = None
        self._conditions: dict[str, str] = {}  # the node's: type and the reason last reported in an event
        self._csi = CSI(
            config.name,
            config.kubelet_dir or config.data_dir / "kubelet",
            config.data_dir,
            self._facts.boot_id,
            self.reporter,
            self.assignments.objects["CSIDriver"],
            self._look_at_node,
            self._refresh_volumes,
            lambda: self.workers.surroundings_changed(Difference(volumes=True)),
            in_thread,
            sleep,
        )
        self._host = PodHost(
            node=NodeFacts(
                config.name,
                config.address,
                self._facts.memory,
                allocatable(self._facts, config.pressure),
                logs_root,
                ResolvConf(config.resolv_conf),
                docker_configs=docker_configs(config.kubelet_dir or config.data_dir / "kubelet"),
                credential_providers=config.credential_providers,
            ),
            cluster=self._cluster,
            runtime=runtime,
            network=self.network,
            addresses=self._addresses,
            volumes=Volumes(config.data_dir / "pods", [self._csi.plugin]),
            checkpoint=self._checkpoint,
            assignments=self.assignments,
            exits=self._exits,
            events=EventRecorder(config.name, clock, self.reporter.event),
            metrics=self.metrics,
            clock=clock,
            report=self.reporter.changed,
            starts=Slots(self._facts.cpus + SPARE_STARTS),
            set_ups=Slots(self._facts.cpus + SPARE_STARTS),
            pulls=Slots(CONCURRENT_PULLS),
            sleep=sleep,
            tokens=ServiceAccountTokens(self._ask_token, config.data_dir / "pods", clock),
        )
        self._csi.tokens = self._host.tokens
        self._local = ProvisionedVolumes(
            self.assignments.volumes,
            self._host.volumes.made,
            self._look_at_node,
            self._host.in_thread,
            sleep,
            lambda volume, why: self._host.events.claim(volume.spec["claimRef"], "CopyFailed", why, warning=True),
        )
        self._usage = ClaimUsage(
            self.assignments, self._host.volumes, self._host.events, self._host.in_thread, clock, sleep
        )
        self.workers = PodWorkers(self._host, self.reporter)
        self._volume_monitor = VolumeMonitor(
            self.assignments.volumes,
            self._host.volumes.made,
            self.control.send,
            self.workers.restart_users,
            self._host.in_thread,
            sleep,
        )
        self.proxy = Proxy(
            config.data_dir / "envoy", config.name, self.assignments, clock, self._record_proxy_event, sleep
        )
        self.mesh = Mesh(
            config.data_dir / "envoy",
            (config.name, config.address),
            self.assignments,
            self._addresses,
            lambda: self.network.facts,
            lambda: self.proxy.serves_mesh,
            self._ask_certificate,
            clock,
            self.proxy.outdated,
        )
        self.proxy.member, self.proxy.on_mesh = self.mesh.member, lambda: self._spawn(self._report_mesh())
        self.proxy.on_ports = self._proxy_ports_changed
        self._housekeeping = Housekeeping(self._host, self.workers, self.network)
        self._streams = StreamServer(runtime, self.workers.find, logs_root, clock, self.pages)
        signals = Signals(config.pressure, host, config.cgroup_parent, config.data_dir)
        self._images = ImageCollector(
            runtime,
            self.assignments,
            lambda: shutil.disk_usage(signals.image_dir).free,
            shutil.disk_usage(signals.image_dir).total,
            self._host.events,
            clock,
        )
        self._evictions = EvictionManager(
            config.pressure,
            self._host,
            self.workers,
            signals,
            PodUsage(self._host, host, signals),
            self._images.remove_unused,
            self._look_at_node,
        )

    # --- running ---

    async def run(self) -> None:
        """Run until cancelled. Pods go on when the agent ends."""
        await self._recall()
        try:
            async with asyncio.TaskGroup() as group:

                def run(**parts: Callable[[], Awaitable[None]]) -> None:
                    for name, part in parts.items():
                        group.create_task(keep_running(name, part, self._sleep), name=name)

                # These need no runtime.
                run(network=self.network.run, mending=self.network.mend, proxy=self.proxy.run, mesh=self.mesh.run)
                await self._begin()
                run(
                    exits=self._follow_exits,
                    reports=self.reporter.run,
                    events=self.reporter.run_events,
                    fencing=self._fencing,
                    evictions=self._evictions.run,
                    status=self._node_statuses,
                    housekeeping=self._housekeeping.run,
                    objects=self._files.run,
                    volumes=self._local.run,
                    volume_health=self._volume_monitor.run,
                    copies=self._local.copy,
                    claims=self._usage.run,
                    drivers=self._csi.run,
                    republishing=self._csi.republish,
                    recounting=self._csi.recount,
                    samples=self.sampler.run,
                    session=self.control.run,
                    self_test=self.network.health.run,
                )
        finally:
            await self._streams.close()
            for task in self._tasks:
                task.cancel()
            await asyncio.gather(*self._tasks, return_exceptions=True)
            await self.workers.close()
            await self.network.stop()
            await self._runtime.close()

    async def _begin(self) -> None:
        """Find what is running, and adopt it."""
        await self._runtime.start()
        self._exit_events = await self._exits.start()
        self._exits.on_connection = self._runtime_connection
        version = await self._runtime.version()
        self._status = NodeStatus(self.config.name, self.config.address, self._facts, version, self.config.pressure)
        self._host.events.node("Starting", "Starting kubelet.")
        self._look_at_node()
        self._adopt()
        workers = self.workers.snapshot
        self.metrics.pods.labels("running").set_function(lambda: sum(not one.torn_down for one in workers()))
        self.metrics.pods.labels("finished").set_function(lambda: sum(one.torn_down for one in workers()))
        self.metrics.registry.register(
            KubeletSeries(
                self.config.name, self.metrics.phase, lambda: [one.local.running_and_ended() for one in workers()]
            )
        )

    async def _follow_exits(self) -> None:
        events, self._exit_events = self._exit_events, None
        await self._exits.follow(events or await self._exits.start())

    @property
    def events(self) -> EventRecorder:
        return self._host.events

    @property
    def problem(self) -> str:
        """Why the node cannot run pods; "" when it can."""
        if not self._exits.connected and self._clock.monotonic() - self._runtime_lost >= RUNTIME_GRACE_S:
            return "container runtime is down"
        if self.network.problem:
            return f"container runtime network not ready: {self.network.problem}"
        return ""

    async def _recall(self) -> None:
        """Resume from the control plane's last known state: Services, DNS, and what containers need to restart."""
        try:
            self._files.prepare()
        except OSError as error:
            log.warning("what the control plane says cannot be kept: %s", error)
        for kind, key, document in self._files.load():
            try:
                self.assignments.restore(kind, key, document)
                self._knows_cluster |= kind in NETWORK
            except (msgspec.MsgspecError, ValueError) as error:
                log.warning("%s %s was not kept whole: %s", kind, key, error)
        await self.network.restore()
        if self._knows_cluster:
            self.network.outdated()

    def _adopt(self) -> None:
        """Adopt what the previous agent left, from its records."""
        records = self._checkpoint.load()
        for uid, record in records.items():
            if record.local.ip:
                self._addresses.adopt(uid, record.local.ip)
        lease = self._checkpoint.load_lease(self._facts.boot_id)
        if lease is not None:
            self._lease.lease_s, self._lease.acknowledged = lease.lease_s, lease.acknowledged
            self._lease.everyone = lease.everyone
        self.workers.adopt(records)
        self._fence()
        if records:
            log.info("%d pods adopted", len(records))

    def _observe(self, uid: str) -> Observation | None:
        return self.workers.observe(uid)

    # --- the session's side ---

    def hello(self) -> node_pb2.Hello:
        assert self._status is not None
        status, _ = self._current_status()
        return node_pb2.Hello(
            node_name=self.config.name,
            node_json=msgspec.json.encode(self._status.node(status)),
            agent_version=VERSION,
        )

    async def welcomed(self, welcome: node_pb2.Welcome) -> None:
        """A session is up: the network's ranges are known, and everything is reported again."""
        await self.network.set_ranges(
            NetworkRecord(
                welcome.pod_cidr, welcome.cluster_cidr, welcome.service_cidr, welcome.dns_ip, welcome.cluster_domain
            )
        )
        self._save_lease()
        self.assignments.begin()
        self.workers.report_all()
        self._csi.report()

    def changes(self, changes: node_pb2.Changes) -> None:
        difference = self.assignments.apply(changes)
        self._knows_cluster |= changes.synced
        watched = difference.network or (difference.pods and self.assignments.objects["NetworkPolicy"])
        if self._knows_cluster and (watched or changes.synced):  # half of it would cut off the other half
            self.network.outdated()
        if difference.pods or changes.synced:
            self.workers.follow()
        self.workers.surroundings_changed(difference)
        self.proxy.changed(difference)
        if difference.pods or difference.network:
            self.mesh.look()
        if difference.volumes:
            self._local.look()
        if difference.volumes or difference.pods:
            self._volume_monitor.look()
        if changes.synced:
            self._files.synced()
            self._housekeeping.ask()
            self.sampler.session_began()

    def _record_proxy_event(self, reason: str, message: str) -> None:
        self._host.events.node(reason, message, warning=True)

    def status_ack(self, ack: node_pb2.StatusAck) -> None:
        for error in ack.errors:
            log.debug("a status was refused: %s", error.message)
        self.reporter.acknowledged(ack)

    def heartbeat_acked(self) -> None:
        bound = self._lease.everyone or self._next_fence < math.inf
        if bound and self._clock.monotonic() - self._lease_saved >= LEASE_SAVE_PERIOD_S:
            self._save_lease()

    def _save_lease(self) -> None:
        self._lease_saved, lease = self._clock.monotonic(), self._lease
        self._checkpoint.save_lease(LeaseRecord(self._facts.boot_id, lease.acknowledged, lease.lease_s, lease.everyone))

    def open_stream(self, command: node_pb2.OpenStream, channel: grpc.aio.Channel) -> None:
        self._streams.open(command, channel)

    def close_stream(self, stream_id: str) -> None:
        self._streams.end(stream_id)

    def disconnected(self) -> None:
        log.info("the session ended")

    def _proxy_ports_changed(self) -> None:
        if self._knows_cluster:
            self.network.outdated()

    async def _report_mesh(self) -> None:
        """The proxy started or stopped serving the mesh: update the redirects first, then notify the other nodes."""
        self.network.outdated()
        self.proxy.outdated()
        await self.network.in_line()
        self._look_at_node()

    async def _ask_token(self, request: node_pb2.AccountTokenRequest) -> node_pb2.AccountTokenResponse:
        """A token from the leader. Raises TokenError."""
        response: node_pb2.AccountTokenResponse = await self._ask_leader("AccountToken", request)
        return response

    async def _ask_certificate(self, request: node_pb2.MeshCertificateRequest) -> node_pb2.JoinResponse:
        """A certificate for the mesh from the leader. Raises TokenError."""
        response: node_pb2.JoinResponse = await self._ask_leader("MeshCertificate", request)
        return response

    async def _ask_leader(self, method: str, request: Any) -> Any:
        """Raises TokenError."""
        channel = self.control.channel
        if channel is None or not self.control.connected:
            raise TokenError("there is no session with the control plane")
        try:
            response = await getattr(node_pb2_grpc.NodeGatewayStub(channel), method)(request, timeout=TOKEN_TIMEOUT_S)
        except grpc.aio.AioRpcError as error:
            raise TokenError(ApiError.from_rpc(error).message) from None
        except asyncio.CancelledError:
            if is_cancelled():
                raise
            raise TokenError("the session ended") from None  # gRPC says so when the channel is closed under a call
        return response

    def _refresh_volumes(self, uid: str) -> None:
        if uid in self.workers:
            self.workers[uid].surroundings_changed()

    # --- fencing ---

    async def _fencing(self) -> None:
        """Stop pods whose fence is due."""
        while True:
            self._fence()
            await self._sleep(min(FENCE_PERIOD_S, max(0.02, self._next_fence - self._clock.monotonic())))

    def _fence(self) -> None:
        self._next_fence = self.workers.fence(self._lease.terms)

    # --- the node ---

    def _configuration(self) -> dict[str, Any]:
        """As a KubeletConfiguration: what this agent does, under the kubelet's names."""
        pressure = self.config.pressure
        return {
            "kind": "KubeletConfiguration",
            "apiVersion": "kubelet.config.k8s.io/v1beta1",
            "maxPods": self.config.max_pods,
            "cgroupRoot": f"/{self.config.cgroup_parent.strip('/')}",
            "cgroupDriver": "cgroupfs",
            "clusterDNS": [self._cluster.dns_ip] if self._cluster.dns_ip else [],
            "resolvConf": self.config.resolv_conf,
            "clusterDomain": self._cluster.cluster_domain,
            "podCIDR": self.network.facts.pod_cidr if self.network.facts is not None else "",
            "systemReserved": {name: quantity.render(name, amount) for name, amount in pressure.reserved.items()},
            "evictionHard": {signal: threshold.text for signal, threshold in pressure.hard.items()},
            "evictionSoft": {signal: threshold.text for signal, threshold in pressure.soft.items()},
            "podPidsLimit": pressure.pod_max_pids,
            "imageGCHighThresholdPercent": round(FULL * 100),
            "imageGCLowThresholdPercent": round(ENOUGH * 100),
            "enableServer": False,
        }

    def _current_status(self) -> tuple[dict[str, Any], bool]:
        assert self._status is not None
        return self._status.document(
            self._host.pressure,
            self._images.images,
            problem=self.problem,
            now=rfc3339(self._clock.now()),
            volumes=[*self._local.names(), *self._csi.in_use()],
            meshed=self.proxy.serves_mesh,
            network_problem=self.network.health.problem,
        )

    def _node_status(self) -> None:
        status, changed = self._current_status()
        if changed:
            self.reporter.node_changed(msgspec.json.encode(status))
        for condition in status["conditions"]:
            if condition["type"] != POD_NETWORK_PROBLEM:
                self._record_condition(condition["type"], condition["reason"])
        self._record_network_problem()

    def _record_network_problem(self) -> None:
        """Record an event when the pod network breaks, and when it works again."""
        problem = self.network.health.problem
        reason = problem.reason if problem else ""
        if self._conditions.get(POD_NETWORK_PROBLEM, "") == reason:
            return
        self._conditions[POD_NETWORK_PROBLEM] = reason
        if problem:
            self._host.events.node(POD_NETWORK_PROBLEM, problem.message, warning=True)
        else:
            self._host.events.node("PodNetworkRecovered", "The pod network works again")

    def _record_condition(self, kind: str, reason: str) -> None:
        """Record an event when a condition's reason changes, except for a node that is not ready yet."""
        if self._conditions.get(kind, "KubeletNotReady") != reason:
            event_reason = f"Node{reason.removeprefix('Kubelet')}"
            self._host.events.node(event_reason, f"Node {self.config.name} status is now: {event_reason}")
        self._conditions[kind] = reason

    def _runtime_connection(self, connected: bool) -> None:
        """The runtime disconnected or reconnected. A short outage, such as a restart, is not reported."""
        if connected:
            self._look_at_node()
        else:
            self._runtime_lost = self._clock.monotonic()
            self._spawn(self._look_later(RUNTIME_GRACE_S))

    def _spawn(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    async def _look_later(self, seconds: float) -> None:
        await self._sleep(seconds)
        self._look_at_node()

    def _look_at_node(self) -> None:
        if self._status is not None:
            self._node_status()

    async def _node_statuses(self) -> None:
        while True:
            try:
                await self._images.look()
            except Exception as error:
                log.debug("the images cannot be looked after: %s", error)
            self._node_status()
            self._checkpoint.retry()
            await self._sleep(NODE_STATUS_PERIOD_S)
