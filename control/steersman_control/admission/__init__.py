"""Admission control: the plug-ins that mutate and validate every write after it is decoded.

    request = Request(operation, resource, document, old, subresource, caller)
    admit(request, view)        # mutates request.document in place, or raises the first refusal
    validate(request, view)     # validates the document as it will be stored

`MUTATING` and `VALIDATING` list the plug-ins, called steps, in order. Webhooks and policies get the same `Request`
between the two calls (`steersman_control.api.webhooks`). Address allocation and quota accounting are not steps: they happen in
the transaction that stores the object (`steersman_control.api.writes`).
"""

from __future__ import annotations

from collections.abc import Mapping
from functools import lru_cache
from typing import Final

from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_control.admission import (
    certificates,
    defaultingressclass,
    defaulttolerations,
    externalips,
    foreignsettings,
    holdannotations,
    imagequota,
    ingressannotations,
    limitranger,
    namespacelifecycle,
    noderestriction,
    nodetaint,
    podresize,
    podsecurity,
    priority,
    proxysettings,
    replicatedclaims,
    runtimeclass,
    serviceaccount,
    storageclass,
    sysctls,
    tracecollectors,
    trashperiod,
    volumedata,
)
from steersman_control.admission.chain import (
    CONNECT,
    CREATE,
    DELETE,
    UPDATE,
    Config,
    Request,
    Step,
    View,
    run,
)
from steersman_control.registry import Resource

# The steps of each group run in the order listed.
MUTATING: Final[tuple[Step, ...]] = (
    noderestriction.admit,
    namespacelifecycle.admit,
    nodetaint.admit,
    serviceaccount.admit,
    certificates.admit,
    priority.admit,
    runtimeclass.admit,
    defaulttolerations.admit,
    storageclass.admit,
    defaultingressclass.admit,
    foreignsettings.admit,
    limitranger.admit,
    volumedata.admit_claim,
    volumedata.admit_limit,
    volumedata.admit_volume,
)
# These steps see the document as it will be stored, after the mutating steps and webhooks.
VALIDATING: Final[tuple[Step, ...]] = (
    noderestriction.admit,
    serviceaccount.validate,
    limitranger.validate,
    podsecurity.admit,
    sysctls.validate,
    podresize.validate,
    externalips.validate,
    ingressannotations.validate,
    holdannotations.validate,
    tracecollectors.validate,
    proxysettings.validate,
    imagequota.validate,
    volumedata.validate,
    replicatedclaims.validate_pod,
    replicatedclaims.validate_claim,
    trashperiod.validate,
    foreignsettings.validate,
)

# The plug-ins that `Config.disabled` can name, with their steps. The names are those of kube-apiserver's flags.
OWN_RULES: Final = "Steersman"  # the steps that Kubernetes lacks
PLUGINS: Final[Mapping[str, tuple[Step, ...]]] = {
    "DefaultIngressClass": (defaultingressclass.admit,),
    "DefaultStorageClass": (),
    "DefaultTolerationSeconds": (defaulttolerations.admit,),
    "DenyServiceExternalIPs": (externalips.validate,),
    "LimitRanger": (limitranger.admit, limitranger.validate),
    "MutatingAdmissionPolicy": (),  # `steersman_control.api.webhooks.admission` checks the names of policies and webhooks
    "MutatingAdmissionWebhook": (),
    "NamespaceLifecycle": (namespacelifecycle.admit,),
    "NodeRestriction": (noderestriction.admit,),
    "PersistentVolumeClaimResize": (),  # `storageclass.admit` checks this name and DefaultStorageClass
    "PodResizeValidator": (podresize.validate,),
    "PodSecurity": (podsecurity.admit,),
    "Priority": (priority.admit,),
    "ResourceQuota": (),  # `steersman_control.api.writes.quota` checks this name
    "RuntimeClass": (runtimeclass.admit,),
    "ServiceAccount": (serviceaccount.admit, serviceaccount.validate),
    "TaintNodesByCondition": (nodetaint.admit,),
    "ValidatingAdmissionPolicy": (),
    "ValidatingAdmissionWebhook": (),
    OWN_RULES: (
        foreignsettings.admit,
        foreignsettings.validate,
        holdannotations.validate,
        imagequota.validate,
        ingressannotations.validate,
        proxysettings.validate,
        replicatedclaims.validate_claim,
        replicatedclaims.validate_pod,
        sysctls.validate,
        tracecollectors.validate,
        trashperiod.validate,
        volumedata.admit_claim,
        volumedata.admit_limit,
        volumedata.admit_volume,
        volumedata.validate,
    ),
}

