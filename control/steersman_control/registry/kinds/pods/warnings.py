"""Warnings about deprecated fields and likely mistakes in pods, pod templates, claims and volumes.

The messages are Kubernetes' (pkg/api/pod), because programs look for them.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from steersman import quantity
from steersman.document import Document
from steersman_common.volumes.classes import OLD_CLASS
from steersman_common.wellknown import (
    BETA_ARCH_LABEL,
    BETA_INSTANCE_TYPE_LABEL,
    BETA_MOUNT_OPTIONS,
    BETA_OS_LABEL,
    BETA_REGION_LABEL,
    BETA_ZONE_LABEL,
    MASTER_LABEL,
    PREFER_AVOID_PODS,
    SECCOMP_OF_POD,
)
from steersman_control.registry import formats
from steersman_control.registry.documents import value_at
from steersman_control.registry.fielderrors import REFUSED_BY_KUBERNETES, ErrorList, at, keyed
from steersman_control.registry.kinds.pods.defaults import CONTAINER_LISTS
from steersman_control.registry.kinds.pods.lifecycle import APPARMOR_ADVICE, apparmor_annotations
from steersman_control.registry.kinds.pods.profiles import SECCOMP_OF_CONTAINER
from steersman_control.registry.kinds.pods.resources import validate_pod_level

Part = Mapping[str, Any]

NODE_LABELS: Final = {
    BETA_ARCH_LABEL: 'deprecated since v1.14; use "kubernetes.io/arch" instead',
    BETA_OS_LABEL: 'deprecated since v1.14; use "kubernetes.io/os" instead',
    BETA_REGION_LABEL: 'deprecated since v1.17; use "topology.kubernetes.io/region" instead',
    BETA_ZONE_LABEL: 'deprecated since v1.17; use "topology.kubernetes.io/zone" instead',
    BETA_INSTANCE_TYPE_LABEL: 'deprecated since v1.17; use "node.kubernetes.io/instance-type" instead',
    "app.kubernetes.io/created-by": "deprecated since v1.9",
    PREFER_AVOID_PODS: "deprecated since v1.22; use Taints and Tolerations instead",
    MASTER_LABEL: 'use "node-role.kubernetes.io/control-plane" instead',
}
ANNOTATIONS: Final = {
    "scheduler.alpha.kubernetes.io/critical-pod": 'non-functional in v1.16+; use the "priorityClassName" field instead',
    "security.alpha.kubernetes.io/sysctls": 'non-functional in v1.11+; use the "sysctls" field instead',
    "security.alpha.kubernetes.io/unsafe-sysctls": 'non-functional in v1.11+; use the "sysctls" field instead',
}
VOLUMES: Final = {
    "photonPersistentDisk": "deprecated in v1.11, non-functional in v1.16+",
    "gitRepo": "deprecated in v1.11",
    "scaleIO": "deprecated in v1.16, non-functional in v1.22+",
    "flocker": "deprecated in v1.22, non-functional in v1.25+",
    "storageos": "deprecated in v1.22, non-functional in v1.25+",
    "quobyte": "deprecated in v1.22, non-functional in v1.25+",
    "glusterfs": "deprecated in v1.25, non-functional in v1.26+",
    "cephfs": "deprecated in v1.28, non-functional in v1.31+",
    "rbd": "deprecated in v1.28, non-functional in v1.31+",
}
STORAGE_ANNOTATIONS: Final = {
    OLD_CLASS: 'deprecated since v1.8; use "storageClassName" attribute instead',
    BETA_MOUNT_OPTIONS: 'deprecated since v1.31; use "mountOptions" attribute instead',
}
NO_SECCOMP: Final = 'non-functional in v1.27+; use the "seccompProfile" field instead'
IN_BYTES: Final = ("memory", "ephemeral-storage", "storage")
NO_SELECTOR: Final = "a null labelSelector results in matching no pod"
OVERLAPS_CHECKED = 200  # files per volume that are checked for overlaps, which takes quadratic time
OVERLAPS_LISTED = 10  # each file after this many gets at most one warning


def of_pod(document: Document, old: Document | None) -> list[str]:
    """Return the warnings for a new pod. Updates get none, because they come from programs that ignore warnings."""
    if old is not None:
        return []
    metadata = document["metadata"]
    return [
        *_name_warnings(metadata.get("name", ""), "the Pod's hostname"),
        *_pod_warnings(metadata, document["spec"], ""),
    ]


def of_template(*template_path: str, named: bool = True) -> Callable[[Document, Document | None], list[str]]:
    """Return the `warn` function for a kind with a pod template. `named` means that its name prefixes its pods' names."""
    path = ".".join(template_path)

    def warn(document: Document, old: Document | None) -> list[str]:
        template: Part = value_at(document, template_path) or {}
        metadata, spec = document["metadata"], template.get("spec") or {}
        if old is not None and metadata.get("generation") == old["metadata"].get("generation"):
            return list(_pod_level_conflicts(spec, f"{path}.spec"))
        warnings: list[str] = []
        if named and old is None:
            warnings += _name_warnings(metadata.get("name", ""), "Pod names and hostnames")
        return [*warnings, *_pod_warnings(template.get("metadata") or {}, spec, path)]

    return warn


