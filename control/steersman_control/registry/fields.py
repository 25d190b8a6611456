"""Validates field selectors, and extracts the values of a document's selectable fields.

Every kind supports metadata.name and metadata.namespace. `Resource.selectable` lists a kind's other fields.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from typing import Any, Final

from steersman.errors import bad_request
from steersman.selectors import Selector, parse_fields
from steersman_control.registry.resources import Resource

# Fields whose value is not simply the value at their path.
_SOURCE_PATHS: Final[Mapping[tuple[str, str], tuple[str, ...]]] = {
    ("Event", "source"): ("source", "component"),
    ("Job", "status.successful"): ("status", "succeeded"),
    ("Pod", "status.podIPs"): ("status", "podIPs", ""),  # Kubernetes accepts this field, and never gives it a value
}
_ALIASES: Final = {("pods", "spec.host"): "spec.nodeName"}
# Fields that Kubernetes refuses in a selector.
_EXTENSIONS: Final = frozenset(
    (
        ("certificatesigningrequests.certificates.k8s.io", "metadata.namespace"),
        ("clustertrustbundles.certificates.k8s.io", "metadata.namespace"),
        ("namespaces", "metadata.namespace"),
        ("nodes", "metadata.namespace"),
        ("replicasets.apps", "status.replicas"),
        ("resourceslices.resource.k8s.io", "metadata.namespace"),
        ("volumeattachments.storage.k8s.io", "spec.nodeName"),
    )
)
_FALLBACK_FIELDS: Final[Mapping[tuple[str, str], str]] = {  # read when the value is empty
    ("Event", "source"): "reportingComponent",
}
_EVERYTHING: Final = Selector(())


def parse(resource: Resource, text: str) -> Selector:
    """Parse a field selector for a kind.

    Raises:
        ApiError: 400, the selector is malformed or names an unsupported field.
    """
    if not text:
        return _EVERYTHING
    try:
        selector = parse_fields(text)
    except ValueError as error:
        raise bad_request(str(error)) from None
    supported = ("metadata.name", "metadata.namespace", *resource.selectable)
    requirements = tuple(
        replace(requirement, key=_ALIASES.get((resource.qualified, requirement.key), requirement.key))
        for requirement in selector.requirements
    )
    for requirement in requirements:
        if requirement.key not in supported:
            raise bad_request(
                f"field label not supported: {requirement.key}: {resource.plural} can be selected by {', '.join(supported)}"
            )
    return Selector(requirements)


def warnings(resource: Resource, selector: Selector, text: str) -> list[str]:
    """Return a warning for each part of a selector, parsed from `text`, that Kubernetes would refuse or misread."""
    messages = [
        f"Kubernetes cannot select {resource.plural} by {requirement.key}, and refuses this field selector"
        for requirement in selector.requirements
        if (resource.qualified, requirement.key) in _EXTENSIONS
    ]
    if text and not _is_strict(text):
        messages.append(
            "Kubernetes refuses or misreads this field selector: remove the spaces around its fields and values, "
            "and put a backslash before each = and backslash in a value"
        )
    return messages


def _is_strict(text: str) -> bool:
    """Whether a selector has no spaces around its fields and values, and escapes all special characters."""
    for escape in ("\\\\", "\\,", "\\="):
        text = text.replace(escape, "x")
    for term in text.replace("!=", "=").split(","):
        field, _, value = term.replace("==", "=", 1).partition("=")
        if field != field.strip() or value != value.strip() or "=" in value or "\\" in value:
            return False
    return True


def extract(resource: Resource, document: Mapping[str, Any]) -> dict[str, str]:
    """Return the values of a document's selectable fields, as a field selector matches them."""
    metadata = document["metadata"]
    values = {"metadata.name": metadata.get("name", ""), "metadata.namespace": metadata.get("namespace", "")}
    for path, default in resource.selectable.items():
        value: Any = document
        for part in _SOURCE_PATHS.get((resource.kind, path)) or path.split("."):
            value = value.get(part) if isinstance(value, dict) else None
        if not value and (resource.kind, path) in _FALLBACK_FIELDS:
            value = document.get(_FALLBACK_FIELDS[resource.kind, path])
        if value is None:
            values[path] = default
        else:
            values[path] = str(value).lower() if isinstance(value, bool) else str(value)
    return values
