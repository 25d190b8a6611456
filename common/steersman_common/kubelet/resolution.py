"""Resolves a container once: its variables, command, user, capabilities and mounts. Pure.

This is the work that the kubelet and containerd's CRI plug-in share. Later steps only add what needs the host: the paths
of volumes, devices, and the entries of the image's /etc/passwd. Probes need only the spec (`probecommands`).
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple, Protocol

from steersman.types.core import Container, Pod, SecurityContext
from steersman_common.kubelet import capabilities
from steersman_common.kubelet.environment import NO_FILE_VALUES, FileValues, command_line, environment
from steersman_common.kubelet.mounts import absolute
from steersman_common.kubelet.security import Security, check_user, security, with_image_user
from steersman_common.kubelet.sources import ConfigError, CreateError, Sources
from steersman_common.kubelet.volumemounts import ResolvedMount, resolve_mounts
from steersman_common.pods.containeroptions import NO_OPTIONS, ContainerOptions, options_of
from steersman_common.pods.resources import effective_limit

ETC_FILES: Final = ("/etc/hosts", "/etc/resolv.conf", "/etc/hostname")
MIN_MEMORY_BYTES: Final = 64 << 10  # no process starts with less; "512m" instead of "512Mi" is half a byte


class ImageConfig(Protocol):
    """The defaults that an image gives its containers."""

    @property
    def entrypoint(self) -> tuple[str, ...]: ...
    @property
    def command(self) -> tuple[str, ...]: ...
    @property
    def env(self) -> tuple[str, ...]: ...
    @property
    def working_dir(self) -> str: ...
    @property
    def user(self) -> str: ...


@dataclass(frozen=True, slots=True)
class NodeInputs:
    """The node's and the cluster's contributions to one container."""

    file_values: FileValues = field(default_factory=lambda: NO_FILE_VALUES)
    device_variables: Mapping[str, str] = field(default_factory=dict)  # the container's own variables override them
    volume_groups: tuple[int, ...] = ()  # the groups that the pod's PersistentVolumes give it
    confine_by_default: bool = False


class EtcFile(NamedTuple):
    """One of the pod's generated files in /etc."""

    path: str
    read_only: bool


class Notice(NamedTuple):
    """A warning event about a container that starts nevertheless."""

    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class ResolvedContainer:
    """A container's settings, with nothing left to expand, merge or check."""

    argv: tuple[str, ...]
    env: Mapping[str, str]  # the image's and the pod's; the runtime has defaults for PATH, HOSTNAME, HOME and TERM
    working_dir: str
    security: Security
    mounts: tuple[ResolvedMount, ...]
    etc_files: tuple[EtcFile, ...]
    fill: tuple[str, ...]  # the destinations of mounts that get the image's files if they are empty
    options: ContainerOptions
    warnings: tuple[Notice, ...]


def resolve(
    pod: Pod, container: Container, image: ImageConfig | None, sources: Sources, inputs: NodeInputs
) -> ResolvedContainer:
    """Resolve a container. Without an `image`, leave out the values and checks that depend on it.

    Raises:
        ConfigError: the container cannot start. The error's `reason` is its waiting reason.
    """
    options = options_for(pod, container)
    variables = {**inputs.device_variables, **environment(pod, container, sources, inputs.file_values)}
    mounts = resolve_mounts(pod, container, variables)
    replaced = set(map(absolute, options.tmpfs))
    mounts = tuple(mount for mount in mounts if mount.destination not in replaced)

    merged = security(pod, container, confine_by_default=inputs.confine_by_default)
    merged = replace(merged, supplemental_groups=merged.supplemental_groups + inputs.volume_groups)
    if options.user or image is not None:
        merged = with_image_user(merged, options.user or (image.user if image is not None else ""))
    check_user(pod, container, merged)
    if problem := memory_problem("container", int(effective_limit(container, "memory") or 0)):
        raise CreateError(problem)

    argv, args = command_line(container, variables)
    env = variables
    working_dir = container.working_dir
    if image is not None:
        argv = arguments(image, argv, args, clear_entrypoint=options.clear_entrypoint)
        env = image_variables(image) | variables
        working_dir = working_dir or image.working_dir
    is_docker = options is not NO_OPTIONS
    return ResolvedContainer(
        argv=argv,
        env=env,
        working_dir=absolute(working_dir),
        security=merged,
        mounts=mounts,
        etc_files=tuple(_etc_files(mounts, merged, is_docker=is_docker)),
        fill=_fillable(pod, mounts, merged, options),
        options=options,
        warnings=tuple(_warnings(container)),
    )


