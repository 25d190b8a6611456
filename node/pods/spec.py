"""Builds the ContainerSpec from which the runtime starts one container instance."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path
from typing import Final

from node.devices.injection import device_environment, with_devices
from node.pods.host import PodHost
from node.podspec import etcfiles
from node.podspec.resources import resources
from node.runtime import interface as rt
from steersman.types.core import (
    AppArmorProfile,
    Capabilities,
    Container,
    Pod,
    PodSecurityContext,
    SeccompProfile,
    SecurityContext,
    SELinuxOptions,
)
from steersman_common.containeroptions import NO_OPTIONS, TUN_DEVICE, ContainerOptions, options_of
from steersman_common.kubelet.environment import NO_FILE_VALUES, FileValues, command_line, environment
from steersman_common.kubelet.probecommands import with_expanded_probes
from steersman_common.kubelet.sources import ConfigError
from steersman_common.kubelet.state import PodLocal
from steersman_common.newdefaults import DEFAULT_APPARMOR, FIXED_OPEN_FILES, KUBELET_RULES, OPEN_FILES, STRICT_COMPOSE

_TUN: Final = rt.Device(TUN_DEVICE, TUN_DEVICE)


def key_of(pod: Pod, container: str, attempt: int) -> rt.ContainerKey:
    """Return the name of an instance in the runtime."""
    return rt.ContainerKey(pod.uid, pod.namespace, pod.name, container, attempt)


def log_file(host: PodHost, key: rt.ContainerKey) -> Path:
    """Return the path of an instance's log file."""
    return rt.log_directory(host.node.logs_root, key) / f"{key.attempt}.log"


def message_file(host: PodHost, key: rt.ContainerKey) -> Path:
    """Return the file behind an instance's terminationMessagePath."""
    return host.checkpoint.directory(key.pod_uid) / "containers" / key.container / f"{key.attempt}-termination-log"


def options_for(pod: Pod, container: Container) -> ContainerOptions:
    """Return the Docker settings that apply to a container. Raises ConfigError."""
    try:
        return options_of(pod) if any(regular.name == container.name for regular in pod.spec.containers) else NO_OPTIONS
    except ValueError as error:
        raise ConfigError(str(error)) from None


def resolved_probes(host: PodHost, container: Container) -> Container:
    """Return a container with the commands that its probes run."""
    return with_expanded_probes(container, kubelet_rules=host.has_default(KUBELET_RULES))


def container_spec(
    host: PodHost,
    pod: Pod,
    local: PodLocal,
    sandbox: rt.Sandbox,
    container: Container,
    attempt: int,
    image: rt.Image,
    file_values: FileValues = NO_FILE_VALUES,
) -> rt.ContainerSpec:
    """Build the spec for one attempt of a container, and create the files that it mounts.

    Raises:
        ConfigError, VolumeError: an object or volume that the container refers to is missing.
    """
    ip, second_ip = (
        (host.node.ip, host.cluster.second_host_ip) if pod.spec.host_network else (local.ip, local.second_ip)
    )
    surroundings = host.surroundings(ip, second_ip=second_ip)
    variables = environment(pod, container, surroundings, file_values)
    devices = local.devices.get(container.name, {})
    variables = device_environment(devices) | variables
    command, args = command_line(container, variables)
    key = key_of(pod, container.name, attempt)
    hostname = etcfiles.kernel_name(pod, host.cluster.cluster_domain, host.node.hostname)
    options = options_for(pod, container)
    mounts = [
        mount for mount in host.volumes.mounts(pod, container, variables) if mount.destination not in options.tmpfs
    ]
    entrypoint = () if options.clear_entrypoint else image.entrypoint
    spec = rt.ContainerSpec(
        key=key,
        image=replace(image, user=options.user or image.user, entrypoint=entrypoint),
        sandbox=sandbox,
        hostname=hostname,
        log_path=str(log_file(host, key)),
        command=command or None,
        args=args or None,
        env=(("HOSTNAME", hostname), *variables.items()),
        working_dir=container.working_dir,
        mounts=(*mounts, *_own_files(host, container, key, options)),
        resources=resources(pod, container, host.node.memory_bytes),
        security=security(
            pod,
            container,
            confine_by_default=host.cluster.confine_by_default,
            apparmor_by_default=host.has_default(DEFAULT_APPARMOR),
        ),
        open_files=OPEN_FILES if host.has_default(FIXED_OPEN_FILES) else 0,
        stdin=container.stdin,
        stdin_once=container.stdin_once,
        tty=container.tty,
        stop_signal=container.lifecycle.stop_signal if container.lifecycle is not None else "",
        target=container.target_container_name,
        devices=(*host.volumes.devices(pod, container), *([_TUN] if options.tun else [])),
        tmpfs=tuple(options.tmpfs.items()),
        fill=_fillable(pod, container, options),
        ulimits=tuple((name, *limits) for name, limits in options.ulimits.items()),
        pids_limit=options.pids_limit,
    )
    return with_devices(spec, devices)


