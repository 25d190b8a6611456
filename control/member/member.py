"""One member of the control plane: its parts, and the order in which they start and stop.

Start: the store loads its data, then the ports open. Leader tasks (node sessions, controllers, scheduler) start when
this member gains leadership, and are cancelled when it loses it. Each task is supervised: a failure is logged, and the
task restarts after a pause without affecting the others.

Stop: health checks fail first, so that load balancers stop sending traffic. Then the writes in flight finish, the leader
tasks end, leadership is transferred, and other calls get a short grace period. `kill -9` loses nothing either, because
every acknowledged write is in the logs of a majority.
"""

from __future__ import annotations

import asyncio
import logging
import socket
from collections.abc import Mapping, Sequence
from contextlib import AbstractAsyncContextManager, suppress
from functools import partial
from ipaddress import ip_network
from typing import Any, Final

import grpc
import grpc.aio
from prometheus_client import CollectorRegistry

from control import admission
from control.api import kubeletaccess
from control.api.authentication.methods import authentication, openid_pages
from control.api.authorization import reviews as access_reviews
from control.api.chain import Chain
from control.api.cluster.authority import AuthorityHandlers
from control.api.cluster.backup_schedule import BackupScheduleHandlers, Scheduler
from control.api.cluster.encryption import EncryptionHandlers, KeyRotation
from control.api.cluster.members import MemberAddresses, Members
from control.api.cluster.membership import MembershipHandlers
from control.api.cluster.pod_ranges import PodRangeHandlers
from control.api.cluster.service import ClusterHandlers
from control.api.cluster.snapshots import SnapshotHandlers
from control.api.cluster.users import UserHandlers
from control.api.context import ApiContext, ClusterNetwork
from control.api.customresources.serving import CustomResources
from control.api.flowcontrol import FlowControl
from control.api.grpc import stream_access
from control.api.grpc.credentials import CallerResolver
from control.api.grpc.exchange import GrpcChain
from control.api.grpc.forwarding import LeaderClient
from control.api.grpc.forwarding_server import ForwardingServicer
from control.api.grpc.server import BootstrapServer, BridgedServer, GrpcServer
from control.api.grpc.servicers import ClusterServicer, EncryptionServicer, ObjectsServicer, SchedulingServicer
from control.api.grpc.simulation import SimulationServicer
from control.api.handlers import Handlers
from control.api.leadership import Leadership
from control.api.local import LocalTransport
from control.api.metrics import resource
from control.api.metrics.access import PrometheusAccess
from control.api.metrics.custom import CustomMetrics
from control.api.pythonpolicies.admission import PythonPolicies
from control.api.reports import Reports
from control.api.rest import RestServer
from control.api.rest.aggregation import Aggregation
from control.api.rest.grpc_bridge import GrpcBridge
from control.api.rest.images import ImageRoutes
from control.api.rest.pages import Pages
from control.api.rest.router import Router
from control.api.rest.server import version_document
from control.api.rest.streams.service import Streams
from control.api.scheduling import SchedulingHandlers
from control.api.simulations import Settings
from control.api.webhooks.admission import WebhooksAndPolicies
from control.api.webhooks.client import WebhookClient
from control.api.webhooks.conversion import converter_of
from control.autoscale.metrics_cache import MetricsCache
from control.autoscale.prometheus.rules import read_configuration
from control.autoscale.prometheus.source import Prometheus
from control.ca import identity
from control.ca.files import PkiFolder
from control.ca.identity import Caller
from control.ca.tokens import JoinTokens
from control.config.member import MemberConfig
from control.controllers import manager
from control.controllers.network.addresspool import parse_pool
from control.images.contents import Contents
from control.images.names import ImageNames
from control.images.peers import Peers
from control.images.service import ImageRegistry
from control.insight.state import Collector, HealthMetrics
from control.insight.state.collector import CONTENT_TYPE as STATE_TYPE
from control.insight.targets import CONTENT_TYPE as TARGETS_TYPE
from control.insight.targets import ROLES, Targets
from control.member import backups, peerversions, record, startup
from control.member.certificate import ServingCertificate
from control.member.clusterview import ClusterView
from control.member.diskspace import NodeFloor, export_disk_space
from control.member.health import checks
from control.member.ipv6listener import Ipv6Listener
from control.member.leader import LeaderTasks
from control.member.storage import backend
from control.member.supervision import RESTART_PAUSE_S, supervise
from control.raft.metrics import ClusterMetrics
from control.registry import REGISTRY, Resource
from control.registry.custom.conversion import Converter
from control.sessions import servicers
from control.sessions.heartbeats import Heartbeats
from control.sessions.service import SessionService
from control.sessions.settings import SessionSettings
from control.store.embedded import EmbeddedStore
from control.store.encryption import DecryptionError, ValueCipher, key_ids_on_disk
from control.store.interface import KeyValue
from control.transport.duplex import Duplex
from control.transport.rpc import Service
from steersman.client import AsyncClient
from steersman.clock import Clock, Entropy
from steersman.v1 import cluster_pb2
from steersman.v1 import objects_pb2 as pb
from steersman.v1.streams_pb2 import DialStart, StreamFrame
from steersman.version import KUBERNETES_VERSION, VERSION
from steersman_common.network.ipfamilies import host_of
from steersman_common.process import memory
from steersman_common.process.cancellation import cancel_all

