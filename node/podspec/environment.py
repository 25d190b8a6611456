"""Resolves a container's environment variables, command and arguments, as the kubelet does. Pure.

Later sources override earlier ones: variables of the namespace's Services, `envFrom`, `env`. `$(NAME)` in values,
command and args is expanded from the variables defined so far. An unknown reference stays as written and `$$(NAME)` is
the literal `$(NAME)` (k8s.io/kubernetes/third_party/forked/golang/expansion).
"""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from dataclasses import dataclass, field
from decimal import ROUND_CEILING

from net.services.environment import service_environment
from node.podspec.resources import effective_request
from node.state.persistentvolumes import PersistentVolume
from steersman import quantity
from steersman.types.core import (
    ConfigMap,
    Container,
    EnvVarSource,
    FileKeySelector,
    Pod,
    ResourceFieldSelector,
    Secret,
    Service,
    VolumeMount,
)
from steersman.types.storage import CSIDriver, PersistentVolumeClaim, VolumeAttachment
from steersman_common.podresources import effective_limit

MAX_SIZE = 6 << 20  # characters of the variables, or of the arguments: Linux starts no program with more
_REFERENCE = re.compile(r"\$(?:\$|\(([^)]*)(\))?)")
_SUBSCRIPT = re.compile(r"metadata\.(labels|annotations)\['([^']+)'\]")
_BAD_NAME = re.compile(r"[^ -<>-~]|^$")  # all but printable ASCII without "=" (relaxed since Kubernetes 1.34)

FileValues = Mapping[FileKeySelector, str]  # the values of a container's fileKeyRefs; missing optional keys are absent
NO_FILE_VALUES: FileValues = {}


class ConfigError(Exception):
    """A container cannot be configured until somebody fixes the objects it names (CreateContainerConfigError)."""


@dataclass(frozen=True, slots=True)
class Surroundings:
    """The objects and values that a pod's containers can refer to. Objects are keyed by "namespace/name"."""

    config_maps: Mapping[str, ConfigMap] = field(default_factory=dict)
    secrets: Mapping[str, Secret] = field(default_factory=dict)
    services: Mapping[str, Service] = field(default_factory=dict)
    claims: Mapping[str, PersistentVolumeClaim] = field(default_factory=dict)
    persistent_volumes: Mapping[str, PersistentVolume] = field(default_factory=dict)
    allocatable: Mapping[str, str] = field(default_factory=dict)
    pod_ip: str = ""
    host_ip: str = ""
    second_pod_ip: str = ""  # IPv6, in a dual-stack cluster
    second_host_ip: str = ""
    # The pod's tokens, by audience and lifetime in seconds.
    tokens: Mapping[tuple[str, int], str] = field(default_factory=dict)
    csi_drivers: Mapping[str, CSIDriver] = field(default_factory=dict)
    attachments: Mapping[str, VolumeAttachment] = field(default_factory=dict)
    node: str = ""  # this node's name
    resumed: bool = False  # an earlier agent has set up the pod's volumes, and its containers may be running
    is_running: bool = False  # it has claims, and one of its containers runs, unlike after a reboot


class _Budget:
    """Stops the work before it exhausts the agent's memory. Each variable can double the size of the previous one."""

    def __init__(self) -> None:
        self._left = MAX_SIZE

    def spend(self, text: str) -> str:
        self._left -= len(text)
        if self._left < 0:
            raise ConfigError(
                f"the environment or the arguments exceed {MAX_SIZE >> 20} MiB: mount large values as files"
            )
        return text


def expand(text: str, variables: Mapping[str, str], budget: _Budget | None = None) -> str:
    """Replace `$(NAME)` references. Raises ConfigError if the result is too large."""
    spend = (budget or _Budget()).spend

    def replacement(match: re.Match[str]) -> str:
        if not match[2]:  # an escape, or the rest of the text after an unclosed "$("
            return match.group().replace("$$", "$")
        return spend(variables.get(match.group(1), match.group()))

    return _REFERENCE.sub(replacement, text)


def sub_path(mount: VolumeMount, variables: Mapping[str, str]) -> str:
    """Return a mount's subPath, with the references in subPathExpr expanded.

    Raises:
        ConfigError: a variable is undefined, or the result is not a path inside the volume.
    """
    if not mount.sub_path_expr:
        return mount.sub_path
    for reference in _REFERENCE.finditer(mount.sub_path_expr):
        if reference[2] and reference.group(1) not in variables:
            raise ConfigError(f'missing value for "{reference.group(1)}"')
    path = expand(mount.sub_path_expr, variables)
    if path.startswith("/"):
        raise ConfigError(f'subPath "{path}" must not be an absolute path')
    if ".." in path.split("/"):
        raise ConfigError(f"unable to provision SubPath \"{path}\": must not contain '..'")
    return path


def field_value(pod: Pod, path: str, surroundings: Surroundings) -> str:
    """Return the value of a `fieldRef`.

    Raises:
        ConfigError: the path is not one that Kubernetes offers.
    """
    subscript = _SUBSCRIPT.fullmatch(path)
    if subscript:
        field_name, key = subscript.groups()
        return (pod.metadata.labels if field_name == "labels" else pod.metadata.annotations).get(key, "")
    match path:
        case "metadata.name":
            return pod.name
        case "metadata.namespace":
            return pod.namespace
        case "metadata.uid":
            return pod.uid
        case "metadata.labels":
            return _properties(pod.metadata.labels)
        case "metadata.annotations":
            return _properties(pod.metadata.annotations)
        case "spec.nodeName":
            return pod.spec.node_name
        case "spec.serviceAccountName":
            return pod.spec.service_account_name
        case "status.hostIP":
            return surroundings.host_ip
        case "status.hostIPs":
            return ",".join(filter(None, (surroundings.host_ip, surroundings.second_host_ip)))
        case "status.podIP":
            return surroundings.pod_ip
        case "status.podIPs":
            return ",".join(filter(None, (surroundings.pod_ip, surroundings.second_pod_ip)))
    raise ConfigError(f"unsupported fieldPath: {path}")


