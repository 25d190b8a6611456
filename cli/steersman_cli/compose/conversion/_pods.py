"""Converts a service to a pod template, with Docker's settings that Kubernetes lacks in an annotation."""

from __future__ import annotations

import json
import re
from collections.abc import Collection
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import _devices, _nameservers, _privileges
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.compose.conversion._podstorage import PodStorage
from steersman_cli.compose.conversion._sharing import Sharing
from steersman_cli.compose.conversion.notes import Notes
from steersman_common.annotations import PUBLISH_ON_LOCALHOST
from steersman_common.pods import sysctls
from steersman_common.pods.containeroptions import (
    CONTAINER_OPTIONS,
    HOST_GATEWAY,
    ContainerOptions,
    Healthcheck,
    encoded,
)
from steersman_common.text.durations import parse_duration

OTHER_LABELS: Final = "compose.steersman.io/labels"  # annotation of a pod: labels whose names Kubernetes does not allow
LAB_MACHINE_ADDRESS: Final = "172.29.1.2"  # a lab's pods reach the machine's localhost at this address
_DNS_LABEL: Final = r"[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?"
DNS_NAME: Final = re.compile(rf"{_DNS_LABEL}(\.{_DNS_LABEL})*")
_ANNOTATION_KEY: Final = re.compile(rf"({DNS_NAME.pattern}/)?[A-Za-z0-9]([-\w.]{{0,61}}[A-Za-z0-9])?", re.ASCII)
_HOSTNAME_MAX: Final = 64
SYSCTL_NOT_ALLOWED: Final = "every node must allow this unsafe sysctl"


def restart_policy(service: Document) -> tuple[str, int]:
    """A service's restart policy ("" if it names none), and its limit of attempts (0: none)."""
    policy = (service.get("deploy") or {}).get("restart_policy") or {}
    if policy:
        condition = {"none": "no", "no": "no", "on-failure": "on-failure"}.get(policy.get("condition", ""), "always")
        return condition, int(policy.get("max_attempts") or 0)
    condition, _, attempts = (service.get("restart") or "").partition(":")
    return condition, int(attempts or 0)


def metadata(service: Document, container_options: ContainerOptions, *, local: bool) -> Document:
    """The labels and annotations that a service's settings give its pods."""
    declared = {
        str(key): str(value) for part in ("labels", "annotations") for key, value in (service.get(part) or {}).items()
    }
    annotations = {key: value for key, value in declared.items() if _ANNOTATION_KEY.fullmatch(key)}
    if invalid := {key: value for key, value in declared.items() if key not in annotations}:
        annotations[OTHER_LABELS] = json.dumps(invalid)
    annotations[CONTAINER_OPTIONS] = encoded(container_options)
    published = local and service.get("network_mode") == "host"
    return {"labels": {PUBLISH_ON_LOCALHOST: "true"} if published else {}, "annotations": annotations}


def options(
    service: Document, storage: PodStorage, sharing: Sharing, notes: Notes, *, local: bool, job: bool
) -> ContainerOptions:
    """The settings that Kubernetes has no field for."""
    policy, attempts = restart_policy(service)
    # A Job has its own restart policy. `mode: global` comes from Swarm, which restarts services by default.
    always = (
        job
        or policy in ("always", "unless-stopped")
        or (not policy and (service.get("deploy") or {}).get("mode") == "global")
    )
    return ContainerOptions(
        user=str(service.get("user") or ""),
        clear_entrypoint=service.get("entrypoint") in ([], [""]),
        healthcheck=_healthcheck(service.get("healthcheck") or {}),
        fill=tuple(storage.fill),
        tmpfs=storage.tmpfs,
        files=storage.files,
        hosts=tuple(entry for entry in _extra_hosts(service, local=local) if not _is_host_alias(*entry)),
        restart="always" if always else "on-failure" if policy == "on-failure" else "no",
        max_restarts=0 if always else attempts,
        shares=sharing.shares,
        joins=sharing.joins,
        no_network=service.get("network_mode") == "none",
        tun=_privileges.needs_tun(service),
        devices=_devices.node_devices(service, notes),
        ulimits=_privileges.ulimits(service, notes),
        pids_limit=_privileges.pids_limit(service),
        keep=True,
    )