log = logging.getLogger("control.member")

STATE_PATH: Final = "/metrics/state"  # what kube-state-metrics would export
TARGETS_PATH: Final = "/metrics/targets"  # scrape targets by role, as in Prometheus' Kubernetes service discovery
STOP_GRACE_S: Final = 1.0  # for calls under way when the member stops; watches are ended by the store
ANNOUNCE_EVERY_S: Final = 30.0  # how often a member makes sure that its addresses are known


class Member:
    """A control plane member. Call `start` once, and then `stop` once."""

    def __init__(
        self, config: MemberConfig, clock: Clock, entropy: Entropy, credentials_clock: Clock | None = None
    ) -> None:
        config.check()
        credentials_clock = credentials_clock or clock
        self.config = config
        self.clock = clock
        self.entropy = entropy
        self.registry = CollectorRegistry()
        self._pki = PkiFolder(config.pki_dir)
        service_ip = str(ip_network(config.service_cidr)[1])
        self._certificate = ServingCertificate(
            self._pki,
            config.name,
            credentials_clock,
            self.registry,
            service_ip,
            config.api_address,
            host_of(config.advertised_grpc),
        )
        self._authority = self._pki.authority(credentials_clock)
        self._tasks: list[asyncio.Task[Any]] = []

        self._cipher = ValueCipher(startup.encryption_keys(self._pki, config), entropy, config.encrypt)
        self.store = backend(config, self._pki, clock, entropy, self.registry, self._cipher)
        ClusterMetrics(self.registry, self.store.raft.status)
        self.leadership = Leadership(config.name)
        self.members = Members(self.store, lambda: self.store.raft.addresses, config.grpc_port)
        self._link = LeaderClient(self.leadership, self.members.grpc_address, self._credentials, clock, entropy)
        self.caller = identity.member(config.name)

        self._build_api(credentials_clock)
        self._build_guards(credentials_clock)
        self._build_administration()
        self._build_extensions()
        self._build_metrics()
        self._build_sessions()
        self._build_leader_tasks()
        self._checks = checks(
            self.context,
            self.store.raft.status,
            lambda: self._leader.prepared_term,
            {
                "custom resources": lambda: self._custom_resources.caught_up,
                "aggregation": lambda: self._aggregation.caught_up,
            },
        )
        self._grpc: GrpcServer | None = None
        self._bridged: BridgedServer | None = None
        self._bootstrap: BootstrapServer | None = None
        self._forwarded: ForwardingServicer | None = None
        self._rest: RestServer | None = None

    # --- construction: each step uses only the steps before it ---

    def _build_api(self, credentials_clock: Clock) -> None:
        """Build the handlers of objects, with admission, and the image registry."""
        config, clock, entropy = self.config, self.clock, self.entropy
        network = ClusterNetwork(config.cluster_cidr, config.service_cidr, config.node_cidr_mask)
        admission_config = admission.Config(
            not_ready_seconds=config.not_ready_toleration_s,
            unreachable_seconds=config.unreachable_toleration_s,
            service_accounts=True,
            pod_security=startup.pod_security(config),
            deny_external_ips=config.profile.deny_external_ips,
            lab_node_paths=config.lab_node_paths,
        )
        self.context = ApiContext(
            self.store,
            self.leadership,
            clock,
            entropy,
            registry=REGISTRY.copy(),
            admission=admission_config,
            network=network,
            root_ca=self._authority.certificate_pem.decode(),
            credentials_clock=credentials_clock,
            dynamic_admission=lambda: (self.policies,),
        )
        settings = Settings(
            admission_config, network, self.context.root_ca, config.node_lease_s, config.load_balancer_addresses
        )
        self.handlers = Handlers(self.context, settings)
        self._reports = Reports(self.context, settings, version=VERSION)
        self.client = AsyncClient(LocalTransport(self.handlers, self.caller), entropy=entropy, lossless=False)
        self._floor = NodeFloor(config.data_dir, self.store, clock)
        self._images = ImageRegistry(
            Contents(config.data_dir / "images", config.image_storage, clock, entropy, self._floor.get),
            ImageNames(self.store),
            Peers(config.name, self.members, self._pki),
            clock,
            self.context.namespace_uid,
            lambda: self.context.leadership.is_self,
        )

    def _build_guards(self, credentials_clock: Clock) -> None:
        """Build the chain of guards, which every server needs."""
        config, clock, entropy = self.config, self.clock, self.entropy
        self._tokens = JoinTokens(self.store, clock, entropy)
        self._authentication = authentication(self.context, config, self._tokens, credentials_clock)
        access_reviews.register(self.context.virtuals, self.context.authorizer)
        self._auditor = startup.auditor(config, clock, entropy)
        self._flows = FlowControl(self.store, clock, self.registry)
        self._chain = Chain(
            revocations=self._authentication.revocations,
            auditor=self._auditor,
            flows=self._flows,
            authorizer=self.context.authorizer,
            clock=clock,
            entropy=entropy,
        )

    def _build_administration(self) -> None:
        """Build the handlers of membership, encryption, snapshots and backups."""
        config, clock = self.config, self.clock
        self._cluster = ClusterHandlers(
            self.context,
            self.store.raft,
            self.members,
            self._tokens,
            self._authority,
            version=VERSION,
            kubernetes_version=KUBERNETES_VERSION,
        )
        self._etcd = None if isinstance(self.store, EmbeddedStore) else self.store.raft
        self._membership = MembershipHandlers(self.context, self.store.raft, self.members, self._etcd)
        self._encryption = EncryptionHandlers(self.context, self.store.raft)
        self._snapshots = SnapshotHandlers(self.context, self.store.raft, clock, version=VERSION, pki=self._pki)
        self._scheduled_snapshots = backups.ScheduledSnapshots(
            config,
            lambda: self._snapshots.save(cluster_pb2.SaveSnapshotRequest(), self.caller, history=False),
            clock,
            self.registry,
            self._floor.get,
        )
        backups.export_last_backup(self.store, self.registry)
        self._backup_schedule = BackupScheduleHandlers(self.context, self._backup_scheduler, self.registry)

    def _build_extensions(self) -> None:
        """Build what users extend the API with: webhooks, aggregated APIs, custom resources and policies."""
        client_certificate = self._pki.certificate, self._pki.key
        self.webhooks = WebhookClient(self.context, self._dial_pod, client_certificate)
        self._aggregation = Aggregation(self.context, self.webhooks)
        self._custom_resources = CustomResources(self.context, self._converter)
        self.policies: PythonPolicies = PythonPolicies(self.context, WebhooksAndPolicies(self.context, self.webhooks))

    def _build_metrics(self) -> None:
        config, clock = self.config, self.clock
        rules = read_configuration(config.autoscaler_metrics) if config.autoscaler_metrics is not None else None
        self._prometheus = Prometheus(PrometheusAccess(self.context, self.webhooks), rules)
        self.metrics_cache = MetricsCache(clock, resource.pod_labels(self.context), resource.pod_owners(self.context))
        self.registry.register(self.metrics_cache)
        resource.register(self.context, self.metrics_cache, self._ask_usage)
        self._state = Collector(self._stored, lambda: self.store.revision)
        self._health = HealthMetrics(self.context.registry, self._stored_of, self.clock)
        self._targets = Targets(self._stored, self.members.names_by_rest_address)
        export_disk_space(config.data_dir, self.registry)

    def _build_sessions(self) -> None:
        config, clock, entropy = self.config, self.clock, self.entropy
        self.heartbeats = Heartbeats(clock)
        self.sessions = SessionService(
            self.client,
            self.store,
            self.heartbeats,
            self._authority,
            self._tokens,
            ClusterView(self.leadership, self.members, self._link),
            clock,
            entropy,
            SessionSettings(
                lease_s=config.node_lease_s,
                cluster_cidr=config.cluster_cidr,
                service_cidr=config.service_cidr,
                dns_ip=config.dns_ip,
                cluster_domain=config.cluster_domain,
                ca_pem=self._authority.certificate_pem,
                confine_by_default=config.profile.confine_by_default,
                allowed_sources=config.pod_network_allowed_sources,
                encrypt_pod_traffic=config.encrypt_pod_traffic,
                key_rotation_s=config.wireguard_key_rotation_s,
                followers_from=config.follower_sessions_from,
            ),
            pki=self._pki,
            issue_token=self._authentication.requests.for_pod,
            take_samples=self.metrics_cache.take,
            count_requests=self._flows.dispatched,
        )
        self.handlers.open_stream = self.sessions.connect

    def _build_leader_tasks(self) -> None:
        self._leader = LeaderTasks(
            config=self.config,
            context=self.context,
            store=self.store,
            handlers=self.handlers,
            client=self.client,
            caller=self.caller,
            members=self.members,
            addresses=self._addresses(),
            sessions=self.sessions,
            tokens=self._tokens,
            authority=self._authority,
            authentication=self._authentication,
            aggregation=self._aggregation,
            policies=self.policies,
            metrics_cache=self.metrics_cache,
            prometheus=self._prometheus,
            backup_schedule=self._backup_schedule.lead,
        )

    # --- life cycle ---

    async def start(self, rest_socket: socket.socket | None = None) -> None:
        """Load the store, open the ports and start the background tasks.

        `rest_socket` is already bound to the REST address, so that the system can choose a free port beforehand.

        Raises:
            ListenError: a port cannot be opened.
            LogDamagedError, OSError: the data directory cannot be used.
        """
        config = self.config
        authenticator = self._authentication.authenticator
        chain = GrpcChain(self._chain, CallerResolver(authenticator.of_token), self.context.registry)
        review_access = partial(kubeletaccess.review, authenticator, self.context.authorizer)
        self._forwarded = ForwardingServicer(self.handlers, self.clock, self._link.writes)
        for_users = self._user_services()
        for_peers = (
            self._forwarded.service,
            servicers.NodeGateway(self.sessions, review_access=review_access).service,
            servicers.SessionRelay(self.sessions).service,
        )
        bridge = GrpcBridge(self.entropy)
        self._grpc = GrpcServer(config.grpc_listen, self._pki, chain, (*for_users, *for_peers))
        self._bridged = BridgedServer(bridge.address, chain, for_users)
        self._bootstrap = BootstrapServer(config.bootstrap_address, self._pki, chain, self.sessions.bootstrap.service)
        self._rest = RestServer(config.rest_listen, self._pki, self._router(), bridge)
        await self.store.start()
        await record.write(config, self.members)
        await self._bridged.start()
        await self._rest.start(rest_socket)
        await self._bootstrap.start()
        await self._grpc.start()
        await self._set_serving(True)
        for name, part in (
            ("leadership", lambda: self.leadership.follow(self.store.leadership())),
            ("members", self.members.follow),
            ("member record", lambda: record.follow(config, self.members)),
            ("ipv6 listener", Ipv6Listener(self.store, self._rest).follow),
            ("revocations", self._authentication.revocations.follow),
            ("watch permissions", self.handlers.watching.open.follow),
            ("announcement", self._announce),
            ("leader", lambda: self.leadership.while_leading(lambda: supervise("leader tasks", self._leader.run))),
            ("follower sessions", self.sessions.follow),
            ("certificate", lambda: self._certificate.keep(self._certificate_renewed)),
            ("encryption", self._follow_key_file),
            ("custom resources", self._custom_resources.follow),
            ("flow control", self._flows.follow),
            ("images", self._images.keep),
            ("snapshots", self._scheduled_snapshots.run),
            ("aggregation", self._aggregation.follow),
            ("remote apis", self._aggregation.explore),
        ):
            self._tasks.append(asyncio.create_task(supervise(name, part), name=name))
        log.info(
            "member %s is listening: gRPC on %s, node joins on %s, REST on %s",
            config.name,
            config.grpc_listen,
            config.bootstrap_address,
            config.rest_listen,
        )
        manager.load()

    async def stop(self) -> None:
        """Shut down gracefully."""
        await self._set_serving(False)
        if self._rest is not None:
            self._rest.drain()  # before the watches end, or their clients would come back here
        await self._link.writes.finish()
        await cancel_all(*self._tasks)
        has_peers = len(self.members.announced) > 1
        await asyncio.gather(self.store.stop(), return_exceptions=True)
        if has_peers:
            await self._link.writes.wait_until_quiet()
        if self._forwarded is not None:
            self._forwarded.close()
        servers = [server for server in (self._grpc, self._bridged, self._bootstrap) if server is not None]
        await asyncio.gather(*(server.stop(STOP_GRACE_S) for server in servers), return_exceptions=True)
        if self._rest is not None:
            await self._rest.stop()
        await self._link.close()
        await self.webhooks.close()
        self.handlers.simulations.close()
        self.policies.close()
        if self._auditor is not None:
            self._auditor.close()
        log.info("member %s stopped", self.config.name)

    async def _set_serving(self, serves: bool) -> None:
        for server in (self._grpc, self._bridged):
            if server is not None:
                await server.set_serving(serves)

    async def is_ready(self) -> bool:
        """Return whether all checks of /readyz pass."""
        for check in self._checks.ready.values():
            if await check() is not None:
                return False
        return True

    def controllers_paused(self) -> AbstractAsyncContextManager[None]:
        """Stop the controllers and the scheduler for a block. New ones start afterwards, with empty caches and queues."""
        return self._leader.controllers.paused()

    @property
    def controllers_started(self) -> bool:
        """Whether the controllers and the scheduler have loaded their caches."""
        return self._leader.controllers_started

    async def release_memory(self) -> None:
        """Free what a burst has left in memory. Call this while the member is quiet."""
        if isinstance(self.store, EmbeddedStore):
            await self.store.raft.release_log()
        await memory.collect_cycles()

    # --- every member ---

    async def _announce(self) -> None:
        """Make sure that this member's addresses are in the store."""
        addresses = self._addresses()
        request = cluster_pb2.AnnounceRequest(
            name=self.config.name, grpc_address=addresses.grpc, rest_address=addresses.rest
        )
        while True:
            changed = self.members.changed
            if self.members.announced.get(self.config.name) != addresses:
                await self._link.call(
                    "Cluster", "Announce", request, self.caller, self._cluster.announce, ANNOUNCE_EVERY_S
                )
            with suppress(TimeoutError):
                async with asyncio.timeout(ANNOUNCE_EVERY_S):
                    await changed.wait()
            await asyncio.sleep(RESTART_PAUSE_S)

    def _addresses(self) -> MemberAddresses:
        return MemberAddresses(self.config.advertised_grpc, self.config.advertised_rest)

    async def _follow_key_file(self) -> None:
        """Watch the encryption key file, and take part in key rotations."""

        async def search(identities: Sequence[str]) -> set[str]:
            if self._etcd is not None:
                return await self._etcd.key_ids(identities)
            return await asyncio.to_thread(key_ids_on_disk, self.config.data_dir, identities, backups.DIRECTORY)

        async def send_report(request: Any) -> Any:
            report = self._encryption.report
            return await self._link.call(
                "Encryption", "ReportEncryption", request, self.caller, report, ANNOUNCE_EVERY_S
            )

        await KeyRotation(
            self.config.name,
            self.store,
            self.store.raft,
            search,
            lambda: startup.encryption_keys(self._pki, self.config),
            send_report,
            self.clock,
        ).run()

    def _certificate_renewed(self) -> None:
        self._link.credentials_changed()
        if self._rest is not None:
            self._rest.reload()

    # --- callbacks between components ---

    def _backup_scheduler(self) -> Scheduler:
        from control.member.backupschedule.scheduler import BackupScheduler  # noqa: PLC0415 - only with a schedule

        return BackupScheduler(self.config, self.context, self.store.raft.status, self.members, self._link)

    def _converter(self, definition: Mapping[str, Any]) -> Converter | None:
        return converter_of(definition, self.webhooks, self.entropy)

    async def _dial_pod(self, namespace: str, pod: str, port: int) -> Duplex:
        """Connect to a pod's port through its node's agent, so that control hosts need not be on the pod network."""
        start = DialStart(namespace=namespace, pod=pod, port=port, pod_address=True)
        return await self.sessions.connect(StreamFrame(dial=start))

    async def _state_page(self) -> tuple[str, bytes]:
        """Return the object state metrics, from this member's copy of the store."""
        return STATE_TYPE, await self._state.page() + await self._health.text()

    async def _targets_page(self, role: str) -> tuple[str, bytes]:
        """Return the scrape targets of a role, from this member's copy of the store."""
        return TARGETS_TYPE, await self._targets.page(role)

    async def _ask_usage(self, request: pb.GetRequest | pb.ListRequest, caller: Caller) -> object:
        """Read resource usage metrics from the leader."""
        if isinstance(request, pb.GetRequest):
            return await self._link.call("Objects", "Get", request, caller, self.handlers.get, resource.TIMEOUT_S)
        return await self._link.call("Objects", "List", request, caller, self.handlers.list, resource.TIMEOUT_S)

    def _user_services(self) -> tuple[Service, ...]:
        """Build the gRPC services that both the main port and the REST port serve."""
        config = self.config
        authority = AuthorityHandlers(self.context, self._authority)
        users = UserHandlers(self.context, self._authority)
        pod_ranges = PodRangeHandlers(
            self.context,
            parse_pool(config.load_balancer_addresses),
            lambda: (*self.members.grpc_addresses(), config.api_address),
            self.sessions.nodes_with_one_pod_range,
            self.sessions.ipv6_obstacles,
            lambda version: peerversions.require(self._link, self.members, config.name, version),
        )
        cluster = ClusterServicer(
            self._cluster,
            self._membership,
            self._snapshots,
            users,
            authority,
            pod_ranges,
            self._backup_schedule,
            self._link,
        )
        scheduling = SchedulingHandlers(self.context, self.handlers, self._leader.offers)
        return (
            ObjectsServicer(self.handlers, self._link).service,
            cluster.service,
            EncryptionServicer(self._encryption, self._link).service,
            SchedulingServicer(scheduling, self._link).service,
            SimulationServicer(self.handlers.simulations, self._reports, self.context.registry).service,
            servicers.Streams(self.sessions, admit=partial(stream_access.admit, self.context)).service,
        )

    def _router(self) -> Router:
        custom_metrics = CustomMetrics(self.context, self.handlers.reads, self._prometheus)
        pages = Pages(
            self.handlers,
            self._checks,
            self.registry,
            version=version_document(VERSION, KUBERNETES_VERSION),
            address=self.config.advertised_rest,
            documents={
                **openid_pages(self._authentication.accounts, self.config.advertised_rest),
                STATE_PATH: self._state_page,
                **{f"{TARGETS_PATH}/{role}": partial(self._targets_page, role) for role in ROLES},
            },
            aggregation=self._aggregation,
            custom_metrics=custom_metrics,
        )
        return Router(
            self._chain,
            self._authentication.authenticator,
            self.handlers,
            self._link,
            self.registry,
            pages=pages,
            streams=Streams(self.context, self.sessions.connect, self.client).by_subresource(),
            aggregation=self._aggregation,
            custom_metrics=custom_metrics,
            image_routes=ImageRoutes(self.context, self._images),
        )

    def _credentials(self) -> grpc.ChannelCredentials:
        pki = self._pki
        return grpc.ssl_channel_credentials(pki.read(pki.ca_certificate), pki.read(pki.key), pki.read(pki.certificate))

    def _stored(self, kind: str) -> Sequence[KeyValue]:
        return self._stored_of(self.context.registry.find(kind=kind))

    def _stored_of(self, resource: Resource) -> Sequence[KeyValue]:
        """Return the stored objects of a kind, or nothing if they cannot be decrypted."""
        try:
            return self.store.present(resource.prefix).kvs
        except DecryptionError:
            return ()
