"""Defaulting, validation, update rules and table columns of a Service.

Addresses are not chosen here: the API allocates them in the transaction that stores the Service
(`steersman_control.api.writes.allocation`).
Source: Kubernetes' core defaulting and validation, KEP-1880.
"""

from __future__ import annotations

import datetime as dt
import ipaddress
from collections.abc import Mapping, Sequence
from typing import Any

from steersman.document import Document
from steersman_common.network import mesh
from steersman_common.wellknown import SOURCE_RANGES, TOPOLOGY_HINTS, TOPOLOGY_MODE
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at, keyed
from steersman_control.registry.kinds.pods.containers import PROTOCOLS
from steersman_control.registry.kinds.pods.handlers import validate_port_or_name
from steersman_control.registry.kinds.pods.warnings import noncanonical_ip
from steersman_control.registry.kinds.statuses import INGRESS_PATH, balancer_ingress, validate_balancer_addresses
from steersman_control.registry.metadata import validate_labels
from steersman_control.registry.resources import Column
from steersman_control.registry.tables import NONE, created, selector_text

TYPES = ("ClusterIP", "ExternalName", "LoadBalancer", "NodePort")
EXTERNAL_TYPES = ("LoadBalancer", "NodePort")
POLICIES = ("Cluster", "Local")
AFFINITY_SECONDS = 10800  # how long ClientIP affinity lasts by default: three hours
AFFINITY_SECONDS_MAX = 86400
DISTRIBUTIONS = ("PreferClose", "PreferSameZone", "PreferSameNode")
FAMILY_POLICIES = ("PreferDualStack", "RequireDualStack", "SingleStack")
HEADLESS = "None"  # spec.clusterIP of a Service without an address of its own

COLUMNS = (
    Column("Name", format="name", description="Name of the object, unique in its namespace"),
    Column("Type", description="How the Service is exposed"),
    Column("Cluster-IP", description="Cluster IP of the Service"),
    Column("External-IP", description="External IP addresses of the Service"),
    Column("Port(s)", description="Ports that the Service exposes"),
    Column("Age", description="Time since the object was created"),
    Column("Selector", priority=1, description="Label selector for the Service's pods"),
)


def default(document: dict[str, Any]) -> None:
    spec = document.setdefault("spec", {})
    if not spec.get("type"):
        spec["type"] = "ClusterIP"
    if not spec.get("sessionAffinity"):
        spec["sessionAffinity"] = "None"
    if spec["sessionAffinity"] == "None":
        spec.pop("sessionAffinityConfig", None)
    elif spec["sessionAffinity"] == "ClientIP":
        config = spec.setdefault("sessionAffinityConfig", {}).setdefault("clientIP", {})
        config.setdefault("timeoutSeconds", AFFINITY_SECONDS)
    for port in spec.get("ports", ()):
        if not port.get("protocol"):
            port["protocol"] = "TCP"
        if port.get("targetPort") in (None, 0, ""):
            port["targetPort"] = port.get("port", 0)
    if spec["type"] != "ExternalName":
        spec.setdefault("internalTrafficPolicy", "Cluster")
    if _is_externally_accessible(spec) and not spec.get("externalTrafficPolicy"):
        spec["externalTrafficPolicy"] = "Cluster"
    if spec["type"] == "LoadBalancer":
        spec.setdefault("allocateLoadBalancerNodePorts", True)
    balancer = document.setdefault("status", {}).setdefault("loadBalancer", {})
    if spec["type"] == "LoadBalancer":
        for ingress in balancer.get("ingress", ()):
            if ingress.get("ip"):
                ingress.setdefault("ipMode", "VIP")


def prepare_for_create(document: dict[str, Any]) -> None:
    if document["spec"]["type"] == "ExternalName":
        document["spec"].pop("internalTrafficPolicy", None)


