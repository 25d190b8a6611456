"""Checks the settings for the proxies: a Namespace's annotations, and the ConfigMap for all Ingresses.

A malformed item would silently match nothing, so it gets a warning. Adding a malformed reservation is refused, and so is
a ConfigMap that would make all Ingresses reject their requests.
"""

from __future__ import annotations

import ipaddress

from steersman.document import annotations_of
from steersman.errors import ApiError
from steersman.types.ingress import Ingress
from steersman_common.network.destinations import ALLOWED_CIDRS
from steersman_common.network.podsources import ALLOWED_SOURCES
from steersman_control.admission.chain import DELETE, Request, View
from steersman_control.ingress.claims import listed
from steersman_control.ingress.nginx import globalsettings
from steersman_control.ingress.nginx.annotations import settings_of
from steersman_control.ingress.nginx.values import SETTINGS_KEY
from steersman_control.ingress.ownership import DOMAIN, RESERVED_HOSTS


def validate(request: Request, _view: View) -> ApiError | None:
    if request.operation == DELETE or request.subresource:
        return None
    if request.concerns("configmaps"):
        return _validate_config_map(request)
    if not request.concerns("namespaces"):
        return None
    annotations = request.subject["metadata"].get("annotations") or {}
    for host in listed(annotations.get(RESERVED_HOSTS, "")):
        if DOMAIN.fullmatch(host):
            continue
        item, remedy = f"annotation {RESERVED_HOSTS}: {host!r}", "write a host like shop.example or *.shop.example"
        if request.old is not None and host not in listed(annotations_of(request.old).get(RESERVED_HOSTS, "")):
            return request.forbidden(f"{item} is invalid: {remedy}")
        request.warnings.append(f"{item} is ignored: {remedy}")  # a restore must be able to create the namespace
    for key, example in ((ALLOWED_CIDRS, "127.0.0.1/32"), (ALLOWED_SOURCES, "10.8.0.0/24")):
        for cidr in listed(annotations.get(key, "")):
            try:
                ipaddress.ip_network(cidr, strict=False)
            except ValueError:
                request.warnings.append(f"annotation {key}: {cidr!r} is ignored: write a CIDR like {example}")
    return None


def _validate_config_map(request: Request) -> ApiError | None:
    metadata = request.subject["metadata"]
    if f"{metadata.get('namespace')}/{metadata.get('name')}" != SETTINGS_KEY:
        return None
    cluster = globalsettings.parse(request.subject.get("data") or {}, lambda _key: {})
    defaults = settings_of(Ingress(), cluster)
    problems = [*cluster.problems, *defaults.problems]
    if defaults.route.status:
        return request.forbidden("; ".join(problems))
    request.warnings += problems
    return None
