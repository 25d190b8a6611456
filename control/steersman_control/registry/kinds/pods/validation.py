"""Rules for a whole pod spec. Source: Kubernetes' core validation."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from steersman_common.wellknown import DELETION_COST, MIRROR_POD
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at, keyed
from steersman_control.registry.kinds.pods.containers import RESTART_POLICIES, validate_containers
from steersman_control.registry.kinds.pods.environment import validate_file_volumes
from steersman_control.registry.kinds.pods.ephemeral import validate_ephemeral_containers
from steersman_control.registry.kinds.pods.lifecycle import APPARMOR
from steersman_control.registry.kinds.pods.placement import validate_placement
from steersman_control.registry.kinds.pods.profiles import validate_agreement, validate_seccomp_annotations
from steersman_control.registry.kinds.pods.resources import validate_pod_resources
from steersman_control.registry.kinds.pods.security import LISTS, validate_os, validate_pod_security
from steersman_control.registry.kinds.pods.volumes import validate_volumes
from steersman_control.registry.metadata import validate_annotations, validate_labels

DNS_POLICIES = ("ClusterFirst", "ClusterFirstWithHostNet", "Default", "None")
PREEMPTION_POLICIES = ("Never", "PreemptLowerPriority")
NAMESERVERS_MAX = 3  # resolv.conf(5)
SEARCHES_MAX = 32  # Kubernetes' limit
HOSTNAME_MAX = 64  # Linux's limit, in characters
DEADLINE_MAX = (1 << 31) - 1  # seconds


def validate_pod(document: Mapping[str, Any], errors: ErrorList) -> None:
    """Check a pod as a client may write it."""
    spec = document["spec"]
    _validate_annotations(document["metadata"].get("annotations", {}), spec, "metadata.annotations", errors)
    validate_pod_spec(spec, "spec", errors, is_pod=True)
    if not spec.get("serviceAccountName"):
        for index, volume in enumerate(spec.get("volumes", ())):
            for position, source in enumerate(volume.get("projected", {}).get("sources") or ()):
                if "serviceAccountToken" in source:
                    item_path = at(f"{at('spec.volumes', index)}.projected.sources", position)
                    errors.forbidden(
                        f"{item_path}.serviceAccountToken", "must not be specified when serviceAccountName is not set"
                    )
    for index, volume in enumerate(spec.get("volumes", ())):
        if "image" in volume and not volume["image"].get("reference"):  # optional in a template
            errors.required(f"{at('spec.volumes', index)}.image.reference")


def validate_new_pod(document: Mapping[str, Any], errors: ErrorList) -> None:
    """Apply the additional rules for creating a pod."""
    spec = document["spec"]
    if spec.get("ephemeralContainers"):
        errors.forbidden("spec.ephemeralContainers", "cannot be set on create")
        validate_ephemeral_containers(spec, errors)
    if spec.get("nodeName") and spec.get("schedulingGates"):
        errors.forbidden("spec.nodeName", "cannot be set until all schedulingGates have been cleared")
    with errors.stricter():
        validate_agreement(document["metadata"].get("annotations", {}), spec, "spec", errors)


def validate_template(template: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Validate a pod template. As in Kubernetes, the error paths of its labels and annotations omit `metadata`."""
    metadata, spec = template.get("metadata", {}), template.get("spec", {})
    validate_labels(metadata.get("labels", {}), f"{path}.labels", errors)
    validate_annotations(metadata.get("annotations", {}), f"{path}.annotations", errors)
    _validate_annotations(metadata.get("annotations", {}), spec, f"{path}.annotations", errors)
    validate_pod_spec(spec, f"{path}.spec", errors)
    with errors.stricter():
        validate_agreement(metadata.get("annotations", {}), spec, f"{path}.spec", errors)
    if spec.get("ephemeralContainers"):
        errors.forbidden(f"{path}.spec.ephemeralContainers", "ephemeral containers not allowed in pod template")


def _validate_annotations(
    annotations: Mapping[str, str], spec: Mapping[str, Any], path: str, errors: ErrorList
) -> None:
    """Validate the mirror pod, deletion cost, seccomp and AppArmor annotations."""
    with errors.stricter():
        validate_seccomp_annotations(annotations, path, errors)
    for key, value in annotations.items():
        item_path = keyed(path, key)
        if key == MIRROR_POD and not spec.get("nodeName"):
            errors.invalid(item_path, value, "must set spec.nodeName if mirror pod annotation is set")
        elif key == DELETION_COST:
            digits = value.removeprefix("-")
            if not digits.isdecimal() or (len(digits) > 1 and digits[0] == "0") or int(digits) >= 1 << 31:
                errors.invalid(item_path, value, "must be a 32bit integer")
        elif key.startswith(APPARMOR):
            name = key.removeprefix(APPARMOR)
            if name not in {container.get("name") for kind in LISTS for container in spec.get(kind, ())}:
                errors.invalid(item_path, name, "container not found")
            if value not in ("", "runtime/default", "unconfined") and not value.startswith("localhost/"):
                errors.invalid(item_path, value, f'invalid AppArmor profile name: "{value}"')


