"""Warnings about a pod or a pod template: what is allowed but rarely meant, and deprecated fields.

The messages are Kubernetes' (pkg/api/pod), because programs look for them.
"""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Iterator, Mapping
from typing import Any, Final

from control.registry import formats
from control.registry.fielderrors import ErrorList, at, keyed
from control.registry.kinds.pods.defaults import CONTAINER_LISTS
from control.registry.kinds.pods.resources import validate_pod_level
from steersman import quantity

Document = dict[str, Any]
Part = Mapping[str, Any]

NODE_LABELS: Final = {
    "beta.kubernetes.io/arch": 'deprecated since v1.14; use "kubernetes.io/arch" instead',
    "beta.kubernetes.io/os": 'deprecated since v1.14; use "kubernetes.io/os" instead',
    "failure-domain.beta.kubernetes.io/region": 'deprecated since v1.17; use "topology.kubernetes.io/region" instead',
    "failure-domain.beta.kubernetes.io/zone": 'deprecated since v1.17; use "topology.kubernetes.io/zone" instead',
    "beta.kubernetes.io/instance-type": 'deprecated since v1.17; use "node.kubernetes.io/instance-type" instead',
    "app.kubernetes.io/created-by": "deprecated since v1.19",
    "scheduler.alpha.kubernetes.io/preferAvoidPods": "deprecated since v1.22; use Taints and Tolerations instead",
    "node-role.kubernetes.io/master": 'use "node-role.kubernetes.io/control-plane" instead',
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
SECCOMP_OF_POD: Final = "seccomp.security.alpha.kubernetes.io/pod"
SECCOMP_OF_CONTAINER: Final = "container.seccomp.security.alpha.kubernetes.io/"
NO_SECCOMP: Final = 'non-functional in v1.27+; use the "seccompProfile" field instead'
IN_BYTES: Final = ("memory", "ephemeral-storage", "storage")
NO_SELECTOR: Final = "a null labelSelector results in matching no pod"
OVERLAPS_CHECKED = 200  # files of one volume: each is compared with all before it
OVERLAPS_LISTED = 10  # files after which each gets one warning at most


def of_pod(document: Document, old: Document | None) -> list[str]:
    """Warnings for a new pod only: pods are updated by programs, whose warnings nobody reads."""
    if old is not None:
        return []
    metadata = document["metadata"]
    return [*_name(metadata.get("name", ""), "the Pod's hostname"), *_all(metadata, document["spec"], "")]


def of_template(*place: str, named: bool = True) -> Callable[[Document, Document | None], list[str]]:
    """Warnings for a kind whose pod template is at `place`; `named`: its pods' names begin with its own."""

    def warn(document: Document, old: Document | None) -> list[str]:
        template: Part = document
        for part in place:
            template = template.get(part) or {}
        found = _name(document["metadata"].get("name", ""), "Pod names and hostnames") if named and old is None else ()
        return [*found, *_all(template.get("metadata") or {}, template.get("spec") or {}, ".".join(place))]

    return warn


def of_claim(document: Document, old: Document | None) -> list[str]:  # noqa: ARG001 - updates get the same warnings
    """Warnings for a PersistentVolumeClaim."""
    key = "volume.beta.kubernetes.io/storage-class"
    found = [*_fractions(document.get("spec", {}).get("resources", {}), "spec.resources")]
    if key in document["metadata"].get("annotations", ()):
        where = keyed("metadata.annotations", key)
        found.insert(0, f'{where}: deprecated since v1.8; use "storageClassName" attribute instead')
    return found


def of_volume(document: Document, old: Document | None) -> list[str]:  # noqa: ARG001 - updates get the same warnings
    """Warnings for a PersistentVolume."""
    spec = document["spec"]
    found = [f"spec.{kind}: {VOLUMES[kind]}" for kind in spec.keys() & VOLUMES.keys()]
    if spec["persistentVolumeReclaimPolicy"] == "Recycle":
        found.append(
            "spec.persistentVolumeReclaimPolicy: The Recycle reclaim policy is deprecated. "
            "Instead, the recommended approach is to use dynamic provisioning."
        )
    return found


def _name(name: str, used: str) -> Iterator[str]:
    if formats.dns_label(name) is not None:
        why = [f"must be no more than {formats.LABEL_MAX} bytes"] if len(name) > formats.LABEL_MAX else []
        why += ["must not contain dots"] if "." in name else []
        yield (
            f"metadata.name: this is used in {used}, which can result in surprising behavior; a DNS label is recommended: "
            f"[{' '.join(why)}]"
        )


def _all(metadata: Part, spec: Part, path: str) -> Iterator[str]:
    annotations, where = metadata.get("annotations") or {}, at(path, "spec")
    yield from _placement(spec, where)
    for key in ANNOTATIONS.keys() & annotations.keys():
        yield f"{keyed(at(path, 'metadata.annotations'), key)}: {ANNOTATIONS[key]}"
    yield from _volumes(spec.get("volumes", ()), f"{where}.volumes")
    yield from _repeated(spec.get("hostAliases", ()), "ip", f"{where}.hostAliases")
    yield from _repeated(spec.get("imagePullSecrets", ()), "name", f"{where}.imagePullSecrets")
    for index, secret in enumerate(spec.get("imagePullSecrets", ())):
        if not secret.get("name"):
            yield f'{at(f"{where}.imagePullSecrets", index)}.name: invalid empty name ""'
    yield from _fractions({"overhead": spec.get("overhead", {})}, where)
    if annotations:
        yield from _seccomp(spec, annotations, at(path, "metadata.annotations"))
    for container, place in _containers(spec, where):
        yield from _fractions(container.get("resources", {}), f"{place}.resources")
        yield from _environment(container.get("env", ()), f"{place}.env")
    if "resources" in spec:  # Kubernetes refuses these, but earlier releases ran such pods
        conflicts = ErrorList()
        validate_pod_level(spec, where, conflicts)
        yield from (f"{cause.field}: {cause.message}" for cause in conflicts.causes)
    yield from _ports(spec, where)
    if spec.get("terminationGracePeriodSeconds", 0) < 0:
        yield f"{where}.terminationGracePeriodSeconds: must be >= 0; negative values are invalid and will be treated as 1"
    yield from _affinity(spec.get("affinity", {}), f"{where}.affinity")
    for index, server in enumerate(spec.get("dnsConfig", {}).get("nameservers", ())):
        yield from _address(server, at(f"{where}.dnsConfig.nameservers", index))
    for index, alias in enumerate(spec.get("hostAliases", ())):
        yield from _address(alias.get("ip", ""), f"{at(f'{where}.hostAliases', index)}.ip")


def _containers(spec: Part, path: str) -> Iterator[tuple[Part, str]]:
    for kind in CONTAINER_LISTS:
        for index, container in enumerate(spec.get(kind, ())):
            yield container, f"{path}.{kind}[{index}]"


def _placement(spec: Part, path: str) -> Iterator[str]:
    """Node labels that have another name now, and constraints that select nothing."""
    for key in spec.get("nodeSelector", ()):
        if key in NODE_LABELS:
            yield f"{keyed(f'{path}.nodeSelector', key)}: {NODE_LABELS[key]}"
    affinity, where = spec.get("affinity", {}).get("nodeAffinity", {}), f"{path}.affinity.nodeAffinity"
    required, preferred = (f"{kind}DuringSchedulingIgnoredDuringExecution" for kind in ("required", "preferred"))
    terms = [
        (term, at(f"{where}.{required}.nodeSelectorTerms", index))
        for index, term in enumerate(affinity.get(required, {}).get("nodeSelectorTerms") or ())
    ]
    terms += [
        (one.get("preference", {}), f"{at(f'{where}.{preferred}', index)}.preference")
        for index, one in enumerate(affinity.get(preferred, ()))
    ]
    for term, place in terms:
        for index, expression in enumerate(term.get("matchExpressions", ())):
            if (key := expression.get("key")) in NODE_LABELS:
                yield f"{at(f'{place}.matchExpressions', index)}.key: {key} is {NODE_LABELS[key]}"
    for index, constraint in enumerate(spec.get("topologySpreadConstraints", ())):
        place, key = at(f"{path}.topologySpreadConstraints", index), constraint.get("topologyKey")
        if key in NODE_LABELS:
            yield f"{place}.topologyKey: {key} is {NODE_LABELS[key]}"
        if "labelSelector" not in constraint:
            yield f"{place}.labelSelector: {NO_SELECTOR}"


def _affinity(affinity: Part, path: str) -> Iterator[str]:
    for kind in ("podAffinity", "podAntiAffinity"):
        for when, below in (("required", ""), ("preferred", "podAffinityTerm")):
            name = f"{when}DuringSchedulingIgnoredDuringExecution"
            for index, term in enumerate(affinity.get(kind, {}).get(name, ())):
                if "labelSelector" not in (term.get(below, {}) if below else term):
                    place = at(f"{path}.{kind}.{name}", index)
                    yield f"{at(place, below) if below else place}.labelSelector: {NO_SELECTOR}"


def _repeated(members: Any, key: str, path: str) -> Iterator[str]:
    seen = set()
    for index, member in enumerate(members):
        value = member.get(key, "")
        if value in seen:
            yield f'{at(path, index)}.{key}: duplicate {key} "{value}"'
        seen.add(value)


def _fractions(amounts: Part, path: str) -> Iterator[str]:
    """Fractional bytes: `memory: 128m` is about an eighth of a byte, where 128Mi was meant."""
    for kind in ("limits", "requests", "overhead"):
        for name in IN_BYTES:
            value = str((amounts.get(kind) or {}).get(name, "0"))
            if value[-1:] in "mun" and quantity.parse(value) % 1:
                yield (
                    f'{keyed(f"{path}.{kind}", name)}: fractional byte value "{value}" is invalid, must be an integer'
                )


def _seccomp(spec: Part, annotations: Part, path: str) -> Iterator[str]:
    if SECCOMP_OF_POD in annotations and "seccompProfile" not in spec.get("securityContext", {}):
        yield f"{keyed(path, SECCOMP_OF_POD)}: {NO_SECCOMP}"
    for container, _ in _containers(spec, ""):
        key = SECCOMP_OF_CONTAINER + container.get("name", "")
        if key in annotations and "seccompProfile" not in container.get("securityContext", {}):
            yield f"{keyed(path, key)}: {NO_SECCOMP}"


def _environment(variables: Any, path: str) -> Iterator[str]:
    """Variables that are defined twice, except those that extend their earlier value."""
    seen = set()
    for index, variable in enumerate(variables):
        name, value = variable.get("name", ""), variable.get("value", "")
        itself = f"$({name})"
        if name in seen and ("valueFrom" in variable or value == itself or itself not in value):
            hidden = f'hides previous definition of "{name}"'
            yield f"{at(path, index)}: {hidden}, which may be dropped when using apply"
        seen.add(name)


def _ports(spec: Part, path: str) -> Iterator[str]:
    numbers: dict[tuple[Any, Any], list[tuple[str, str, int]]] = {}
    names: dict[str, str] = {}
    twice = []
    for container, place in _containers(spec, path):
        for index, port in enumerate(container.get("ports", ())):
            where, address, on_host = at(f"{place}.ports", index), port.get("hostIP", ""), port.get("hostPort", 0)
            number, protocol, name = port.get("containerPort", 0), port.get("protocol", "TCP"), port.get("name", "")
            if address and not on_host:
                shown = f"Name:{name} HostPort:0 ContainerPort:{number} Protocol:{protocol} HostIP:{address}"
                yield f"{where}: hostIP set without hostPort: {{{shown}}}"
            same = numbers.setdefault((number, protocol), [])
            for other, its_address, its_port in same:
                if (address, on_host) == (its_address, its_port):
                    yield f"{where}: duplicate port definition with {other}"
                elif not on_host or not its_port:
                    yield f"{where}: overlapping port definition with {other}"
                elif on_host == its_port and not (address and its_address):
                    yield f"{where}: dangerously ambiguous port definition with {other}"
            same.append((where, address, on_host))
            if name and (first := names.setdefault(name, where)) != where:
                chosen = f"services and probes that select ports by name will use {first}"
                twice.append(f'{where}: duplicate port name "{name}" with {first}, {chosen}')
    yield from twice


def _volumes(volumes: Any, path: str) -> Iterator[str]:
    for index, volume in enumerate(volumes):
        for kind in volume.keys() & VOLUMES.keys():
            yield f"{at(path, index)}.{kind}: {VOLUMES[kind]}"
        claim = volume.get("ephemeral", {}).get("volumeClaimTemplate", {}).get("spec", {})
        yield from _fractions(
            claim.get("resources", {}), f"{at(path, index)}.ephemeral.volumeClaimTemplate.spec.resources"
        )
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
    """The files that one source of a projected volume names, and what it is."""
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
    """Files of one volume at the same path, or one below another."""

    def shown(path: str, source: str) -> str:
        return f'"{path}" ({source})' if source else f'"{path}"'

    for index, (path, source) in enumerate(paths[:OVERLAPS_CHECKED]):
        for other, its_source in paths[:index]:
            if path and other and (f"{other}/".startswith(f"{path}/") or f"{path}/".startswith(f"{other}/")):
                yield f"{volume}: overlapping paths: {shown(path, source)} with {shown(other, its_source)}"
                if index > OVERLAPS_LISTED:
                    break


def _address(value: str, path: str) -> Iterator[str]:
    """IPv6 addresses that are not written as RFC 5952 has it."""
    if ":" not in value:
        return
    try:
        address = ipaddress.IPv6Address(value)
    except ValueError:
        return
    if address.ipv4_mapped is not None:
        why = "will be considered invalid in a future Kubernetes release"
        yield f'{path}: non-standard IP address "{value}" {why}: use "{address.ipv4_mapped}"'
    elif str(address) != value:
        yield f'{path}: IPv6 address "{value}" should be in RFC 5952 canonical format ("{address}")'
