"""The files of volumes that come from the API (configMap, secret, downwardAPI, projected): names, bytes and modes. Pure."""

from __future__ import annotations

import base64
import posixpath
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import PurePosixPath
from typing import Any, Final

from steersman.types.core import (
    ConfigMapVolumeSource,
    DownwardAPIVolumeSource,
    KeyToPath,
    Pod,
    SecretVolumeSource,
    Volume,
)
from steersman_common.kubelet.environment import field_value, resource_value
from steersman_common.kubelet.security import run_as_user
from steersman_common.kubelet.sources import ConfigError, Sources

TOKEN_LIFE_S: Final = 3600

TokenSpec = tuple[str, int]  # audience, seconds


@dataclass(frozen=True, slots=True)
class File:
    content: bytes
    mode: int
    user: int | None = None  # its owner; None: root


Payload = dict[str, File]  # relative path -> file


def group_of(pod: Pod) -> int | None:
    """Return the group that a pod's volumes belong to (fsGroup)."""
    return pod.spec.security_context.fs_group if pod.spec.security_context else None


def token_spec(source: Mapping[str, Any]) -> TokenSpec:
    """Return the audience and lifetime of a `serviceAccountToken` source."""
    return source.get("audience", ""), int(source.get("expirationSeconds") or TOKEN_LIFE_S)


def _selected(
    data: Mapping[str, bytes], items: tuple[KeyToPath, ...], default_mode: int, *, kind: str, optional: bool
) -> Payload:
    if not items:
        return {key: File(value, default_mode) for key, value in data.items()}
    files: Payload = {}
    for item in items:
        if item.key in data:
            files[item.path] = File(data[item.key], item.mode if item.mode is not None else default_mode)
        elif not optional:
            raise ConfigError(f"{kind} references non-existent config key: {item.key}")
    return files


def _config_map(pod: Pod, source: ConfigMapVolumeSource, sources: Sources) -> Payload:
    config_map = sources.config_maps.get(f"{pod.namespace}/{source.name}")
    if config_map is None:
        if source.optional:
            return {}
        raise ConfigError(f'configmap "{source.name}" not found')
    data = {key: value.encode() for key, value in config_map.data.items()}
    data |= {key: base64.b64decode(value) for key, value in config_map.binary_data.items()}
    return _selected(data, source.items, source.default_mode, kind="configmap", optional=source.optional)


def _secret(pod: Pod, source: SecretVolumeSource, sources: Sources) -> Payload:
    secret = sources.secrets.get(f"{pod.namespace}/{source.secret_name}")
    if secret is None:
        if source.optional:
            return {}
        raise ConfigError(f'secret "{source.secret_name}" not found')
    data = {key: base64.b64decode(value) for key, value in secret.data.items()}
    return _selected(data, source.items, source.default_mode, kind="secret", optional=source.optional)


def _downward(pod: Pod, source: DownwardAPIVolumeSource, sources: Sources) -> Payload:
    files: Payload = {}
    for item in source.items:
        if item.field_ref is not None:
            text = field_value(pod, item.field_ref.field_path, sources)
        elif item.resource_field_ref is not None:
            text = resource_value(pod, pod.spec.containers[0], item.resource_field_ref, sources.allocatable)
        else:
            raise ConfigError(f"downwardAPI file {item.path} has neither fieldRef nor resourceFieldRef")
        files[item.path] = File(text.encode(), item.mode if item.mode is not None else source.default_mode)
    return files


def _projected(pod: Pod, source: dict[str, Any], sources: Sources) -> Payload:
    mode = source.get("defaultMode", 0o644)
    files: Payload = {}
    for part in source.get("sources") or ():
        if "configMap" in part:
            files |= _config_map(
                pod, ConfigMapVolumeSource.from_dict({"defaultMode": mode, **part["configMap"]}), sources
            )
        elif "secret" in part:
            secret_source = {**part["secret"], "secretName": part["secret"].get("name", "")}
            files |= _secret(pod, SecretVolumeSource.from_dict({"defaultMode": mode, **secret_source}), sources)
        elif "downwardAPI" in part:
            files |= _downward(
                pod, DownwardAPIVolumeSource.from_dict({"defaultMode": mode, **part["downwardAPI"]}), sources
            )
        elif "serviceAccountToken" in part:
            files |= _token(pod, part["serviceAccountToken"], mode, sources)
        elif part:  # like the kubelet, ignore an empty source
            raise ConfigError(f"projected source {next(iter(part))} is not supported by this agent")
    return files


def _token(pod: Pod, source: dict[str, Any], mode: int, sources: Sources) -> Payload:
    if sources.tokens is None:
        return {}
    token = sources.tokens.get(token_spec(source))
    if token is None:
        raise ConfigError("failed to fetch token: no token has been issued yet")
    user = _user(pod)
    # As in the kubelet, the token is private if the pod specifies a user or an fsGroup. The agent gives the
    # fsGroup read access.
    return {source["path"]: File(token.encode(), mode if user is None and group_of(pod) is None else 0o600, user)}


def _user(pod: Pod) -> int | None:
    """Return the runAsUser that all containers of a pod share, or None if it differs or is unset."""
    users = {run_as_user(pod, container) for container in (*pod.spec.init_containers, *pod.spec.containers)}
    return users.pop() if len(users) == 1 else None


def payload(pod: Pod, volume: Volume, sources: Sources) -> Payload | None:
    """Return the files of a volume whose content comes from the API; None for other volumes.

    Raises:
        ConfigError: a required object or key is missing, or two paths conflict.
    """
    files: Payload | None = None
    if volume.config_map is not None:
        files = _config_map(pod, volume.config_map, sources)
    elif volume.secret is not None:
        files = _secret(pod, volume.secret, sources)
    elif volume.downward_api is not None:
        files = _downward(pod, volume.downward_api, sources)
    elif volume.projected is not None:
        files = _projected(pod, volume.projected, sources)
    return None if files is None else _with_clean_paths(files)


def _with_clean_paths(files: Payload) -> Payload:
    """Normalize paths such as `./app.conf`. Raises ConfigError for a path that cannot be a file of the volume."""
    cleaned: Payload = {}
    for path, file in files.items():
        name = posixpath.normpath(path)
        if name == "." or name.startswith(("..", "/")):
            raise ConfigError(f"invalid path {path!r}: it must name a file in the volume, and not start with '..'")
        cleaned[name] = file
    for path in cleaned:
        for parent in PurePosixPath(path).parents:
            if str(parent) in cleaned:
                raise ConfigError(f"path {str(parent)!r} is a file, and {path!r} needs it to be a directory")
    return cleaned
