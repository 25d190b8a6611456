"""The core group's Endpoints (deprecated for EndpointSlice).

Source: Kubernetes' core validation; an address must be one that packets can be sent to from another host.
"""

from __future__ import annotations

import datetime as dt
from typing import Any, Final

from control.registry import formats
from control.registry.fielderrors import ErrorList, at
from control.registry.kinds.core import AGE, NAME
from control.registry.kinds.pods.containers import PROTOCOLS
from control.registry.resources import Column, Document, Resource
from control.registry.tables import NONE, created

MAX_LISTED_ENDPOINTS: Final = 3  # endpoints that the table lists; the rest are only counted


def _default(document: Document) -> None:
    for subset in document.get("subsets", ()):
        for port in subset.get("ports", ()):
            if not port.get("protocol"):
                port["protocol"] = "TCP"


def _validate(document: Document, errors: ErrorList) -> None:
    for index, subset in enumerate(document.get("subsets", ())):
        where = at("subsets", index)
        if not subset.get("addresses") and not subset.get("notReadyAddresses"):
            errors.required(where, "must specify `addresses` or `notReadyAddresses`")
        for kind in ("addresses", "notReadyAddresses"):
            for number, address in enumerate(subset.get(kind, ())):
                _validate_address(address, at(f"{where}.{kind}", number), errors)
        ports = subset.get("ports", ())
        for number, port in enumerate(ports):
            _validate_port(port, len(ports) > 1, at(f"{where}.ports", number), errors)


def _validate_address(address: Document, path: str, errors: ErrorList) -> None:
    text = address.get("ip", "")
    if why := formats.ip_address(text):
        errors.invalid(f"{path}.ip", text, why)
    else:
        errors.format(f"{path}.ip", text, formats.endpoint_ip(text))
    if address.get("hostname"):
        errors.format(f"{path}.hostname", address["hostname"], formats.dns_label(address["hostname"]))
    if "nodeName" in address:
        errors.format(f"{path}.nodeName", address["nodeName"], formats.dns_subdomain(address["nodeName"]))


def _validate_port(port: Document, named: bool, path: str, errors: ErrorList) -> None:
    name = port.get("name", "")
    if name:
        errors.format(f"{path}.name", name, formats.dns_label(name))
    elif named:
        errors.required(f"{path}.name")
    errors.format(f"{path}.port", port.get("port", 0), formats.port_number(port.get("port", 0)))
    errors.one_of(f"{path}.protocol", port["protocol"], PROTOCOLS)
    if port.get("appProtocol"):
        errors.format(f"{path}.appProtocol", port["appProtocol"], formats.qualified_name(port["appProtocol"]))


def _shown_address(text: str, port: Any) -> str:
    return f"[{text}]:{port}" if ":" in text else f"{text}:{port}"


def _row(document: Document, now: dt.datetime) -> list[Any]:
    found: list[str] = []
    for subset in document.get("subsets", ()):
        addresses = [address.get("ip", "") for address in subset.get("addresses", ())]
        ports = subset.get("ports", ())
        found += [_shown_address(text, port.get("port")) for port in ports for text in addresses]
        if not ports:
            found += addresses
    more = f" + {len(found) - MAX_LISTED_ENDPOINTS} more..." if len(found) > MAX_LISTED_ENDPOINTS else ""
    return [
        document["metadata"]["name"],
        (",".join(found[:MAX_LISTED_ENDPOINTS]) + more) or NONE,
        created(document, now),
    ]


ENDPOINTS = Resource(
    group="",
    version="v1",
    kind="Endpoints",
    plural="endpoints",
    singular="endpoints",
    short_names=("ep",),
    default=_default,
    validate=_validate,
    columns=(NAME, Column("Endpoints", description="Addresses and ports of the ready endpoints"), AGE),
    row=_row,
    create_on_update=True,
    deprecation="v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",
)

RESOURCES = (ENDPOINTS,)
