"""Container settings that Docker has and Kubernetes lacks. `steer compose` writes them, and the agent acts on them.

They are one pod annotation with a JSON object, and apply to the pod's regular containers. Only `devices` grants a
privilege (see the module `nodedevices`). For the others, a pod could get the same effect from another image or command, and
it can join only a pod of its namespace that allows it.

The keys are the fields of `ContainerOptions` in camelCase:

    {"user": "node:node", "clearEntrypoint": true, "healthcheck": {"interval": 10, "startPeriod": 60}, "fill": ["/data"],
     "tmpfs": {"/run": ["size=1m", "mode=700"]}, "hosts": [["my_host", "host-gateway"]], "ulimits": {"nofile": [1024, 4096]},
     "joins": {"network": {"labels": {"app": "vpn"}, "healthy": true}}}

`healthcheck` runs the exec readiness probe, or else the image's HEALTHCHECK, by Docker's rules. A pod can join only a
pod on its own node.

`fill` is ignored with `runAsNonRoot` or `hostUsers: false`. A pod with `shares` must have a single container, which
gets new namespaces at each restart.
"""

from __future__ import annotations

from functools import lru_cache
from typing import Annotated, Any, Final, Literal

import msgspec

from steersman.types import KubeObject
from steersman_common.pods.nodedevices import NodeDevice
from steersman_common.wellknown import CONTAINER_STATUS_UNKNOWN

CONTAINER_OPTIONS: Final = "steersman.io/container-options"
HEALTHY: Final = "steersman.io/Healthy"  # pod condition, with a Health as its reason
HOST_GATEWAY: Final = "host-gateway"  # in `hosts`: the address of the pod's node
TMPFS_OPTION: Final = r"(no)?(exec|suid|dev|atime)|r[ow]|(size|nr_inodes)=\d+[kKmMgG%]?|mode=[0-7]{1,5}|[ug]id=\d+"
IMAGE_INSPECTED: Final = "ImageInspected"  # the reason of a terminated container with `inspect_image`
# Serves 0.9.0: its agent would ignore these options, but refuses their entries in `shares`, and quotes them.
_GUARDS: Final = {
    "devices": "devices need Steersman 0.10 on the node",
    "dns": "dns needs Steersman 0.10 on the node",
}
STOPPED: Final = "Stopped"  # the reason of a container with `keep` that a request or its host's shutdown has stopped

NamespaceKind = Literal["network", "ipc", "pid"]
# The limits that protect a container from itself. Those that protect the node, such as memlock, cannot be changed.
Ulimit = Literal["as", "core", "cpu", "data", "fsize", "locks", "nofile", "nproc", "rss", "stack"]
_Limit = Annotated[int, msgspec.Meta(ge=-1, le=2**63 - 1)]  # -1: unlimited
_Id = Annotated[int, msgspec.Meta(ge=0, le=2**31 - 1)]
Health = Literal["", "Starting", "Healthy", "Unhealthy"]  # "": the container has no health check
_Word = Annotated[str, msgspec.Meta(pattern=r"^\S+\Z")]
_TmpfsOption = Annotated[str, msgspec.Meta(pattern=rf"^({TMPFS_OPTION})\Z")]


class Healthcheck(msgspec.Struct, frozen=True, omit_defaults=True, rename="camel"):
    """A Docker health check. Times are in seconds. A field that is empty or zero is inherited."""

    command: tuple[str, ...] = ()
    interval: float = 0
    timeout: float = 0
    start_period: float = 0
    start_interval: float = 0
    retries: int = 0

    def over(self, base: Healthcheck) -> Healthcheck:
        """Return a copy whose unset fields are taken from `base`."""
        return Healthcheck(*(getattr(self, name) or getattr(base, name) for name in self.__struct_fields__))


class Join(msgspec.Struct, frozen=True, omit_defaults=True):
    """Selects the pod whose namespace a container joins. With `healthy`, the container waits until that pod is ready."""

    labels: dict[str, str]
    healthy: bool = False


class FileAccess(msgspec.Struct, frozen=True, omit_defaults=True):
    """The mode and the owner of a file. The default owner is the container's user, with its group."""

    mode: Annotated[int, msgspec.Meta(ge=0, le=0o777)]
    user: _Id | None = None
    group: _Id | None = None