def _healthcheck(health: Document) -> Healthcheck | None:
    """Convert a health check's timing and retries. Its command comes from the readiness probe, or else from the image."""
    if health.get("disable") or health.get("test", [])[:1] == ["NONE"]:
        return None
    keys = ("interval", "timeout", "start_period", "start_interval")
    interval, timeout, start_period, start_interval = (parse_duration(health.get(key) or "0s") for key in keys)
    return Healthcheck((), interval, timeout, start_period, start_interval, int(health.get("retries") or 0))


def _extra_hosts(service: Document, *, local: bool) -> list[tuple[str, str]]:
    entries = (re.split("[=:]", entry, maxsplit=1) for entry in service.get("extra_hosts") or ())
    return [(name, LAB_MACHINE_ADDRESS if local and address == HOST_GATEWAY else address) for name, address in entries]


def _is_host_alias(name: str, address: str) -> bool:
    return address != HOST_GATEWAY and bool(DNS_NAME.fullmatch(name))


def spec(service: Document, notes: Notes, *, local: bool, allowed_sysctls: Collection[str] = ()) -> Document:
    """Return the pod fields for the container's Linux namespaces, host names and kernel settings."""
    fields: Document = {}
    for key, field in (("network_mode", "hostNetwork"), ("pid", "hostPID"), ("ipc", "hostIPC")):
        match service.get(key):
            case "host":
                fields[field] = True
            case None | "" | "bridge" | "default" | "private" | "shareable":
                pass
            case "none" if key == "network_mode":  # a container option
                pass
            case "none":
                notes.leave_out("the container has a /dev/shm of its own", key)
            case other:
                reason = (
                    f"{other!r} is not supported: only a namespace that a service of this project shares can be joined"
                )
                notes.leave_out(reason, key, unsafe=True)
    if service.get("uts") and not (service["uts"] == "host" and fields.get("hostNetwork")):
        notes.leave_out("only a service with `network_mode: host` has its node's name", "uts", unsafe=True)
    fields |= {
        # With a shared process namespace, the pause process reaps zombies.
        "shareProcessNamespace": service.get("init") and not fields.get("hostPID"),
        "os": {"name": "linux"} if service.get("stop_signal") else None,
        "hostAliases": [
            {"ip": address, "hostnames": [name]}
            for name, address in _extra_hosts(service, local=local)
            if _is_host_alias(name, address)
        ],
        **_nameservers.pod_fields(service),
        "securityContext": _security_context(service, notes, allowed_sysctls),
        **_hostname(service, notes),
    }
    return {key: value for key, value in fields.items() if value}


def _hostname(service: Document, notes: Notes) -> Document:
    name = service.get("hostname")
    if not name:
        return {}
    if service.get("network_mode") == "host":
        notes.leave_out("a service in the host's network has its node's name", "hostname")
        return {}
    if DNS_NAME.fullmatch(name) and len(name) <= _HOSTNAME_MAX:
        return {"hostnameOverride" if "." in name else "hostname": name}
    notes.change(f"the container's host name is {object_name(name)}; other services can use both names", "hostname")
    return {"hostname": object_name(name)}


def _security_context(service: Document, notes: Notes, allowed_sysctls: Collection[str]) -> Document:
    parameters, groups = service.get("sysctls") or {}, [str(group) for group in service.get("group_add") or ()]
    allowed = sysctls.SAFE.union(allowed_sysctls)
    for name in sorted(parameters.keys() - allowed):
        reason = "it does not belong to a container's namespaces: set it on the nodes"
        if name.startswith(("net.", *sysctls.IPC_PREFIXES)):
            reason = SYSCTL_NOT_ALLOWED
        notes.leave_out(reason, "sysctls", name, unsafe=True)
    for group in groups:
        if not group.isdecimal():
            notes.leave_out(f"the group must be numeric, not {group!r}", "group_add", unsafe=True)
    context = {
        "sysctls": [{"name": name, "value": str(value)} for name, value in parameters.items() if name in allowed],
        "supplementalGroups": [int(group) for group in groups if group.isdecimal()],
    }
    return {key: value for key, value in context.items() if value}
