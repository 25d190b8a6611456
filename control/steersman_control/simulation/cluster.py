"""A whole control plane in one event loop, with an in-memory store and simulated nodes.

In a `SimulatedLoop`, `start` runs all components as a member does, and `settle` advances time until nothing changes.
Tests that need to control the order step the controllers themselves (`tests/sim/controllers/conftest.py`).
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Iterable
from typing import Any, Final

import msgspec

from steersman import ApiError, AsyncClient, Cache
from steersman.clock import ManualClock, SeededEntropy
from steersman.transport import Transport
from steersman_common.process.cancellation import cancel_all
from steersman_control.api.authentication.reviews import SelfSubjectReviews
from steersman_control.api.context import ApiContext
from steersman_control.api.customresources.controller import DefinitionController
from steersman_control.api.customresources.serving import CustomResources
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.api.metrics import resource
from steersman_control.api.pythonpolicies.admission import PythonPolicies
from steersman_control.api.pythonpolicies.controllers import PolicyControllers
from steersman_control.api.pythonpolicies.extender import PolicyExtender
from steersman_control.api.simulations import Settings
from steersman_control.api.webhooks.admission import WebhooksAndPolicies
from steersman_control.api.webhooks.client import WebhookClient, display_url
from steersman_control.autoscale.metrics_cache import MetricsCache
from steersman_control.autoscale.prometheus.source import Prometheus
from steersman_control.ca import identity
from steersman_control.controllers.auth import serviceaccounts
from steersman_control.controllers.cleanup import eventexpiry, ttlafterfinished
from steersman_control.controllers.manager import ControllerManager
from steersman_control.controllers.network import announcer, loadbalancer
from steersman_control.controllers.network.addresspool import parse_pool
from steersman_control.controllers.nodes import nodelease, nodelifecycle
from steersman_control.controllers.workloads import cronjob, podautoscaler, wake
from steersman_control.registry import REGISTRY
from steersman_control.registry.kinds.reviews import SELF_SUBJECT_REVIEWS
from steersman_control.simulation.nodes import SimulatedNodes
from steersman_control.store.interface import KeyValue
from steersman_control.store.local import LocalStore
from steersman_control.store.mvcc import Budget
from steersman_control.views.kinds import Pod

NAME: Final = "simulation"
# The cluster has settled after this long without a change. Pods tolerate an unready node for 300 s.
QUIET_S: Final = 330.0
LIMIT_S: Final = 3600.0  # stop waiting for the cluster to settle after this much simulated time
POLL_INTERVAL_S: Final = 1.0
# These act because time passes, not because of the simulated change.
TIME_DRIVEN_CONTROLLERS: Final = (cronjob.NAME, eventexpiry.NAME, nodelease.NAME, ttlafterfinished.NAME)
IGNORED_PREFIXES: Final = ("/core/events/", "/coordination.k8s.io/leases/")  # changes that no decision depends on


class SimulatedCluster:
    """A control plane with simulated nodes, run in the caller's event loop.

    Attributes:
        nodes: The simulated agents.
        client: A client with the control plane's own permissions.
        assumptions: One sentence for each webhook that would have been called.
    """

    def __init__(
        self,
        seed: int = 1,
        *,
        trusted_policies: bool = False,
        clock: ManualClock | None = None,
        settings: Settings | None = None,
        without: Collection[str] = (),
        prometheus: Prometheus | None = None,
        transport: Callable[[LocalTransport], Transport] = lambda local: local,
    ) -> None:
        self.clock = clock or ManualClock()
        self.entropy = SeededEntropy(seed)
        self.store = LocalStore(self.clock, Budget(age_s=LIMIT_S * 24))
        settings = settings or Settings()
        self.context = ApiContext(
            self.store,
            Leadership(NAME, alone=True),
            self.clock,
            self.entropy,
            registry=REGISTRY.copy(),
            admission=settings.admission,
            network=settings.network,
            root_ca=settings.root_ca,
            dynamic_admission=lambda: (self.policies,),
        )
        self.context.virtuals[SELF_SUBJECT_REVIEWS.prefix] = SelfSubjectReviews()
        self.handlers = Handlers(self.context)
        self.caller = identity.member(NAME)
        local = LocalTransport(self.handlers, self.caller)
        self.client = AsyncClient(transport(local), entropy=self.entropy, actor=NAME, lossless=False)
        self.assumptions: dict[str, None] = {}
        webhooks = _AssumedWebhooks(self.context, self.assumptions)
        self.policies: PythonPolicies = PythonPolicies(
            self.context, WebhooksAndPolicies(self.context, webhooks), trusted=trusted_policies, is_simulation=True
        )
        metrics_cache = MetricsCache(self.clock, resource.pod_labels(self.context))
        metrics_cache.proxies.publish({}, ())  # no Ingress controller runs here
        for_agents = transport(LocalTransport(self.handlers, identity.member(NAME, relays_agents=True)))
        agents_client = AsyncClient(for_agents, entropy=self.entropy, actor=NAME, lossless=False)
        self.nodes = SimulatedNodes(self.context, agents_client, metrics_cache)
        self.controllers = ControllerManager(
            self.client,
            self.clock,
            self.entropy,
            _options(settings, self.nodes, podautoscaler.Options(metrics_cache, prometheus)),
            kinds_changed=lambda: self.context.registry.changed,
            without=without,
            extender=PolicyExtender(self.context, self.policies),
            is_simulation=True,
        )
        self._tasks: list[asyncio.Task[Any]] = []
        self._changes = self.store.watch("", 0)

    async def start(self, *, alone: bool = False) -> None:
        """Run all components until `stop`. With `alone`, run only the controller manager and the nodes' heartbeats."""
        custom = CustomResources(self.context, lambda _: None)
        self.spawn(custom.follow(), "custom kinds")
        while not custom.caught_up:
            await self.pause(0.01)
        if alone:
            self.spawn(self.nodes.keep_beating(), "heartbeats")
        else:
            self.spawn(DefinitionController(self.context, self.handlers, self.caller).run(), "definitions")
            pods = Cache(self.client, Pod, entropy=self.entropy)
            self.spawn(pods.run(), "pods")
            await pods.synced()
            self.nodes.follow(pods)
            self.nodes.beat()
            self.spawn(self.nodes.run(), "nodes")
            policies = PolicyControllers(self.policies, self.handlers, self.client, self.clock, self.entropy)
            self.spawn(policies.run(), "python policies")
        self.spawn(self.controllers.run(), "controllers")
        self._changes = self.store.watch("", self.store.revision)

    async def stop(self) -> None:
        """Stop all components."""
        await cancel_all(*self._tasks)
        self.policies.close()

    def spawn(self, coroutine: Any, name: str) -> None:
        """Run a coroutine until `stop`. If it ends earlier, `pause` raises."""
        self._tasks.append(asyncio.get_running_loop().create_task(coroutine, name=name))

    async def pause(self, seconds: float) -> None:
        """Advance the clock. If a component has failed, raise its error."""
        await asyncio.sleep(seconds)
        for task in self._tasks:
            if task.done():
                task.result()
                raise RuntimeError(f"{task.get_name()} stopped unexpectedly")

    def _changed(self) -> bool:
        """Return whether a relevant object was written since the last call."""
        events = self._changes.drain()
        if events is None:
            self._changes = self.store.watch("", self.store.revision)
            return True
        return any(not event.key.startswith(IGNORED_PREFIXES) for event in events)

    def state(self) -> dict[str, KeyValue]:
        """Everything in the store, by key."""
        return {kv.key: kv for kv in self.store.present("").kvs}

    async def settle(self, quiet_s: float = QUIET_S) -> float:
        """Advance the clock until nothing changes any more. Return the seconds until the last change."""
        began = last = now = self.clock.monotonic()
        while now - last < quiet_s and now - began < LIMIT_S:
            await self.pause(POLL_INTERVAL_S)
            now = self.clock.monotonic()
            if self._changed():
                last = now
        return last - began

    async def wait(self, seconds: float) -> bool:
        """Advance the clock by `seconds`, and then until something changes. Return False if nothing does."""
        began = self.clock.monotonic()
        await self.pause(seconds)
        while not self._changed():
            if self.clock.monotonic() - began > QUIET_S:
                return False
            await self.pause(POLL_INTERVAL_S)
        return True

    async def apply(self, *documents: dict[str, Any]) -> None:
        """Apply documents, and raise the first ApiError."""
        for result in await self.client.apply(list(documents)):
            if result.error is not None:
                raise result.error