def memory_problem(owner: str, limit: int) -> str:
    """Return why nothing can start within a pod's or a container's memory limit, or "". 0 is no limit."""
    if not 0 < limit < MIN_MEMORY_BYTES:
        return ""
    return (
        f"the {owner}'s memory limit of {limit} bytes is too low for any process: for mebibytes, write Mi, as in 512Mi"
    )


def options_for(pod: Pod, container: Container) -> ContainerOptions:
    """Return the Docker settings that apply to a container. Raises ConfigError."""
    try:
        return options_of(pod) if any(regular.name == container.name for regular in pod.spec.containers) else NO_OPTIONS
    except ValueError as error:
        raise ConfigError(str(error)) from None


def arguments(
    image: ImageConfig, command: tuple[str, ...], args: tuple[str, ...], *, clear_entrypoint: bool = False
) -> tuple[str, ...]:
    """Return a container's argv. Raises CreateError if neither the pod nor the image says what to run.

    `command` replaces the image's entrypoint and command. `args` replaces only the image's command.
    """
    if command:
        return (*command, *args)
    has_entrypoint = not clear_entrypoint and image.entrypoint != ("",)  # `ENTRYPOINT [""]` resets a base image's
    argv = (*(image.entrypoint if has_entrypoint else ()), *(args or image.command))
    if not argv:
        raise CreateError("no command specified")
    return argv


def image_variables(image: ImageConfig) -> dict[str, str]:
    """Return an image's variables."""
    variables: dict[str, str] = {}
    for entry in image.env:
        name, equals, value = entry.partition("=")
        if name and equals:
            variables[name] = value
    return variables


def _etc_files(mounts: tuple[ResolvedMount, ...], merged: Security, *, is_docker: bool) -> Iterator[EtcFile]:
    """Yield the files that no volume replaces.

    A read-only root file system includes all of them with Docker, and all but /etc/hosts with Kubernetes.
    """
    mounted = {mount.destination for mount in mounts}
    for path in ETC_FILES:
        follows_root = is_docker or path != "/etc/hosts"
        if path not in mounted:
            yield EtcFile(path, read_only=merged.read_only_root and follows_root)


def _fillable(
    pod: Pod, mounts: tuple[ResolvedMount, ...], merged: Security, options: ContainerOptions
) -> tuple[str, ...]:
    """Return the mount paths to populate with the image's files, as Docker does for new volumes.

    These are the paths in `options.fill` that mount a whole emptyDir or writable claim.

    Filling creates files that root owns, so a container that may not run as the host's root gets none.
    """
    if merged.run_as_non_root or not pod.spec.host_users:
        return ()
    requested = set(map(absolute, options.fill))
    paths = []
    for mount in mounts:
        claim = mount.volume.persistent_volume_claim
        is_writable = mount.volume.empty_dir is not None or (claim is not None and not claim.get("readOnly"))
        if mount.destination in requested and is_writable and not mount.sub_path:
            paths.append(mount.destination)
    return tuple(paths)


def _warnings(container: Container) -> Iterator[Notice]:
    requested = (container.security_context or SecurityContext()).capabilities
    if requested is not None and (names := capabilities.unknown(requested)):
        yield Notice(
            "UnknownCapability", f"Ignoring {', '.join(names)} in securityContext.capabilities: no such capability"
        )
