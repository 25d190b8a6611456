"""Which ConfigMaps, Secrets and volume claims a pod names: what a node needs to hold to run it, and what must reach it
first. Pure.
"""

from __future__ import annotations

from typing import Any

from steersman.types.core import Pod, Volume


def config_map_names(pod: Pod) -> set[str]:
    """The ConfigMaps that a pod names, in its own namespace."""
    names = {volume.config_map.name for volume in pod.spec.volumes if volume.config_map}
    names |= {source["configMap"].get("name", "") for source in _projected(pod) if "configMap" in source}
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        names |= {s.config_map_ref.name for s in container.env_from if s.config_map_ref}
        names |= {
            v.value_from.config_map_key_ref.name
            for v in container.env
            if v.value_from is not None and v.value_from.config_map_key_ref is not None
        }
    return names - {""}


def secret_names(pod: Pod) -> set[str]:
    """The Secrets that a pod names, in its own namespace, those for pulling images among them."""
    names = {volume.secret.secret_name for volume in pod.spec.volumes if volume.secret}
    names |= {reference.name for reference in pod.spec.image_pull_secrets}
    names |= {source["secret"].get("name", "") for source in _projected(pod) if "secret" in source}
    names |= {
        (volume.csi.get("nodePublishSecretRef") or {}).get("name", "") for volume in pod.spec.volumes if volume.csi
    }
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        names |= {s.secret_ref.name for s in container.env_from if s.secret_ref}
        names |= {
            v.value_from.secret_key_ref.name
            for v in container.env
            if v.value_from is not None and v.value_from.secret_key_ref is not None
        }
    return names - {""}


def claim_name(pod: str, volume: Volume) -> str:
    """The claim that a volume of the pod of this name is; "" for other volumes."""
    if volume.persistent_volume_claim is not None:
        return str(volume.persistent_volume_claim.get("claimName", ""))
    return f"{pod}-{volume.name}" if volume.ephemeral is not None else ""


def claim_names(pod: Pod) -> set[str]:
    """The PersistentVolumeClaims that a pod names, those of its ephemeral volumes among them."""
    return {claim_name(pod.name, volume) for volume in pod.spec.volumes} - {""}


def _projected(pod: Pod) -> list[dict[str, Any]]:
    return [
        source for volume in pod.spec.volumes if volume.projected for source in volume.projected.get("sources") or ()
    ]