# Steps that apply to some resources only, by plural and group. They are skipped for other resources, since most writes
# need few steps.
_PODS = ("pods", "")
_CLAIMS = ("persistentvolumeclaims", "")
RESOURCES_BY_STEP: Final[Mapping[Step, frozenset[tuple[str, str]]]] = {
    nodetaint.admit: frozenset((("nodes", ""),)),
    serviceaccount.admit: frozenset((_PODS,)),
    serviceaccount.validate: frozenset((_PODS,)),
    certificates.admit: frozenset((("certificatesigningrequests", certificates.GROUP),)),
    runtimeclass.admit: frozenset((_PODS,)),
    defaulttolerations.admit: frozenset((_PODS,)),
    podresize.validate: frozenset((_PODS,)),
    limitranger.admit: frozenset((_PODS,)),
    limitranger.validate: frozenset((_PODS, _CLAIMS)),
    priority.admit: frozenset((_PODS, ("priorityclasses", "scheduling.k8s.io"))),
    storageclass.admit: frozenset((_CLAIMS,)),
    defaultingressclass.admit: frozenset((("ingresses", "networking.k8s.io"),)),
    ingressannotations.validate: frozenset((("ingresses", "networking.k8s.io"),)),
    holdannotations.validate: holdannotations.RESOURCES,
    foreignsettings.admit: frozenset((("storageclasses", "storage.k8s.io"),)),
    externalips.validate: frozenset((("services", ""),)),
    tracecollectors.validate: frozenset((("services", ""),)),
    imagequota.validate: frozenset((("namespaces", ""),)),
    proxysettings.validate: frozenset((("namespaces", ""), ("configmaps", ""))),
    volumedata.admit_claim: frozenset((_CLAIMS,)),
    volumedata.admit_limit: frozenset((_CLAIMS,)),
    volumedata.admit_volume: frozenset((("persistentvolumes", ""),)),
    volumedata.validate: frozenset((("persistentvolumes", ""),)),
    trashperiod.validate: frozenset(
        (_CLAIMS, ("namespaces", ""), ("persistentvolumes", ""), ("storageclasses", "storage.k8s.io"))
    ),
    replicatedclaims.validate_claim: frozenset((_CLAIMS,)),
    replicatedclaims.validate_pod: frozenset((_PODS, *((plural, group) for group, plural in podsecurity.TEMPLATES))),
    sysctls.validate: frozenset((_PODS, *((plural, group) for group, plural in podsecurity.TEMPLATES))),
    podsecurity.admit: frozenset(
        (_PODS, ("namespaces", ""), *((plural, group) for group, plural in podsecurity.TEMPLATES))
    ),
}


@lru_cache(1024)
def _select_steps(
    steps: tuple[Step, ...], operation: str, plural: str, group: str, subresource: str, by_agent: bool
) -> tuple[Step, ...]:
    """Return the steps that apply to a request with these attributes."""
    if (plural, group, subresource) == (*_PODS, "status"):
        return (noderestriction.admit,) if by_agent else ()
    skipped = set() if by_agent else {noderestriction.admit}
    if operation == UPDATE:
        skipped.add(namespacelifecycle.admit)
    if plural in ("events", "leases", "secrets"):  # frequent writes, with no settings for other projects
        skipped.add(foreignsettings.validate)
    if subresource != "resize":
        skipped.add(podresize.validate)
    return tuple(
        step
        for step in steps
        if step not in skipped and (step not in RESOURCES_BY_STEP or (plural, group) in RESOURCES_BY_STEP[step])
    )


def applicable_steps(
    steps: tuple[Step, ...], operation: str, resource: Resource, user: str, subresource: str = ""
) -> tuple[Step, ...]:
    """Return the steps of `MUTATING` or `VALIDATING` that apply to a user's request: for most writes, one or none."""
    return _select_steps(
        steps, operation, resource.plural, resource.group, subresource, user.startswith(NODE_USER_PREFIX)
    )


@lru_cache(16)
def _enabled(steps: tuple[Step, ...], disabled: frozenset[str]) -> tuple[Step, ...]:
    skipped = {step for name in disabled for step in PLUGINS[name]}
    return tuple(step for step in steps if step not in skipped)


def _run(steps: tuple[Step, ...], request: Request, view: View) -> None:
    if view.config.disabled:
        steps = _enabled(steps, view.config.disabled)
    applicable = applicable_steps(steps, request.operation, request.resource, request.caller.user, request.subresource)
    run(applicable, request, view)


def admit(request: Request, view: View) -> None:
    """Pass a request through the mutating steps, which change `request.document` in place.

    Raises:
        ApiError: the first refusal.
    """
    _run(MUTATING, request, view)


def validate(request: Request, view: View) -> None:
    """Validate the object as it will be stored.

    Raises:
        ApiError: the first refusal.
    """
    _run(VALIDATING, request, view)


__all__ = [
    "CONNECT",
    "CREATE",
    "DELETE",
    "MUTATING",
    "OWN_RULES",
    "PLUGINS",
    "UPDATE",
    "VALIDATING",
    "Config",
    "Request",
    "Step",
    "View",
    "admit",
    "applicable_steps",
    "run",
    "validate",
]
