"""The interface of a container runtime. Every operation that a crash could repeat is idempotent.

The life of a container
-----------------------
    pull ──► create_sandbox ──► start_container ──► (Exited event) ──► remove ──► remove_sandbox

A **sandbox** is a pod's namespaces, kept by bind mounts, with nothing running in it. A **container** is one attempt at
running one container of a pod: it runs once, exits once, and a restart is a new one with the next attempt number. Its
id's prefix is derived from (pod uid, name, attempt), so a start that is repeated after a crash finds the same container.

Promises
--------
- Containers survive restarts of the agent and of containerd, and no output is lost meanwhile.
- Every exit is reported by exactly one `Exited` event to each current subscriber, and by `containers()` until `remove`.
  This includes exits while the agent was not running.
- When an exit is reported the container's output is complete in its log file, and its processes are gone.
- Every failure is a `RuntimeFailure` whose `reason` is the one that Kubernetes shows ("ErrImagePull", …) and whose
  message holds the original error (the registry's, runc's).
"""

from __future__ import annotations

import asyncio
import datetime as dt
import hashlib
from collections.abc import AsyncGenerator, AsyncIterator, Collection, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Literal, Protocol, Self, TypeAlias

from steersman_common.images.errors import Cause
from steersman_common.images.logins import Credentials
from steersman_common.kubelet.mounts import Device as Device  # noqa: PLC0414 - part of this interface
from steersman_common.kubelet.mounts import Mount as Mount  # noqa: PLC0414
from steersman_common.kubelet.mounts import absolute as absolute  # noqa: PLC0414
from steersman_common.kubelet.security import Security as Security  # noqa: PLC0414
from steersman_common.kubelet.state import ProcessUser as ProcessUser  # noqa: PLC0414
from steersman_common.pods.containeroptions import FileAccess, Healthcheck


class RuntimeFailure(Exception):  # noqa: N818 - a failure, of the runtime
    """A container runtime operation failed.

    `reason` is one CamelCase word for a container's `state.waiting.reason` or an event's reason; `retryable` is False
    when the same call can only fail again (a name that does not parse, a user that the image does not know).
    """

    def __init__(self, reason: str, message: str, *, retryable: bool = True, cause: Cause = Cause.OTHER) -> None:
        super().__init__(message)
        self.reason = reason
        self.message = message
        self.retryable = retryable
        self.cause = cause  # of a failed pull


class OutputLost(RuntimeFailure):
    """A reader did not get all of a container's output."""

    def __init__(self, message: str) -> None:
        super().__init__("OutputLost", message, retryable=False)


class NotFound(RuntimeFailure):
    """No such container (it was removed, or never was)."""

    def __init__(self, message: str) -> None:
        super().__init__("NotFound", message, retryable=False)


# Reasons of RuntimeFailure.
ERR_IMAGE_PULL = "ErrImagePull"
INVALID_IMAGE_NAME = "InvalidImageName"
ERR_IMAGE_NEVER_PULL = "ErrImageNeverPull"  # the image is missing, and imagePullPolicy is Never
CREATE_SANDBOX_ERROR = "CreatePodSandboxError"
CREATE_CONTAINER_CONFIG_ERROR = "CreateContainerConfigError"  # the spec and the image contradict each other
CREATE_CONTAINER_ERROR = "CreateContainerError"
RUN_CONTAINER_ERROR = "RunContainerError"  # runc refused: no such file, permission denied, …
RUNTIME_UNAVAILABLE = "RuntimeUnavailable"  # containerd does not answer
RESIZE_ERROR = "ResizeError"  # an in-place resize failed


# --- images -------------------------------------------------------------------------------------------------------


RegistryAuth = Credentials


@dataclass(frozen=True, slots=True)
class PullSecret:
    """A login from one of a pod's imagePullSecrets, with the UID of that Secret."""

    uid: str
    login: RegistryAuth


@dataclass(frozen=True, slots=True)
class ImageUser:
    """The pod that asks for an image.

    Attributes:
        secrets: its logins for the image's registry.
        last_run: `Image.repo_digest` of the container's previous instance. A container can always restart from that image.
        arrived: when the pod reached this node (monotonic), if this is its first request. It must see every image that
            was built before then. None means before now.
    """

    namespace: str = ""
    secrets: tuple[PullSecret, ...] = ()
    last_run: str = ""
    arrived: float | None = None


