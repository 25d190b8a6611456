"""Addresses of Services as objects of networking.k8s.io/v1: IPAddress and ServiceCIDR. Source: KEP-1880."""

from __future__ import annotations

import datetime as dt
import ipaddress
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_common.network.ipfamilies import Network, parse_network
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.resources import Column, Resource, default_spec, immutable
from steersman_control.registry.tables import created

PARENT_FIELDS: Final = ("resource", "name")
CIDRS_MAX: Final = 2  # one of each family


def _canonical_address(value: str) -> str | None:
    """Validate an IPAddress's name, which must be the address in canonical form."""
    if problem := formats.ip_address(value):
        return problem
    canonical = str(ipaddress.ip_address(value))
    return None if canonical == value else f"must be in canonical form ({canonical})"


def _validate_address(document: Document, errors: ErrorList) -> None:
    parent = document["spec"].get("parentRef")
    if parent is None:
        errors.required("spec.parentRef")
        return
    errors.required_fields("spec.parentRef", parent, PARENT_FIELDS)
    if parent.get("group"):
        errors.format("spec.parentRef.group", parent["group"], formats.dns_subdomain(parent["group"]))


def _address_row(document: Document, now: dt.datetime) -> list[Any]:
    parent = document["spec"]["parentRef"]
    resource = ".".join(filter(None, (parent["resource"], parent.get("group"))))
    parent_ref = "/".join(filter(None, (resource, parent.get("namespace"), parent["name"])))
    return [document["metadata"]["name"], parent_ref, created(document, now)]


IP_ADDRESSES = Resource(
    group="networking.k8s.io",
    version="v1",
    kind="IPAddress",
    plural="ipaddresses",
    short_names=("ip",),
    namespaced=False,
    name_format=_canonical_address,
    default=default_spec,
    validate=_validate_address,
    validate_update=immutable("spec.parentRef"),
    columns=(NAME, Column("ParentRef", description="The object that the address is allocated to"), AGE),
    row=_address_row,
)

# --- ServiceCIDR --------------------------------------------------------------------------------------------------------


def _validate_range(document: Document, errors: ErrorList) -> None:
    cidrs = document["spec"].get("cidrs") or []
    if not cidrs:
        errors.required("spec.cidrs", "at least one CIDR required")
    if len(cidrs) > CIDRS_MAX:
        errors.invalid("spec.cidrs", cidrs, "may only hold up to 2 values")
    families = set()
    for index, text in enumerate(cidrs):
        if problem := formats.cidr(text):
            errors.invalid(at("spec.cidrs", index), text, problem)
            continue
        network = ipaddress.ip_network(text, strict=False)
        if str(network) != text:
            errors.invalid(at("spec.cidrs", index), text, f"must be in canonical form ({network})")
        if network.version in families:
            errors.invalid("spec.cidrs", cidrs, "may specify no more than one IP for each IP family")
        families.add(network.version)


def _validate_range_update(new: Document, old: Document, errors: ErrorList) -> None:
    before, after = old["spec"].get("cidrs") or [], new["spec"].get("cidrs") or []
    if after[: len(before)] != before:
        errors.invalid("spec.cidrs", after, "field is immutable, but a second family may be added")


def service_ranges(document: Mapping[str, Any]) -> list[Network]:
    """Return the ranges of a valid ServiceCIDR."""
    return list(map(parse_network, document["spec"]["cidrs"]))


def range_status(document: Document) -> Document:
    """Return a ServiceCIDR's status. The allocator reads the objects themselves, so a range is ready as soon as it exists."""
    ready = {
        "type": "Ready",
        "status": "True",
        "reason": "InUse",
        "message": "Service cluster IPs are allocated from this range",
        "lastTransitionTime": document["metadata"]["creationTimestamp"],
    }
    return {"conditions": [ready]}


SERVICE_RANGES = Resource(
    group="networking.k8s.io",
    version="v1",
    kind="ServiceCIDR",
    plural="servicecidrs",
    namespaced=False,
    subresources=("status",),
    default=default_spec,
    validate=_validate_range,
    validate_update=_validate_range_update,
    initial_status=range_status,
    columns=(NAME, Column("CIDRs", description="The ranges that Service cluster IPs are allocated from"), AGE),
    row=lambda document, now: [
        document["metadata"]["name"],
        ",".join(document["spec"]["cidrs"]),
        created(document, now),
    ],
    status_metadata=(),
)

RESOURCES = (IP_ADDRESSES, SERVICE_RANGES)