def of_claim(document: Document, _old: Document | None) -> list[str]:
    """Return the warnings for a PersistentVolumeClaim."""
    return [
        *_storage_annotations(document, OLD_CLASS),
        *empty_volume_mode(document["spec"], "spec"),
        *fractional_bytes(document.get("spec", {}).get("resources", {}), "spec.resources"),
    ]


def of_volume(document: Document, _old: Document | None) -> list[str]:
    """Return the warnings for a PersistentVolume."""
    spec = document["spec"]
    warnings = list(_storage_annotations(document, *STORAGE_ANNOTATIONS))
    warnings += empty_volume_mode(spec, "spec")
    attributes_class = spec.get("volumeAttributesClassName")
    if attributes_class is not None and ("csi" not in spec or formats.dns_subdomain(attributes_class)):
        warnings.append(f"spec.volumeAttributesClassName: needs a valid name and a CSI volume. {REFUSED_BY_KUBERNETES}")
    if spec["persistentVolumeReclaimPolicy"] == "Recycle":
        warnings.append(
            "spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. "
            "Instead, the recommended approach is to use dynamic provisioning."
        )
    terms_path = "spec.nodeAffinity.required.nodeSelectorTerms"
    for index, term in enumerate(value_at(document, terms_path.split(".")) or ()):
        warnings += deprecated_node_labels(term, at(terms_path, index))
    return warnings + [f"spec.{kind}: {VOLUMES[kind]}" for kind in spec.keys() & VOLUMES.keys()]


def empty_volume_mode(spec: Part, path: str) -> Iterator[str]:
    """Warn about an empty volumeMode. It stays valid, because moving a volume recreates it with the stored value."""
    if spec.get("volumeMode") == "":
        yield f"{path}.volumeMode: is empty, but should be Filesystem or Block. {REFUSED_BY_KUBERNETES}"


def _storage_annotations(document: Document, *keys: str) -> Iterator[str]:
    for key in keys:
        if key in document["metadata"].get("annotations", ()):
            yield f"{keyed('metadata.annotations', key)}: {STORAGE_ANNOTATIONS[key]}"


def deprecated_node_labels(selector: Part, path: str) -> Iterator[str]:
    """Warn about deprecated node labels in a label selector or a node selector term."""
    for index, expression in enumerate(selector.get("matchExpressions", ())):
        if (key := expression.get("key")) in NODE_LABELS:
            yield f"{at(f'{path}.matchExpressions', index)}.key: {key} is {NODE_LABELS[key]}"
    for key in selector.get("matchLabels", ()):
        if key in NODE_LABELS:
            yield f"{path}.matchLabels.{key}: {NODE_LABELS[key]}"


def _pod_level_conflicts(spec: Part, path: str) -> Iterator[str]:
    """Warn about pod-level resources below those of the containers. Earlier releases ran such pods."""
    if "resources" not in spec:
        return
    conflicts = ErrorList()
    validate_pod_level(spec, path, conflicts)
    for cause in conflicts.causes:
        yield f"{cause.field}: {cause.message}. {REFUSED_BY_KUBERNETES}"