NO_POD = ImageUser()


class ClusterRegistryUnavailable(RuntimeFailure):
    """A pull failed because the cluster's own registry did not say whether it has the image."""

    def __init__(self, message: str) -> None:
        super().__init__(ERR_IMAGE_PULL, message, cause=Cause.CLUSTER)


@dataclass(frozen=True, slots=True)
class Image:
    """An image that is unpacked and ready to start containers from."""

    name: str  # normalised reference: "docker.io/library/busybox:latest"; a qualified name for a namespace's image
    id: str  # the config's digest, "sha256:…": Kubernetes' image id
    digest: str  # the manifest's or index's digest, as the registry named it
    size_bytes: int  # compressed, as stored
    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    env: tuple[str, ...] = ()  # "NAME=value"
    working_dir: str = ""
    user: str = ""  # "", "1000", "www-data", "1000:1000"
    stop_signal: str = ""
    chain_id: str = ""  # the snapshot that holds the unpacked layers
    volumes: tuple[str, ...] = ()  # its VOLUME directories
    warning: str = field(default="", compare=False)  # from a pull, for the pod's events
    grants: tuple[str, ...] = field(default=(), compare=False)  # see `images.access`
    parts: frozenset[str] = field(default=frozenset(), compare=False)  # digests of its blobs, and its chain IDs
    contents: tuple[str, ...] = field(default=(), compare=False)  # digests of its manifests and blobs
    healthcheck: Healthcheck = Healthcheck()  # noqa: RUF009 - immutable
    audience: str = field(default="", compare=False, repr=False)  # see `images.access`; empty if it is not shared

    @property
    def repo_digest(self) -> str:
        """`repository@digest`, for `status.containerStatuses[].imageID`."""
        name = self.name.partition("@")[0]
        head, _, tail = name.rpartition("/")
        repository = f"{head}/{tail.partition(':')[0]}" if head else tail.partition(":")[0]
        return f"{repository}@{self.digest}"


# --- sandboxes ----------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class SandboxSpec:
    """The namespaces that a pod's containers share."""

    pod_uid: str
    hostname: str
    host_network: bool = False  # the agent's own network namespace, and its UTS namespace
    host_ipc: bool = False
    host_pid: bool = False
    share_pid: bool = False  # its containers see each other's processes
    user_namespace: bool = False  # a user namespace: root in the pod is unprivileged on the host
    runtime: str = ""  # the handler of its RuntimeClass; "": the node's default
    shm_bytes: int = 64 << 20  # size of /dev/shm, Docker's default
    sysctls: tuple[tuple[str, str], ...] = ()  # parameters of these namespaces: names with dots, and values
    resources: Resources | None = None  # the pod's cgroup limits; None: no pod-level limits


@dataclass(frozen=True, slots=True)
class Sandbox:
    """The paths of a pod's namespaces. An empty path means the host's namespace."""

    pod_uid: str
    netns: str  # bind mount of the network namespace, for PodNetwork.attach
    ipcns: str
    utsns: str
    shm: str  # the directory behind the pod's /dev/shm
    host_pid: bool = False
    share_pid: bool = False
    runtime: str = ""
    userns: str = ""
    host_id: int = 0  # the host id of user and group 0 in its user namespace
    is_new: bool = field(default=False, compare=False)  # none of its namespaces existed before this call


# --- containers ---------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class ContainerKey:
    """Identifies one attempt to run one container of a pod."""

    pod_uid: str
    namespace: str
    pod: str
    container: str
    attempt: int = 0

    @property
    def stem(self) -> str:
        """The id prefix (40 hexadecimal digits) of all containers that were started for this attempt."""
        return hashlib.sha256(f"{self.pod_uid}/{self.container}/{self.attempt}".encode()).hexdigest()[:40]


@dataclass(frozen=True, slots=True)
class Resources:
    """Requests and limits. CPU is in millicores and memory in bytes. None means not set."""

    cpu_request: int | None = None
    cpu_limit: int | None = None
    memory_limit: int | None = None
    oom_score_adj: int = 0  # −997 … 1000; the runtime raises it to what the agent itself may set


