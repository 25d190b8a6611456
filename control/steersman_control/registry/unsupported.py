"""Warnings for valid Kubernetes fields and kinds that Steersman stores but does not implement yet.

These fields round-trip unchanged, and a client that sets one gets a warning. `steersman_common.pods.podfeatures` lists them.

Creating an object of an unimplemented kind also gets a warning, except in a dry run, which stores nothing.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from functools import cache
from typing import Final

from steersman.document import Document
from steersman_common.pods.podfeatures import FEATURES, VOLUME_SOURCES, Effect, Feature, FeatureFinder
from steersman_control.registry import unsupported_metadata
from steersman_control.registry.resources import Resource, spec_of

# The path of the pod spec in each kind that has one.
_POD_SPECS: Final[Mapping[tuple[str, str], str]] = {
    ("", "Pod"): "spec",
    ("", "PodTemplate"): "template.spec",
    ("", "ReplicationController"): "spec.template.spec",
    ("apps", "ReplicaSet"): "spec.template.spec",
    ("apps", "Deployment"): "spec.template.spec",
    ("apps", "StatefulSet"): "spec.template.spec",
    ("apps", "DaemonSet"): "spec.template.spec",
    ("batch", "Job"): "spec.template.spec",
    ("batch", "CronJob"): "spec.jobTemplate.spec.template.spec",
}

# Kinds that are stored and validated, but that no controller or agent acts on yet.
WITHOUT_CONTROLLER: Final = frozenset(
    (
        ("certificates.k8s.io", "ClusterTrustBundle"),
        ("networking.k8s.io", "IPAddress"),
        ("resource.k8s.io", "DeviceClass"),
        ("resource.k8s.io", "DeviceTaintRule"),
        ("resource.k8s.io", "ResourceClaim"),
        ("resource.k8s.io", "ResourceClaimTemplate"),
        ("resource.k8s.io", "ResourceSlice"),
        ("storagemigration.k8s.io", "StorageVersionMigration"),
    )
)


def without_controller(resource: Resource) -> list[str]:
    """Return the warning for creating an object that nothing acts on yet."""
    if (resource.group, resource.kind) in WITHOUT_CONTROLLER:
        return [
            f"{resource.kind} ({resource.api_version}) is stored but has no effect: Steersman does not implement it yet"
        ]
    return []


@cache
def _finder(spec_path: str) -> FeatureFinder:
    return FeatureFinder([replace(feature, path=f"{spec_path}.{feature.path}") for feature in FEATURES])


_PERSISTENT_VOLUME: Final = FeatureFinder([Feature(f"spec.{source}") for source in VOLUME_SOURCES])


def warnings(resource: Resource, document: Document) -> list[str]:
    """Return a warning for each unsupported field, label or annotation that the document sets."""
    return _field_warnings(resource, document) + _metadata_warnings(resource, document)


def update_warnings(resource: Resource, document: Document, old: Document) -> list[str]:
    """Like `warnings`, but without repeating them for an update that changes something else."""
    found = _metadata_warnings(resource, document)
    if found:
        known = _metadata_warnings(resource, old)
        found = [warning for warning in found if warning not in known]
    return _field_warnings(resource, document) + found if spec_of(document) != spec_of(old) else found


def _metadata_warnings(resource: Resource, document: Document) -> list[str]:
    spec_path = _POD_SPECS.get((resource.group, resource.kind))
    if spec_path is None:
        return list(unsupported_metadata.of_object(resource.group, resource.kind, document))
    template = document
    for field in spec_path.split(".")[:-1]:
        template = template.get(field) or {}
    return list(unsupported_metadata.of_pod(template))


def _field_warnings(resource: Resource, document: Document) -> list[str]:
    kind = (resource.group, resource.kind)
    if kind == ("", "PersistentVolume"):
        finder = _PERSISTENT_VOLUME
    elif kind in _POD_SPECS:
        finder = _finder(_POD_SPECS[kind])
    else:
        return []
    return [_warning(feature) for feature in finder.find(document)]


def _warning(feature: Feature) -> str:
    advice = f"use {feature.replacement} instead" if feature.replacement else "Steersman does not implement it yet"
    consequence = ". Pods that need it will not start" if feature.effect is Effect.WAITS else ""
    return f"{feature.name} is stored but has no effect: {advice}{consequence}"
