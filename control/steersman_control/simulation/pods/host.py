"""What a simulated pod asks its node, and one step of its life."""

from __future__ import annotations

import math
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from steersman.clock import Clock, rfc3339
from steersman.types.core import Container, Pod
from steersman_common.kubelet.admission import Port
from steersman_common.kubelet.allocations import Allocations
from steersman_common.kubelet.hostports import HostPorts
from steersman_common.kubelet.obstacles import Obstacle
from steersman_common.kubelet.obstacles import Step as Stage
from steersman_common.kubelet.rejections import Rejections

UNLIMITED: Final = {"cpu": "1P", "memory": "1E"}


@dataclass(frozen=True, slots=True)
class Behavior:
    """What one run of a container does.

    Attributes:
        run_s: the time until it exits by itself.
        reason: the reason of that exit. If empty, it follows from the exit code.
        message: the termination message.
        stop_s: the time from the stop signal to the exit.
        evict: the node fails the whole pod.
    """

    run_s: float = math.inf
    exit_code: int = 0
    reason: str = ""
    message: str = ""
    ready: bool = True
    log: str = ""
    stop_s: float = 0.0
    pull_error: bool = False
    evict: bool = False


class Host:
    """A node on which every pod starts at once, and runs until it is deleted. Subclasses assume less.

    Attributes:
        start_s: the time that a pod's sandbox takes.
        init_s: the time that an init container runs.
        enforces_deadlines: whether pods fail after their activeDeadlineSeconds.
        waits_for_gates: whether readiness gates count. Otherwise the controllers that open them are assumed to.
        delays_probes: whether probes wait for their initialDelaySeconds and successThreshold.
    """

    start_s = 0.0
    init_s = 0.0
    enforces_deadlines = False
    waits_for_gates = False
    delays_probes = False

    def __init__(self, clock: Clock) -> None:
        self.clock = clock

    def behavior(self, pod: Pod, container: Container, run: int) -> Behavior:  # noqa: ARG002
        """Return what a container does in its run with this number, counted from 0."""
        if container in pod.spec.init_containers and container.restart_policy != "Always":
            return Behavior(run_s=self.init_s)
        return Behavior()

    def obstacle(self, pod: Pod, steps: Collection[Stage], used_ports: Collection[Port] = ()) -> Obstacle | None:  # noqa: ARG002
        """Return the pod's first obstacle in these steps of its start, or None."""
        return None

    def container_obstacle(self, pod: Pod, container: Container, pod_ip: str) -> Obstacle | None:  # noqa: ARG002
        """Return why a container cannot be created, or None."""
        return None

    def running_obstacle(self, container: Container) -> Obstacle | None:  # noqa: ARG002
        """Return why a running container cannot become ready, or None."""
        return None

    def allocatable(self, pod: Pod) -> Mapping[str, str]:  # noqa: ARG002
        """Return the resources of the pod's node."""
        return UNLIMITED

    def started(self, pod: Pod) -> None:
        """Called when a pod has its sandbox, and its containers are about to start."""

    def warning(self, pod: Pod) -> str:  # noqa: ARG002
        """Return why the pod is not simulated as its annotations ask, or ""."""
        return ""


@dataclass(slots=True)
class NodeUse:
    """What the pods of one node hold, in the agent's own records.

    Attributes:
        resized: the keys of pods whose deferred resize another pod has made possible. They need a step.
    """

    allocations: Allocations = field(default_factory=Allocations)
    ports: HostPorts = field(default_factory=HostPorts)
    rejections: Rejections = field(default_factory=Rejections)
    resized: set[str] = field(default_factory=set)


class PodEvent(NamedTuple):
    """An event about a pod, or about one of its containers."""

    reason: str
    message: str
    warning: bool = False
    container: str = ""


@dataclass(slots=True)
class Step:
    """The inputs and results of one call of `SimulatedPod.advance`. Times are monotonic, except for `timestamp`.

    Attributes:
        next_at: when the pod has to be advanced again, even if nothing changes.
    """

    pod: Pod
    host: Host
    now: float = field(init=False)
    timestamp: str = field(init=False)
    events: list[PodEvent] = field(default_factory=list)
    next_at: float = math.inf

    def __post_init__(self) -> None:
        self.now = self.host.clock.monotonic()
        self.timestamp = rfc3339(self.host.clock.now())

    def has_reached(self, moment: float) -> bool:
        """Return whether a time has come. If not, ask for another step at that time."""
        if self.now < moment:
            self.next_at = min(self.next_at, moment)
        return self.now >= moment

    def repeat(self) -> None:
        """Ask for another step as soon as this one has been reported."""
        self.next_at = self.now