def validate_pod_spec(spec: Mapping[str, Any], path: str, errors: ErrorList, *, is_pod: bool = False) -> None:
    """Check a pod's spec, or a template's."""
    validate_volumes(spec.get("volumes", ()), f"{path}.volumes", errors)
    _validate_resource_claims(spec.get("resourceClaims", ()), f"{path}.resourceClaims", errors)
    validate_containers(spec, path, errors, is_pod=is_pod)
    validate_file_volumes(spec, path, errors)
    validate_pod_resources(spec, path, errors)
    errors.one_of(f"{path}.restartPolicy", spec.get("restartPolicy"), RESTART_POLICIES)
    errors.one_of(f"{path}.dnsPolicy", spec.get("dnsPolicy"), DNS_POLICIES)
    validate_pod_security(spec, path, errors)
    validate_placement(spec, path, errors)
    _validate_dns(spec, f"{path}.dnsConfig", errors)
    _validate_gates(spec, path, errors)
    _validate_names(spec, path, errors)
    errors.between(f"{path}.activeDeadlineSeconds", spec.get("activeDeadlineSeconds"), 1, DEADLINE_MAX)
    for index, alias in enumerate(spec.get("hostAliases", ())):
        item_path = at(f"{path}.hostAliases", index)
        errors.format(f"{item_path}.ip", alias.get("ip", ""), formats.ip_address(alias.get("ip", "")))
        for position, name in enumerate(alias.get("hostnames", ())):
            errors.format(at(f"{item_path}.hostnames", position), name, formats.dns_subdomain(name))
    if "preemptionPolicy" in spec:
        errors.one_of(f"{path}.preemptionPolicy", spec["preemptionPolicy"], PREEMPTION_POLICIES)
    if "os" in spec:
        validate_os(spec, path, errors)


def _validate_names(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    for name, check in (
        ("nodeName", formats.dns_subdomain),
        ("serviceAccountName", formats.dns_subdomain),
        ("priorityClassName", formats.dns_subdomain),
        ("runtimeClassName", formats.dns_subdomain),
        ("hostname", formats.dns_label),
        ("subdomain", formats.dns_label),
    ):
        if spec.get(name):
            errors.format(f"{path}.{name}", spec[name], check(spec[name]))
    if spec.get("runtimeClassName") == "":
        with errors.stricter():
            errors.invalid(f"{path}.runtimeClassName", "", "must name a RuntimeClass, or be omitted")
    host = spec.get("hostnameOverride")
    if host is None:
        return
    for name in ("setHostnameAsFQDN", "hostNetwork"):
        if spec.get(name):
            errors.forbidden(f"{path}.hostnameOverride", f"may not be specified when {name} is true")
    if len(host) > HOSTNAME_MAX:
        errors.too_long(f"{path}.hostnameOverride", HOSTNAME_MAX)
    errors.format(f"{path}.hostnameOverride", host, formats.dns_subdomain(host))


def _validate_gates(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    gates = [gate.get("name", "") for gate in spec.get("schedulingGates", ())]
    seen: set[str] = set()
    for index, name in enumerate(gates):
        item_path = at(f"{path}.schedulingGates", index)
        errors.format(item_path, name, formats.qualified_name(name))
        errors.unique(item_path, name, seen)
    for index, gate in enumerate(spec.get("readinessGates", ())):
        kind = gate.get("conditionType", "")
        errors.format(f"{at(f'{path}.readinessGates', index)}.conditionType", kind, formats.qualified_name(kind))


def _validate_resource_claims(claims: Any, path: str, errors: ErrorList) -> None:
    names: set[str] = set()
    for index, claim in enumerate(claims):
        item_path, name = at(path, index), claim.get("name", "")
        if not name:
            errors.required(f"{item_path}.name")
        elif name in names:
            errors.duplicate(f"{item_path}.name", name)
        else:
            errors.format(f"{item_path}.name", name, formats.dns_label(name))
        names.add(name)
        sources = [key for key in ("resourceClaimName", "resourceClaimTemplateName") if key in claim]
        if len(sources) > 1:
            errors.invalid(
                item_path, claim, "at most one of `resourceClaimName` or `resourceClaimTemplateName` may be specified"
            )
        elif not sources:
            errors.invalid(item_path, claim, "must specify one of: `resourceClaimName`, `resourceClaimTemplateName`")
        for key in sources:
            errors.format(f"{item_path}.{key}", claim[key], formats.dns_subdomain(claim[key]))


def _validate_dns(spec: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    config = spec.get("dnsConfig", {})
    servers, searches = config.get("nameservers", ()), config.get("searches", ())
    if spec.get("dnsPolicy") == "None" and not servers:
        if "dnsConfig" not in spec:
            errors.required(path, "must provide `dnsConfig` when `dnsPolicy` is None")
        else:
            errors.required(f"{path}.nameservers", "must provide at least one DNS nameserver when `dnsPolicy` is None")
        return
    if len(servers) > NAMESERVERS_MAX:
        errors.invalid(f"{path}.nameservers", servers, f"must not have more than {NAMESERVERS_MAX} nameservers")
    for index, server in enumerate(servers):
        errors.format(at(f"{path}.nameservers", index), server, formats.ip_address(server))
    if len(searches) > SEARCHES_MAX:
        errors.invalid(f"{path}.searches", searches, f"must not have more than {SEARCHES_MAX} search paths")
    for index, search in enumerate(searches):
        if search != ".":
            labels = search.removesuffix(".").split(".")  # labels may contain underscores, even at the start
            name = ".".join(label.removeprefix("_").replace("_", "-") for label in labels)
            errors.format(at(f"{path}.searches", index), search, formats.dns_subdomain(name))
    for index, option in enumerate(config.get("options", ())):
        if not option.get("name"):
            errors.required(at(f"{path}.options", index), "must not be empty")
