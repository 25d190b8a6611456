"""Resolves a container's environment variables, command and arguments, as the kubelet does. Pure.

Later sources override earlier ones: variables of the namespace's Services, `envFrom`, `env`. `$(NAME)` in values,
command and args is expanded from the variables defined so far. An unknown reference stays as written and `$$(NAME)` is
the literal `$(NAME)` (k8s.io/kubernetes/third_party/forked/golang/expansion).
"""

from __future__ import annotations

import base64
import re
from collections.abc import Mapping
from decimal import ROUND_CEILING

from steersman import quantity
from steersman.types.core import (
    ConfigMap,
    Container,
    EnvVarSource,
    FileKeySelector,
    Pod,
    ResourceFieldSelector,
    Secret,
    VolumeMount,
)
from steersman_common.kubelet.servicevariables import service_environment
from steersman_common.kubelet.sources import ConfigError, Sources
from steersman_common.pods.resources import effective_limit, effective_request

MAX_SIZE = 6 << 20  # characters of the variables, or of the arguments: Linux starts no program with more
_REFERENCE = re.compile(r"\$(?:\$|\(([^)]*)(\))?)")
_SUBSCRIPT = re.compile(r"metadata\.(labels|annotations)\['([^']+)'\]")
_BAD_NAME = re.compile(r"[^ -<>-~]|^$")  # all but printable ASCII without "=" (relaxed since Kubernetes 1.34)
_GO_ESCAPES = {character: "\\" + letter for character, letter in zip('\a\b\f\n\r\t\v"\\', 'abfnrtv"\\', strict=True)}

FileValues = Mapping[FileKeySelector, str]  # the values of a container's fileKeyRefs; missing optional keys are absent
NO_FILE_VALUES: FileValues = {}


class Budget:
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


def expand(text: str, variables: Mapping[str, str], budget: Budget | None = None) -> str:
    """Replace `$(NAME)` references and `$$`. Raises ConfigError if the result is too large."""
    spend = (budget or Budget()).spend

    def replacement(match: re.Match[str]) -> str:
        if not match[2]:  # an escape, or the rest of the text after an unclosed "$("
            return match.group().replace("$$", "$")
        return spend(variables.get(match.group(1), match.group()))

    return _REFERENCE.sub(replacement, text)


def _empty_references(text: str, variables: Mapping[str, str]) -> list[str]:
    """Return the names of the variables that a text refers to, and that are empty or undefined."""
    return sorted({match[1] for match in _REFERENCE.finditer(text) if match[2] and not variables.get(match[1])})


def sub_path(mount: VolumeMount, variables: Mapping[str, str]) -> str:
    """Return a mount's subPath, with the references in subPathExpr expanded.

    Raises:
        ConfigError: a variable is undefined or empty, or the result is not a path inside the volume.
    """
    if not mount.sub_path_expr:
        return mount.sub_path
    if missing := _empty_references(mount.sub_path_expr, variables):
        raise ConfigError(f"missing value for {', '.join(missing)}")
    path = expand(mount.sub_path_expr, variables)
    if path.startswith("/"):
        raise ConfigError(f"error SubPath `{path}` must not be an absolute path")
    if ".." in path.split("/"):
        raise ConfigError(f"unable to provision SubPath `{path}`: must not contain '..'")
    return path


def field_value(pod: Pod, path: str, sources: Sources) -> str:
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
            return sources.host_ip
        case "status.hostIPs":
            return ",".join(filter(None, (sources.host_ip, sources.second_host_ip)))
        case "status.podIP":
            return sources.pod_ip
        case "status.podIPs":
            return ",".join(filter(None, (sources.pod_ip, sources.second_pod_ip)))
    raise ConfigError(f"unsupported fieldPath: {path}")


def _properties(pairs: Mapping[str, str]) -> str:
    """Labels or annotations as the downward API writes them to a file: sorted `key="value"` lines, Go-quoted."""
    return "\n".join(f'{key}="{"".join(map(_go_escaped, value))}"' for key, value in sorted(pairs.items()))


def _go_escaped(character: str) -> str:
    """Return a character as Go's strconv.Quote writes it."""
    if character in _GO_ESCAPES:
        return _GO_ESCAPES[character]
    if character.isprintable():
        return character
    code = ord(character)
    if code < 0x80:
        return f"\\x{code:02x}"
    return f"\\u{code:04x}" if code < 0x10000 else f"\\U{code:08x}"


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
    pod: Pod, container: Container, source: EnvVarSource, sources: Sources, file_values: FileValues
) -> str | None:
    if source.file_key_ref is not None:
        return file_values.get(source.file_key_ref)
    if source.field_ref is not None:
        return field_value(pod, source.field_ref.field_path, sources)
    if source.resource_field_ref is not None:
        return resource_value(pod, container, source.resource_field_ref, sources.allocatable)
    if source.config_map_key_ref is not None:
        ref = source.config_map_key_ref
        return _key_of(sources.config_maps, "ConfigMap", pod.namespace, ref.name, ref.key, optional=ref.optional)
    if source.secret_key_ref is not None:
        ref = source.secret_key_ref
        return _key_of(sources.secrets, "Secret", pod.namespace, ref.name, ref.key, optional=ref.optional)
    return ""


def environment(
    pod: Pod, container: Container, sources: Sources, file_values: FileValues = NO_FILE_VALUES
) -> dict[str, str]:
    """Return all environment variables of a container.

    Raises:
        ConfigError: a required ConfigMap, Secret, key or field is missing.
    """
    variables = service_environment(sources.services.values(), pod.namespace, links=pod.spec.enable_service_links)
    budget = Budget()
    for source in container.env_from:
        data: Mapping[str, str] = {}
        if source.config_map_ref is not None:
            config_map = sources.config_maps.get(f"{pod.namespace}/{source.config_map_ref.name}")
            if config_map is not None:
                data = config_map.data
            elif not source.config_map_ref.optional:
                raise ConfigError(f'configmap "{source.config_map_ref.name}" not found')
        elif source.secret_ref is not None:
            secret = sources.secrets.get(f"{pod.namespace}/{source.secret_ref.name}")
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
            value = _value_from(pod, container, variable.value_from, sources, file_values)
            if value is not None:
                variables[variable.name] = budget.spend(value)
    for name, value in variables.items():
        if "\0" in value:
            raise ConfigError(f"environment variable {name} contains a NUL byte, which is not allowed")
    return variables


def command_line(container: Container, variables: Mapping[str, str]) -> tuple[tuple[str, ...], tuple[str, ...]]:
    """Return `command` and `args` with references expanded. An empty result means the image's default."""
    budget = Budget()
    return (
        tuple(expand(part, variables, budget) for part in container.command),
        tuple(expand(part, variables, budget) for part in container.args),
    )