def prepare_for_update(new: dict[str, Any], old: Mapping[str, Any]) -> None:
    """Keep the addresses and ports that were allocated, where the update leaves them out."""
    spec, old_spec = new["spec"], old["spec"]
    _drop_obsolete_fields(spec, old_spec)
    if spec["type"] != "LoadBalancer" and balancer_ingress(new):
        new["status"] = {**new["status"], "loadBalancer": {}}
    if spec["type"] == "ExternalName":
        spec.pop("internalTrafficPolicy", None)
        if old_spec["type"] != "ExternalName":  # the cluster IP is released
            for name in ("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"):
                if spec.get(name) == old_spec.get(name):
                    spec.pop(name, None)
        return
    if old_spec["type"] != "ExternalName":
        for name in ("clusterIP", "clusterIPs", "ipFamilies", "ipFamilyPolicy"):
            if name not in spec and old_spec.get(name):
                spec[name] = old_spec[name]
        if spec.get("clusterIP") != old_spec.get("clusterIP") and spec.get("clusterIPs") == old_spec.get("clusterIPs"):
            spec["clusterIPs"] = [spec["clusterIP"]]  # the client knows only clusterIP
        if spec.get("ipFamilyPolicy") == "SingleStack":
            for name in ("clusterIPs", "ipFamilies"):
                if spec.get(name) and spec[name] == old_spec.get(name):  # SingleStack releases the second family
                    spec[name] = spec[name][:1]
    if spec["type"] in EXTERNAL_TYPES and old_spec["type"] in EXTERNAL_TYPES:
        _keep_node_ports(spec.get("ports", ()), old_spec.get("ports", ()))
    if has_health_check(spec) and old_spec.get("healthCheckNodePort") and not spec.get("healthCheckNodePort"):
        spec["healthCheckNodePort"] = old_spec["healthCheckNodePort"]


def _keep_node_ports(ports: Sequence[Document], old_ports: Sequence[Document]) -> None:
    """Give each port without a node port that of the old port with its name, or else with its number and protocol."""
    for identity in (("name",), ("port", "protocol")):
        taken = {port.get("nodePort") for port in ports}
        node_ports = {tuple(map(port.get, identity)): port.get("nodePort") for port in old_ports}
        for port in ports:
            node_port = node_ports.get(tuple(map(port.get, identity)))
            if node_port and node_port not in taken and not port.get("nodePort"):
                port["nodePort"] = node_port


def has_health_check(spec: Mapping[str, Any]) -> bool:
    """Whether a Service needs a healthCheckNodePort, on which nodes report whether they have local endpoints."""
    return spec.get("type") == "LoadBalancer" and spec.get("externalTrafficPolicy") == "Local"


def _drop_obsolete_fields(spec: dict[str, Any], old_spec: Mapping[str, Any]) -> None:
    """Drop the fields that the updated Service cannot have, unless the update sets new values for them."""
    for name, applies in (
        ("externalTrafficPolicy", _is_externally_accessible(spec)),
        ("allocateLoadBalancerNodePorts", spec["type"] == "LoadBalancer"),
        ("loadBalancerClass", spec["type"] == "LoadBalancer"),
        ("healthCheckNodePort", has_health_check(spec)),
    ):
        if not applies and spec.get(name) == old_spec.get(name):
            spec.pop(name, None)
    if spec["type"] not in EXTERNAL_TYPES and old_spec["type"] in EXTERNAL_TYPES:
        old_node_ports = {port.get("nodePort") for port in old_spec.get("ports", ())}
        if {port.get("nodePort") for port in spec.get("ports", ())} <= {*old_node_ports, None}:
            for port in spec.get("ports", ()):
                port.pop("nodePort", None)


def _is_externally_accessible(spec: Mapping[str, Any]) -> bool:
    return spec["type"] in EXTERNAL_TYPES or (spec["type"] == "ClusterIP" and bool(spec.get("externalIPs")))


