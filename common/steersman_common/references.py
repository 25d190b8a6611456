"""Finds the ConfigMaps, Secrets and PersistentVolumeClaims that a pod refers to."""

from __future__ import annotations

from typing import Any

from steersman.types.core import Pod, Volume


def config_map_names(pod: Pod) -> set[str]:
    """The ConfigMaps that a pod names, in its own namespace."""
    names = set()
    for volume in pod.spec.volumes:
        if volume.config_map:
            names.add(volume.config_map.name)
        if volume.projected:
            names.update(_projected(volume.projected, "configMap"))
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        for source in container.env_from:
            if source.config_map_ref:
                names.add(source.config_map_ref.name)
        for variable in container.env:
            if variable.value_from is not None and variable.value_from.config_map_key_ref is not None:
                names.add(variable.value_from.config_map_key_ref.name)
    return names - {""}


def secret_names(pod: Pod) -> set[str]:
    """The Secrets that a pod names, in its own namespace, those for pulling images among them."""
    names = {reference.name for reference in pod.spec.image_pull_secrets}
    for volume in pod.spec.volumes:
        if volume.secret:
            names.add(volume.secret.secret_name)
        if volume.projected:
            names.update(_projected(volume.projected, "secret"))
        if volume.csi:
            names.add((volume.csi.get("nodePublishSecretRef") or {}).get("name", ""))
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        for source in container.env_from:
            if source.secret_ref:
                names.add(source.secret_ref.name)
        for variable in container.env:
            if variable.value_from is not None and variable.value_from.secret_key_ref is not None:
                names.add(variable.value_from.secret_key_ref.name)
    return names - {""}


def claim_name(pod: str, volume: Volume) -> str:
    """The claim that a volume of the pod of this name is; "" for other volumes."""
    if volume.persistent_volume_claim is not None:
        return str(volume.persistent_volume_claim.get("claimName", ""))
    return f"{pod}-{volume.name}" if volume.ephemeral is not None else ""


def claim_names(pod: Pod) -> set[str]:
    """The PersistentVolumeClaims that a pod names, those of its ephemeral volumes among them."""
    return {claim_name(pod.name, volume) for volume in pod.spec.volumes} - {""}


def _projected(projected: dict[str, Any], kind: str) -> list[str]:
    """The names in a projected volume's sources of one kind."""
    return [source[kind].get("name", "") for source in projected.get("sources") or () if kind in source]