def _name_warnings(name: str, used_in: str) -> Iterator[str]:
    if formats.dns_label(name) is not None:
        detail = [f"must be no more than {formats.LABEL_MAX} bytes"] if len(name) > formats.LABEL_MAX else []
        detail += ["must not contain dots"] if "." in name else []
        yield (
            f"metadata.name: this is used in {used_in}, which can result in surprising behavior; a DNS label is recommended: "
            f"[{' '.join(detail)}]"
        )


def _pod_warnings(metadata: Part, spec: Part, path: str) -> Iterator[str]:
    annotations, spec_path = metadata.get("annotations") or {}, at(path, "spec")
    yield from _placement(spec, spec_path)
    for key in ANNOTATIONS.keys() & annotations.keys():
        yield f"{keyed(at(path, 'metadata.annotations'), key)}: {ANNOTATIONS[key]}"
    yield from _volumes(spec.get("volumes", ()), f"{spec_path}.volumes")
    yield from _duplicates(spec.get("hostAliases", ()), "ip", f"{spec_path}.hostAliases")
    yield from _duplicates(spec.get("imagePullSecrets", ()), "name", f"{spec_path}.imagePullSecrets")
    for index, secret in enumerate(spec.get("imagePullSecrets", ())):
        if not secret.get("name"):
            yield f'{at(f"{spec_path}.imagePullSecrets", index)}.name: invalid empty name ""'
    yield from fractional_bytes({"overhead": spec.get("overhead", {})}, spec_path)
    if annotations:
        yield from _seccomp(spec, annotations, at(path, "metadata.annotations"))
    if annotations and path:  # a pod gets this warning when its annotations are converted
        for _, key in apparmor_annotations(spec, annotations):
            yield f"{keyed(f'{path}.metadata.annotations', key)}: {APPARMOR_ADVICE}"
    for container, container_path in _containers(spec, spec_path):
        yield from fractional_bytes(container.get("resources", {}), f"{container_path}.resources")
        yield from _environment(container.get("env", ()), f"{container_path}.env")
    yield from _pod_level_conflicts(spec, spec_path)
    yield from _ports(spec, spec_path)
    if spec.get("terminationGracePeriodSeconds", 0) < 0:
        yield f"{spec_path}.terminationGracePeriodSeconds: must be >= 0; negative values are invalid and will be treated as 1"
    yield from _affinity(spec.get("affinity", {}), f"{spec_path}.affinity")
    for index, server in enumerate(spec.get("dnsConfig", {}).get("nameservers", ())):
        yield from noncanonical_ip(server, at(f"{spec_path}.dnsConfig.nameservers", index))
    for index, alias in enumerate(spec.get("hostAliases", ())):
        yield from noncanonical_ip(alias.get("ip", ""), f"{at(f'{spec_path}.hostAliases', index)}.ip")


def _containers(spec: Part, path: str) -> Iterator[tuple[Part, str]]:
    for kind in CONTAINER_LISTS:
        for index, container in enumerate(spec.get(kind, ())):
            yield container, f"{path}.{kind}[{index}]"


def _placement(spec: Part, path: str) -> Iterator[str]:
    """Warn about deprecated node labels, and about topology spread constraints without a selector."""
    for key in spec.get("nodeSelector", ()):
        if key in NODE_LABELS:
            yield f"{keyed(f'{path}.nodeSelector', key)}: {NODE_LABELS[key]}"
    affinity, affinity_path = spec.get("affinity", {}).get("nodeAffinity", {}), f"{path}.affinity.nodeAffinity"
    required, preferred = (f"{kind}DuringSchedulingIgnoredDuringExecution" for kind in ("required", "preferred"))
    terms = [
        (term, at(f"{affinity_path}.{required}.nodeSelectorTerms", index))
        for index, term in enumerate(affinity.get(required, {}).get("nodeSelectorTerms") or ())
    ]
    terms += [
        (term.get("preference", {}), f"{at(f'{affinity_path}.{preferred}', index)}.preference")
        for index, term in enumerate(affinity.get(preferred, ()))
    ]
    for term, term_path in terms:
        yield from deprecated_node_labels(term, term_path)
        yield from _invalid_label_values(term, term_path)
    for index, constraint in enumerate(spec.get("topologySpreadConstraints", ())):
        term_path, key = at(f"{path}.topologySpreadConstraints", index), constraint.get("topologyKey")
        if key in NODE_LABELS:
            yield f"{term_path}.topologyKey: {key} is {NODE_LABELS[key]}"
        if "labelSelector" not in constraint:
            yield f"{term_path}.labelSelector: {NO_SELECTOR}"