def _options(settings: Settings, nodes: SimulatedNodes, autoscaler: podautoscaler.Options) -> Iterable[object]:
    yield nodelifecycle.Options(nodes, lambda: settings.node_lease_s)
    yield autoscaler
    yield wake.Options(autoscaler.metrics_cache.waking)
    yield eventexpiry.Options()
    if settings.root_ca:
        yield serviceaccounts.Options(settings.root_ca)
    pool = parse_pool(settings.load_balancer_addresses)
    yield loadbalancer.Options(pool)
    if pool:
        yield announcer.Options(nodes, pool)


class _AssumedWebhooks(WebhookClient):
    """Stands in for webhooks and allows every request: a simulation never calls other servers."""

    def __init__(self, context: ApiContext, assumptions: dict[str, None]) -> None:
        super().__init__(context, None)
        self._assumptions = assumptions

    async def post(self, config: Any, body: bytes, timeout_s: float) -> bytes:  # noqa: ARG002
        self._assumptions[f"the webhook {display_url(config)} allows every request and modifies nothing"] = None
        review = msgspec.json.decode(body)
        if review.get("kind") != "AdmissionReview":
            raise ApiError("ServiceUnavailable", "webhooks are not called in a simulation")
        response = {"uid": review["request"]["uid"], "allowed": True}
        return msgspec.json.encode(
            {"apiVersion": review["apiVersion"], "kind": "AdmissionReview", "response": response}
        )
