"""The core group (v1): Namespace, Node, Pod and Service.

The rules of pods and Services have modules of their own (`pods`, `services`), and so have the group's further kinds
(`configmaps`, `endpoints`, `events`, `persistentvolumes`, `quotas`, `replicationcontrollers`, `serviceaccounts`).
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document, annotations_of
from steersman_common import settings
from steersman_common.nodes import conditionfields
from steersman_common.wellknown import NAMESPACE_NAME_LABEL, ROLE_LABEL
from steersman_control.registry import formats, metadata
from steersman_control.registry.documents import overwrite
from steersman_control.registry.fielderrors import ErrorList, at, keyed
from steersman_control.registry.kinds import services
from steersman_control.registry.kinds.pods import defaults, ephemeral, lifecycle, printing, resize, updates, validation
from steersman_control.registry.kinds.pods import status as pod_status
from steersman_control.registry.kinds.pods.placement import TAINT_EFFECTS
from steersman_control.registry.kinds.pods.resources import validate_amount
from steersman_control.registry.kinds.pods.warnings import of_pod
from steersman_control.registry.resources import Column, Resource
from steersman_control.registry.tables import NONE, UNKNOWN, created

NAME = Column("Name", format="name", description="Name of the object")
AGE = Column("Age", description="Time since the object was created")

# --- Namespace ------------------------------------------------------------------------------------------------------

NAMESPACE_FINALIZER: Final = "kubernetes"  # removed when the namespace is empty


def _default_namespace(document: Document) -> None:
    name = document["metadata"].get("name")
    if name:
        document["metadata"].setdefault("labels", {})[NAMESPACE_NAME_LABEL] = name


def _prepare_namespace(document: Document) -> None:
    _default_namespace(document)  # a generated name is known by now
    finalizers = document.setdefault("spec", {}).setdefault("finalizers", [])
    if NAMESPACE_FINALIZER not in finalizers:
        finalizers.append(NAMESPACE_FINALIZER)


def _validate_namespace(document: Document, errors: ErrorList) -> None:
    services.validate_mesh_label(document, errors)
    with errors.stricter():
        for name in document.get("spec", {}).get("finalizers", ()):
            errors.format("spec.finalizers", name, formats.qualified_name(name) or metadata.unqualified_finalizer(name))
        if document.get("metadata", {}).get("name") == "kube-system":
            for key, value in annotations_of(document).items():
                errors.format(keyed("metadata.annotations", key), value, settings.problem(key, value))


def finalize_namespace(document: Document, old: Document, errors: ErrorList) -> None:
    """Turn a request to the `finalize` subresource into `old` with the request's spec.finalizers."""
    existing = old.get("spec", {}).get("finalizers", ())
    spec = document.get("spec", {})
    added = [name for name in spec.get("finalizers", ()) if name not in existing]
    _validate_namespace({"spec": {"finalizers": added}}, errors)
    overwrite(document, {**old, "spec": spec})


def _prepare_namespace_status(new: Document, _old: Document, _now: str) -> None:
    new["status"].setdefault("phase", "Active")


def _validate_namespace_status(new: Document, _old: Document, errors: ErrorList) -> None:
    phase, is_deleted = new["status"].get("phase"), "deletionTimestamp" in new["metadata"]
    with errors.stricter():  # the path has Kubernetes' spelling
        if is_deleted and phase != "Terminating":
            errors.invalid("status.Phase", phase, "may only be 'Terminating' if `deletionTimestamp` is not empty")
        elif not is_deleted and phase != "Active":
            errors.invalid("status.Phase", phase, "may only be 'Active' if `deletionTimestamp` is empty")


def _prepare_namespace_update(new: Document, old: Document) -> None:
    new["spec"] = old.get("spec", {})  # only the finalize subresource changes spec.finalizers


def _namespace_row(document: Document, now: dt.datetime) -> list[Any]:
    return [document["metadata"]["name"], document.get("status", {}).get("phase", ""), created(document, now)]


NAMESPACES = Resource(
    group="",
    version="v1",
    kind="Namespace",
    plural="namespaces",
    short_names=("ns",),
    namespaced=False,
    verbs=("create", "delete", "get", "list", "patch", "update", "watch"),
    subresources=("status", "finalize"),
    name_format=formats.dns_label,
    default=_default_namespace,
    prepare_for_create=_prepare_namespace,
    prepare_for_update=_prepare_namespace_update,
    validate=_validate_namespace,
    prepare_status=_prepare_namespace_status,
    validate_status=_validate_namespace_status,
    initial_status=lambda _: {"phase": "Active"},
    columns=(NAME, Column("Status", description="Active, or Terminating while its contents are being deleted"), AGE),
    row=_namespace_row,
    selectable={"status.phase": ""},
)

