"""Converts a Compose service to a container."""

from __future__ import annotations

from typing import Any, Final

from steersman._shared.durations import parse_duration
from steersman.compose.notes import Notes

Document = dict[str, Any]

# Docker's defaults, but for the interval: a service that others wait for is noticed sooner than after 30 s.
HEALTH_INTERVAL_S, HEALTH_TIMEOUT_S, HEALTH_RETRIES = 5, 30, 3


def seconds(text: str | float | None, default: int) -> int:
    """Whole seconds, at least one, of a duration as 1m30s."""
    if text in (None, ""):
        return default
    return max(1, round(parse_duration(str(text), default_unit="s")))


def container(name: str, service: Document, image: str, notes: Notes) -> Document:
    """The container of a service; its volumes are added by `storage`."""
    made: Document = {"name": name, "image": image}
    if service.get("entrypoint"):
        made["command"] = [_literal(word) for word in service["entrypoint"]]
    if service.get("command"):
        made["args"] = [_literal(word) for word in service["command"]]
    environment = service.get("environment") or {}
    if environment:
        made["env"] = [
            {"name": key, "value": _literal(str(value))} for key, value in environment.items() if value is not None
        ]
    if service.get("working_dir"):
        made["workingDir"] = service["working_dir"]
    if policy := _PULL.get(str(service.get("pull_policy") or "")):
        made["imagePullPolicy"] = policy
    if service.get("tty"):
        made["tty"] = True
    if service.get("stdin_open"):
        made["stdin"] = True
    if ports := _ports(service):
        made["ports"] = ports
    if probe := _probe(service.get("healthcheck") or {}):
        made["readinessProbe"] = probe
    if context := _security(service, notes):
        made["securityContext"] = context
    if resources := _resources(service):
        made["resources"] = resources
    if service.get("stop_signal"):
        made["lifecycle"] = {"stopSignal": service["stop_signal"]}
    return made


_PULL: Final = {"always": "Always", "never": "Never", "missing": "IfNotPresent", "if_not_present": "IfNotPresent"}


def _literal(text: str) -> str:
    """Escape a string so that Kubernetes does not expand $(NAME) in it."""
    return text.replace("$(", "$$(")


def _ports(service: Document) -> list[Document]:
    found = {(int(port["target"]), port.get("protocol", "tcp").upper()) for port in service.get("ports") or ()}
    for exposed in service.get("expose") or ():
        number, _, protocol = str(exposed).partition("/")
        if number.isdecimal():
            found.add((int(number), (protocol or "tcp").upper()))
    return [{"containerPort": number, "protocol": protocol} for number, protocol in sorted(found)]


def _probe(health: Document) -> Document | None:
    """A health check determines when a service is ready; an unhealthy one is not restarted, as with Docker."""
    test = health.get("test")
    if health.get("disable") or not test or test[0] == "NONE":
        return None
    command = ["/bin/sh", "-c", test[1]] if test[0] == "CMD-SHELL" else list(test[1:])
    probe = {
        "exec": {"command": command},
        "periodSeconds": seconds(health.get("interval"), HEALTH_INTERVAL_S),
        "timeoutSeconds": seconds(health.get("timeout"), HEALTH_TIMEOUT_S),
        "failureThreshold": int(health.get("retries") or HEALTH_RETRIES),
    }
    return probe


def _security(service: Document, notes: Notes) -> Document:
    context: Document = {}
    user, _, group = str(service.get("user") or "").partition(":")
    for text, key in ((user, "runAsUser"), (group, "runAsGroup")):
        if text.isdecimal():
            context[key] = int(text)
        elif text:
            notes.leave_out(f"the user or group must be numeric, not {text!r}", "user")
    if service.get("privileged"):
        context["privileged"] = True
    if service.get("read_only"):
        context["readOnlyRootFilesystem"] = True
    capabilities = {
        key: [name.removeprefix("CAP_") for name in service[source]]
        for source, key in (("cap_add", "add"), ("cap_drop", "drop"))
        if service.get(source)
    }
    if capabilities:
        context["capabilities"] = capabilities
    for option in service.get("security_opt") or ():
        match option.replace("=", ":").split(":", 1):
            case ["no-new-privileges", *rest] if rest in ([], ["true"]):
                context["allowPrivilegeEscalation"] = False
            case ["seccomp", "unconfined"]:
                context["seccompProfile"] = {"type": "Unconfined"}
            case _:
                notes.leave_out(f"{option!r} is not supported", "security_opt")
    return context


def _resources(service: Document) -> Document:
    deployed = (service.get("deploy") or {}).get("resources") or {}
    limits, reserved = deployed.get("limits") or {}, deployed.get("reservations") or {}
    resources = {
        "limits": _amounts(limits.get("cpus") or service.get("cpus"), limits.get("memory") or service.get("mem_limit")),
        "requests": _amounts(reserved.get("cpus"), reserved.get("memory") or service.get("mem_reservation")),
    }
    return {key: amounts for key, amounts in resources.items() if amounts}


def _amounts(cpus: Any, memory: Any) -> Document:
    found: Document = {}
    if cpus:
        found["cpu"] = f"{round(float(cpus) * 1000)}m"
    if memory and int(memory) > 0:
        found["memory"] = str(int(memory))
    return found
