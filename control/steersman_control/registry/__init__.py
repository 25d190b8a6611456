"""The registry of kinds: their schemas, defaults, validation, update rules and table columns.

All functions are pure: the time, generated identifiers and the current state are passed in. A document is a parsed JSON
object (`dict`). A function may modify the document that it receives, but never an argument named `old` or `current`.
A rejected request raises `steersman.errors.ApiError`.

A write goes through these functions, in this order:

    resource, document, warnings = REGISTRY.decode(data, mode)       # parse; structure; prune; defaults
    resource.set_namespace(document, namespace)                      # metadata.namespace
    … admission (control.admission) …                                # mutates or refuses
    warnings += prepare_create(resource, document, context)          # system fields, generateName, status, validation
    value, splice = encode(document)                                 # for store.Put(key, value, splice, expect=0)
    key = resource.key(namespace, name)

    document, warnings = resource.decode(data, mode)                 # when the kind is known (an update's body)
    document, warnings = apply_patch(resource, current, patch, patch_type, mode)     # "json", "merge", "strategic"
    manifest, warnings = parse(data, mode)
    document, warnings = three_way_apply(resource, current | None, manifest, mode)
    warnings = prepare_update(resource, document, old, context, subresource="")  # "", "status", "finalize"
    if document == old: nothing to write
    if should_delete_during_update(resource, document): delete instead   # its last finalizer has gone

    check_preconditions(resource, current["metadata"], uid=…, revision=…)
    deletion = prepare_delete(resource, current, context, grace=None, propagation="")  # .document .remove .reason
    document = bind(pod, binding, context)
    document = from_scale(resource, current, scale)                  # then prepare_update; to_scale is the way back

    entries = managed.created(kind, document, who)                   # metadata.managedFields: computed before admission,
    entries = managed.updated(kind, old, document, who)              # put into the document after preparation
    document, entries = await managed.applied(kind, live, config, who, force=…)  # server-side apply

Reads:

    REGISTRY.find(api_version="", kind="", name="") -> Resource      # name: plural, singular or short name; raises ApiError
    REGISTRY.resources -> tuple[Resource, ...]                       # discovery
    decode_stored(value) -> document
    fields.parse(resource, text) -> Selector; fields.extract(resource, document) -> {path: value}
    table(resource, documents, now, include="Metadata", revision=…, …) -> a Table

`mode` is STRICT, WARN or IGNORE (fieldValidation). `context` is a `Context(now, uid, suffix)`.

To add a kind, add a `Resource` to its API group's module, and that module's RESOURCES to the list below.
"""

from __future__ import annotations

from steersman_control.registry import fields
from steersman_control.registry.codec import copy, decode_stored, encode, parse, parse_value, text
from steersman_control.registry.context import IGNORE, STRICT, WARN, Context
from steersman_control.registry.custom import definitions
from steersman_control.registry.deletion import Deletion, prepare_delete, should_delete_during_update
from steersman_control.registry.kinds import (
    admissionpolicies,
    admissionregistration,
    apiregistration,
    apps,
    autoscaling,
    batch,
    certificates,
    clustertrustbundles,
    configmaps,
    coordination,
    core,
    cronjobs,
    csi,
    devices,
    discovery,
    endpoints,
    events,
    flowcontrol,
    ipaddresses,
    metrics,
    networking,
    persistentvolumes,
    policy,
    quotas,
    rbac,
    replicationcontrollers,
    reviews,
    scheduling,
    serviceaccounts,
    statefulsets,
    storage,
    storagemigration,
    trashedvolumes,
)
from steersman_control.registry.kinds.pods.lifecycle import bind
from steersman_control.registry.merge import JSON, MERGE, STRATEGIC, apply_patch, three_way_apply
from steersman_control.registry.resources import Column, Registry, Resource, spec_of
from steersman_control.registry.scale import SCALES, from_scale, to_scale
from steersman_control.registry.strategy import check_preconditions, prepare_create, prepare_update
from steersman_control.registry.tables import table

REGISTRY = Registry(
    (
        *core.RESOURCES,
        *configmaps.RESOURCES,
        *endpoints.RESOURCES,
        *serviceaccounts.RESOURCES,
        *events.RESOURCES,
        *persistentvolumes.RESOURCES,
        *quotas.RESOURCES,
        *replicationcontrollers.RESOURCES,
        *apps.RESOURCES,
        *statefulsets.RESOURCES,
        *autoscaling.RESOURCES,
        *batch.RESOURCES,
        *cronjobs.RESOURCES,
        *certificates.RESOURCES,
        *clustertrustbundles.RESOURCES,
        *coordination.RESOURCES,
        *discovery.RESOURCES,
        *flowcontrol.RESOURCES,
        *networking.RESOURCES,
        *ipaddresses.RESOURCES,
        *policy.RESOURCES,
        *rbac.RESOURCES,
        *devices.RESOURCES,
        *reviews.RESOURCES,
        *scheduling.RESOURCES,
        *storage.RESOURCES,
        *csi.RESOURCES,
        *storagemigration.RESOURCES,
        *trashedvolumes.RESOURCES,
        *definitions.RESOURCES,
        *admissionregistration.RESOURCES,
        *admissionpolicies.RESOURCES,
        *apiregistration.RESOURCES,
        *metrics.RESOURCES,
    )
)

__all__ = [
    "IGNORE",
    "JSON",
    "MERGE",
    "REGISTRY",
    "SCALES",
    "STRATEGIC",
    "STRICT",
    "WARN",
    "Column",
    "Context",
    "Deletion",
    "Registry",
    "Resource",
    "apply_patch",
    "bind",
    "check_preconditions",
    "copy",
    "decode_stored",
    "encode",
    "fields",
    "from_scale",
    "parse",
    "parse_value",
    "prepare_create",
    "prepare_delete",
    "prepare_update",
    "should_delete_during_update",
    "spec_of",
    "table",
    "text",
    "three_way_apply",
    "to_scale",
]
