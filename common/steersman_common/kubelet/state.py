"""The agent's local state of a pod: plain data, stored as it is in the pod's checkpoint.

The pod workers write it. `status` converts it to a PodStatus, and `steersman_node.pods.checkpoint` saves it
across agent restarts. Times are RFC 3339 strings, as they are reported.
"""

from __future__ import annotations

from msgspec import Struct, field

from steersman.types.core import ResourceRequirements
from steersman_common.kubelet.devices import PodDevices
from steersman_common.pods.containeroptions import Health, Healthcheck
from steersman_common.pods.keptlogs import Owner


class Waiting(Struct, tag="waiting"):
    """Not started; `reason` is Kubernetes' word (ContainerCreating, ErrImagePull, CrashLoopBackOff, …)."""

    reason: str
    message: str = ""


class Running(Struct, tag="running"):
    started_at: str


class Terminated(Struct, tag="terminated"):
    """The end of one instance of a container. `signal` is 0 when the process ended by itself."""

    exit_code: int
    reason: str
    finished_at: str
    started_at: str | None = None
    message: str = ""
    signal: int = 0
    container_id: str = ""
    was_stopped: bool = False  # the agent stopped the instance with its pod, or to replace it


class ProcessUser(Struct, frozen=True):
    """The user and groups that a container's first process started with."""

    uid: int
    gid: int
    groups: tuple[int, ...] = ()


class GracePeriod(Struct, frozen=True):
    """The time for a stop, on the monotonic clock. That clock restarts only with a reboot, which ends the containers."""

    began_at: float
    deadline: float
    is_forced: bool = False  # SIGKILL at once, without hooks or a stop signal


class StopProgress(Struct):
    """How far the stop of one instance has come. Times are on the monotonic clock."""

    grace: GracePeriod | None = None  # None: the instance stops because its pod does
    hook_began_at: float | None = None
    is_hook_done: bool = False
    signalled_at: float | None = None
    ignores_signal: bool = False


class LayerImage(Struct, frozen=True):
    """The image below a container's kept files: its name in the pod's spec, and the runtime's description as JSON."""

    name: str
    description: str


class ContainerLocal(Struct):
    """The state of one container across its restarts. Each run of the container is an *instance*.

    Attributes:
        attempt: the instance's number, from 0. It identifies the instance in the runtime.
        restart_count: the count that the API shows, except while `is_restart_pending`.
        last: how the previous instance ended.
        started: None until the first instance has run.
        crashes: the number of consecutive exits, for the back-off.
    """

    name: str
    image: str = ""
    image_id: str = ""
    container_id: str = ""
    state: Waiting | Running | Terminated = field(default_factory=lambda: Waiting("ContainerCreating"))
    last: Terminated | None = None
    restart_count: int = 0
    attempt: int = 0
    crashes: int = 0
    ready: bool = False
    started: bool | None = None
    done: bool = False  # the container has exited and will not be restarted
    renewing: bool = False  # the instance is being replaced, regardless of the restart policy
    applied: ResourceRequirements | None = None  # the limits last applied to the instance; None: not recorded
    healthcheck: Healthcheck | None = None  # the instance's Docker health check, which may come from the image
    health: Health = ""
    applied_pod_level: ResourceRequirements | None = None  # the pod's own resources at the time of `applied`
    probed_at_pod_ip: bool = False  # Serves 0.9.0: without it, that agent would send hooks to 127.0.0.1
    user: ProcessUser | None = None
    stop_signal: str = ""  # such as SIGTERM
    is_restart_pending: bool = False  # `restart_count` includes an instance that does not exist yet
    is_post_start_pending: bool = False  # the running instance's postStart hook has not succeeded
    stop: StopProgress | None = None  # set while the running instance is being stopped
    paused: Waiting | None = None  # what the status shows while the running instance is frozen for lack of disk space
    layer_image: LayerImage | None = None  # only with the container option `keep`

    @property
    def is_serving(self) -> bool:
        """Whether the status shows the container as ready. `ready` keeps the probes' verdict during a pause."""
        return self.ready and self.paused is None

    @property
    def succeeded(self) -> bool:
        return isinstance(self.state, Terminated) and self.state.exit_code == 0


class ConditionLocal(Struct):
    """When a condition last changed, and to what."""

    status: str
    since: str


class ResizeLocal(Struct):
    """A resize condition.

    A pending resize has the reason Deferred or Infeasible. A resize in progress has the reason Error, or none.
    """

    reason: str
    message: str
    generation: int  # the pod generation that requested the resize
    since: str


class Fulfilled(Struct, frozen=True):
    """The last request that the agent has carried out (see `pods.stopping`)."""

    serial: int
    is_stop: bool


class PodLocal(Struct):
    """A pod on this node.

    `ended` is set when the agent itself fails the pod (a deadline, fencing): the phase is then Failed, with this reason
    and message. `allocated` holds the resources that the node has granted each container.
    """

    uid: str
    namespace: str
    name: str
    start_time: str
    ip: str = ""
    second_ip: str = ""  # IPv6, if the cluster was dual stack when the pod started
    netns: str = ""
    sandbox_ready: bool = False
    ended: tuple[str, str] | None = None
    init: dict[str, ContainerLocal] = field(default_factory=dict)
    containers: dict[str, ContainerLocal] = field(default_factory=dict)
    conditions: dict[str, ConditionLocal] = field(default_factory=dict)
    ephemeral: dict[str, ContainerLocal] = field(default_factory=dict)  # added to the running pod, for debugging
    allocated: dict[str, ResourceRequirements] = field(default_factory=dict)
    resizes: dict[str, ResizeLocal] = field(default_factory=dict)  # by the condition's type
    allocated_pod_level: ResourceRequirements | None = None  # like `allocated`, for the pod's `spec.resources`
    applied_pod_level: ResourceRequirements | None = None  # as last applied to the pod's cgroup and all containers
    restarting: bool = False  # a RestartAllContainers rule matched, and the containers are being killed
    sandbox_replaced: bool = False  # the host restarted, and the init containers have to prepare the new sandbox
    devices: PodDevices = field(default_factory=dict)  # from device plug-ins
    unsupported: str = ""  # why the pod is held back: it needs a feature that Steersman lacks
    readdressed: bool = False  # the pod has a new address, and running containers may still have the old one
    stop: GracePeriod | None = None  # set until a stopping pod is torn down
    was_unready: bool = False  # a running container was failing its probes when the pod was stopped
    namespace_uid: str = ""  # empty until the agent knows it
    workload: Owner | None = None  # the controller of the pod's ReplicaSet or Job
    open_ports: tuple[str, ...] | None = None  # only while the pod is a starting replacement (see `pods.handover`)
    fulfilled: Fulfilled | None = None  # only with the container option `keep`

    def every(self) -> list[ContainerLocal]:
        """All containers, init containers first."""
        return [*self.init.values(), *self.containers.values(), *self.ephemeral.values()]

    def running_and_ended(self) -> tuple[int, int]:
        """How many containers run, and how many have ended."""
        states = [container.state for container in self.every()]
        return sum(isinstance(state, Running) for state in states), sum(
            isinstance(state, Terminated) for state in states
        )

    def find(self, name: str) -> ContainerLocal | None:
        """Return the regular, init or ephemeral container with this name."""
        return self.containers.get(name) or self.init.get(name) or self.ephemeral.get(name)
