"""Validates a container's probes and lifecycle hooks. Source: Kubernetes' core validation."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final

from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList

PROBES: Final = ("livenessProbe", "readinessProbe", "startupProbe")
PROBE_HANDLERS: Final = ("exec", "httpGet", "tcpSocket", "grpc")
HOOK_HANDLERS: Final = ("exec", "httpGet", "tcpSocket", "sleep")
_header_name = re.compile(r"[-A-Za-z0-9]+").fullmatch


def validate_probe(probe: Mapping[str, Any], path: str, kind: str, grace: int, errors: ErrorList) -> None:
    """Check a probe; `kind` is its field's name."""
    _validate_handler(probe, path, PROBE_HANDLERS, grace, errors)
    for name in ("initialDelaySeconds", "timeoutSeconds", "periodSeconds", "successThreshold", "failureThreshold"):
        errors.at_least(f"{path}.{name}", probe.get(name), 0)
    seconds, grace_path = probe.get("terminationGracePeriodSeconds"), f"{path}.terminationGracePeriodSeconds"
    if seconds is not None and seconds <= 0:
        errors.invalid(grace_path, seconds, "must be greater than 0")
    if kind == "readinessProbe":
        if seconds is not None:
            errors.invalid(grace_path, seconds, "must not be set for readinessProbes")
    elif probe.get("successThreshold", 1) != 1:
        errors.invalid(f"{path}.successThreshold", probe["successThreshold"], "must be 1")


def validate_lifecycle(
    lifecycle: Mapping[str, Any], path: str, grace: int, os_name: str | None, errors: ErrorList
) -> None:
    """Validate a container's hooks and its stop signal."""
    for hook in ("postStart", "preStop"):
        if hook in lifecycle:
            _validate_handler(lifecycle[hook], f"{path}.{hook}", HOOK_HANDLERS, grace, errors)
    signal = lifecycle.get("stopSignal")
    if signal is None:
        return
    if os_name is None:
        errors.forbidden(f"{path}.stopSignal", "may not be set for containers with empty `spec.os.name`")
    elif os_name == "windows":
        errors.one_of(f"{path}.stopSignal", signal, ("SIGKILL", "SIGTERM"))
    elif not signal.startswith("SIG"):
        errors.unsupported(f"{path}.stopSignal", signal, ("SIGINT", "SIGKILL", "SIGQUIT", "SIGTERM", "…"))


def _validate_handler(
    handler: Mapping[str, Any], path: str, kinds: tuple[str, ...], grace: int, errors: ErrorList
) -> None:
    present = [kind for kind in kinds if kind in handler]
    if not present:
        errors.required(path, "must specify a handler type")
    for kind in present[1:]:
        errors.forbidden(f"{path}.{kind}", "may not specify more than 1 handler type")
    for kind in present[:1]:
        action, action_path = handler[kind], f"{path}.{kind}"
        match kind:
            case "exec" if not action.get("command"):
                errors.required(f"{action_path}.command")
            case "httpGet":
                if not action.get("path"):
                    errors.required(f"{action_path}.path")
                validate_port_or_name(action.get("port", 0), f"{action_path}.port", errors)
                errors.one_of(f"{action_path}.scheme", action.get("scheme"), ("HTTP", "HTTPS"))
                for header in action.get("httpHeaders", ()):
                    name = header.get("name", "")
                    if not _header_name(name):
                        errors.invalid(
                            f"{action_path}.httpHeaders",
                            name,
                            "a valid HTTP header must consist of alphanumeric characters or '-' (e.g. 'X-Header-Name')",
                        )
            case "tcpSocket" | "grpc":
                validate_port_or_name(action.get("port", 0), f"{action_path}.port", errors)
            case "sleep" if not 0 <= action.get("seconds", 0) <= grace:
                errors.invalid(
                    action_path,
                    action["seconds"],
                    f"must be non-negative and less than terminationGracePeriodSeconds ({grace})",
                )


def validate_port_or_name(port: Any, path: str, errors: ErrorList) -> None:
    """Check a port given by number or by a container port's name."""
    errors.format(path, port, formats.port_name(port) if isinstance(port, str) else formats.port_number(port))
