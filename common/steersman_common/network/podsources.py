"""The settings that decide which source addresses a pod may use. Only administrators can annotate namespaces. Pure."""

from __future__ import annotations

import ipaddress
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import Final

from steersman_common.network.ipfamilies import Network

ALLOWED_SOURCES: Final = "steersman.io/allowed-source-cidrs"  # an annotation of a namespace whose pods route for others


def allowed_sources(namespace_annotations: Mapping[str, str]) -> Iterator[Network]:
    """Yield the ranges that a namespace's pods may use besides their own addresses."""
    for cidr in namespace_annotations.get(ALLOWED_SOURCES, "").replace(",", " ").split():
        with suppress(ValueError):  # the API has already warned about an invalid CIDR
            if "%" not in cidr:  # nftables would refuse a zone, and with it all other rules
                yield ipaddress.ip_network(cidr, strict=False)