# --- Node -----------------------------------------------------------------------------------------------------------

ROLE_PREFIX: Final = "node-role.kubernetes.io/"
OBSOLETE_NODE_FIELDS: Final = {
    "configSource": "the feature is removed",
    "externalID": "this field is deprecated, and is unused by Kubernetes",
}


def _default_node(document: Document) -> None:
    document.setdefault("spec", {})
    status = document.get("status") or {}
    if status.get("capacity") and not status.get("allocatable"):
        status["allocatable"] = dict(status["capacity"])
    spec = document.get("spec", {})
    if spec.get("podCIDR") and not spec.get("podCIDRs"):
        spec["podCIDRs"] = [spec["podCIDR"]]


def _validate_node(document: Document, errors: ErrorList) -> None:
    seen = set()
    for index, taint in enumerate(document.get("spec", {}).get("taints", ())):
        taint_path = at("spec.taints", index)
        key, value, effect = taint.get("key", ""), taint.get("value", ""), taint.get("effect", "")
        errors.format(f"{taint_path}.key", key, formats.qualified_name(key))
        errors.format(f"{taint_path}.value", value, formats.label_value(value))
        errors.required_one_of(f"{taint_path}.effect", effect, TAINT_EFFECTS)
        if (key, effect) in seen:
            errors.duplicate(taint_path, taint)
        seen.add((key, effect))
    for index, cidr in enumerate(document.get("spec", {}).get("podCIDRs", ())):
        errors.format(at("spec.podCIDRs", index), cidr, formats.cidr(cidr))


def _validate_node_update(new: Document, old: Document, errors: ErrorList) -> None:
    if new["spec"].get("externalID") != old.get("spec", {}).get("externalID"):
        with errors.stricter():
            errors.forbidden("spec.externalID", "may not be updated")
    for name in ("podCIDR", "podCIDRs", "providerID"):
        before = old.get("spec", {}).get(name)
        if before and new.get("spec", {}).get(name) != before:
            errors.forbidden(f"spec.{name}", "may not change once it is set")


def _prepare_node_status(new: Document, old: Document, _now: str) -> None:
    """Copy a change in an extended resource's capacity to allocatable, unless the update changes allocatable too."""
    status, before = new["status"], old.get("status", {})
    capacity, old_capacity = status.get("capacity", {}), before.get("capacity", {})
    for name in [
        name for name in {**old_capacity, **capacity} if "/" in name and capacity.get(name) != old_capacity.get(name)
    ]:
        allocatable = status.setdefault("allocatable", {})
        if allocatable.get(name) == before.get("allocatable", {}).get(name):
            allocatable.pop(name, None)
            if name in capacity:
                allocatable[name] = capacity[name]


def _validate_node_status(new: Document, _old: Document, errors: ErrorList) -> None:
    status = new["status"]
    with errors.stricter():
        for kind in ("capacity", "allocatable"):
            for name, amount in status.get(kind, {}).items():
                validate_amount(name, amount, f"status.{kind}.{name}", errors)
        addresses: set[str] = set()
        for index, address in enumerate(status.get("addresses", ())):
            errors.unique(at("status.addresses", index), f"{address.get('type')} {address.get('address')}", addresses)


def _prepare_node_update(new: Document, old: Document) -> None:
    """Keep the conditions' fields, which belong to the status."""
    conditionfields.store(new["metadata"], conditionfields.stored(old["metadata"]))


def _node_warnings(document: Document, _old: Document | None) -> list[str]:
    return [f"spec.{name}: {text}" for name, text in OBSOLETE_NODE_FIELDS.items() if name in document["spec"]]


def node_status_text(document: Mapping[str, Any]) -> str:
    """Return a node's STATUS column, such as "Ready,SchedulingDisabled"."""
    conditions = {c.get("type"): c.get("status") for c in document.get("status", {}).get("conditions", ())}
    words = ["Unknown" if "Ready" not in conditions else "Ready" if conditions["Ready"] == "True" else "NotReady"]
    if document.get("spec", {}).get("unschedulable"):
        words.append("SchedulingDisabled")
    return ",".join(words)