def validate(document: Mapping[str, Any], errors: ErrorList) -> None:
    spec, annotations = document["spec"], document["metadata"].get("annotations", {})
    mode, hints = annotations.get(TOPOLOGY_MODE), annotations.get(TOPOLOGY_HINTS)
    if None not in (mode, hints) and mode != hints:
        detail = f"must match annotations[{TOPOLOGY_HINTS}] when both are specified"
        errors.invalid(keyed("metadata.annotations", TOPOLOGY_MODE), mode, detail)
    errors.one_of("spec.type", spec["type"], TYPES)
    errors.one_of("spec.sessionAffinity", spec["sessionAffinity"], ("ClientIP", "None"))
    seconds = spec.get("sessionAffinityConfig", {}).get("clientIP", {}).get("timeoutSeconds")
    if seconds is not None and not 0 < seconds <= AFFINITY_SECONDS_MAX:
        errors.invalid(
            "spec.sessionAffinityConfig.clientIP.timeoutSeconds",
            seconds,
            f"must be greater than 0 and less than {AFFINITY_SECONDS_MAX}",
        )
    validate_labels(spec.get("selector", {}), "spec.selector", errors)
    if spec["type"] == "ExternalName":
        _validate_external_name(spec, errors)
    else:
        _validate_addresses(spec, errors)
    for index, external_ip in enumerate(spec.get("externalIPs", ())):
        problem = formats.ip_address(external_ip) or formats.endpoint_ip(external_ip)
        errors.format(at("spec.externalIPs", index), external_ip, problem)
    _validate_ports(spec, errors)
    validate_mesh_label(document, errors)
    _validate_balancer(spec, annotations, errors)
    if "internalTrafficPolicy" in spec:
        errors.one_of("spec.internalTrafficPolicy", spec["internalTrafficPolicy"], POLICIES)
    if "trafficDistribution" in spec:
        errors.one_of("spec.trafficDistribution", spec["trafficDistribution"], DISTRIBUTIONS)
    policy = spec.get("externalTrafficPolicy")
    if _is_externally_accessible(spec):
        errors.one_of("spec.externalTrafficPolicy", policy, POLICIES)
    elif policy:
        errors.invalid("spec.externalTrafficPolicy", policy, "may only be set for externally-accessible services")


def validate_mesh_label(document: Mapping[str, Any], errors: ErrorList) -> None:
    """Refuse a label of a Service or Namespace that would leave pods open, although it may be meant to close them."""
    mode = (document.get("metadata", {}).get("labels") or {}).get(mesh.LABEL)
    path, spec = keyed("metadata.labels", mesh.LABEL), document.get("spec", {})
    with errors.stricter():
        if mode:
            errors.one_of(path, mode, (mesh.DISABLED, mesh.ENABLED, mesh.STRICT))
        if mode == mesh.STRICT and spec.get("clusterIP") == "None":
            errors.invalid(
                path, mode, "a headless Service cannot be in the mesh: protect its pods with a NetworkPolicy"
            )


def _validate_balancer(spec: Mapping[str, Any], annotations: Mapping[str, str], errors: ErrorList) -> None:
    """Validate the fields that only LoadBalancer Services may set."""
    is_load_balancer, ranges_path = (
        spec["type"] == "LoadBalancer",
        "spec.LoadBalancerSourceRanges",
    )  # Kubernetes' spelling
    source_ranges = [
        (at(ranges_path, index), text) for index, text in enumerate(spec.get("loadBalancerSourceRanges", ()))
    ]
    if not source_ranges and SOURCE_RANGES in annotations:
        ranges_path = keyed("metadata.annotations", SOURCE_RANGES)
        source_ranges = [(ranges_path, text) for text in annotations[SOURCE_RANGES].split(",") if text.strip()]
    for range_path, text in source_ranges:
        errors.format(range_path, text, formats.cidr(text.strip()))
    if not is_load_balancer:
        for name, is_set in (
            (ranges_path, bool(source_ranges)),
            ("spec.loadBalancerClass", "loadBalancerClass" in spec),
            ("spec.allocateLoadBalancerNodePorts", "allocateLoadBalancerNodePorts" in spec),
        ):
            if is_set:
                errors.forbidden(name, "may only be used when `type` is 'LoadBalancer'")
    elif "loadBalancerClass" in spec:
        name = spec["loadBalancerClass"]
        errors.format("spec.loadBalancerClass", name, formats.qualified_name(name))
    port = spec.get("healthCheckNodePort", 0)
    if port and not (is_load_balancer and spec.get("externalTrafficPolicy") == "Local"):
        errors.invalid(
            "spec.healthCheckNodePort",
            port,
            "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'",
        )
    elif port:
        errors.format("spec.healthCheckNodePort", port, formats.port_number(port))


def _validate_external_name(spec: Mapping[str, Any], errors: ErrorList) -> None:
    for name in ("clusterIPs", "ipFamilies", "ipFamilyPolicy"):
        if spec.get(name) or (name == "clusterIPs" and spec.get("clusterIP")):
            errors.forbidden(f"spec.{name}", "may not be set for ExternalName services")
    host = spec.get("externalName", "").removesuffix(".")
    errors.required_format("spec.externalName", host, formats.dns_subdomain)