def _invalid_label_values(term: Part, path: str) -> Iterator[str]:
    for index, expression in enumerate(term.get("matchExpressions", ())):
        for position, value in enumerate(expression.get("values", ())):
            if problem := formats.label_value(value):
                yield f"{path}.matchExpressions[{index}].values[{position}]: {value} is invalid, {problem}"


def _affinity(affinity: Part, path: str) -> Iterator[str]:
    """Warn about pod affinity and anti-affinity terms without a labelSelector."""
    for kind in ("podAffinity", "podAntiAffinity"):
        for when, term_field in (("required", ""), ("preferred", "podAffinityTerm")):
            name = f"{when}DuringSchedulingIgnoredDuringExecution"
            for index, term in enumerate(affinity.get(kind, {}).get(name, ())):
                if "labelSelector" not in (term.get(term_field, {}) if term_field else term):
                    term_path = at(f"{path}.{kind}.{name}", index)
                    yield f"{at(term_path, term_field) if term_field else term_path}.labelSelector: {NO_SELECTOR}"


def _duplicates(members: Any, key: str, path: str) -> Iterator[str]:
    seen = set()
    for index, member in enumerate(members):
        value = member.get(key, "")
        if value in seen:
            yield f'{at(path, index)}.{key}: duplicate {key} "{value}"'
        seen.add(value)


def fractional_bytes(amounts: Part, path: str) -> Iterator[str]:
    """Warn about fractional bytes: `memory: 128m` is about an eighth of a byte, and probably means 128Mi."""
    for kind in ("limits", "requests", "overhead"):
        for name in IN_BYTES:
            value = str((amounts.get(kind) or {}).get(name, "0"))
            if value[-1:] in "mun" and quantity.parse(value) % 1:
                yield (
                    f'{keyed(f"{path}.{kind}", name)}: fractional byte value "{value}" is invalid, must be an integer'
                )


def _seccomp(spec: Part, annotations: Part, path: str) -> Iterator[str]:
    """Warn about legacy seccomp annotations that have no matching seccompProfile field."""
    if SECCOMP_OF_POD in annotations and "seccompProfile" not in spec.get("securityContext", {}):
        yield f"{keyed(path, SECCOMP_OF_POD)}: {NO_SECCOMP}"
    for container, _ in _containers(spec, ""):
        key = SECCOMP_OF_CONTAINER + container.get("name", "")
        if key in annotations and "seccompProfile" not in container.get("securityContext", {}):
            yield f"{keyed(path, key)}: {NO_SECCOMP}"


def _environment(variables: Any, path: str) -> Iterator[str]:
    """Warn about duplicate variables, except those that extend their earlier value."""
    seen = set()
    for index, variable in enumerate(variables):
        name, value = variable.get("name", ""), variable.get("value", "")
        self_reference = f"$({name})"
        if name in seen and ("valueFrom" in variable or value == self_reference or self_reference not in value):
            hidden = f'hides previous definition of "{name}"'
            yield f"{at(path, index)}: {hidden}, which may be dropped when using apply"
        seen.add(name)


def _ports(spec: Part, path: str) -> Iterator[str]:
    """Warn about duplicate or overlapping ports, duplicate port names, and a hostIP without a hostPort."""
    numbers: dict[tuple[Any, Any], list[tuple[str, str, int]]] = {}
    names: dict[str, str] = {}
    duplicate_names = []
    for container, container_path in _containers(spec, path):
        for index, port in enumerate(container.get("ports", ())):
            port_path, address, host_port = (
                at(f"{container_path}.ports", index),
                port.get("hostIP", ""),
                port.get("hostPort", 0),
            )
            number, protocol, name = port.get("containerPort", 0), port.get("protocol", "TCP"), port.get("name", "")
            if address and not host_port:
                description = f"Name:{name} HostPort:0 ContainerPort:{number} Protocol:{protocol} HostIP:{address}"
                yield f"{port_path}: hostIP set without hostPort: {{{description}}}"
            same_number = numbers.setdefault((number, protocol), [])
            for other, other_address, other_port in same_number:
                if (address, host_port) == (other_address, other_port):
                    yield f"{port_path}: duplicate port definition with {other}"
                elif not host_port or not other_port:
                    yield f"{port_path}: overlapping port definition with {other}"
                elif host_port == other_port and not (address and other_address):
                    yield f"{port_path}: dangerously ambiguous port definition with {other}"
            same_number.append((port_path, address, host_port))
            if name and (first := names.setdefault(name, port_path)) != port_path:
                chosen = f"services and probes that select ports by name will use {first}"
                duplicate_names.append(f'{port_path}: duplicate port name "{name}" with {first}, {chosen}')
    yield from duplicate_names


