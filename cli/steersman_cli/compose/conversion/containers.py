"""Converts a Compose service to a container."""

from __future__ import annotations

import re
import shlex
from collections.abc import Mapping, Sequence
from typing import Any, Final

from steersman.document import Document
from steersman_cli.compose.conversion import _privileges
from steersman_cli.compose.conversion._gpus import GPU, gpu_count, gpu_environment
from steersman_cli.compose.conversion.notes import Notes
from steersman_common.pods.containeroptions import health_command
from steersman_common.text.durations import parse_duration

# Docker's defaults, except for the interval: dependent services should not wait 30 s for the first check.
HEALTH_INTERVAL_S, HEALTH_TIMEOUT_S, HEALTH_RETRIES = 5, 30, 3
_CPU_PERIOD_US: Final = 100_000  # the kernel's default
_HOOK_VARIABLE: Final = "STEERSMAN_HOOK_VALUE_"  # a number follows
_PULL: Final = {"always": "Always", "never": "Never"}
_SIGNALS: Final = {"1": "HUP", "2": "INT", "3": "QUIT", "9": "KILL", "10": "USR1", "12": "USR2", "15": "TERM"}


def seconds(text: str | float | None, default: int) -> int:
    """Parse a duration such as 1m30s into whole seconds, with a minimum of 1."""
    if text in (None, ""):
        return default
    return max(1, round(parse_duration(str(text), default_unit="s")))


def container(name: str, service: Document, image: str, notes: Notes) -> Document:
    """The container of a service; its volumes are added by `storage`."""
    environment = gpu_environment(service)
    pull_policy = service.get("pull_policy") or "missing"
    if pull_policy not in (*_PULL, "missing", "if_not_present", "build"):
        notes.leave_out("images are not refreshed on a schedule: run `steer compose pull`", "pull_policy")
    lifecycle, hook_variables = _lifecycle(service, notes)
    environment |= hook_variables
    fields = {
        **_command_line(service),
        "env": [
            {"name": key, "value": _literal(str(value))} for key, value in environment.items() if value is not None
        ],
        "workingDir": service.get("working_dir"),
        "imagePullPolicy": _PULL.get(pull_policy, "IfNotPresent"),
        "tty": service.get("tty"),
        "stdin": service.get("stdin_open"),
        "ports": _ports(service),
        "readinessProbe": _probe(service.get("healthcheck") or {}),
        "securityContext": _privileges.security_context(service, notes),
        "resources": _resources(service, notes),
        "lifecycle": lifecycle,
    }
    return {"name": name, "image": image} | {key: value for key, value in fields.items() if value}


def _command_line(service: Document) -> Document:
    command = [_literal(word) for word in service.get("command") or ()]
    if service.get("entrypoint") in ([], [""]):  # in Kubernetes, an empty command means the image's entrypoint
        return {"command": command}
    return {"command": [_literal(word) for word in service.get("entrypoint") or ()], "args": command}


def _literal(text: str) -> str:
    """Escape a string so that Kubernetes neither expands $(NAME) in it nor shortens $$."""
    return re.sub(r"\$(?=[$(])", "$$", text)


def command_in(command: Sequence[str], environment: Mapping[str, str | None], directory: str) -> list[str]:
    """Wrap a command to set variables and a working directory. Kubernetes' exec can set neither."""
    if variables := [f"{name}={value}" for name, value in environment.items() if value is not None]:
        command = ["env", *variables, *command]
    return ["/bin/sh", "-c", 'cd "$0" && exec "$@"', directory, *command] if directory else list(command)


def _hook_command(hook: Document, variables: dict[str, str]) -> list[str]:
    """Return a hook's command, and add the values of its variables to the container's `variables`.

    The command then only refers to them. Whoever may read the pod sees the command, but not the container's variables.
    """
    command = hook["command"]
    assignments = []
    for name, value in (hook.get("environment") or {}).items():
        if value is not None:
            carrier = f"{_HOOK_VARIABLE}{len(variables)}"
            variables[carrier] = value
            assignments.append(f'{shlex.quote(name)}="${carrier}"')
    if assignments:
        command = ["/bin/sh", "-c", f'exec env {" ".join(assignments)} "$@"', "sh", *command]
    return command_in(command, {}, hook.get("working_dir", ""))