@dataclass(frozen=True, slots=True)
class ContainerSpec:
    """One container to start. Its command, variables, directory and user already include the image's defaults."""

    key: ContainerKey
    image: Image
    sandbox: Sandbox
    hostname: str
    log_path: str  # such as ".../0.log", rotated to 0.log.1 … 0.log.4. Its directory is created. Empty for no log
    argv: tuple[str, ...] = ()
    env: tuple[tuple[str, str], ...] = ()  # overrides the defaults for PATH, HOSTNAME, HOME and TERM
    working_dir: str = "/"
    mounts: tuple[Mount, ...] = ()  # volumes, /etc/hosts, /etc/resolv.conf, /etc/hostname, the termination log
    resources: Resources = Resources()
    security: Security = Security()  # noqa: RUF009 - immutable
    stdin: bool = False
    stdin_once: bool = False  # its input is closed when the first attached client leaves
    tty: bool = False
    stop_signal: str = ""  # overrides the image's stop signal
    keeps_layer: bool = False  # the next attempt with the same image gets this one's files, until `remove_layers`
    rootfs: str = ""  # a host directory to use as the root file system instead of the image
    target: str = ""  # a running container of the same pod, whose PID namespace this container joins
    labels: tuple[tuple[str, str], ...] = ()  # kept with the container, handed back by containers()
    devices: tuple[Device, ...] = ()
    tmpfs: tuple[tuple[str, tuple[str, ...]], ...] = ()  # memory file systems of this instance: path and mount options
    fill: tuple[str, ...] = ()  # destinations of mounts that get the image's files if they are empty
    files: tuple[tuple[str, FileAccess], ...] = ()  # by their path on the node: the container's own copies
    cdi_devices: tuple[str, ...] = ()  # qualified names, such as nvidia.com/gpu=0
    annotations: tuple[tuple[str, str], ...] = ()  # for the OCI runtime and its hooks
    open_files: int = 0  # the soft and hard limit, as far as the host allows; 0 inherits the limits of containerd
    ulimits: tuple[tuple[str, int, int], ...] = ()  # name, soft and hard limit; -1: as much as the host allows
    pids_limit: int = 0  # 0: no limit
    pid_namespace_of: str = ""  # the ID of a running container of another pod, whose PID namespace this one joins
    warnings: tuple[tuple[str, str], ...] = field(
        default=(), compare=False
    )  # reasons and messages, for the pod's events
    first_client: FirstClient | None = field(default=None, compare=False)

    @property
    def image_volumes(self) -> list[str]:
        """The image's VOLUME directories that nothing is mounted over."""
        mounted = (*(mount.destination for mount in self.mounts), *(path for path, _ in self.tmpfs), "/")
        return sorted(set(map(absolute, self.image.volumes)) - set(map(absolute, mounted)))


@dataclass(frozen=True, slots=True)
class Exit:
    """How a container ended. `reason` is Completed, Error, OOMKilled or ContainerStatusUnknown (nobody saw it end)."""

    code: int  # the exit code; 128 + signal number when a signal ended it
    reason: str
    finished_at: dt.datetime
    message: str = ""


@dataclass(frozen=True, slots=True)
class Container:
    """A container that was started and not yet removed."""

    id: str  # the runtime's: 64 hexadecimal digits, the key's stem and a unique suffix
    key: ContainerKey
    image: str  # Image.name
    image_id: str  # Image.repo_digest
    log_path: str
    pid: int  # 0 when it has exited
    started_at: dt.datetime
    exit: Exit | None = None
    labels: tuple[tuple[str, str], ...] = ()
    user: ProcessUser | None = None
    stop_signal: str = ""  # such as SIGTERM

    @property
    def running(self) -> bool:
        return self.exit is None


@dataclass(frozen=True, slots=True)
class Exited:
    """A container has ended; `container.exit` is set."""

    container: Container


@dataclass(frozen=True, slots=True)
class ExitDelayed:
    """A container's process has ended, but `Exited` is late, for example because the disk is stalled."""

    container_id: str


@dataclass(frozen=True, slots=True)
class ConnectionChanged:
    """The connection to the runtime was lost or restored. Exits during an outage follow as `Exited` events."""

    connected: bool


RuntimeEvent: TypeAlias = Exited | ExitDelayed | ConnectionChanged


@dataclass(frozen=True, slots=True)
class Layer:
    """The disk usage of a container's writable layer."""

    size_bytes: int
    inodes: int


# --- exec and logs ------------------------------------------------------------------------------------------------

