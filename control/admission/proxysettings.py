"""Warns of malformed items in a Namespace's annotations for the proxies, which would silently match nothing."""

from __future__ import annotations

import ipaddress

from control.admission.chain import DELETE, Request, View
from control.ingress.claims import listed
from control.ingress.ownership import DOMAIN, RESERVED_HOSTS
from steersman._shared.destinations import ALLOWED_CIDRS
from steersman.errors import ApiError


def validate(request: Request, _view: View) -> ApiError | None:
    if request.operation == DELETE or request.subresource or not request.concerns("namespaces"):
        return None
    annotations = request.subject["metadata"].get("annotations") or {}
    for host in listed(annotations.get(RESERVED_HOSTS, "")):
        if not DOMAIN.fullmatch(host):
            request.warnings.append(
                f"annotation {RESERVED_HOSTS}: {host!r} is ignored: write a host like shop.example or *.shop.example"
            )
    for cidr in listed(annotations.get(ALLOWED_CIDRS, "")):
        try:
            ipaddress.ip_network(cidr, strict=False)
        except ValueError:
            request.warnings.append(f"annotation {ALLOWED_CIDRS}: {cidr!r} is ignored: write a CIDR like 127.0.0.1/32")
    return None
