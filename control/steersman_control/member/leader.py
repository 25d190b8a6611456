"""The leader's tasks: node sessions, the controllers, the scheduler, and the maintenance of built-in objects."""

from __future__ import annotations

import asyncio
import datetime as dt
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import dataclass, field
from functools import partial
from typing import Final

from steersman.types.proxy import Route
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.authentication.methods import Authentication
from steersman_control.api.pythonpolicies.admission import PythonPolicies
from steersman_control.api.pythonpolicies.controllers import PolicyControllers
from steersman_control.api.pythonpolicies.extender import PolicyExtender
from steersman_control.autoscale.metrics_cache import MetricsCache
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.ca.certificates import CertificateAuthority
from steersman_control.ca.tokens import JoinTokens
from steersman_control.controllers.auth import certificates, serviceaccounts, serviceaccounttokens
from steersman_control.controllers.cleanup import eventexpiry
from steersman_control.controllers.manager import ControllerManager
from steersman_control.controllers.network import announcer, loadbalancer
from steersman_control.controllers.network.addresspool import parse_pool
from steersman_control.controllers.nodes import nodelifecycle
from steersman_control.controllers.workloads import podautoscaler, wake
from steersman_control.ingress.controller import IngressController
from steersman_control.insight.health.cache import HealthCache
from steersman_control.insight.problems.recorder import REPLAYED, Recorder
from steersman_control.member import apiaddress, bootstrap, elections, relocation, volumecopies
from steersman_control.member.apitasks import ApiTasks
from steersman_control.member.supervision import Part, Pausable, supervise
from steersman_control.raft.node import RaftNode
from steersman_control.scheduler.offers import Offers
from steersman_control.sessions.feed import Feeds
from steersman_control.sessions.service import SessionService

FORGET_TOKENS_S: Final = 3600.0  # between checks for join tokens that have expired


