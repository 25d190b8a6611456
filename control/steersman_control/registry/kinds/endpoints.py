"""The core group's Endpoints, which is deprecated in favour of EndpointSlice.

Loopback, link-local and unspecified addresses are rejected. Source: Kubernetes' core validation.
"""

from __future__ import annotations

import datetime as dt
from typing import Any

from steersman.document import Document
from steersman_common.network.ipfamilies import host_port
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.kinds.pods.containers import PROTOCOLS
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.tables import NONE, created, list_text


def _default(document: Document) -> None:
    for subset in document.get("subsets", ()):
        for port in subset.get("ports", ()):
            if not port.get("protocol"):
                port["protocol"] = "TCP"


def _validate(document: Document, errors: ErrorList) -> None:
    for index, subset in enumerate(document.get("subsets", ())):
        subset_path = at("subsets", index)
        if not subset.get("addresses") and not subset.get("notReadyAddresses"):
            errors.required(subset_path, "must specify `addresses` or `notReadyAddresses`")
        for kind in ("addresses", "notReadyAddresses"):
            for position, address in enumerate(subset.get(kind, ())):
                _validate_address(address, at(f"{subset_path}.{kind}", position), errors)
        ports = subset.get("ports", ())
        for position, port in enumerate(ports):
            _validate_port(port, len(ports) > 1, at(f"{subset_path}.ports", position), errors)


def _validate_address(address: Document, path: str, errors: ErrorList) -> None:
    ip = address.get("ip", "")
    if problem := formats.ip_address(ip):
        errors.invalid(f"{path}.ip", ip, problem)
    else:
        errors.format(f"{path}.ip", ip, formats.endpoint_ip(ip))
    if address.get("hostname"):
        errors.format(f"{path}.hostname", address["hostname"], formats.dns_label(address["hostname"]))
    if "nodeName" in address:
        errors.format(f"{path}.nodeName", address["nodeName"], formats.dns_subdomain(address["nodeName"]))


def _validate_port(port: Document, name_required: bool, path: str, errors: ErrorList) -> None:
    name = port.get("name", "")
    if name:
        errors.format(f"{path}.name", name, formats.dns_label(name))
    elif name_required:
        errors.required(f"{path}.name")
    errors.format(f"{path}.port", port.get("port", 0), formats.port_number(port.get("port", 0)))
    errors.one_of(f"{path}.protocol", port["protocol"], PROTOCOLS)
    if port.get("appProtocol"):
        errors.format(f"{path}.appProtocol", port["appProtocol"], formats.qualified_name(port["appProtocol"]))


def _row(document: Document, now: dt.datetime) -> list[Any]:
    endpoints: list[str] = []
    for subset in document.get("subsets", ()):
        addresses = [address.get("ip", "") for address in subset.get("addresses", ())]
        ports = subset.get("ports", ())
        endpoints += [host_port(ip, port.get("port")) for port in ports for ip in addresses]
        if not ports:
            endpoints += addresses
    return [
        document["metadata"]["name"],
        list_text(endpoints) or NONE,
        created(document, now),
    ]


ENDPOINTS = Resource(
    group="",
    version="v1",
    kind="Endpoints",
    plural="endpoints",
    short_names=("ep",),
    default=_default,
    validate=_validate,
    columns=(NAME, Column("Endpoints", description="Addresses and ports of the ready endpoints"), AGE),
    row=_row,
    create_on_update=True,
    deprecation="v1 Endpoints is deprecated in v1.33+; use discovery.k8s.io/v1 EndpointSlice",
)

RESOURCES = (ENDPOINTS,)
