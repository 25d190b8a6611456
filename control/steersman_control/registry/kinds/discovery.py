"""The group discovery.k8s.io/v1: EndpointSlice."""

from __future__ import annotations

import datetime as dt
import ipaddress
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import REFUSED_BY_KUBERNETES, ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.containers import PROTOCOLS
from steersman_control.registry.resources import Column, Resource, immutable
from steersman_control.registry.tables import UNSET, created, list_text

ADDRESS_TYPES: Final = ("FQDN", "IPv4", "IPv6")
ENDPOINTS_MAX: Final = 1000
ADDRESSES_MAX: Final = 100  # per endpoint
HINTS_MAX: Final = 8  # zones or nodes per endpoint
PORTS_MAX: Final = 20_000


def _default(document: Document) -> None:
    document.setdefault("endpoints", [])
    for port in document.get("ports", ()):
        port.setdefault("name", "")
        port.setdefault("protocol", "TCP")


def _drop_topology(document: Document) -> None:
    """Drop deprecatedTopology, which only the API version v1beta1 could write."""
    for endpoint in document["endpoints"]:
        endpoint.pop("deprecatedTopology", None)


def _prepare_update(new: Document, old: Document) -> None:
    if new["endpoints"] != old.get("endpoints"):
        _drop_topology(new)


def _warnings(document: Document, old: Document | None) -> list[str]:
    if document["addressType"] != "FQDN":
        return []
    warnings = ["spec.addressType: FQDN endpoints are deprecated"] if old is None else []
    for index, endpoint in enumerate(document["endpoints"]):
        if any("." not in address.removesuffix(".") for address in endpoint["addresses"]):
            warnings.append(f"endpoints[{index}].addresses: a name has only one segment. {REFUSED_BY_KUBERNETES}")
    return warnings


def _validate(document: Document, errors: ErrorList) -> None:
    address_type, endpoints, ports = document.get("addressType", ""), document["endpoints"], document.get("ports", [])
    errors.required_one_of("addressType", address_type, ADDRESS_TYPES)
    errors.max_items("endpoints", endpoints, ENDPOINTS_MAX)
    for index, endpoint in enumerate(endpoints):
        _validate_endpoint(endpoint, address_type, at("endpoints", index), errors)
    errors.max_items("ports", ports, PORTS_MAX)
    names: set[str] = set()
    for index, port in enumerate(ports):
        port_path = at("ports", index)
        if port["name"]:
            errors.format(f"{port_path}.name", port["name"], formats.dns_label(port["name"]))
        errors.unique(f"{port_path}.name", port["name"], names)
        errors.one_of(f"{port_path}.protocol", port["protocol"], PROTOCOLS)
        if "port" in port:
            errors.format(f"{port_path}.port", port["port"], formats.port_number(port["port"]))
        if "appProtocol" in port:
            with errors.stricter():
                errors.format(
                    f"{port_path}.appProtocol", port["appProtocol"], formats.qualified_name(port["appProtocol"])
                )


def _validate_endpoint(endpoint: dict[str, Any], address_type: str, path: str, errors: ErrorList) -> None:
    addresses = endpoint.get("addresses", ())
    if not addresses:
        errors.required(f"{path}.addresses", "must contain at least 1 address")
    errors.max_items(f"{path}.addresses", addresses, ADDRESSES_MAX)
    for index, address in enumerate(addresses):
        if problem := _address_problem(address, address_type):
            errors.invalid(at(f"{path}.addresses", index), address, problem)
        elif problem := _unusable_address(address, address_type):
            with errors.stricter():
                errors.invalid(at(f"{path}.addresses", index), address, problem)
    for name, check in (("hostname", formats.dns_label), ("nodeName", formats.dns_subdomain)):
        if name in endpoint:
            errors.format(f"{path}.{name}", endpoint[name], check(endpoint[name]))
    if "hints" in endpoint:
        with errors.stricter():
            _validate_hints(endpoint["hints"], f"{path}.hints", errors)


def _validate_hints(hints: dict[str, Any], path: str, errors: ErrorList) -> None:
    for kind, check in (("forZones", formats.label_value), ("forNodes", formats.dns_subdomain)):
        errors.max_items(f"{path}.{kind}", hints.get(kind, ()), HINTS_MAX)
        names: set[str] = set()
        for index, hint in enumerate(hints.get(kind, ())):
            name_path, name = f"{at(f'{path}.{kind}', index)}.name", hint.get("name", "")
            errors.unique(name_path, name, names)
            errors.format(name_path, name, check(name))


def _unusable_address(address: str, address_type: str) -> str | None:
    """Return why a well-formed address cannot be an endpoint, or None."""
    if address_type == "FQDN":
        return None
    if address_type == "IPv6" and (canonical := str(ipaddress.ip_address(address))) != address:
        return f'must be in canonical form ("{canonical}")'
    return formats.endpoint_ip(address)


def _address_problem(address: str, address_type: str) -> str | None:
    if address_type == "FQDN":
        return formats.dns_subdomain(address.removesuffix("."))
    if problem := formats.ip_address(address):
        return problem
    if address_type in ("IPv4", "IPv6") and f"IPv{ipaddress.ip_address(address).version}" != address_type:
        return f"must be an {address_type} address, to match the slice's addressType"
    return None


def _row(document: Document, now: dt.datetime) -> list[Any]:
    ports = [str(port.get("port", port.get("name", "*"))) for port in document.get("ports") or ()]
    addresses = [address for endpoint in document.get("endpoints") or () for address in endpoint["addresses"]]
    return [
        document["metadata"]["name"],
        document["addressType"],
        list_text(ports) or UNSET,
        list_text(addresses) or UNSET,
        created(document, now),
    ]


ENDPOINT_SLICES = Resource(
    group="discovery.k8s.io",
    version="v1",
    kind="EndpointSlice",
    plural="endpointslices",
    default=_default,
    prepare_for_create=_drop_topology,
    prepare_for_update=_prepare_update,
    validate=_validate,
    warn=_warnings,
    validate_update=immutable("addressType"),
    columns=(
        NAME,
        Column("AddressType", description="Type of the addresses"),
        Column("Ports", description="Ports of the endpoints"),
        Column("Endpoints", description="Addresses of the endpoints"),
        AGE,
    ),
    row=_row,
    has_generation=True,
    generation_metadata=("labels",),
)

RESOURCES = (ENDPOINT_SLICES,)