@dataclass(kw_only=True)
class LeaderTasks(ApiTasks):
    """All of the leader's tasks, and their dependencies."""

    sessions: SessionService
    tokens: JoinTokens
    authority: CertificateAuthority
    authentication: Authentication
    policies: PythonPolicies
    metrics_cache: MetricsCache
    health_cache: HealthCache
    prometheus: Prometheus
    backup_schedule: Part
    migration: Part
    paused_controllers: Callable[[], Collection[str]]
    _controllers: ControllerManager | None = field(default=None, init=False)

    def __post_init__(self) -> None:
        self.controllers = Pausable(self._run_controllers)

    @property
    def controllers_started(self) -> bool:
        return self._controllers is not None and self._controllers.informers.started

    async def run(self) -> None:
        """Initialize the term, then run all leader tasks until cancelled."""
        config = self.config
        await self._prepare()
        await bootstrap.ensure(
            self.client,
            config.service_cidr,
            config.dns_ip,
            balance_on_nodes=not config.load_balancer_addresses,
            disabled=config.disabled_components,
        )
        await volumecopies.hold_claims(self.client, self.store)
        await self.sessions.lease.load()
        parts: dict[str, Part] = {
            "migration": self.migration,
            "join tokens": self._keep_tokens,
            "backup schedule": self.backup_schedule,
            "node sessions": partial(self.sessions.lead, self._run_ingress_controller, self._search_for_copies),
            "controllers": self.controllers.run,
            "python policies": PolicyControllers(
                self.policies, self.handlers, self.client, self.context.clock, self.context.entropy
            ).run,
            "api address": lambda: apiaddress.keep(
                self.client, self.store, self.members, self.store.raft.status, config.api_address
            ),
            "definitions": lambda: bootstrap.keep_definitions(self.client, self.context.registry),
        }
        if isinstance(self.store.raft, RaftNode):
            parts["member addresses"] = partial(relocation.record_moves, self.store.raft)
            parts["election event"] = partial(elections.record, self.client, self.store.raft, self.context.clock)
        try:
            await self._run_tasks(parts)
        finally:
            self.metrics_cache.clear()

    async def _keep_tokens(self) -> None:
        """Register the initial join token, then periodically remove expired tokens and the records of deleted nodes."""
        if self.config.initial_join_token_file is not None:
            await self.tokens.adopt_file(self.config.initial_join_token_file)
        while True:
            await asyncio.sleep(FORGET_TOKENS_S)  # first, because the clock may be wrong after a boot
            await self.tokens.forget_ended()
            await self.sessions.bootstrap.forget_deleted()

    async def _run_ingress_controller(self, feeds: Feeds) -> None:
        """Run the controller until cancelled. It restarts after a failure, so the nodes' sessions are not affected."""
        controller = IngressController(
            self.client,
            feeds,
            self.context.clock,
            waking=self.metrics_cache.waking,
            acme=self.config.acme,
            exclusive_hosts=self.config.profile.exclusive_hosts,
            has_pool=bool(self.config.load_balancer_addresses),
            on_publish=self._take_routes,
        )
        await supervise("the Ingress controller", controller.run)

    def _take_routes(self, hosts: Mapping[str, tuple[Route, ...]], excluded: tuple[str, ...]) -> None:
        has_proxies = self.sessions.simulate_stream is None  # simulated nodes serve no requests
        self.metrics_cache.proxies.publish(hosts if has_proxies else {}, excluded)

    async def _search_for_copies(self, feeds: Feeds) -> None:
        if self.sessions.simulate_stream is not None:
            return  # simulated nodes have no disks
        search = volumecopies.CopySearch(self.client, self.store, feeds, self.sessions.connect)
        await supervise("the search for copies of volumes", search.run)

    async def _run_controllers(self) -> None:
        """Run fresh controllers, a scheduler and a problem recorder. Node heartbeat timeouts start from now."""
        root_ca = self.context.root_ca
        pool = parse_pool(self.config.load_balancer_addresses)
        options: list[object] = [
            certificates.Options(self._sign_certificate),
            eventexpiry.Options(self.config.event_ttl_s),
            loadbalancer.Options(pool),
            nodelifecycle.Options(
                self.sessions.heartbeats,
                lambda: self.sessions.lease.assumed_s,
                must_reconnect=self.sessions.simulate_stream is None,
            ),
            podautoscaler.Options(
                self.metrics_cache, self.prometheus, self._ask_adapter, self.config.autoscaler_sync_s
            ),
            serviceaccounts.Options(root_ca),
            serviceaccounttokens.Options(root_ca, self.authentication.accounts.issue_legacy),
            wake.Options(self.metrics_cache.waking),
        ]
        if self.sessions.simulate_stream is None:  # simulated nodes announce no addresses
            options.append(announcer.Options(self.sessions.heartbeats, pool, lambda: self.sessions.lease.assumed_s))
        self._controllers = ControllerManager(
            self.client,
            self.context.clock,
            self.context.entropy,
            options,
            kinds_changed=lambda: self.context.registry.changed,
            without=self.paused_controllers(),
            extender=PolicyExtender(self.context, self.policies),
        )
        recording = asyncio.create_task(supervise("the problem recorder", self._record_problems))
        try:
            await self._controllers.run()
        finally:
            self._controllers = None
            await cancel_all(recording)

    async def _record_problems(self) -> None:
        recorder = Recorder(
            self.store,
            self.handlers.reads.history.retained(),
            self.context.registry,
            self.context.clock,
            self.health_cache,
        )
        # The controllers of a test cluster start again after each reset, which must forget the earlier failures.
        await recorder.run(REPLAYED if self.sessions.simulate_stream is None else 0)

    def offers(self) -> Offers | None:
        """Return the resource offers for external schedulers, or None if the scheduler is not running."""
        scheduler = self._controllers.scheduler if self._controllers is not None else None
        return scheduler.offers if scheduler is not None else None

    def _sign_certificate(self, request: bytes, usages: Sequence[str], seconds: float) -> bytes:
        return self.authority.sign_request(request, usages, dt.timedelta(seconds=seconds))

    async def _ask_adapter(self, group: str, versions: Sequence[str], path: str) -> tuple[int, bytes] | None:
        """Read metrics for the autoscaler from an aggregated metrics adapter."""
        return await self.aggregation.read(group, versions, path, self.caller)
