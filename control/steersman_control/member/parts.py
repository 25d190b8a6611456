"""Builds a member's parts, each one after the parts that it uses. Nothing here starts anything: `member.py` does.

Every part gets its collaborators in its constructor. Where an earlier part must call a later one, it gets a method of
`Parts`, which finds the later part when it is called.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property, partial
from ipaddress import ip_network
from typing import TYPE_CHECKING, Any

import grpc
import grpc.aio
from prometheus_client import CollectorRegistry

from steersman.client import AsyncClient
from steersman.clock import Clock, Entropy
from steersman.v1 import cluster_pb2
from steersman.v1 import objects_pb2 as pb
from steersman.v1.streams_pb2 import DialStart, StreamFrame
from steersman.version import KUBERNETES_VERSION, VERSION
from steersman_common.network.ipfamilies import host_of
from steersman_control import admission
from steersman_control.api.authentication.methods import authentication
from steersman_control.api.authorization import ClusterAuthorizer
from steersman_control.api.authorization import reviews as access_reviews
from steersman_control.api.chain import Chain
from steersman_control.api.cluster.backup_schedule import BackupScheduleHandlers, Scheduler
from steersman_control.api.cluster.encryption import EncryptionHandlers
from steersman_control.api.cluster.members import MemberAddresses, Members
from steersman_control.api.cluster.membership import MembershipHandlers
from steersman_control.api.cluster.service import ClusterHandlers
from steersman_control.api.cluster.snapshots import SnapshotHandlers
from steersman_control.api.context import ApiContext, ClusterNetwork
from steersman_control.api.customresources.serving import CustomResources
from steersman_control.api.flowcontrol import FlowControl
from steersman_control.api.grpc.forwarding import LeaderClient
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.api.metrics import resource
from steersman_control.api.metrics.access import PrometheusAccess
from steersman_control.api.pythonpolicies.admission import PythonPolicies
from steersman_control.api.reports import Reports
from steersman_control.api.rest.aggregation import Aggregation
from steersman_control.api.simulations import Settings
from steersman_control.api.webhooks.admission import WebhooksAndPolicies
from steersman_control.api.webhooks.client import WebhookClient
from steersman_control.api.webhooks.conversion import converter_of
from steersman_control.autoscale.metrics_cache import MetricsCache
from steersman_control.autoscale.prometheus.rules import read_configuration
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.ca import identity
from steersman_control.ca.files import PkiFolder
from steersman_control.ca.identity import Caller
from steersman_control.ca.tokens import JoinTokens
from steersman_control.config.member import MemberConfig
from steersman_control.images.contents import Contents
from steersman_control.images.names import ImageNames
from steersman_control.images.peers import Peers
from steersman_control.images.service import ImageRegistry
from steersman_control.insight.health.cache import HealthCache
from steersman_control.insight.state import Collector, HealthMetrics
from steersman_control.insight.targets import Targets
from steersman_control.member import backups, startup
from steersman_control.member.apitasks import ApiTasks
from steersman_control.member.certificate import ServingCertificate
from steersman_control.member.clusterview import ClusterView
from steersman_control.member.diskspace import NodeFloor, export_disk_space
from steersman_control.member.health import checks
from steersman_control.member.storage import backend
from steersman_control.member.substitutes import Substitutes
from steersman_control.raft.metrics import ClusterMetrics
from steersman_control.registry import REGISTRY, Resource
from steersman_control.registry.custom.conversion import Converter
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.service import SessionService
from steersman_control.sessions.settings import SessionSettings
from steersman_control.store.embedded import EmbeddedStore
from steersman_control.store.encryption import DecryptionError, ValueCipher
from steersman_control.store.interface import KeyValue
from steersman_control.transport.duplex import Duplex

if TYPE_CHECKING:
    from steersman_control.member.leader import LeaderTasks


class Parts:
    """All parts of one member, connected but not running. The servers that expose them are in `servers.py`."""

    def __init__(
        self,
        config: MemberConfig,
        clock: Clock,
        entropy: Entropy,
        credentials_clock: Clock,
        substitutes: Substitutes | None,
    ) -> None:
        self._substitutes = substitutes
        self.config = config
        self.clock = clock
        self.entropy = entropy
        self.registry = CollectorRegistry()
        self.pki = PkiFolder(config.pki_dir)
        service_ip = str(ip_network(config.service_cidr)[1])
        self.certificate = ServingCertificate(
            self.pki,
            config.name,
            credentials_clock,
            self.registry,
            service_ip,
            config.api_address,
            host_of(config.advertised_grpc),
        )
        self.authority = self.pki.authority(credentials_clock)

        self._cipher = ValueCipher(startup.encryption_keys(self.pki, config), entropy, config.encrypt)
        self.store = backend(config, self.pki, clock, entropy, self.registry, self._cipher)
        ClusterMetrics(self.registry, self.store.raft.status)
        self.leadership = Leadership(config.name)
        self.members = Members(self.store, lambda: self.store.raft.addresses, config.grpc_port)
        self.link = LeaderClient(self.leadership, self.members.grpc_address, self._credentials, clock, entropy)
        self.caller = identity.member(config.name)

        self._build_api(credentials_clock)
        self._build_guards(credentials_clock)
        self._build_administration()
        self._build_extensions()
        self._build_metrics()
        self._build_sessions()
        self.leader_tasks = self.leader if config.apiserver.has_controllers else self._api_tasks()
        self.checks = checks(
            self.context,
            self.store.raft.status,
            lambda: self.leader_tasks.prepared_term,
            {
                "custom resources": lambda: self.custom_resources.caught_up,
                "aggregation": lambda: self.aggregation.caught_up,
            },
        )

    # --- construction: each step uses only the steps before it ---

    def _build_api(self, credentials_clock: Clock) -> None:
        """Build the handlers of objects, with admission, and the image registry."""
        config, clock, entropy = self.config, self.clock, self.entropy
        apiserver = config.apiserver
        network = ClusterNetwork(config.cluster_cidr, config.service_cidr, config.node_cidr_mask, apiserver.node_ports)
        admission_config = admission.Config(
            not_ready_seconds=config.not_ready_toleration_s,
            unreachable_seconds=config.unreachable_toleration_s,
            service_accounts=True,
            pod_security=startup.pod_security(config),
            deny_external_ips=config.profile.deny_external_ips or apiserver.deny_external_ips,
            disabled=apiserver.disabled_admission,
            enforce_owner_permissions=apiserver.enforce_owner_permissions,
        )
        self.context = ApiContext(
            self.store,
            self.leadership,
            clock,
            entropy,
            registry=REGISTRY.copy(without=apiserver.disabled_apis),
            given_authorizer=ClusterAuthorizer(self.store, apiserver.authorization_modes),
            has_controllers=apiserver.has_controllers,
            admission=admission_config,
            network=network,
            root_ca=self.authority.certificate_pem.decode(),
            credentials_clock=credentials_clock,
            dynamic_admission=lambda: (self.policies,),
        )
        settings = Settings(
            admission_config, network, self.context.root_ca, config.node_lease_s, config.load_balancer_addresses
        )
        substitutes = self._substitutes
        self.handlers = Handlers(
            self.context,
            settings,
            open_stream=partial(substitutes.open_for_why, self._connect) if substitutes else self._connect,
            on_warning=substitutes.on_warning if substitutes else None,
            trusted_policies=substitutes is not None,
        )
        self.reports = Reports(self.context, settings, version=VERSION)
        self.client = AsyncClient(LocalTransport(self.handlers, self.caller), entropy=entropy, lossless=False)
        for_agents = LocalTransport(self.handlers, identity.member(config.name, relays_agents=True))
        self.agents_client = AsyncClient(for_agents, entropy=entropy, lossless=False)
        self._floor = NodeFloor(config.data_dir, self.store, clock)
        self.images = ImageRegistry(
            Contents(config.data_dir / "images", config.image_storage, clock, entropy, self._floor.get),
            ImageNames(self.store),
            Peers(config.name, self.members, self.pki),
            clock,
            self.context.namespace_uid,
            lambda: self.context.leadership.is_self,
        )

    def _build_guards(self, credentials_clock: Clock) -> None:
        """Build the chain of guards, which every server needs."""
        config, clock, entropy = self.config, self.clock, self.entropy
        self.tokens = JoinTokens(self.store, clock, entropy)
        self.authentication = authentication(self.context, config, self.tokens, credentials_clock)
        access_reviews.register(self.context.virtuals, self.context.authorizer)
        self.auditor = startup.auditor(config, clock, entropy)
        self.flows = FlowControl(self.store, clock, self.registry)
        self.chain = Chain(
            revocations=self.authentication.revocations,
            auditor=self.auditor,
            flows=self.flows,
            authorizer=self.context.authorizer,
            clock=clock,
            entropy=entropy,
        )

    def _build_administration(self) -> None:
        """Build the handlers of membership, encryption, snapshots and backups."""
        config, clock = self.config, self.clock
        self.cluster = ClusterHandlers(
            self.context,
            self.store.raft,
            self.members,
            self.tokens,
            self.authority,
            version=VERSION,
            kubernetes_version=KUBERNETES_VERSION,
            in_lab=config.in_lab,
        )
        self.etcd = None if isinstance(self.store, EmbeddedStore) else self.store.raft
        self.membership = MembershipHandlers(self.context, self.store.raft, self.members, self.etcd)
        self.encryption = EncryptionHandlers(self.context, self.store.raft)
        self.snapshots = SnapshotHandlers(self.context, self.store.raft, clock, version=VERSION, pki=self.pki)
        self.scheduled_snapshots = backups.ScheduledSnapshots(
            config,
            lambda: self.snapshots.save(cluster_pb2.SaveSnapshotRequest(), self.caller, history=False),
            clock,
            self.registry,
            self._floor.get,
        )
        backups.export_last_backup(self.store, self.registry)
        backups.export_lab(self.registry, in_lab=config.in_lab)
        self.backup_schedule = BackupScheduleHandlers(self.context, self._backup_scheduler, self.registry)

    def _build_extensions(self) -> None:
        """Build what users extend the API with: webhooks, aggregated APIs, custom resources and policies."""
        apiserver = self.config.apiserver
        client_certificate = apiserver.proxy_client or (self.pki.certificate, self.pki.key)
        substitutes = self._substitutes
        address_problem = partial(substitutes.address_problem, self.context.network) if substitutes else None
        local_port = substitutes.local_port if substitutes else None
        self.webhooks = WebhookClient(self.context, self._dial_pod, client_certificate, address_problem, local_port)
        self.aggregation = Aggregation(self.context, self.webhooks, apiserver.authentication_info)
        self.custom_resources = CustomResources(self.context, self._converter)
        self.policies: PythonPolicies = PythonPolicies(
            self.context, WebhooksAndPolicies(self.context, self.webhooks), trusted=substitutes is not None
        )

    def _build_metrics(self) -> None:
        config, clock = self.config, self.clock
        rules = read_configuration(config.autoscaler_metrics) if config.autoscaler_metrics is not None else None
        self.prometheus = Prometheus(PrometheusAccess(self.context, self.webhooks), rules)
        self.metrics_cache = MetricsCache(clock, resource.pod_labels(self.context), resource.pod_owners(self.context))
        self.registry.register(self.metrics_cache)
        resource.register(self.context, self.metrics_cache, self._ask_usage)
        self.state = Collector(self._stored, lambda: self.store.revision)
        self.health_cache = HealthCache()
        self.health = HealthMetrics(self.context.registry, self._stored_of, self.clock, self.health_cache)
        self.targets = Targets(self._stored, self.members.names_by_rest_address)
        export_disk_space(config.data_dir, self.registry)

    def _build_sessions(self) -> None:
        config, clock, entropy = self.config, self.clock, self.entropy
        substitutes = self._substitutes
        self.heartbeats = substitutes.heartbeats(self.context) if substitutes else Heartbeats(clock)
        self.sessions = SessionService(
            self.agents_client,
            self.store,
            self.heartbeats,
            self.authority,
            self.tokens,
            ClusterView(self.leadership, self.members, self.link),
            clock,
            entropy,
            SessionSettings(
                lease_s=config.node_lease_s,
                cluster_cidr=config.cluster_cidr,
                service_cidr=config.service_cidr,
                dns_ip=config.dns_ip,
                cluster_domain=config.cluster_domain,
                ca_pem=self.authority.certificate_pem,
                confine_by_default=config.profile.confine_by_default,
                allowed_sources=config.pod_network_allowed_sources,
                encrypt_pod_traffic=config.encrypt_pod_traffic,
                key_rotation_s=config.wireguard_key_rotation_s,
                followers_from=config.follower_sessions_from,
            ),
            pki=self.pki,
            issue_token=self.authentication.requests.for_pod,
            take_samples=self.metrics_cache.take,
            count_requests=self.flows.dispatched,
            simulate_stream=substitutes.open_stream if substitutes else None,
        )
        self.metrics_cache.proxies.send = self.sessions.send

    def _api_tasks(self) -> ApiTasks:
        return ApiTasks(
            config=self.config,
            context=self.context,
            store=self.store,
            handlers=self.handlers,
            client=self.client,
            caller=self.caller,
            members=self.members,
            addresses=self.addresses(),
            aggregation=self.aggregation,
        )

    @cached_property
    def leader(self) -> LeaderTasks:
        """The leader's tasks with the controllers. A member without controllers saves a fifth of its start."""
        from steersman_control.controllers import manager  # noqa: PLC0415
        from steersman_control.member.leader import LeaderTasks  # noqa: PLC0415
        from steersman_control.member.migration import Migration  # noqa: PLC0415

        manager.load()
        return LeaderTasks(
            config=self.config,
            context=self.context,
            store=self.store,
            handlers=self.handlers,
            client=self.client,
            caller=self.caller,
            members=self.members,
            addresses=self.addresses(),
            sessions=self.sessions,
            tokens=self.tokens,
            authority=self.authority,
            authentication=self.authentication,
            aggregation=self.aggregation,
            policies=self.policies,
            metrics_cache=self.metrics_cache,
            health_cache=self.health_cache,
            prometheus=self.prometheus,
            backup_schedule=self.backup_schedule.lead,
            migration=Migration(self.context, self.images, has_pool=bool(self.config.load_balancer_addresses)).lead,
            paused_controllers=self._substitutes.paused_controllers if self._substitutes else tuple,
        )

    def addresses(self) -> MemberAddresses:
        return MemberAddresses(self.config.advertised_grpc, self.config.advertised_rest)

    # --- callbacks between parts ---

    def _backup_scheduler(self) -> Scheduler:
        from steersman_control.member.backupjobs.scheduler import BackupScheduler  # noqa: PLC0415 - only with a schedule

        return BackupScheduler(self.config, self.context, self.store.raft.status, self.members, self.link)

    def _converter(self, definition: Mapping[str, Any]) -> Converter | None:
        return converter_of(definition, self.webhooks, self.entropy)

    async def _connect(self, start: StreamFrame) -> Duplex:
        return await self.sessions.connect(start)

    async def _dial_pod(self, namespace: str, pod: str, port: int) -> Duplex:
        """Connect to a pod's port through its node's agent, so that control hosts need not be on the pod network."""
        start = DialStart(namespace=namespace, pod=pod, port=port, pod_address=True)
        return await self.sessions.connect(StreamFrame(dial=start))

    async def _ask_usage(self, request: pb.GetRequest | pb.ListRequest, caller: Caller) -> object:
        """Read resource usage metrics from the leader."""
        if isinstance(request, pb.GetRequest):
            return await self.link.call("Objects", "Get", request, caller, self.handlers.get, resource.TIMEOUT_S)
        return await self.link.call("Objects", "List", request, caller, self.handlers.list, resource.TIMEOUT_S)

    def _credentials(self) -> grpc.ChannelCredentials:
        pki = self.pki
        return grpc.ssl_channel_credentials(pki.read(pki.ca_certificate), pki.read(pki.key), pki.read(pki.certificate))

    def _stored(self, kind: str) -> Sequence[KeyValue]:
        return self._stored_of(self.context.registry.find(kind=kind))

    def _stored_of(self, resource: Resource) -> Sequence[KeyValue]:
        """Return the stored objects of a kind, or nothing if they cannot be decrypted."""
        try:
            return self.store.present(resource.prefix).kvs
        except DecryptionError:
            return ()