def _validate_addresses(spec: Mapping[str, Any], errors: ErrorList) -> None:
    address = spec.get("clusterIP", "")
    addresses = spec.get("clusterIPs") or ([address] if address else [])
    if address == HEADLESS and spec["type"] in EXTERNAL_TYPES:
        errors.invalid("spec.clusterIPs[0]", HEADLESS, f"may not be set to 'None' for {spec['type']} services")
    if not address and addresses:
        errors.invalid("spec.clusterIPs", addresses, "must be empty when `clusterIP` is not specified")
    elif address and addresses[0] != address:
        errors.invalid("spec.clusterIPs", addresses, "first value must match `clusterIP`")
    if "ipFamilyPolicy" in spec:
        errors.one_of("spec.ipFamilyPolicy", spec["ipFamilyPolicy"], FAMILY_POLICIES)
    families = spec.get("ipFamilies", [])
    for index, family in enumerate(families):
        errors.one_of(at("spec.ipFamilies", index), family, ("IPv4", "IPv6"))
        if family in families[:index]:
            errors.duplicate(at("spec.ipFamilies", index), family)
    if addresses[:1] == [HEADLESS]:
        if len(addresses) > 1:
            errors.invalid("spec.clusterIPs", addresses, "'None' must be the first and only value")
        return
    checked = [(index, text, formats.ip_address(text)) for index, text in enumerate(addresses)]
    for index, text, problem in checked:
        errors.format(at("spec.clusterIPs", index), text, problem)
    if len(addresses) > len(("IPv4", "IPv6")):
        errors.invalid("spec.clusterIPs", addresses, "may only hold up to 2 values")
    if any(problem for _, _, problem in checked):
        return
    actual_families = [f"IPv{ipaddress.ip_address(text).version}" for text in addresses]
    if len(set(actual_families)) < len(actual_families):
        errors.invalid("spec.clusterIPs", addresses, "may specify no more than one IP for each IP family")
    for index, (family, declared) in enumerate(zip(actual_families, families, strict=False)):
        if family != declared:
            problem = f"expected an {declared} value as indicated by `ipFamilies[{index}]`"
            errors.invalid(at("spec.clusterIPs", index), addresses[index], problem)


def _validate_ports(spec: Mapping[str, Any], errors: ErrorList) -> None:
    ports = spec.get("ports", [])
    if not ports and spec["type"] != "ExternalName" and spec.get("clusterIP") != HEADLESS:
        errors.required("spec.ports")
    names, numbers, node_ports = set[str](), set(), set()
    for index, port in enumerate(ports):
        port_path = at("spec.ports", index)
        name, number, protocol = port.get("name", ""), port.get("port", 0), port["protocol"]
        if name:
            errors.format(f"{port_path}.name", name, formats.dns_label(name))
            errors.unique(f"{port_path}.name", name, names)
        elif len(ports) > 1:
            errors.required(f"{port_path}.name")
        errors.format(f"{port_path}.port", number, formats.port_number(number))
        errors.one_of(f"{port_path}.protocol", protocol, PROTOCOLS)
        validate_port_or_name(port["targetPort"], f"{port_path}.targetPort", errors)
        if "appProtocol" in port:
            errors.format(f"{port_path}.appProtocol", port["appProtocol"], formats.qualified_name(port["appProtocol"]))
        if (protocol, number) in numbers:
            errors.duplicate(port_path, {"port": number, "protocol": protocol})
        numbers.add((protocol, number))
        node_port = port.get("nodePort", 0)
        if node_port:
            if spec["type"] == "ClusterIP":
                errors.forbidden(f"{port_path}.nodePort", "may not be used when `type` is 'ClusterIP'")
            if (protocol, node_port) in node_ports:
                errors.duplicate(f"{port_path}.nodePort", node_port)
            node_ports.add((protocol, node_port))


def validate_update(new: Mapping[str, Any], old: Mapping[str, Any], errors: ErrorList) -> None:
    old_spec, new_spec = old["spec"], new["spec"]
    address = old_spec.get("clusterIP")
    if (
        address
        and new_spec["type"] != "ExternalName"
        and old_spec["type"] != "ExternalName"
        and new_spec.get("clusterIP") != address
    ):
        errors.invalid("spec.clusterIPs[0]", new_spec.get("clusterIP"), "may not change once set")
    elif address and address != HEADLESS and new_spec["type"] != "ExternalName":
        second, old_second = (spec.get("clusterIPs", [])[1:] for spec in (new_spec, old_spec))
        if second and old_second and second != old_second:
            errors.invalid("spec.clusterIPs[1]", new_spec["clusterIPs"], "may not change once set")
    if old_spec["type"] == new_spec["type"] == "LoadBalancer":
        errors.immutable("spec.loadBalancerClass", new_spec.get("loadBalancerClass"), old_spec.get("loadBalancerClass"))
    if has_health_check(old_spec) and has_health_check(new_spec) and old_spec.get("healthCheckNodePort"):
        errors.immutable("spec.healthCheckNodePort", new_spec["healthCheckNodePort"], old_spec["healthCheckNodePort"])