Stream: TypeAlias = Literal["stdout", "stderr"]


class Attachment(Protocol):
    """The streams of a container's main process. Closing the attachment leaves the process running."""

    tty: bool  # the container has a terminal

    def output(self) -> AsyncIterator[tuple[Stream, bytes]]:
        """Yield output until both streams are closed. With a tty, everything is stdout.

        Raises OutputLost if the output was cut off.
        """
        ...

    async def write(self, data: bytes) -> None:
        """Write to its standard input; waits while the pipe is full. Nothing happens once it is closed."""
        ...

    async def close_stdin(self) -> None:
        """Close standard input.

        A container's main process sees EOF only with `stdin_once`. Otherwise, `output` ends shortly afterwards.
        """
        ...

    async def resize(self, width: int, height: int) -> None: ...

    async def close(self) -> None: ...

    async def __aenter__(self) -> Self: ...

    async def __aexit__(self, *error: object) -> None: ...


@dataclass(frozen=True, slots=True)
class FirstClient:
    """A client that is attached before a container's process starts.

    The runtime sets `attachment` when the process has started. The client cancels it if it leaves before that.
    """

    stdin: bool
    attachment: asyncio.Future[Attachment]


class ExecProcess(Attachment, Protocol):
    """A process started in a running container. Close it, or leave its `async with`: that also kills it."""

    async def wait(self) -> int:
        """Wait for the process to exit. Return its exit code, or 128 plus the number of the signal that killed it."""
        ...


# How long the start of an exec may take, as the kubelet's runtimeRequestTimeout. runc starts it within the container's
# CPU limit, and waits for the disk.
EXEC_START_S = 120.0


@dataclass(frozen=True, slots=True)
class LogOptions:
    """Selects the log lines to read. `since` is compared with each line's timestamp."""

    follow: bool = False  # go on until the container has ended
    tail_lines: int | None = None
    since: dt.datetime | None = None
    stream: Stream | None = None  # None: both
    timestamps: bool = False  # begin each line with its time: RFC 3339, nanoseconds, UTC
    complete: bool = False  # raise OutputLost if requested output was discarded
    all_runs: bool = False  # begin with the logs of the container's earlier attempts


# --- the runtime --------------------------------------------------------------------------------------------------


