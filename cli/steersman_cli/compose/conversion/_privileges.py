"""Converts a service's user, capabilities, security options, TUN device and ulimits."""

from __future__ import annotations

import re
from typing import Final, cast, get_args

from steersman.document import Document
from steersman_cli.compose.conversion.notes import Notes
from steersman_common.pods.containeroptions import Ulimit
from steersman_common.pods.nodedevices import TUN_DEVICE

_TRUE: Final = ("1", "t", "T", "true", "True", "TRUE")  # as Go parses them
_FALSE: Final = ("0", "f", "F", "false", "False", "FALSE")


def security_context(service: Document, notes: Notes) -> Document:
    """The securityContext of a service's container."""
    context: Document = {}
    user, _, group = str(service.get("user") or "").partition(":")
    # User and group names are resolved on the node: see `_pods.options`.
    if user.isdecimal() and (group.isdecimal() or not group):
        context = {"runAsUser": int(user)} | ({"runAsGroup": int(group)} if group else {})
    if service.get("privileged"):
        context["privileged"] = True
    if service.get("read_only"):
        context["readOnlyRootFilesystem"] = True
    if capabilities := _capabilities(service):
        context["capabilities"] = capabilities
    for option in service.get("security_opt") or ():
        context |= _security_option(option, notes, privileged=bool(service.get("privileged")))
    return context


def _capabilities(service: Document) -> Document:
    add, drop = (
        [name.upper().removeprefix("CAP_") for name in service.get(key) or ()] for key in ("cap_add", "cap_drop")
    )
    # Docker adds after it drops, and Kubernetes before. Both drop named capabilities after adding ALL.
    outweighed = ["ALL"] if "ALL" in add else add
    drop = [name for name in drop if name not in outweighed]
    return {key: names for key, names in (("add", add), ("drop", drop)) if names}


def _security_option(option: str, notes: Notes, *, privileged: bool) -> Document:
    name, *rest = re.split("[=:]", option, maxsplit=1)
    match name, "".join(rest):
        case "no-new-privileges", value if value in ("", *_TRUE) and not privileged:
            return {"allowPrivilegeEscalation": False}
        case "no-new-privileges", value if value in ("", *_TRUE):
            notes.leave_out(f"{option!r} cannot be combined with `privileged`", "security_opt", unsafe=True)
        case "no-new-privileges" | "writable-cgroups", value if value in _FALSE:
            pass
        case "seccomp", "unconfined":
            return {"seccompProfile": {"type": "Unconfined"}}
        case "seccomp", "builtin":
            return {"seccompProfile": {"type": "RuntimeDefault"}}
        case "apparmor", "unconfined":
            return {"appArmorProfile": {"type": "Unconfined"}}
        case ("apparmor", "docker-default") | ("label", "disable"):
            notes.leave_out(f"the node's default applies instead of {option!r}", "security_opt")
        case _:
            notes.leave_out(f"{option!r} is not supported", "security_opt", unsafe=True)
    return {}


def with_default_seccomp(service: Document) -> Document:
    """Give a service the runtime's seccomp profile unless it is privileged, as Docker does. Its own options win."""
    if service.get("privileged"):
        return service
    return service | {"security_opt": ["seccomp=builtin", *(service.get("security_opt") or ())]}


def is_tun(entry: Document) -> bool:
    """Whether an entry of `devices` or `volumes` passes on the TUN device. VPNs' manuals use both keys."""
    is_whole = {"r", "w"} <= set(entry.get("permissions") or "rw")
    return is_whole and entry.get("source") == TUN_DEVICE and entry.get("target") in (None, "", TUN_DEVICE)


def needs_tun(service: Document) -> bool:
    """Whether a service asks for the TUN device."""
    return any(is_tun(entry) for key in ("devices", "volumes") for entry in service.get(key) or ())


def ulimits(service: Document, notes: Notes) -> dict[Ulimit, tuple[int, int]]:
    """A service's soft and hard limits. docker-compose leaves out the numbers that are 0."""
    limits = {}
    for name, value in (service.get("ulimits") or {}).items():
        if name not in get_args(Ulimit):
            notes.leave_out("containers have the node's limit", "ulimits", name, unsafe=True)
            continue
        soft, hard = (value.get("soft", 0), value.get("hard", 0)) if isinstance(value, dict) else (value, value)
        limits[cast(Ulimit, name)] = max(-1, int(soft)), max(-1, int(hard))
    return limits


def pids_limit(service: Document) -> int:
    """How many processes a service's container may have, or 0 for no limit."""
    limits = ((service.get("deploy") or {}).get("resources") or {}).get("limits") or {}
    return max(0, int(limits.get("pids") or service.get("pids_limit") or 0))
