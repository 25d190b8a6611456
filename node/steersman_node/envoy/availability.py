"""Decides for each backend of a route that holds requests whether they are forwarded, wait or fail.

A backend is available if one of its ready endpoints has accepted a connection from the agent. Readiness alone is not
enough: a pod without a probe is ready before it listens.

Without that, requests wait until the route's limit has passed. It counts from the moment when the backend was last
available, asleep or stopped. A new agent does not know that moment, and counts from its own start. The limit starts
again when a pod is ready for the first time, so that a good release is awaited after a bad one, but a crash loop is not.

A probe that times out shows nothing, so requests are forwarded. The limit keeps counting, and ends the long retries.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass
from typing import Final

from steersman.clock import Clock
from steersman.types import EndpointSlice, Service
from steersman.types.proxy import STOPPED, ProxyHost, Route
from steersman_common.network import mesh
from steersman_node.envoy import clusters, endpoints, holding, probes
from steersman_node.envoy.clusters import HeldBackend
from steersman_node.envoy.holding import Phase
from steersman_node.envoy.probes import Address, Outcome
from steersman_node.envoy.resources import ENDPOINTS, Snapshot
from steersman_node.envoy.waiting import Refusal

PROBE_PERIOD_S: Final = 0.1
FAILING_PROBE_PERIOD_S: Final = 2.0
MAX_PROBED: Final = 8  # endpoints in one round

Verdict = Refusal | None  # None lets a request pass


@dataclass(frozen=True, slots=True)
class Observation:
    """What the control plane says about a backend.

    Attributes:
        serving: whether it has any endpoint that takes requests. That may be a terminating pod.
        pods: whether each of its pods is ready, by UID.
        can_probe: whether its pods accept the agent's plain connections, which those of a strict Service in the mesh do not.
    """

    hold: float
    workload: str
    ready: frozenset[Address]
    serving: bool
    pods: Mapping[str, bool]
    can_probe: bool = True


class BackendState:
    """The phase of one backend. No I/O.

    Attributes:
        accepting: the ready endpoints that have accepted a connection.
        last_probe: the outcome of the last round of probes, if it failed and the backend has not been available since.
    """

    def __init__(self, observed: Observation, now: float) -> None:
        self.observed = observed
        self.phase = Phase.FORWARDING
        self.accepting: frozenset[Address] = frozenset()
        self.last_probe: Outcome | None = None
        self._since = now
        self._is_counting = False
        self._once_ready: set[str] = set()  # the UIDs of current pods

    @property
    def deadline(self) -> float | None:
        """The time at which waiting becomes pointless, unless something changes."""
        if self._is_counting and self.phase is not Phase.FAILING:
            return self._since + self.observed.hold
        return None

    def update(self, observed: Observation, now: float) -> None:
        self.observed = observed
        self.accepting = self.accepting & observed.ready if observed.can_probe else observed.ready
        new_pods = {uid for uid, is_ready in observed.pods.items() if is_ready} - self._once_ready
        self._once_ready = (self._once_ready & observed.pods.keys()) | new_pods
        if new_pods or not self._is_counting:
            self._since = now
        self._is_counting = not self.accepting and not observed.workload
        if self.accepting or not observed.ready:
            self.last_probe = None
        if self.accepting:
            self.phase = Phase.FORWARDING
        elif observed.workload == STOPPED or (self._is_counting and now >= self._since + observed.hold):
            self.phase = Phase.FAILING
        elif self.last_probe is Outcome.UNKNOWN:
            self.phase = Phase.FORWARDING
        elif not observed.ready or self.last_probe is Outcome.REFUSED or self.phase is Phase.FAILING:
            self.phase = Phase.HOLDING
        # Otherwise the first probe of new endpoints decides. Switching the gate on and off costs two route tables.

    @property
    def is_decided(self) -> bool:
        return bool(self.accepting) or self.last_probe is Outcome.UNKNOWN or self.phase is Phase.FAILING

    @property
    def verdict(self) -> Verdict:
        """The outcome for waiting requests, once it `is_decided`. A terminating pod is better than an error."""
        if self.phase is Phase.FORWARDING or (self.observed.serving and not self.observed.ready):
            return None
        return Refusal.STOPPED if self.observed.workload == STOPPED else Refusal.TIMEOUT


class Availability:
    """The state of all held backends, by the name of their cluster.

    Args:
        outdated: is called when a phase may have changed, and `update` must run again.
    """

    def __init__(self, clock: Clock, outdated: Callable[[], None]) -> None:
        self._clock = clock
        self._outdated = outdated
        self._states: dict[str, BackendState] = {}
        self._held_by_host: dict[str, tuple[ProxyHost, list[tuple[str, HeldBackend, Route]]]] = {}
        self._probes: dict[str, asyncio.Task[None]] = {}
        self._timer: asyncio.TimerHandle | None = None
        self._verdicts: dict[str, Verdict] = {}  # of the last snapshot, like `_versions`
        self._versions: dict[str, str] = {}  # of each backend's endpoints
        self._acknowledged: dict[str, str] = {}  # the versions that Envoy has
        self._waiters: dict[str, set[asyncio.Future[Verdict]]] = {}

    def close(self) -> None:
        for probe in self._probes.values():
            probe.cancel()
        if self._timer is not None:
            self._timer.cancel()

    def routes(self) -> set[str]:
        """Return the names of the routes that hold requests."""
        return {route.name for _, held in self._held_by_host.values() for _, _, route in held}

    def update(
        self,
        hosts: Mapping[str, ProxyHost],
        services: Mapping[str, Service],
        slices: Callable[[str], Iterable[EndpointSlice]],
        mesh_modes: Mapping[str, str],
    ) -> dict[str, Phase]:
        """Return the phases for the next snapshot. A backend outside the cluster has no pods to wait for, and no phase."""
        now = self._clock.monotonic()
        states = {}
        for name, (backend, routes) in self._backends(hosts).items():
            service = services.get(backend.service)
            if clusters.external_target(backend, service) is not None:
                continue
            endpoint_slices = list(slices(backend.service))
            serving = endpoints.readiness(service, backend.port, endpoint_slices, backend.hostname)
            observed = Observation(
                hold=max(route.hold for route in routes),
                workload=min(routes, key=lambda route: len(route.backends)).workload,  # a split combines several
                ready=frozenset(address for address, is_ready in serving if is_ready),
                serving=bool(serving),
                pods=endpoints.pods(endpoint_slices, backend.hostname),
                can_probe=mesh_modes.get(backend.service) != mesh.STRICT,
            )
            states[name] = self._states.get(name) or BackendState(observed, now)
            states[name].update(observed, now)
        self._states = states
        self._schedule_probes()
        self._schedule_deadline(now)
        return {name: state.phase for name, state in states.items()}

    def _backends(self, hosts: Mapping[str, ProxyHost]) -> dict[str, tuple[HeldBackend, list[Route]]]:
        """Return each held backend with the routes that use it."""
        previous, self._held_by_host = self._held_by_host, {}
        backends: dict[str, tuple[HeldBackend, list[Route]]] = {}
        for key, host in hosts.items():
            cached = previous.get(key)
            if cached is None or cached[0] is not host:
                held = [(*entry, route) for route in host.routes for entry in holding.held_clusters(route).items()]
                cached = host, held
            self._held_by_host[key] = cached
            for name, backend, route in cached[1]:
                backends.setdefault(name, (backend, []))[1].append(route)
        return backends

    def _schedule_deadline(self, now: float) -> None:
        if self._timer is not None:
            self._timer.cancel()
        deadlines = [state.deadline for state in self._states.values() if state.deadline is not None]
        if deadlines:
            self._timer = asyncio.get_running_loop().call_later(min(deadlines) - now, self._outdated)

    def _schedule_probes(self) -> None:
        needed = {name: state for name, state in self._states.items() if state.observed.ready and not state.accepting}
        for name, probe in list(self._probes.items()):
            if name not in needed or probe.done():
                self._probes.pop(name).cancel()
        for name in needed.keys() - self._probes.keys():
            self._probes[name] = asyncio.create_task(self._probe(needed[name]), name="envoy-probe")

    async def _probe(self, state: BackendState) -> None:
        """Connect to a backend's ready endpoints until one accepts."""
        untried: list[Address] = []
        while True:
            untried = [address for address in untried if address in state.observed.ready] or list(state.observed.ready)
            probed, untried = untried[:MAX_PROBED], untried[MAX_PROBED:]
            outcomes = await probes.probe(probed)
            state.accepting = frozenset(address for address in outcomes if outcomes[address] is Outcome.ACCEPTED)
            if state.accepting:
                self._outdated()
                return
            # The failure of a pod that has been replaced meanwhile says nothing about its successor.
            failures = {outcomes[address] for address in state.observed.ready.intersection(outcomes)}
            outcome = Outcome.UNKNOWN if Outcome.UNKNOWN in failures else Outcome.REFUSED
            if failures and outcome is not state.last_probe:
                state.last_probe = outcome
                self._outdated()
            await asyncio.sleep(FAILING_PROBE_PERIOD_S if state.phase is Phase.FAILING else PROBE_PERIOD_S)

    # --- waiting requests ---

    def verdicts(self) -> dict[str, Verdict]:
        """Return the outcomes that follow from the last `update`."""
        return {name: state.verdict for name, state in self._states.items() if state.is_decided}

    def refuses_connections(self, cluster: str) -> bool:
        """Whether a backend has ready pods, and they refused the last probe."""
        return cluster in self._states and self._states[cluster].last_probe is Outcome.REFUSED

    def published(self, snapshot: Snapshot, verdicts: Mapping[str, Verdict]) -> None:
        """Take the snapshot that was built from the last `update`, and that update's `verdicts`."""
        resources = snapshot.get(ENDPOINTS, {})
        self._verdicts = dict(verdicts)
        self._versions = {name: resources[name].version for name in self._states if name in resources}
        self._acknowledged = {name: version for name, version in self._acknowledged.items() if name in resources}
        self._release()

    def acknowledged(self, versions: Mapping[str, str]) -> None:
        """Take the versions of the endpoint lists that Envoy has accepted."""
        self._acknowledged.update(versions)
        self._release()

    def decision(self, cluster: str) -> asyncio.Future[Verdict]:
        """Return the outcome for a request. The caller cancels the future if it stops waiting."""
        future: asyncio.Future[Verdict] = asyncio.get_running_loop().create_future()
        if self._is_decided(cluster):
            future.set_result(self._verdicts.get(cluster, Refusal.CHANGED))
        else:
            waiters = self._waiters.setdefault(cluster, set())
            waiters.add(future)
            future.add_done_callback(waiters.discard)
        return future

    def _is_decided(self, cluster: str) -> bool:
        """Whether requests stop waiting. They pass only once Envoy has the endpoints, or a large body would be lost."""
        if cluster not in self._versions:
            return True
        if cluster not in self._verdicts:
            return False
        return self._verdicts[cluster] is not None or self._acknowledged.get(cluster) == self._versions[cluster]

    def _release(self) -> None:
        for cluster in list(filter(self._is_decided, self._waiters)):
            for future in self._waiters.pop(cluster):
                if not future.done():
                    future.set_result(self._verdicts.get(cluster, Refusal.CHANGED))