def _properties(pairs: Mapping[str, str]) -> str:
    """Labels or annotations as the downward API writes them to a file: sorted `key="value"` lines, Go-quoted."""
    quoted = (
        (key, value.replace("\\", "\\\\").replace('"', '\\"').replace("\n", "\\n")) for key, value in pairs.items()
    )
    return "\n".join(f'{key}="{value}"' for key, value in sorted(quoted))


def resource_value(pod: Pod, container: Container, ref: ResourceFieldSelector, allocatable: Mapping[str, str]) -> str:
    """Return the value of a `resourceFieldRef`: the amount over the divisor, rounded up.

    A limit that is not set is the pod's limit, or else the node's allocatable amount.
    """
    if ref.container_name and ref.container_name != container.name:
        containers = (*pod.spec.init_containers, *pod.spec.containers)
        container = next((c for c in containers if c.name == ref.container_name), container)
    kind, _, resource = ref.resource.partition(".")
    if kind == "limits":
        amount = effective_limit(container, resource)
        if not amount and resource in ("cpu", "memory"):
            amount = quantity.parse(pod.spec.resources.limits.get(resource, "0"))
        amount = amount or quantity.parse(allocatable.get(resource, "0"))
    elif kind == "requests":
        amount = effective_request(container, resource)
    else:
        raise ConfigError(f"unsupported container resource: {ref.resource}")
    divisor = quantity.parse(ref.divisor) or quantity.parse("1")
    return str(int((amount / divisor).to_integral_value(rounding=ROUND_CEILING)))


def _key_of(
    objects: Mapping[str, ConfigMap] | Mapping[str, Secret],
    kind: str,
    namespace: str,
    name: str,
    key: str,
    *,
    optional: bool,
) -> str | None:
    source = objects.get(f"{namespace}/{name}")
    if source is None:
        if optional:
            return None
        raise ConfigError(f'{kind.lower()} "{name}" not found')
    value = source.data.get(key)
    if value is None:
        if optional:
            return None
        raise ConfigError(f"couldn't find key {key} in {kind} {namespace}/{name}")
    return _text(source, key) if isinstance(source, Secret) else value


def _text(secret: Secret, key: str) -> str:
    """Decode a Secret's value for an environment variable. Raises ConfigError if it is not UTF-8."""
    try:
        return base64.b64decode(secret.data[key]).decode("utf-8")
    except UnicodeDecodeError:
        raise ConfigError(
            f"key {key} in Secret {secret.key} is not valid UTF-8, so it cannot be used as an environment "
            "variable: mount the Secret as a volume"
        ) from None


def _value_from(
    pod: Pod, container: Container, source: EnvVarSource, surroundings: Surroundings, file_values: FileValues
) -> str | None:
    if source.file_key_ref is not None:
        return file_values.get(source.file_key_ref)
    if source.field_ref is not None:
        return field_value(pod, source.field_ref.field_path, surroundings)
    if source.resource_field_ref is not None:
        return resource_value(pod, container, source.resource_field_ref, surroundings.allocatable)
    if source.config_map_key_ref is not None:
        ref = source.config_map_key_ref
        return _key_of(surroundings.config_maps, "ConfigMap", pod.namespace, ref.name, ref.key, optional=ref.optional)
    if source.secret_key_ref is not None:
        ref = source.secret_key_ref
        return _key_of(surroundings.secrets, "Secret", pod.namespace, ref.name, ref.key, optional=ref.optional)
    return ""


def environment(
    pod: Pod, container: Container, surroundings: Surroundings, file_values: FileValues = NO_FILE_VALUES
) -> dict[str, str]:
    """Return all environment variables of a container.

    Raises:
        ConfigError: a required ConfigMap, Secret, key or field is missing.
    """
    variables = service_environment(surroundings.services.values(), pod.namespace, links=pod.spec.enable_service_links)
    budget = _Budget()
    for source in container.env_from:
        data: Mapping[str, str] = {}
        if source.config_map_ref is not None:
            config_map = surroundings.config_maps.get(f"{pod.namespace}/{source.config_map_ref.name}")
            if config_map is not None:
                data = config_map.data
            elif not source.config_map_ref.optional:
                raise ConfigError(f'configmap "{source.config_map_ref.name}" not found')
        elif source.secret_ref is not None:
            secret = surroundings.secrets.get(f"{pod.namespace}/{source.secret_ref.name}")
            if secret is not None:
                data = {key: _text(secret, key) for key in secret.data}
            elif not source.secret_ref.optional:
                raise ConfigError(f'secret "{source.secret_ref.name}" not found')
        variables |= {
            source.prefix + key: budget.spend(value)
            for key, value in sorted(data.items())
            if not _BAD_NAME.search(budget.spend(source.prefix + key))
        }
    for variable in container.env:
        if variable.value_from is None:
            variables[variable.name] = expand(variable.value, variables, budget)
        else:
            value = _value_from(pod, container, variable.value_from, surroundings, file_values)
            if value is not None:
                variables[variable.name] = budget.spend(value)
    for name, value in variables.items():
        if "\0" in value:
            raise ConfigError(f"environment variable {name} contains a NUL byte, which is not allowed")
    return variables


def command_line(container: Container, variables: Mapping[str, str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return `command` and `args` with references expanded. An empty result means the image's default."""
    budget = _Budget()
    return (
        tuple(expand(part, variables, budget) for part in container.command),
        tuple(expand(part, variables, budget) for part in container.args),
    )