def validate_status(new: Document, old: Document, errors: ErrorList) -> None:
    entries = balancer_ingress(new)
    with errors.stricter():
        if entries and new["spec"]["type"] != "LoadBalancer":
            errors.forbidden(INGRESS_PATH, "may only be used when `spec.type` is 'LoadBalancer'")
            return
        for index, entry in enumerate(entries):
            path = f"{at(INGRESS_PATH, index)}.ipMode"
            if entry.get("ip"):
                errors.required_one_of(
                    path, entry.get("ipMode"), ("Proxy", "VIP"), "must be specified when `ip` is set"
                )
            elif "ipMode" in entry:
                errors.forbidden(path, "may not be specified when `ip` is not set")
    validate_balancer_addresses(new, old, errors)


def ports_text(ports: Any) -> str:
    """Format the PORT(S) column: 80/TCP,443:30443/TCP."""
    formatted = [
        f"{port['port']}:{port['nodePort']}/{port['protocol']}"
        if port.get("nodePort")
        else f"{port['port']}/{port['protocol']}"
        for port in ports
    ]
    return ",".join(formatted) or NONE


def external_text(document: Mapping[str, Any]) -> str:
    """Format the EXTERNAL-IP column."""
    spec = document["spec"]
    match spec["type"]:
        case "ExternalName":
            return str(spec.get("externalName", NONE))
        case "LoadBalancer":
            ingress = document.get("status", {}).get("loadBalancer", {}).get("ingress", ())
            addresses = sorted({entry.get("ip") or entry.get("hostname", "") for entry in ingress} - {""})
            return ",".join([*addresses, *spec.get("externalIPs", ())]) or "<pending>"
    return ",".join(spec.get("externalIPs", ())) or NONE


def row(document: dict[str, Any], now: dt.datetime) -> list[Any]:
    spec = document["spec"]
    return [
        document["metadata"]["name"],
        spec["type"],
        spec.get("clusterIP") or NONE,
        external_text(document),
        ports_text(spec.get("ports", ())),
        created(document, now),
        selector_text(spec.get("selector", {})),
    ]


def warn(document: Document, old: Document | None) -> list[str]:  # noqa: ARG001 - updates get the same warnings
    """Return Kubernetes' warnings for fields that have no effect or are deprecated."""
    spec, warnings = document["spec"], []
    is_external_name = spec.get("type") == "ExternalName"
    headless = spec.get("type", "ClusterIP") == "ClusterIP" and spec.get("clusterIP") == "None"
    if TOPOLOGY_HINTS in document["metadata"].get("annotations", ()):
        warnings.append(
            "annotation service.kubernetes.io/topology-aware-hints is deprecated, "
            "please use service.kubernetes.io/topology-mode instead"
        )
    if headless:
        warnings += [
            f"spec.{name} is ignored for headless services"
            for name in ("loadBalancerIP", "externalIPs")
            if spec.get(name)
        ]
        if spec.get("sessionAffinity", "None") != "None":
            warnings.append("spec.SessionAffinity is ignored for headless services")
    elif is_external_name and spec.get("externalIPs"):
        warnings.append('spec.externalIPs is ignored when spec.type is "ExternalName"')
    elif spec.get("externalIPs"):
        warnings.append("spec.externalIPs is deprecated and may no longer be implemented in some clusters")
    for index, address in enumerate(spec.get("externalIPs", ())):
        warnings += noncanonical_ip(address, at("spec.externalIPs", index))
    warnings += noncanonical_ip(spec.get("loadBalancerIP", ""), "spec.loadBalancerIP")
    if not is_external_name and spec.get("externalName"):
        warnings.append('spec.externalName is ignored when spec.type is not "ExternalName"')
    if spec.get("trafficDistribution") == "PreferClose":
        warnings.append('spec.trafficDistribution: "PreferClose" is deprecated; use "PreferSameZone"')
    return warnings