def _node_row(document: Document, now: dt.datetime) -> list[Any]:
    status, labels = document.get("status", {}), document["metadata"].get("labels", {})
    roles = {label[len(ROLE_PREFIX) :] for label in labels if label.startswith(ROLE_PREFIX)}
    if labels.get(ROLE_LABEL):
        roles.add(labels[ROLE_LABEL])
    info = status.get("nodeInfo", {})
    kernel = info.get("kernelVersion") or UNKNOWN
    addresses: dict[str, str] = {}
    for address in status.get("addresses", ()):
        addresses.setdefault(address.get("type", ""), address.get("address", ""))
    return [
        document["metadata"]["name"],
        node_status_text(document),
        ",".join(sorted(filter(None, roles))) or NONE,
        created(document, now),
        info.get("kubeletVersion", ""),
        addresses.get("InternalIP", NONE),
        addresses.get("ExternalIP", NONE),
        info.get("osImage") or UNKNOWN,
        f"{kernel} ({info['architecture']})" if info.get("architecture") else kernel,
        info.get("containerRuntimeVersion") or UNKNOWN,
    ]


NODES = Resource(
    group="",
    version="v1",
    kind="Node",
    plural="nodes",
    short_names=("no",),
    namespaced=False,
    subresources=("status", "proxy"),
    default=_default_node,
    prepare_for_update=_prepare_node_update,
    validate=_validate_node,
    validate_update=_validate_node_update,
    prepare_status=_prepare_node_status,
    validate_status=_validate_node_status,
    warn=_node_warnings,
    initial_status=lambda document: document.get("status", {}),  # an agent registers its node with a status
    columns=(
        NAME,
        Column("Status", description="Whether the node is ready and schedulable"),
        Column("Roles", description="Roles from the node-role labels"),
        AGE,
        Column("Version", description="Version of the node's agent"),
        Column("Internal-IP", priority=1, description="Internal IP address of the node"),
        Column("External-IP", priority=1, description="External IP address of the node"),
        Column("OS-Image", priority=1, description="Operating system of the node"),
        Column("Kernel-Version", priority=1, description="Kernel version of the node"),
        Column("Container-Runtime", priority=1, description="Container runtime and its version"),
    ),
    row=_node_row,
    selectable={"spec.unschedulable": "false"},
)

# --- Pod ------------------------------------------------------------------------------------------------------------


def _validate_new_or_changed_pod(document: Document, errors: ErrorList) -> None:
    validation.validate_pod(document, errors)
    if not document["metadata"].get("resourceVersion"):
        validation.validate_new_pod(document, errors)


PODS = Resource(
    group="",
    version="v1",
    kind="Pod",
    plural="pods",
    short_names=("po",),
    categories=("all",),
    subresources=(
        "status",
        "binding",
        "log",
        "exec",
        "attach",
        "portforward",
        "proxy",
        "eviction",
        "ephemeralcontainers",
        "resize",
    ),
    subresource_updates={"ephemeralcontainers": ephemeral.UPDATE, "resize": resize.UPDATE},
    default=defaults.default_pod,
    prepare_for_create=lifecycle.prepare,
    prepare_for_update=lifecycle.carry,
    validate=_validate_new_or_changed_pod,
    warn=of_pod,
    validate_update=updates.validate_pod_update,
    prepare_status=pod_status.prepare,
    validate_status=pod_status.validate,
    status_metadata=("labels", "annotations", "finalizers"),
    initial_status=lifecycle.initial_status,
    columns=printing.COLUMNS,
    row=printing.row,
    selectable={
        "spec.nodeName": "",
        "spec.restartPolicy": "",
        "spec.schedulerName": "",
        "spec.serviceAccountName": "",
        "spec.hostNetwork": "false",
        "status.phase": "",
        "status.podIP": "",
        "status.podIPs": "",
        "status.nominatedNodeName": "",
    },
    has_generation=True,
    graceful=True,
)

# --- Service --------------------------------------------------------------------------------------------------------

SERVICES = Resource(
    group="",
    version="v1",
    kind="Service",
    plural="services",
    short_names=("svc",),
    categories=("all",),
    subresources=("status", "proxy"),
    name_format=formats.dns_label,
    default=services.default,
    prepare_for_create=services.prepare_for_create,
    prepare_for_update=services.prepare_for_update,
    validate=services.validate,
    warn=services.warn,
    validate_update=services.validate_update,
    validate_status=services.validate_status,
    initial_status=lambda _: {"loadBalancer": {}},
    columns=services.COLUMNS,
    row=services.row,
    selectable={"spec.clusterIP": "", "spec.type": ""},
    create_on_update=True,
)

# The legacy way to bind a pod. A POST here is handled like a POST to pods/NAME/binding.
BINDINGS = Resource(
    group="",
    version="v1",
    kind="Binding",
    plural="bindings",
    verbs=("create",),
    virtual=True,
)

RESOURCES = (NAMESPACES, NODES, PODS, SERVICES, BINDINGS)
