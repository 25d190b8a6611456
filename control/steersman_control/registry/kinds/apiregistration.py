"""The group apiregistration.k8s.io/v1: APIService, which registers the server of an API group and version.

Without `spec.service`, this API server serves it ("Local"). Otherwise requests are proxied to that Service
(`steersman_control.api.rest.aggregation`).
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import documents, formats
from steersman_control.registry.fielderrors import ErrorList, at
from steersman_control.registry.kinds.core import AGE, NAME
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.tables import created

GROUP_PRIORITY_MAX: Final = 20_000
VERSION_PRIORITY_MAX: Final = 1_000


def _name_problem(value: str) -> str | None:
    """Validate an APIService's name. It need not be a DNS name, because the core group's is "v1."."""
    return "may not contain '/' or '%'" if "/" in value or "%" in value else None


def _default(document: Document) -> None:
    service = document.setdefault("spec", {}).get("service")
    if isinstance(service, dict):
        service.setdefault("port", 443)


def _validate(document: Document, errors: ErrorList) -> None:
    spec, name = document["spec"], document["metadata"].get("name", "")
    group, version, service = spec.get("group", ""), spec.get("version", ""), spec.get("service")
    if name != f"{version}.{group}":
        errors.invalid("metadata.name", name, f'must be `spec.version+"."+spec.group`: "{version}.{group}"')
    if group:
        errors.format("spec.group", group, formats.dns_subdomain(group))
    elif version != "v1":
        errors.required("spec.group", "only v1 may have an empty group and it better be legacy kube")
    errors.format("spec.version", version, formats.dns_1035_label(version))
    for field, maximum in (("groupPriorityMinimum", GROUP_PRIORITY_MAX), ("versionPriority", VERSION_PRIORITY_MAX)):
        value = spec.get(field, 0)
        if not 0 < value <= maximum:
            errors.invalid(f"spec.{field}", value, f"must be positive and less than {maximum}")
    if service is None:
        if spec.get("caBundle"):
            errors.invalid("spec.caBundle", "…", "local APIServices may not have a caBundle")
        if spec.get("insecureSkipTLSVerify"):
            errors.invalid("spec.insecureSkipTLSVerify", True, "local APIServices may not have insecureSkipTLSVerify")
        return
    errors.required_fields("spec.service", service, ("namespace", "name"))
    errors.format("spec.service.port", service["port"], formats.port_number(service["port"]))
    if spec.get("insecureSkipTLSVerify") and spec.get("caBundle"):
        errors.invalid("spec.insecureSkipTLSVerify", True, "may not be true if caBundle is present")


def _validate_status(new: Document, _old: Document, errors: ErrorList) -> None:
    with errors.stricter():
        for index, condition in enumerate(new["status"].get("conditions", ())):
            path = f"{at('status.conditions', index)}.status"
            errors.one_of(path, condition.get("status", ""), ("True", "False", "Unknown"))


def availability(document: Mapping[str, Any]) -> Mapping[str, Any]:
    """Return the Available condition, or an empty mapping if there is none yet."""
    return documents.condition(document, "Available")


def _row(document: Document, now: dt.datetime) -> list[Any]:
    service, condition = document["spec"].get("service"), availability(document)
    available = str(condition.get("status", "Unknown"))
    if available != "True" and condition.get("reason"):
        available += f" ({condition['reason']})"
    backend = f"{service['namespace']}/{service['name']}" if service else "Local"
    return [document["metadata"]["name"], backend, available, created(document, now)]


API_SERVICES: Final = Resource(
    group="apiregistration.k8s.io",
    version="v1",
    kind="APIService",
    plural="apiservices",
    categories=("api-extensions",),
    namespaced=False,
    subresources=("status",),
    name_format=_name_problem,
    default=_default,
    validate=_validate,
    validate_status=_validate_status,
    columns=(
        NAME,
        Column("Service", description="The Service that serves the API, or Local"),
        Column("Available", description="Whether the API is available"),
        AGE,
    ),
    row=_row,
    unconditional_update=False,
)

RESOURCES = (API_SERVICES,)