def _volumes(volumes: Any, path: str) -> Iterator[str]:
    """Warn about deprecated volume sources, fractional sizes, empty projections and overlapping file paths."""
    for index, volume in enumerate(volumes):
        for kind in volume.keys() & VOLUMES.keys():
            yield f"{at(path, index)}.{kind}: {VOLUMES[kind]}"
        claim = volume.get("ephemeral", {}).get("volumeClaimTemplate", {}).get("spec", {})
        if claim:
            claim_path = f"{at(path, index)}.ephemeral.volumeClaimTemplate.spec"
            yield from fractional_bytes(claim.get("resources", {}), f"{claim_path}.resources")
            yield from empty_volume_mode(claim, claim_path)
    for volume in volumes:
        name = volume.get("name", "")
        for kind, title, key in (("configMap", "ConfigMap", "name"), ("secret", "Secret", "secretName")):
            source = volume.get(kind, {})
            yield from _overlaps(_paths(source, ""), f'volume "{name}" ({title} "{source.get(key, "")}")')
        yield from _overlaps(_paths(volume.get("downwardAPI", {}), ""), f'volume "{name}" (DownwardAPI)')
        paths = []
        for source in volume.get("projected", {}).get("sources") or ():
            if not source:
                yield f'volume "{name}" (Projected) has no sources provided'
            paths += _projected(source)
        yield from _overlaps(paths, f'volume "{name}" (Projected)')


def _paths(source: Part, title: str) -> list[tuple[str, str]]:
    return [(item.get("path", "").rstrip("/"), title) for item in source.get("items", ())]


def _projected(source: Part) -> list[tuple[str, str]]:
    """Return the file paths of a projected source, each with a description of the source."""
    for kind, title in (("configMap", "ConfigMap"), ("secret", "Secret")):
        if kind in source:
            return _paths(source[kind], f'{title} "{source[kind].get("name", "")}"')
    if "downwardAPI" in source:
        return _paths(source["downwardAPI"], "DownwardAPI")
    if "serviceAccountToken" in source:
        return [(source["serviceAccountToken"].get("path", "").rstrip("/"), "ServiceAccountToken")]
    if bundle := source.get("clusterTrustBundle"):
        title = f'ClusterTrustBundle "{bundle.get("name") or bundle.get("signerName", "")}"'
        return [(bundle.get("path", "").rstrip("/"), title)]
    return []


def _overlaps(paths: list[tuple[str, str]], volume: str) -> Iterator[str]:
    """Warn if a file's path equals another in the same volume, or is nested inside it."""

    def describe(path: str, source: str) -> str:
        return f'"{path}" ({source})' if source else f'"{path}"'

    for index, (path, source) in enumerate(paths[:OVERLAPS_CHECKED]):
        for other, other_source in paths[:index]:
            if path and other and (f"{other}/".startswith(f"{path}/") or f"{path}/".startswith(f"{other}/")):
                yield f"{volume}: overlapping paths: {describe(path, source)} with {describe(other, other_source)}"
                if index > OVERLAPS_LISTED:
                    break


def noncanonical_ip(value: str, path: str) -> Iterator[str]:
    """Warn about an IPv6 address that is IPv4-mapped or not in RFC 5952's canonical form."""
    if ":" not in value:
        return
    try:
        address = ipaddress.IPv6Address(value)
    except ValueError:
        return
    if address.ipv4_mapped is not None:
        detail = "will be considered invalid in a future Kubernetes release"
        yield f'{path}: non-standard IP address "{value}" {detail}: use "{address.ipv4_mapped}"'
    elif str(address) != value:
        yield f'{path}: IPv6 address "{value}" should be in RFC 5952 canonical format ("{address}")'
