"""Connects the parts of the leader that wake a workload for a waiting request.

The Ingress controller follows the Services behind routes that hold requests, and puts their states into the routes.
The wake controller finds those states, and starts the workloads of the Services for which agents report waiting
requests. The autoscalers then leave those workloads at least one pod.

All of this is in memory. Agents repeat their reports, so a new leader knows them within a second.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import Final, NamedTuple

from steersman.clock import Clock
from steersman.types.proxy import ASLEEP

NamespacedName = tuple[str, str]

REPORT_EXPIRY_S: Final = 3.0  # an older report wakes nothing, because its requests no longer wait
KEEP_AWAKE_S: Final = 30.0  # after the last report: the time for the requests to reach the pod, and the metrics
KEEP_STARTING_S: Final = (
    600.0  # the same while no pod is ready, so that a pod that is slower than its visitor can start
)


class ServiceState(NamedTuple):
    """What is behind a Service.

    Attributes:
        workload: the value for `Route.workload`.
        autoscalers: the autoscalers of its workloads.
        has_ready_pod: whether any of its workloads has one.
    """

    workload: str = ""
    autoscalers: frozenset[NamespacedName] = frozenset()
    has_ready_pod: bool = False


class Waking:
    """The followed Services, their states and their waiting requests.

    Attributes:
        followed: whether a route holds the requests of each followed Service. Otherwise it has only monitor paths.
        check_service: asks the wake controller to look at a Service.
        check_autoscaler: starts an autoscaler's round.
        on_state: is called when a Service's `workload` is first known, and when it changes.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self.clear()

    def clear(self) -> None:
        """Forget everything. Call this when the member loses leadership."""
        self.followed: Mapping[NamespacedName, bool] = {}
        self.check_service: Callable[[NamespacedName], None] = lambda _: None
        self.check_autoscaler: Callable[[NamespacedName], None] = lambda _: None
        self.on_state: Callable[[], None] = lambda: None
        self._states: dict[NamespacedName, ServiceState] = {}
        self._reported_at: dict[NamespacedName, float] = {}

    def follow(self, services: Mapping[NamespacedName, bool]) -> Collection[NamespacedName]:
        """Replace the followed Services, and return the new ones."""
        added = services.keys() - self.followed.keys()
        self.followed = services
        self._states = {service: state for service, state in self._states.items() if service in services}
        self._reported_at = {service: at for service, at in self._reported_at.items() if services.get(service)}
        for service in sorted(added):
            self.check_service(service)
        return added

    def workload_of(self, service: NamespacedName) -> str | None:
        """Return a Service's value for `Route.workload`, or None until the wake controller has looked at it."""
        state = self._states.get(service)
        return state.workload if state is not None else None

    def set_state(self, service: NamespacedName, state: ServiceState) -> None:
        before = self.workload_of(service)
        if service in self.followed:
            self._states[service] = state
            if state.workload != before:
                self.on_state()

    def report(self, services: Iterable[str]) -> None:
        """Note that requests wait for some Services ("namespace/name"). Only routes that hold requests count."""
        for key in services:
            namespace, _, name = key.partition("/")
            service = namespace, name
            if self.followed.get(service):
                self._reported_at[service] = self._clock.monotonic()
                if self.workload_of(service) == ASLEEP:
                    self.check_service(service)

    def has_waiting_requests(self, service: NamespacedName) -> bool:
        return self._is_reported(service, REPORT_EXPIRY_S)

    def keeps_awake(self, autoscaler: NamespacedName) -> bool:
        """Return whether requests wait for an autoscaler's target, or have just done so."""
        for service in self._reported_at:
            state = self._states.get(service, ServiceState())
            keep_s = KEEP_AWAKE_S if state.has_ready_pod else KEEP_STARTING_S
            if autoscaler in state.autoscalers and self._is_reported(service, keep_s):
                return True
        return False

    def _is_reported(self, service: NamespacedName, within_s: float) -> bool:
        at = self._reported_at.get(service)
        return at is not None and self._clock.monotonic() - at < within_s
