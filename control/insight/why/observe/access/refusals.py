"""Explains why a request was rejected: the RBAC rule, quota, policy or webhook behind the error, and what to do.

A rejection is recorded only as Kubernetes' message. It is quoted, together with the policies that it names.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from control.insight.ref import Ref
from control.insight.why.cause import Cause, quoted
from control.insight.why.clues import errors, graph, mentions, timeline
from control.insight.why.cluster.view import View
from control.insight.why.explanation import Explanation, Field, context, label, listed, waiting, wrong
from control.insight.why.fixes import Advice, Fix, Remedy, advise, reworded
from control.insight.why.observe.access import permissions
from control.insight.why.observe.network import services
from control.insight.why.observe.objects import missing
from steersman.document import Document
from steersman_common.wellknown import POD_SECURITY_ENFORCE

MAX_MESSAGE_LENGTH: Final = 8192  # characters that are examined
REQUIRED_KINDS: Final = ("ServiceAccount", "PriorityClass", "RuntimeClass")  # admission checks that they exist
WEBHOOK_KINDS: Final = ("ValidatingWebhookConfiguration", "MutatingWebhookConfiguration")
# Kubernetes' messages.
_EXCEEDED: Final = re.compile(
    r"exceeded quota: (?P<quota>[\w.-]{1,253}), requested: (?P<requested>\S{1,1999}) "
    r"used: (?P<used>\S{1,1999}) limited: (?P<limit>\S{1,1999})"
)
_AMOUNT: Final = re.compile(r"([\w./-]{1,400})=(\w{1,40}(?:\.\w{1,40})?)")
_UNSPECIFIED: Final = re.compile(r"failed quota: (?P<quota>[\w.-]{1,253}): must specify (?P<missing>.{1,4000})")
_MISSING: Final = re.compile(r"([\w.]{1,40}) for: ([\w,-]{1,999})")
_VIOLATION: Final = re.compile(r'violates PodSecurity "(?P<level>\w{1,20}):[\w.]{1,20}": ')
_OUT_OF_RANGE: Final = re.compile(r"(?:usage|ratio) per (?:Container|Pod|PersistentVolumeClaim) is ")


def explain(view: View, namespace: str, message: str) -> Explanation:
    """Explain an API error message."""
    message = message[:MAX_MESSAGE_LENGTH]
    if denial := permissions.DENIAL.search(message):
        return wrong("", *permissions.reason(view, denial))
    said = errors.words(message)
    reason = message.split(" is forbidden: ", 1)[-1]
    if "webhook" in said:
        return _by_webhook(view, said, reason)
    if quota := _exceeded_quota(namespace, message) or _unspecified_resources(namespace, message):
        return quota
    if violation := _VIOLATION.search(message):
        cause = Cause(
            "pod-security-violation",
            "it violates the Pod Security level {level} of its namespace: {message}",
            level=violation["level"],
            message=message[violation.end() :],
        )
        return wrong(
            "",
            cause,
            f"change the pod so that it meets this level, or relax the label {POD_SECURITY_ENFORCE} of namespace {namespace}",
            Field(f"metadata.labels[{POD_SECURITY_ENFORCE}]", "Namespace", namespace, if_unset=True),
        )
    if _OUT_OF_RANGE.search(message):
        names = [key.name for key in graph.listed_keys(view, "LimitRange", namespace)]
        limits = f"LimitRange {listed(names, conjunction='or')}" if names else "a LimitRange"
        fields = (Field("spec.limits", "LimitRange", name) for name in names)
        remedy = f"set requests and limits within that range, or widen {limits}"
        cause = Cause(
            "limit-range-violation", "{limits} rejects it: {detail}", limits=limits, detail=" ".join(reason.split())
        )
        return wrong("", cause, remedy, *fields)
    remedy = "change the object so that it meets this requirement"
    if "immutable" in said:
        remedy = "keep the field's old value, or delete the object and create it again"
    return wrong("", Cause("request-rejected", "the API rejects it: {reason}", reason=reason), remedy)


def _by_webhook(view: View, said: set[str], reason: str) -> Explanation:
    """Explain that a webhook denied a request, or could not be called."""
    is_denial = "denied" in said
    cause = quoted("webhook-denied", reason) if is_denial else quoted("webhook-unreachable", reason)
    remedy = "change the object so that the webhook accepts it" if is_denial else "restore the webhook's server"
    for key in (key for kind in WEBHOOK_KINDS for key in graph.listed_keys(view, kind, "")):
        for hook in graph.last_state(view, key).get("webhooks") or ():
            if hook["name"] not in said:
                continue
            service = not is_denial and hook["clientConfig"].get("service")
            if service and (problem := services.backend_problem(view, service["namespace"], service["name"])):
                cause = problem.cause.wrapped(
                    "the call to the webhook {webhook} fails because {cause}", webhook=hook["name"]
                )
            remedy += f", or ask the owner of {key}" if is_denial else f", or delete {key} if it is a leftover"
            return wrong("", cause, remedy, Field("webhooks", key.resource.kind, key.name))
    return wrong("", cause, f"{remedy}, or ask an administrator")


def _unspecified_resources(namespace: str, message: str) -> Explanation | None:
    """Explain a quota for resources that some containers do not set."""
    match = _UNSPECIFIED.search(message)
    if match is None or not (lacking := dict(_MISSING.findall(match["missing"]))):
        return None
    resources = listed(lacking, len(lacking))
    names = dict.fromkeys(",".join(lacking.values()).split(","))
    containers = f"container {listed(names)} does not"
    if len(names) > 1:
        containers = f"containers {listed(names)} do not{' all' if len(set(lacking.values())) > 1 else ''}"
    cause = Cause(
        "quota-requires-resource",
        "{object} requires {resource}, which {containers} set",
        object=Ref("ResourceQuota", namespace, match["quota"]),
        resource=resources,
        containers=containers,
    )
    remedy = f"set {resources} in the container's resources, or add a LimitRange with a default"
    return wrong("", cause, remedy, Field("spec.hard", "ResourceQuota", match["quota"]))


def _exceeded_quota(namespace: str, message: str) -> Explanation | None:
    """Explain a quota that has no room, for each resource in the message."""
    if (match := _EXCEEDED.search(message)) is None:
        return None
    requested, used, limits = (dict(_AMOUNT.findall(match[part])) for part in ("requested", "used", "limit"))
    amounts = {
        resource: f"{used.get(resource, 0)} of {limits.get(resource, 0)} used, and {amount} more requested"
        for resource, amount in requested.items()
    }
    name = match["quota"]
    cause = Cause(
        "quota-exceeded",
        "{object} has no room for more {amounts}",
        object=Ref("ResourceQuota", namespace, name),
        amounts=", nor for more ".join(f"{resource}: {amount}" for resource, amount in amounts.items()),
    )
    text = f"raise {listed(amounts, len(amounts))} in ResourceQuota {name}, or use less in the namespace"
    remedy = advise(text, "steer edit resourcequota/{}", name, namespace=namespace)
    return wrong("", cause, remedy, Field("spec.hard", "ResourceQuota", name))


def in_rollout(refusal: Explanation) -> Explanation:
    """Explain a refusal of the extra pod that a rolling update needs."""
    is_full = isinstance(refusal.remedy, Advice) and any(field.kind == "ResourceQuota" for field in refusal.fields)
    template = "{}. To stop an old pod first instead, set maxSurge to 0 and maxUnavailable to 1" if is_full else "{}"
    return replace(refusal, state="is stuck in a rollout", remedy=reworded(refusal.remedy, template))


def of_controller(view: View, owner: graph.Key, message: str, revision: int) -> Explanation:
    """Explain a refusal that a controller recorded at a revision. It backs off, so the cause may be gone by now."""
    refusal = explain(view, owner.namespace, message)
    said = errors.words(message)
    named = [graph.key(view, field.kind, owner.namespace, field.name) for field in refusal.fields]
    for target, path, _ in graph.uses(view, owner):
        if {target.name, "found"} <= said and target.resource.kind in REQUIRED_KINDS:
            named.append(target)
            if view.is_missing(target.kind, target.namespace, target.name):
                remedy: Remedy = "create it, or change the name"
                field = path.rpartition(".")[2]
                if name := missing.meant_by(view, owner, target):
                    remedy = _renamed(view, owner, target, field, name)
                elif target.namespace:
                    remedy = advise(
                        "create it", "steer create serviceaccount {}", target.name, namespace=target.namespace
                    )
                cause = Cause("not-found", "{object} does not exist", object=target.ref)
                return wrong("", cause, remedy, Field(field))
    for edit in (edit for key in named for edit in timeline.edits(view, key) if edit.revision > revision):
        cause = Cause(
            "awaiting-retry", "the last attempt was refused, but since then {change}", change=edit.finding().text
        )
        return replace(waiting("", cause, "wait for the controller to retry"), details=(context(refusal.cause),))
    return replace(refusal, fields=(*refusal.fields, *mentions.quoted_in(view, owner, message, ".resources.")))


def _renamed(view: View, owner: graph.Key, absent: graph.Key, field: str, name: str) -> Fix:
    """Correct a name in the pod template from which `owner` was made."""
    workload, path = graph.template_of(view, owner)
    text = f"change {field} to {name}"
    target = label(workload.resource.kind, workload.name)
    if graph.settings(view, workload).get(f"{path}.{field}") != absent.name:
        return Fix(text, target, namespace=owner.namespace)
    patch: Document = {field: name}
    if field == "serviceAccountName":
        patch["serviceAccount"] = name  # its deprecated alias
    patch = graph.pod_spec_patch(workload.resource.kind, patch)
    return Fix(text, target, patch, recreate=workload.resource.kind == "Job", namespace=owner.namespace)
