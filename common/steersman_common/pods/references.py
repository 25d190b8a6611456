"""Finds the ConfigMaps, Secrets, claims and ServiceAccount that a pod refers to.

The result decides which objects a node is sent, and which it may read. Source: Kubernetes' pkg/api/v1/pod.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import Any, Final, NamedTuple

from steersman.types.core import Pod, Volume

_FILE_SOURCES: Final = {"secret": "Secret", "configMap": "ConfigMap"}
_ENV_SOURCES: Final = {field + suffix: kind for field, kind in _FILE_SOURCES.items() for suffix in ("Ref", "KeyRef")}


class Reference(NamedTuple):
    """A pod's use of an object in its namespace. An empty key stands for all keys."""

    kind: str
    name: str
    key: str = ""
    optional: bool = False  # whether the pod can start without it
    in_environment: bool = False

    @property
    def resource(self) -> str:
        return f"{self.kind.lower()}s"


def pod_references(spec: Mapping[str, Any], pod_name: str | None = None) -> Iterator[Reference]:
    """Yield the references of a pod spec. Without `pod_name`, the claims of ephemeral volumes are left out."""
    for secret in spec.get("imagePullSecrets") or ():
        yield Reference("Secret", secret.get("name", ""), optional=True)
    for field in ("initContainers", "containers", "ephemeralContainers"):
        for container in spec.get(field) or ():
            yield from environment_references(container)
    for volume in spec.get("volumes") or ():
        yield from _volume_references(volume, pod_name)
    if account := spec.get("serviceAccountName"):
        yield Reference("ServiceAccount", account)


def environment_references(container: Mapping[str, Any]) -> Iterator[Reference]:
    """Yield the references in a container's `envFrom` and `env`."""
    values = [variable["valueFrom"] for variable in container.get("env") or () if variable.get("valueFrom")]
    for source in (*(container.get("envFrom") or ()), *values):
        for field, selector in source.items():
            if selector and (kind := _ENV_SOURCES.get(field)):
                name, key = selector.get("name", ""), selector.get("key", "")
                yield Reference(kind, name, key, bool(selector.get("optional")), in_environment=True)


def _volume_references(volume: Mapping[str, Any], pod_name: str | None) -> Iterator[Reference]:
    for field, source in volume.items():
        if not isinstance(source, dict):
            continue
        if field in _FILE_SOURCES:
            name = source.get("secretName") or source.get("name", "")
            for item in source.get("items") or ({"key": ""},):
                yield Reference(_FILE_SOURCES[field], name, item.get("key", ""), bool(source.get("optional")))
        elif field == "projected":
            for projection in source.get("sources") or ():
                yield from _volume_references(projection, None)
        elif field == "persistentVolumeClaim":
            yield Reference("PersistentVolumeClaim", source.get("claimName", ""))
        elif field == "ephemeral" and pod_name is not None:
            yield Reference("PersistentVolumeClaim", f"{pod_name}-{volume.get('name', '')}")
        else:
            for _, name in driver_secrets(source):
                yield Reference("Secret", name)


def driver_secrets(source: Mapping[str, Any]) -> Iterator[tuple[str, str]]:
    """Yield the namespace, if any, and the name of each Secret that a node needs to mount a volume source."""
    for field, value in source.items():
        if field == "secretName":  # azureFile
            yield source.get("secretNamespace", ""), value
        elif value and field in ("secretRef", "nodeStageSecretRef", "nodePublishSecretRef", "nodeExpandSecretRef"):
            yield value.get("namespace", ""), value.get("name", "")


def config_map_names(pod: Pod) -> set[str]:
    """Return the names of the pod's ConfigMaps."""
    return {use.name for use in pod_references(pod.spec.to_dict()) if use.kind == "ConfigMap"} - {""}


def secret_names(pod: Pod) -> set[str]:
    """Return the names of the pod's Secrets, including its image pull Secrets."""
    return {use.name for use in pod_references(pod.spec.to_dict()) if use.kind == "Secret"} - {""}


def claim_name(pod: str, volume: Volume) -> str:
    """Return the name of a volume's claim, or "" if it has none. `pod` is the pod's name."""
    if volume.persistent_volume_claim is not None:
        return str(volume.persistent_volume_claim.get("claimName", ""))
    return f"{pod}-{volume.name}" if volume.ephemeral is not None else ""


def claim_names(pod: Pod) -> set[str]:
    """Return the names of the pod's claims, including those of its ephemeral volumes."""
    return {claim_name(pod.name, volume) for volume in pod.spec.volumes} - {""}