class Runtime(Protocol):
    """A container runtime. Any method may raise RuntimeFailure with RUNTIME_UNAVAILABLE after a timeout."""

    async def start(self) -> None:
        """Connect, adopt running containers and collect missed exits. Waits until the runtime responds."""
        ...

    async def close(self) -> None:
        """Disconnect. Containers keep running; their output waits in pipes for the next agent."""
        ...

    async def version(self) -> str:
        """Return the value for nodeInfo.containerRuntimeVersion, such as "containerd://1.6.20"."""
        ...

    async def pull(
        self,
        reference: str,
        auths: Sequence[RegistryAuth] = (),
        *,
        cluster_only: bool = False,
        user: ImageUser = NO_POD,
    ) -> Image:
        """Fetch and unpack an image. Concurrent callers with the same reference share one pull.

        The pull ends when its last caller is cancelled, and a later pull resumes its downloads.
        Each credential is tried in turn, and then anonymous access.

        With `cluster_only`, no registry but the cluster's own is asked. `auths` must include the logins of `user`.

        Raises:
            RuntimeFailure: ErrImagePull with the registry's message, InvalidImageName, or ErrImageNeverPull.
        """
        ...

    async def image(self, reference: str, user: ImageUser = NO_POD) -> Image | None:
        """Return the image if it is here, whole and unpacked, and the pod may use it without a pull."""
        ...

    async def is_outdated(self, reference: str, user: ImageUser = NO_POD) -> bool:
        """Return whether a local image should be pulled again.

        That is the case if the cluster's registry has a different image, or if the local image is a stand-in.
        """
        ...

    async def images(self) -> list[Image]: ...

    async def remove_image(self, reference: str) -> None: ...

    async def discard_unfinished_pulls(self, needed: Collection[str] = ()) -> bool:
        """Delete the data of failed and cancelled pulls, except for `needed` images. Return whether there were any."""
        ...

    async def create_sandbox(self, spec: SandboxSpec) -> Sandbox:
        """Create a pod's namespaces, set the hostname and bring loopback up. Existing namespaces are reused."""
        ...

    async def show_image(self, pod_uid: str, image: Image, place: Path) -> None:
        """Mount an image's files read-only at a host directory. Idempotent. The directory's creator must unmount it.

        The image's layers stay until `remove_sandbox`. Raises RuntimeFailure: CreateContainerError.
        """
        ...

    async def update_sandbox(self, pod_uid: str, resources: Resources) -> None:
        """Change a pod's cgroup limits. They must not be lower than those of any of its containers.

        Raises:
            RuntimeFailure: ResizeError, also if the memory usage exceeds the new limit. Nothing is changed then.
        """
        ...

    async def remove_sandbox(self, pod_uid: str) -> None:
        """Remove the namespaces and the pod's cgroup. Remove its containers first, except for cancelled starts."""
        ...

    def kill_pod(self, pod_uid: str) -> None:
        """Send SIGKILL to all of a pod's processes, and fail its container starts until its sandbox is removed.

        This needs neither the disk nor the runtime's daemon. The exits are reported as usual.
        """
        ...

    async def sandboxes(self) -> list[str]:
        """Return the UIDs of the pods that have a complete or partial sandbox."""
        ...

    async def start_container(self, spec: ContainerSpec) -> Container:
        """Create and start a container. If this attempt was started before, return the existing container.

        Raises:
            RuntimeFailure: CreateContainerConfigError, CreateContainerError or RunContainerError; nothing is left behind.
        """
        ...

    async def update_container(self, container_id: str, resources: Resources) -> None:
        """Change a running container's resources. Raises NotFound, and RuntimeFailure as `update_sandbox` does."""
        ...

    async def signal(self, container_id: str, name: str | None = None) -> bool:
        """Send a signal, by default the stop signal. Return False if it is certain to be ignored. Raises NotFound."""
        ...

    async def stop(self, container_id: str, grace_seconds: float, signal: int | None = None) -> Exit:
        """Stop a container, and return its exit.

        This sends `signal`, and SIGKILL after the grace period. The default signal is the image's stop signal, or else
        SIGTERM.

        A call while another is under way may only shorten the grace. Raises NotFound.
        """
        ...

    async def remove(self, container_id: str) -> None:
        """Forget a container and its root file system; kills it if it still runs. Its log file stays. Idempotent."""
        ...

    async def pods_with_layers(self) -> list[str]:
        """Return the UIDs of the pods that have started a container with `keeps_layer`."""
        ...

    async def remove_layers(self, pod_uid: str) -> None:
        """Delete the layers that a pod's containers have kept. Remove the containers first. Idempotent."""
        ...

    async def containers(self) -> list[Container]:
        """List this node's running and exited containers, from a cache that the runtime's events keep up to date."""
        ...

    def events(self) -> AsyncIterator[RuntimeEvent]:
        """Subscribe to events. The subscription is active when this call returns."""
        ...

    async def exec(
        self,
        container_id: str,
        argv: Sequence[str],
        *,
        tty: bool = False,
        stdin: bool = False,
        size: tuple[int, int] | None = None,
        user: Security | None = None,
    ) -> ExecProcess:
        """Run one more process in a running container, with its user, environment and directory.

        `size` is the width and height with which its terminal begins; a program may ask for it before any `resize`.
        `user` replaces the container's user and groups.
        """
        ...

    async def attach(self, container_id: str, *, stdin: bool = False) -> Attachment:
        """Return the streams of a running container, from now on; `stdin` is ignored when it has none. Raises NotFound."""
        ...

    def logs(self, log_path: str, options: LogOptions = LogOptions()) -> AsyncGenerator[bytes, None]:
        """Yield a container's log in chunks of whole lines, with its rotated files. The container need not exist."""
        ...

    async def layer(self, container_id: str) -> Layer:
        """Measure a container's writable layer. This is slow, because the runtime walks its files. Raises NotFound."""
        ...

    async def written_volumes(self, container_id: str) -> list[str]:
        """Return the image's VOLUME directories without a mount that a running container has written to. Raises NotFound."""
        ...


def log_directory(root: Path, key: ContainerKey) -> Path:
    """Where a container's logs belong, as Kubernetes lays them out: NAMESPACE_POD_UID/CONTAINER/ATTEMPT.log."""
    return root / f"{key.namespace}_{key.pod}_{key.pod_uid}" / key.container
