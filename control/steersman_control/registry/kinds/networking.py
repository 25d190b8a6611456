"""The group networking.k8s.io/v1: Ingress, IngressClass, NetworkPolicy.

Source: Kubernetes' networking defaulting and validation.
"""

from __future__ import annotations

import datetime as dt
import ipaddress
import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_common.wellknown import CLASS_ANNOTATION
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.containers import PROTOCOLS
from steersman_control.registry.kinds.pods.handlers import validate_port_or_name
from steersman_control.registry.kinds.statuses import validate_balancer_addresses
from steersman_control.registry.resources import Column, Resource, default_spec, immutable
from steersman_control.registry.selectors import parsed, validate_selector
from steersman_control.registry.tables import NONE, created, list_text

PATH_TYPES: Final = ("Exact", "ImplementationSpecific", "Prefix")
CONTROLLER_MAX: Final = 250  # characters
# Sequences that would make an Exact or Prefix path ambiguous.
_AMBIGUOUS: Final = ("//", "/./", "/../", "%2f", "%2F")
_AMBIGUOUS_ENDS: Final = ("/..", "/.")
_wildcard = re.compile(r"\*\.[a-z0-9]([-a-z0-9]*[a-z0-9])?(\.[a-z0-9]([-a-z0-9]*[a-z0-9])?)*").fullmatch


def wildcard_subdomain(value: str) -> str | None:
    """Validate a wildcard host such as `*.example.com`."""
    if len(value) > formats.SUBDOMAIN_MAX or not _wildcard(value):
        return "a wildcard host must be '*.' followed by a lower-case DNS name (e.g. '*.example.com')"
    return None


# --- Ingress --------------------------------------------------------------------------------------------------------


def ingress_backends(spec: Document) -> Iterator[tuple[str, str, Document]]:
    """Yield the host, path and backend of an Ingress's default backend and of each of its paths."""
    if default := spec.get("defaultBackend"):
        yield "", "", default
    for rule in spec.get("rules") or ():
        for path in (rule.get("http") or {}).get("paths") or ():
            yield rule.get("host", ""), path.get("path", ""), path.get("backend") or {}


