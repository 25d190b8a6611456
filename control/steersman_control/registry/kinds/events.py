"""Event, and the virtual resource ComponentStatus.

Events are stored in the core group's form. events.k8s.io serves the same objects with different field names. It requires
an eventTime, a reporter, an action and a reason. The core group requires the last three only if eventTime is set,
and accepts any type.
Source: Kubernetes' events validation and conversion.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman_control.registry import formats
from steersman_control.registry.fielderrors import ErrorList
from steersman_control.registry.kinds.core import NAME
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.tables import age
from steersman_control.registry.versions import version_of

REASON_MAX: Final = 128  # characters of reason, action and reportingInstance
NOTE_MAX: Final = 1024  # bytes of an event's message

# --- Event ----------------------------------------------------------------------------------------------------------


def _validate_event(document: Document, errors: ErrorList) -> None:
    involved, namespace = document.get("involvedObject", {}), document["metadata"].get("namespace", "")
    involved_namespace = involved.get("namespace", "")
    if involved_namespace and involved_namespace != namespace and not document.get("eventTime"):
        errors.invalid("involvedObject.namespace", involved_namespace, "does not match event.namespace")
    if not involved_namespace and namespace not in ("default", "kube-system", ""):
        errors.invalid(
            "involvedObject.namespace",
            involved_namespace,
            "events of cluster-scoped objects must be in the namespace default",
        )
    if document.get("eventTime") and not document["metadata"].get("resourceVersion"):
        _validate_recorder(document, errors)


def _validate_recorder(document: Document, errors: ErrorList) -> None:
    """Check the fields that new-style events require: the reporter and the action."""
    controller = document.get("reportingComponent", "")
    errors.required_format("reportingController", controller, formats.qualified_name)
    for name in ("reportingInstance", "action", "reason"):
        text = document.get(name, "")
        if not text:
            errors.required(name)
        elif len(text) > REASON_MAX:
            errors.invalid(name, "", f"can have at most {REASON_MAX} characters")


def _event_row(document: Document, now: dt.datetime) -> list[Any]:
    involved, series = document.get("involvedObject", {}), document.get("series") or {}
    first = document.get("firstTimestamp") or document.get("eventTime")
    last = series.get("lastObservedTime") or document.get("lastTimestamp") or first
    source = document.get("source") or {}
    component = source.get("component") or document.get("reportingComponent", "")
    host = source.get("host") or document.get("reportingInstance", "")
    kind, name = involved.get("kind", "").lower(), involved.get("name", "")
    return [
        age(last, now),
        document.get("type", ""),
        document.get("reason", ""),
        f"{kind}/{name}" if name else kind,
        involved.get("fieldPath", ""),
        f"{component}, {host}" if host else component,
        document.get("message", "").strip(),
        age(first, now),
        series.get("count") or document.get("count") or 1,
        document["metadata"]["name"],
    ]


EVENTS = Resource(
    group="",
    version="v1",
    kind="Event",
    plural="events",
    short_names=("ev",),
    name_format=formats.path_segment,  # an event is named after its object, which may be a role
    validate=_validate_event,
    columns=(
        Column("Last Seen", description="Time since the event last occurred"),
        Column("Type", description="Normal or Warning"),
        Column("Reason", description="Short, machine-readable reason for the event"),
        Column("Object", description="The object that the event is about"),
        Column("Subobject", priority=1, description="The part of the object that the event is about"),
        Column("Source", priority=1, description="The component that reported the event"),
        Column("Message", description="Description of the event"),
        Column("First Seen", priority=1, description="Time since the event first occurred"),
        Column("Count", "string", "Number of occurrences", 1),
        Column("Name", priority=1, format="name", description="Name of the object"),
    ),
    row=_event_row,
    selectable={
        "involvedObject.kind": "",
        "involvedObject.namespace": "",
        "involvedObject.name": "",
        "involvedObject.uid": "",
        "involvedObject.apiVersion": "",
        "involvedObject.resourceVersion": "",
        "involvedObject.fieldPath": "",
        "reason": "",
        "reportingComponent": "",
        "source": "",
        "type": "",
    },
    create_on_update=True,
    propagation=None,
)


# --- events.k8s.io --------------------------------------------------------------------------------------------------

_TO_CORE_NAMES: Final[Mapping[str, str]] = {
    "regarding": "involvedObject",
    "note": "message",
    "reportingController": "reportingComponent",
    "deprecatedSource": "source",
    "deprecatedFirstTimestamp": "firstTimestamp",
    "deprecatedLastTimestamp": "lastTimestamp",
    "deprecatedCount": "count",
}
_FROM_CORE_NAMES: Final[Mapping[str, str]] = {core: new for new, core in _TO_CORE_NAMES.items()}


def to_core(document: Document) -> Document:
    """Convert an Event from events.k8s.io to the core group."""
    converted = {_TO_CORE_NAMES.get(key, key): value for key, value in document.items()}
    return {"involvedObject": {}, "reportingComponent": "", "reportingInstance": ""} | converted


def from_core(document: Document) -> Document:
    """Convert an Event from the core group to events.k8s.io."""
    converted = {_FROM_CORE_NAMES.get(key, key): value for key, value in document.items()}
    for name in ("regarding", "reportingController", "reportingInstance"):
        if not converted.get(name):
            converted.pop(name, None)
    converted.setdefault("eventTime", None)  # Kubernetes writes null when it is absent
    return converted


def _validate_events_v1(document: Document, errors: ErrorList) -> None:
    _validate_event(to_core(dict(document)), errors)
    if document["metadata"].get("resourceVersion"):
        return  # an existing event may have been created through the core group
    if event_name := document["metadata"].get("name"):
        errors.format("metadata.name", event_name, formats.dns_subdomain(event_name))
    for name, unset in (
        ("deprecatedCount", 0),
        ("deprecatedFirstTimestamp", None),
        ("deprecatedLastTimestamp", None),
        ("deprecatedSource", {}),
    ):
        if document.get(name, unset) not in (unset, {}):
            errors.invalid(name, document[name], "needs to be unset")
    if not document.get("eventTime"):
        errors.required("eventTime")
    if document.get("type") not in ("Normal", "Warning"):
        errors.invalid("type", document.get("type", ""), "must be Normal or Warning")
    if len(document.get("note", "").encode()) > NOTE_MAX:
        errors.invalid("note", "", f"can have at most {NOTE_MAX} bytes")
    if not document.get("eventTime"):
        _validate_recorder(to_core(dict(document)), errors)
    _validate_series(document, errors)


def _validate_series(document: Document, errors: ErrorList) -> None:
    series = document.get("series")
    if series is None:
        return
    if series.get("count", 0) < 2:
        errors.invalid("series.count", series.get("count", 0), "should be at least 2")
    if not series.get("lastObservedTime"):
        errors.required("series.lastObservedTime")


def _validate_events_v1_update(new: Document, old: Document, errors: ErrorList) -> None:
    """Reject changes to any field but the series and the metadata, because an event records what happened."""
    for name in sorted((new.keys() | old.keys()) - {"apiVersion", "kind", "metadata", "series"}):
        errors.immutable(name, new.get(name) or None, old.get(name) or None)  # an empty struct equals an absent one
    if new.get("series") != old.get("series"):
        _validate_series(new, errors)


EVENTS_V1 = version_of(
    EVENTS,
    "v1",
    to_core,
    from_core,
    group="events.k8s.io",
    validate=_validate_events_v1,
    validate_update=_validate_events_v1_update,
    selectable={
        "regarding.kind": "",
        "regarding.namespace": "",
        "regarding.name": "",
        "regarding.uid": "",
        "regarding.apiVersion": "",
        "regarding.resourceVersion": "",
        "regarding.fieldPath": "",
        "reason": "",
        "reportingController": "",
        "type": "",
    },
)

# --- ComponentStatus ------------------------------------------------------------------------------------------------


def _component_row(document: Document, _now: dt.datetime) -> list[Any]:
    health: Document = next((c for c in document.get("conditions", ()) if c.get("type") == "Healthy"), {})
    status = {"True": "Healthy", "False": "Unhealthy"}.get(health.get("status", ""), "Unknown")
    return [document["metadata"]["name"], status, health.get("message", ""), health.get("error", "")]


COMPONENT_STATUSES = Resource(
    group="",
    version="v1",
    kind="ComponentStatus",
    plural="componentstatuses",
    short_names=("cs",),
    namespaced=False,
    verbs=("get", "list"),
    virtual=True,
    deprecation="v1 ComponentStatus is deprecated in v1.19+",
    columns=(
        NAME,
        Column("Status", description="Health of the component"),
        Column("Message", description="Message from the health check"),
        Column("Error", description="Error from the health check"),
    ),
    row=_component_row,
)

RESOURCES = (EVENTS, EVENTS_V1, COMPONENT_STATUSES)
