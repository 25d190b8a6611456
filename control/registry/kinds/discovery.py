"""The group discovery.k8s.io/v1: EndpointSlice."""

from __future__ import annotations

import datetime as dt
import ipaddress
from typing import Any, Final

from control.registry import formats
from control.registry.fielderrors import ErrorList, at
from control.registry.kinds.core import AGE, NAME
from control.registry.kinds.pods.containers import PROTOCOLS
from control.registry.resources import Column, Resource, immutable
from control.registry.tables import UNSET, created, list_text
from steersman.document import Document

ADDRESS_TYPES: Final = ("FQDN", "IPv4", "IPv6")
ENDPOINTS_MAX: Final = 1000
ADDRESSES_MAX: Final = 100  # per endpoint
PORTS_MAX: Final = 20_000


def _default(document: Document) -> None:
    document.setdefault("endpoints", [])
    for port in document.get("ports", ()):
        port.setdefault("name", "")
        if not port.get("protocol"):
            port["protocol"] = "TCP"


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


def _validate_endpoint(endpoint: dict[str, Any], address_type: str, path: str, errors: ErrorList) -> None:
    addresses = endpoint.get("addresses", ())
    if not addresses:
        errors.required(f"{path}.addresses", "must contain at least 1 address")
    errors.max_items(f"{path}.addresses", addresses, ADDRESSES_MAX)
    for index, address in enumerate(addresses):
        errors.format(at(f"{path}.addresses", index), address, _address_problem(address, address_type))
    for name, check in (("hostname", formats.dns_label), ("nodeName", formats.dns_subdomain)):
        if name in endpoint:
            errors.format(f"{path}.{name}", endpoint[name], check(endpoint[name]))


def _address_problem(address: str, address_type: str) -> str | None:
    if address_type == "FQDN":
        return formats.dns_subdomain(address)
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
    validate=_validate,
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
)

RESOURCES = (ENDPOINT_SLICES,)