def _lifecycle(service: Document, notes: Notes) -> tuple[Document, dict[str, str]]:
    """Return a container's `lifecycle`, and the variables that its hooks need."""
    lifecycle: Document = {}
    variables: dict[str, str] = {}
    for key, field in (("post_start", "postStart"), ("pre_stop", "preStop")):
        commands = []
        for hook in service.get(key) or ():
            needs_privileges = hook.get("privileged") and not service.get("privileged")
            if needs_privileges or hook.get("user") not in (None, "", service.get("user")):
                notes.change("a hook runs as the service's user, and with the service's privileges", key, unsafe=True)
            commands.append(_hook_command(hook, variables))
        if commands:
            script = ["/bin/sh", "-c", " && ".join(map(shlex.join, commands))]
            lifecycle[field] = {"exec": {"command": script if len(commands) > 1 else commands[0]}}
    signal = str(service.get("stop_signal") or "").upper().removeprefix("SIG")
    if signal.isdecimal() and signal not in _SIGNALS:
        notes.leave_out("write the signal's name, such as SIGTERM", "stop_signal", unsafe=True)
    elif signal:
        lifecycle["stopSignal"] = f"SIG{_SIGNALS.get(signal, signal)}"
    return lifecycle, variables


def _ports(service: Document) -> list[Document]:
    ports = {(int(port["target"]), port.get("protocol", "tcp").upper()) for port in service.get("ports") or ()}
    for exposed in service.get("expose") or ():
        number, _, protocol = str(exposed).partition("/")
        if number.isdecimal():
            ports.add((int(number), (protocol or "tcp").upper()))
    return [{"containerPort": number, "protocol": protocol} for number, protocol in sorted(ports)]


def _probe(health: Document) -> Document | None:
    """Convert a health check to a readiness probe. As with Docker, an unhealthy container is not restarted."""
    command = list(health_command(health.get("test") or []))
    if health.get("disable") or not command:
        return None
    return {
        "exec": {"command": command},
        "periodSeconds": seconds(health.get("interval"), HEALTH_INTERVAL_S),
        "timeoutSeconds": seconds(health.get("timeout"), HEALTH_TIMEOUT_S),
        "failureThreshold": int(health.get("retries") or HEALTH_RETRIES),
    }


def _resources(service: Document, notes: Notes) -> Document:
    deployed = (service.get("deploy") or {}).get("resources") or {}
    limits, reserved = deployed.get("limits") or {}, deployed.get("reservations") or {}
    cpus = limits.get("cpus") or service.get("cpus")
    if not cpus and int(service.get("cpu_quota") or 0) > 0:
        cpus = int(service["cpu_quota"]) / int(service.get("cpu_period") or _CPU_PERIOD_US)
    resources = {
        "limits": _amounts(cpus, limits.get("memory") or service.get("mem_limit")),
        "requests": _amounts(reserved.get("cpus"), reserved.get("memory") or service.get("mem_reservation")),
    }
    # Kubernetes would reserve the whole limit, so services whose limits exceed a node together would not start.
    resources["requests"] = dict.fromkeys(resources["limits"], "0") | resources["requests"]
    if gpus := gpu_count(service, notes):
        resources["limits"][GPU] = str(gpus)
    return {key: amounts for key, amounts in resources.items() if amounts}


def _amounts(cpus: Any, memory: Any) -> Document:
    quantities: Document = {}
    if cpus:
        quantities["cpu"] = f"{round(float(cpus) * 1000)}m"
    if memory and int(memory) > 0:
        quantities["memory"] = str(int(memory))
    return quantities