class ContainerOptions(msgspec.Struct, frozen=True, omit_defaults=True, rename="camel"):
    """The value of the annotation.

    Attributes:
        user: replaces the image's USER, so it may be a name. The security context still takes precedence.
        clear_entrypoint: run the image's CMD without its ENTRYPOINT.
        healthcheck: decides readiness, with the image's HEALTHCHECK as its defaults.
        fill: mount paths of volumes that get the image's files if they are empty.
        tmpfs: mount options by path. A tmpfs replaces the volume that is mounted there.
        files: by path, for what a subPath of a ConfigMap or Secret provides. Other paths are ignored.
        hosts: lines of /etc/hosts as (name, address).
        restart: after which exits the container is restarted. Otherwise it stays terminated and the pod stays Running,
            so that its controller does not replace it.
        max_restarts: the limit for `on-failure`; 0: none.
        shares: the namespaces of this pod that other pods may join.
        joins: the namespaces of other pods in which the containers run.
        no_network: the pod's own network namespace has only a loopback interface.
        tun: the containers get /dev/net/tun. Creating a tunnel with it needs NET_ADMIN.
        devices: the node's devices that the containers get.
        ulimits: soft and hard limits. The runtime lowers them to its own hard limits.
        pids_limit: how many processes and threads each container may have; 0: no limit.
        dns: the nameservers that a Compose pod's outside names are forwarded to, from its own network namespace.
            Each is an address, or a service of its project.
        inspect_image: the image is pulled, but nothing runs. The container terminates at once, and its message is a
            JSON list of the image's VOLUME directories.
        keep: the containers keep their files, their image and the logs of all their runs until the pod is removed. They
            can be stopped and started (see `stopping`).
    """

    user: str = ""
    clear_entrypoint: bool = False
    healthcheck: Healthcheck | None = None
    fill: tuple[str, ...] = ()
    tmpfs: dict[str, tuple[_TmpfsOption, ...]] = {}
    files: dict[str, FileAccess] = {}
    hosts: tuple[tuple[_Word, _Word], ...] = ()
    restart: Literal["always", "on-failure", "no"] = "always"
    max_restarts: int = 0
    shares: tuple[NamespaceKind, ...] = ()
    joins: dict[NamespaceKind, Join] = {}
    no_network: bool = False
    tun: bool = False
    ulimits: dict[Ulimit, tuple[_Limit, _Limit]] = {}
    pids_limit: Annotated[int, msgspec.Meta(ge=0, le=2**31)] = 0
    inspect_image: bool = False
    devices: tuple[NodeDevice, ...] = ()
    dns: Annotated[tuple[_Word, ...], msgspec.Meta(max_length=3)] = ()
    keep: bool = False

    def restarts(self, exit_code: int, reason: str, restart_count: int) -> bool:
        """Return whether to restart an exited container. One that did not end by itself always restarts."""
        if self.restart == "always" or reason in (CONTAINER_STATUS_UNKNOWN, STOPPED):
            return True
        return self.restart == "on-failure" and exit_code != 0 and not 0 < self.max_restarts <= restart_count


NO_OPTIONS: Final = ContainerOptions()


def health_command(test: list[str]) -> tuple[str, ...]:
    """The command of a health check's `test`, in a Compose file or an image; empty for NONE."""
    match test:
        case ["CMD-SHELL", *words]:
            return "/bin/sh", "-c", *words
        case ["CMD", *words]:
            return tuple(words)
    return ()


def options_of(pod: KubeObject) -> ContainerOptions:
    """A pod's options. Raises ValueError if the annotation is invalid."""
    text = pod.metadata.annotations.get(CONTAINER_OPTIONS)
    return decoded(text) if text else NO_OPTIONS


def valid_options_of(pod: KubeObject) -> ContainerOptions:
    """Return a pod's options, or the defaults if the annotation is invalid.

    The agent reports an invalid annotation when it starts a container.
    """
    try:
        return options_of(pod)
    except ValueError:
        return NO_OPTIONS


def newer_options(options: ContainerOptions) -> list[str]:
    """Return the names of the options with which an agent of 0.9.0 starts no container."""
    return [name for name in _GUARDS if getattr(options, name)]


def encoded(options: ContainerOptions) -> str:
    """Return the value of the annotation."""
    document = msgspec.to_builtins(options)
    if newer := newer_options(options):
        document["shares"] = [*options.shares, *(_GUARDS[name] for name in newer)]
    return msgspec.json.encode(document).decode()


@lru_cache(maxsize=256)
def decoded(text: str) -> ContainerOptions:
    """Parse the value of the annotation. Raises ValueError."""
    try:
        document = msgspec.json.decode(text, type=dict[str, Any])
        if isinstance(document.get("shares"), list):
            document["shares"] = [kind for kind in document["shares"] if kind not in _GUARDS.values()]
        return msgspec.convert(document, ContainerOptions)
    except (msgspec.DecodeError, RecursionError) as error:
        raise ValueError(f"the annotation {CONTAINER_OPTIONS} is invalid: {error}") from None
