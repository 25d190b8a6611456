"""Merges a pod's and a container's securityContext, and chooses the container's user. Pure.

Source: security_context.go and security_context_others.go in k8s.io/kubernetes/pkg/kubelet/kuberuntime.
"""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import Final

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
from steersman_common.kubelet.capabilities import DEFAULT_CAPABILITIES, granted
from steersman_common.kubelet.sources import ConfigError, CreateError

MAX_ID: Final = 2**31 - 1  # the largest user or group ID that Kubernetes and containerd accept


@dataclass(frozen=True, slots=True)
class Security:
    """The merged securityContext of a pod and a container."""

    user: str = ""  # an ID, or a name in the image's /etc/passwd; empty until `with_image_user` has chosen it
    group: str = ""  # an ID, or a name in the image's /etc/group; empty for the user's own group
    run_as_non_root: bool = False
    supplemental_groups: tuple[int, ...] = ()  # fsGroup included
    privileged: bool = False
    allow_privilege_escalation: bool = True
    read_only_root: bool = False
    capabilities: frozenset[str] = frozenset(DEFAULT_CAPABILITIES)  # a privileged container gets all instead
    seccomp: str = "Unconfined"  # or RuntimeDefault, or Localhost
    seccomp_file: str = ""  # for Localhost, below the node's directory of profiles
    unmasked_proc: bool = False  # exposes all of /proc, for nested containers
    image_groups: bool = True  # whether the groups that the image's /etc/group gives the user count
    apparmor: str = "Unconfined"  # or RuntimeDefault, or Localhost
    apparmor_profile: str = ""  # for Localhost, the name of a loaded profile
    apparmor_optional: bool = False  # nobody asked for RuntimeDefault, so a host that cannot load it runs without it
    selinux: tuple[str, str, str, str] | None = None  # user, role, type and level; empty ones are the host's defaults


def security(pod: Pod, container: Container, *, confine_by_default: bool = False) -> Security:
    """Merge the pod's and the container's security contexts. The container's settings take precedence.

    An unset AppArmor profile is RuntimeDefault. With `confine_by_default`, so is an unset seccomp profile.
    """
    pod_context, context = (
        pod.spec.security_context or PodSecurityContext(),
        container.security_context or SecurityContext(),
    )
    user = run_as_user(pod, container)
    group = context.run_as_group if context.run_as_group is not None else pod_context.run_as_group
    default = "RuntimeDefault" if confine_by_default else "Unconfined"
    seccomp = context.seccomp_profile or pod_context.seccomp_profile or SeccompProfile(default)
    named_apparmor = context.app_armor_profile or pod_context.app_armor_profile
    apparmor = named_apparmor or AppArmorProfile("RuntimeDefault")
    options = context.se_linux_options or pod_context.se_linux_options or SELinuxOptions()
    label = (options.user, options.role, options.type, options.level)
    return Security(
        user="" if user is None else str(user),
        group="" if group is None else str(group),
        run_as_non_root=bool(
            context.run_as_non_root if context.run_as_non_root is not None else pod_context.run_as_non_root
        ),
        supplemental_groups=pod_context.supplemental_groups
        + ((pod_context.fs_group,) if pod_context.fs_group is not None else ()),
        image_groups=pod_context.supplemental_groups_policy != "Strict",
        privileged=context.privileged,
        allow_privilege_escalation=context.allow_privilege_escalation is not False,
        read_only_root=context.read_only_root_filesystem,
        capabilities=granted(context.capabilities or Capabilities()),
        seccomp=seccomp.type,
        seccomp_file=seccomp.localhost_profile,
        unmasked_proc=context.proc_mount == "Unmasked",
        apparmor=apparmor.type,
        apparmor_profile=apparmor.localhost_profile,
        apparmor_optional=named_apparmor is None and not confine_by_default,
        selinux=label if any(label) else None,
    )


def with_image_user(merged: Security, image_user: str) -> Security:
    """Fill in the user and group that a pod leaves to its image's USER, such as "www" or "1000:1000"."""
    if merged.user:
        return merged
    user, _, group = image_user.partition(":")
    return replace(merged, user=user or "0", group=merged.group or group)


def numeric_id(name: str) -> int | None:
    """Return the ID that a user's or group's name stands for, or None if it must be looked up."""
    return int(name) if name.isascii() and name.isdecimal() and len(name) < 100 else None


def check_user(pod: Pod, container: Container, merged: Security) -> None:
    """Check runAsNonRoot and the range of the IDs. An empty user is not known yet, and passes. Raises ConfigError."""
    uid = numeric_id(merged.user)
    if merged.run_as_non_root and merged.user:
        place = f'(pod: "{pod.name}_{pod.namespace}({pod.uid})", container: {container.name})'
        problem = "container has runAsNonRoot and image"
        if run_as_user(pod, container) == 0:
            raise ConfigError(f"container's runAsUser breaks non-root policy {place}")
        if uid is None:
            raise ConfigError(f"{problem} has non-numeric user ({merged.user}), cannot verify user is non-root {place}")
        if uid == 0:
            raise ConfigError(f"{problem} will run as root {place}")
        if uid > MAX_ID:
            raise ConfigError(f"{problem} has an invalid user id ({uid}): it must be between 1 and {MAX_ID} {place}")
    for kind, name in (("uid", merged.user), ("gid", merged.group)):
        if (numeric_id(name) or 0) > MAX_ID:
            raise CreateError(f'invalid USER value "{name}": {kind} out of range: it must be at most {MAX_ID}')


def run_as_user(pod: Pod, container: Container) -> int | None:
    """Return the runAsUser that applies to a container."""
    for context in (container.security_context, pod.spec.security_context):
        if context is not None and context.run_as_user is not None:
            return context.run_as_user
    return None


def security_contexts(pod: Pod) -> list[Security]:
    """Return the merged settings of a pod's init containers and regular containers."""
    return [security(pod, container) for container in (*pod.spec.init_containers, *pod.spec.containers)]