def _validate_ingress(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    rules, default = spec.get("rules", ()), spec.get("defaultBackend")
    if not document["metadata"].get("resourceVersion"):
        _validate_class_annotation(document, errors)
    if not rules and default is None:
        errors.invalid("spec", spec.get("rules"), "either `defaultBackend` or `rules` must be specified")
    if default is not None:
        _validate_backend(default, "spec.defaultBackend", errors)
    for index, entry in enumerate(spec.get("tls", ())):
        for number, host in enumerate(entry.get("hosts", ())):
            errors.format(at(f"{at('spec.tls', index)}.hosts", number), host, _host_problem(host))
        secret = entry.get("secretName")
        if secret:
            errors.format(f"{at('spec.tls', index)}.secretName", secret, formats.dns_subdomain(secret))
    for index, rule in enumerate(rules):
        _validate_rule(rule, at("spec.rules", index), errors)
    name = spec.get("ingressClassName")
    if name is not None:
        errors.format("spec.ingressClassName", name, formats.dns_subdomain(name))


def _validate_class_annotation(document: Document, errors: ErrorList) -> None:
    name = document["spec"].get("ingressClassName")
    annotated = document["metadata"].get("annotations", {}).get(CLASS_ANNOTATION)
    if None not in (name, annotated) and name != annotated:
        errors.invalid(
            f"annotations.{CLASS_ANNOTATION}", annotated, "must match `ingressClassName` when both are specified"
        )


def _host_problem(host: str) -> str | None:
    return wildcard_subdomain(host) if "*" in host else formats.dns_subdomain(host)


def _validate_rule(rule: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    host = rule.get("host", "")
    if host:
        if formats.ip_address(host) is None:
            errors.invalid(f"{path}.host", host, "must be a DNS name, not an IP address")
        errors.format(f"{path}.host", host, _host_problem(host))
    http = rule.get("http")
    if http is None:
        return
    paths = http.get("paths", ())
    if not paths:
        errors.required(f"{path}.http.paths")
    for index, entry in enumerate(paths):
        _validate_path(entry, at(f"{path}.http.paths", index), errors)


def _validate_path(entry: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    path_type, text = entry.get("pathType"), entry.get("path", "")
    if path_type is None:
        errors.required(f"{path}.pathType", "pathType must be specified")
        return  # the path cannot be validated without its type
    match path_type:
        case "Exact" | "Prefix":
            if not text.startswith("/"):
                errors.invalid(f"{path}.path", text, "must be an absolute path")
            for part in _AMBIGUOUS:
                if part in text:
                    errors.invalid(f"{path}.path", text, f"must not contain '{part}'")
            for end in _AMBIGUOUS_ENDS:
                if text.endswith(end):
                    errors.invalid(f"{path}.path", text, f"cannot end with '{end}'")
        case "ImplementationSpecific":
            if text and not text.startswith("/"):
                errors.invalid(f"{path}.path", text, "must be an absolute path")
        case _:
            errors.unsupported(f"{path}.pathType", path_type, PATH_TYPES)
    _validate_backend(entry.get("backend", {}), f"{path}.backend", errors)


def _validate_backend(backend: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    service, resource = backend.get("service"), backend.get("resource")
    if service is not None and resource is not None:
        errors.invalid(path, "", "cannot set both resource and service backends")
    elif resource is not None:
        _validate_reference(resource, f"{path}.resource", errors)
    elif service is None:
        errors.invalid(path, "", "resource or service backend is required")
    else:
        name, port = service.get("name", ""), service.get("port", {})
        errors.required_format(f"{path}.service.name", name, formats.dns_label)
        if port.get("name") and port.get("number"):
            errors.invalid(f"{path}", "", "cannot set both port name & port number")
        elif port.get("name"):
            errors.format(f"{path}.service.port.name", port["name"], formats.port_name(port["name"]))
        elif port.get("number"):
            errors.format(f"{path}.service.port.number", port["number"], formats.port_number(port["number"]))
        else:
            errors.required(path, "port name or number is required")


def _validate_reference(reference: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    """Validate a reference by apiGroup, kind and name."""
    if reference.get("apiGroup") is not None:
        errors.format(f"{path}.apiGroup", reference["apiGroup"], formats.dns_subdomain(reference["apiGroup"]))
    for name in ("kind", "name"):
        errors.required_format(f"{path}.{name}", reference.get(name), formats.path_segment)


def _ingress_row(document: Document, now: dt.datetime) -> list[Any]:
    spec, meta = document["spec"], document["metadata"]
    hosts = [rule["host"] for rule in spec.get("rules", ()) if rule.get("host")]
    entries = document.get("status", {}).get("loadBalancer", {}).get("ingress", ())
    annotated = meta.get("annotations", {}).get(CLASS_ANNOTATION)
    return [
        meta["name"],
        spec.get("ingressClassName") or annotated or NONE,
        list_text(hosts) or "*",
        ",".join(sorted({entry.get("ip") or entry.get("hostname", "") for entry in entries})),
        "80, 443" if spec.get("tls") else "80",
        created(document, now),
    ]


def _ingress_warnings(document: Document, old: Document | None) -> list[str]:
    key = CLASS_ANNOTATION
    annotated = key in document["metadata"].get("annotations", ())
    if old is not None or not annotated or "ingressClassName" in document["spec"]:
        return []
    return [f"annotation \"{key}\" is deprecated, please use 'spec.ingressClassName' instead"]


INGRESSES = Resource(
    group="networking.k8s.io",
    version="v1",
    kind="Ingress",
    plural="ingresses",
    short_names=("ing",),
    subresources=("status",),
    default=default_spec,
    validate=_validate_ingress,
    validate_status=validate_balancer_addresses,
    warn=_ingress_warnings,
    initial_status=lambda _: {"loadBalancer": {}},
    columns=(
        NAME,
        Column("Class", description="Name of the IngressClass"),
        Column("Hosts", description="Host names that the rules match"),
        Column("Address", description="Addresses at which the Ingress is reachable"),
        Column("Ports", description="80, and 443 if TLS is configured"),
        AGE,
    ),
    row=_ingress_row,
    has_generation=True,
)

# --- IngressClass ---------------------------------------------------------------------------------------------------


def _default_class(document: Document) -> None:
    parameters = document.setdefault("spec", {}).get("parameters")
    if parameters is not None:
        parameters.setdefault("scope", "Cluster")


def _validate_class(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    controller = spec.get("controller", "")
    if len(controller) > CONTROLLER_MAX:
        errors.too_long("spec.controller", CONTROLLER_MAX)
    errors.required_format("spec.controller", controller, formats.domain_path)
    parameters = spec.get("parameters")
    if parameters is None:
        return
    _validate_reference(parameters, "spec.parameters", errors)
    scope = parameters["scope"]
    errors.one_of("spec.parameters.scope", scope, ("Cluster", "Namespace"))
    if scope == "Namespace" and not parameters.get("namespace"):
        errors.required("spec.parameters.namespace", "`parameters.scope` is set to 'Namespace'")
    if scope == "Cluster" and "namespace" in parameters:
        errors.forbidden("spec.parameters.namespace", "`parameters.scope` is set to 'Cluster'")


def _class_row(document: Document, now: dt.datetime) -> list[Any]:
    spec = document["spec"]
    parameters = spec.get("parameters")
    reference = NONE
    if parameters:
        group = parameters.get("apiGroup")
        reference = f"{parameters['kind']}{f'.{group}' if group else ''}/{parameters['name']}"
    return [document["metadata"]["name"], spec.get("controller", ""), reference, created(document, now)]


INGRESS_CLASSES = Resource(
    group="networking.k8s.io",
    version="v1",
    kind="IngressClass",
    plural="ingressclasses",
    namespaced=False,
    default=_default_class,
    validate=_validate_class,
    validate_update=immutable("spec.controller"),
    columns=(
        NAME,
        Column("Controller", description="The controller that handles Ingresses of this class"),
        Column("Parameters", description="Reference to the controller's parameters"),
        AGE,
    ),
    row=_class_row,
    has_generation=True,
)

# --- NetworkPolicy --------------------------------------------------------------------------------------------------


def _default_policy(document: Document) -> None:
    spec = document.setdefault("spec", {})
    spec.setdefault("podSelector", {})
    if not spec.get("policyTypes"):
        spec["policyTypes"] = ["Ingress", "Egress"] if spec.get("egress") else ["Ingress"]
    for rule in (*spec.get("ingress", ()), *spec.get("egress", ())):
        for port in rule.get("ports", ()):
            port.setdefault("protocol", "TCP")


def _validate_policy(document: Document, errors: ErrorList) -> None:
    spec = document["spec"]
    validate_selector(spec["podSelector"], "spec.podSelector", errors)
    for kind, peers in (("ingress", "from"), ("egress", "to")):
        for index, rule in enumerate(spec.get(kind, ())):
            rule_path = at(f"spec.{kind}", index)
            for position, port in enumerate(rule.get("ports", ())):
                _validate_policy_port(port, at(f"{rule_path}.ports", position), errors)
            for position, peer in enumerate(rule.get(peers, ())):
                _validate_peer(peer, at(f"{rule_path}.{peers}", position), errors)
    types = spec["policyTypes"]
    if len(types) > 2:
        errors.invalid("spec.policyTypes", types, "may not specify more than two policyTypes")
        return
    for index, kind in enumerate(types):
        errors.one_of(at("spec.policyTypes", index), kind, ("Egress", "Ingress"))


def _validate_policy_port(port: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    errors.one_of(f"{path}.protocol", port["protocol"], PROTOCOLS)
    first, last = port.get("port"), port.get("endPort")
    if first is not None:
        validate_port_or_name(first, f"{path}.port", errors)
    if last is None:
        return
    if first is None:
        errors.invalid(f"{path}.endPort", last, "may not be specified when `port` is not specified")
    elif isinstance(first, str):
        errors.invalid(f"{path}.endPort", last, "may not be specified when `port` is non-numeric")
    else:
        errors.format(f"{path}.endPort", last, formats.port_number(last))
        if last < first:
            errors.invalid(f"{path}.endPort", last, "must be greater than or equal to `port`")


def _validate_peer(peer: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    for name in ("podSelector", "namespaceSelector"):
        if name in peer:
            validate_selector(peer[name], f"{path}.{name}", errors)
    block = peer.get("ipBlock")
    if not peer:
        errors.required(path, "must specify a peer")
    elif block is not None and len(peer) > 1:
        errors.forbidden(path, "may not specify both ipBlock and another peer")
    if block is not None:
        _validate_block(block, f"{path}.ipBlock", errors)


def _validate_block(block: Mapping[str, Any], path: str, errors: ErrorList) -> None:
    text = block.get("cidr", "")
    if not text:
        errors.required(f"{path}.cidr")
        return
    if problem := formats.cidr(text):
        errors.invalid(f"{path}.cidr", text, problem)
        return
    network = ipaddress.ip_network(text, strict=False)
    for index, part in enumerate(block.get("except", ())):
        except_path = at(f"{path}.except", index)
        if problem := formats.cidr(part):
            errors.invalid(except_path, part, problem)
            continue
        excluded = ipaddress.ip_network(part, strict=False)
        inside = excluded.version == network.version and (
            int(network.network_address) <= int(excluded.network_address)
            and int(excluded.broadcast_address) <= int(network.broadcast_address)
        )
        if not inside or excluded.prefixlen <= network.prefixlen:
            errors.invalid(except_path, part, f"must be a strict subset of `cidr` {text}")


NETWORK_POLICIES = Resource(
    group="networking.k8s.io",
    version="v1",
    kind="NetworkPolicy",
    plural="networkpolicies",
    short_names=("netpol",),
    default=_default_policy,
    validate=_validate_policy,
    columns=(NAME, Column("Pod-Selector", description="The pods that the policy applies to"), AGE),
    row=lambda document, now: [
        document["metadata"]["name"],
        str(parsed(document["spec"].get("podSelector", {}))) or NONE,
        created(document, now),
    ],
    has_generation=True,
)

RESOURCES = (INGRESSES, INGRESS_CLASSES, NETWORK_POLICIES)