def image_volume_warning(pod: Pod, container: Container, spec: rt.ContainerSpec) -> str:
    """Warn that the image's VOLUME directories are not persistent.

    Return "" if there are none, or if the container has no Docker options.
    """
    if options_for(pod, container) is NO_OPTIONS or not spec.image_volumes:
        return ""
    return (
        f"The image keeps data in {', '.join(spec.image_volumes)}. Unlike with Docker, this data is lost when the "
        "container stops: mount a named volume there"
    )


def _fillable(pod: Pod, container: Container, options: ContainerOptions) -> tuple[str, ...]:
    """Return the mount paths to populate with the image's files, as Docker does for new volumes.

    These are the paths in `options.fill` that mount a whole emptyDir or writable claim.

    Filling creates files that root owns, so a container that may not run as the host's root gets none.
    """
    if not options.fill or security(pod, container).run_as_non_root or not pod.spec.host_users:
        return ()
    writable = {
        volume.name
        for volume in pod.spec.volumes
        if volume.empty_dir is not None
        or (volume.persistent_volume_claim is not None and not volume.persistent_volume_claim.get("readOnly"))
    }
    return tuple(
        mount.mount_path
        for mount in container.volume_mounts
        if mount.mount_path in options.fill and mount.name in writable and not (mount.sub_path or mount.sub_path_expr)
    )


def _own_files(host: PodHost, container: Container, key: rt.ContainerKey, options: ContainerOptions) -> list[rt.Mount]:
    """Return the mounts for the /etc files and the termination message. A volume mount overrides an /etc file."""
    directory = host.checkpoint.directory(key.pod_uid)
    mounted_paths = {mount.mount_path.rstrip("/") for mount in container.volume_mounts}
    files = [("hosts", "/etc/hosts"), ("resolv.conf", "/etc/resolv.conf"), ("hostname", "/etc/hostname")]
    # With Docker, a read-only root file system includes these files.
    is_strict = options is not NO_OPTIONS and host.has_default(STRICT_COMPOSE)
    read_only = is_strict and (container.security_context or SecurityContext()).read_only_root_filesystem
    mounts = [
        rt.Mount(str(directory / name), destination, read_only=read_only, relabel=True)
        for name, destination in files
        if destination not in mounted_paths and (directory / name).exists()
    ]
    if container.termination_message_path:
        path = message_file(host, key)
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch(mode=0o666)
        path.chmod(0o666)  # the container's user writes it
        mounts.append(rt.Mount(str(path), container.termination_message_path, relabel=True))
    return mounts


def security(
    pod: Pod, container: Container, *, confine_by_default: bool = False, apparmor_by_default: bool = False
) -> rt.Security:
    """Merge the pod's and the container's security contexts. The container's settings take precedence.

    With `confine_by_default`, unset seccomp and AppArmor profiles are RuntimeDefault. `apparmor_by_default` does that
    for AppArmor only.
    """
    pod_context, context = (
        pod.spec.security_context or PodSecurityContext(),
        container.security_context or SecurityContext(),
    )
    capabilities = context.capabilities or Capabilities()
    default = "RuntimeDefault" if confine_by_default else "Unconfined"
    seccomp = context.seccomp_profile or pod_context.seccomp_profile or SeccompProfile(default)
    default_apparmor = AppArmorProfile("RuntimeDefault" if apparmor_by_default else default)
    apparmor = context.app_armor_profile or pod_context.app_armor_profile or default_apparmor
    options = context.se_linux_options or pod_context.se_linux_options or SELinuxOptions()
    label = (options.user, options.role, options.type, options.level)
    return rt.Security(
        run_as_user=context.run_as_user if context.run_as_user is not None else pod_context.run_as_user,
        run_as_group=context.run_as_group if context.run_as_group is not None else pod_context.run_as_group,
        run_as_non_root=bool(
            context.run_as_non_root if context.run_as_non_root is not None else pod_context.run_as_non_root
        ),
        supplemental_groups=pod_context.supplemental_groups
        + ((pod_context.fs_group,) if pod_context.fs_group is not None else ()),
        image_groups=pod_context.supplemental_groups_policy != "Strict",
        privileged=context.privileged,
        allow_privilege_escalation=context.allow_privilege_escalation is not False,
        read_only_root=context.read_only_root_filesystem,
        add_capabilities=capabilities.add,
        drop_capabilities=capabilities.drop,
        seccomp=seccomp.type,
        seccomp_file=seccomp.localhost_profile,
        unmasked_proc=context.proc_mount == "Unmasked",
        apparmor=apparmor.type,
        apparmor_profile=apparmor.localhost_profile,
        apparmor_optional=apparmor is default_apparmor and apparmor.type != default,
        selinux=label if any(label) else None,
    )
