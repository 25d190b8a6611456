"""Explains why a request was rejected: the RBAC rule, quota, policy or webhook behind the error, and what to do.

A rejection is recorded only as Kubernetes' message. It is quoted, together with the policies that it names.
Messages are recognized by phrases, never by single words, because any word can be the name of an object or a container.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_common.wellknown import POD_SECURITY_ENFORCE
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph, mentions, timeline
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field, context, label, listed, waiting, wrong
from steersman_control.insight.why.fixes import Advice, Fix, Remedy, advise, reworded
from steersman_control.insight.why.observe.access import permissions
from steersman_control.insight.why.observe.network import services
from steersman_control.insight.why.observe.objects import missing, policies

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
_WEBHOOK: Final = re.compile(
    r'(?:(?:admission|calling|conversion) webhook|: webhook(?= "))'
    r'(?: "(?P<name>[^" ]{1,253})"(?P<denied> denied the request)?)?'
)
_IMMUTABLE: Final = re.compile(r"\b(?:is|are) immutable\b")
_OUT_OF_RANGE: Final = re.compile(r"(?:usage|ratio) per (?:Container|Pod|PersistentVolumeClaim) is ")


class Webhook(NamedTuple):
    """An entry in the `webhooks` of a configuration."""

    configuration: graph.Key
    settings: Document

    @property
    def field(self) -> Field:
        return Field("webhooks", self.configuration.resource.kind, self.configuration.name)


def explain(view: View, namespace: str, message: str) -> Explanation:
    """Explain an API error message by the first rule that recognizes it.

    Policies and webhooks come before quotas and Pod Security, because their own text may quote their messages.
    """
    message = message[:MAX_MESSAGE_LENGTH]
    return (
        policies.failure_in(message)
        or _by_authorization(view, message)
        or _by_webhook(view, message)
        or _exceeded_quota(namespace, message)
        or _unspecified_resources(namespace, message)
        or _by_pod_security(namespace, message)
        or _by_limit_range(view, namespace, message)
        or _by_other_rule(message)
    )


def _reason_in(message: str) -> str:
    """Remove a prefix such as `pods "web" is forbidden: `."""
    return message.split(" is forbidden: ", 1)[-1]


def _by_authorization(view: View, message: str) -> Explanation | None:
    denial = permissions.DENIAL.search(message)
    return wrong("", *permissions.reason(view, denial)) if denial else None


def _by_webhook(view: View, message: str) -> Explanation | None:
    """Explain `admission webhook "NAME" denied the request`, or a message that a webhook could not be called."""
    match = _WEBHOOK.search(message)
    if match is None:
        return None
    webhook = _named_webhook(view, match["name"]) if match["name"] else None
    if match["denied"]:
        return _denial(webhook, _reason_in(message))
    return _failed_call(view, webhook, _reason_in(message))


def _named_webhook(view: View, name: str) -> Webhook | None:
    for kind in WEBHOOK_KINDS:
        for key in graph.listed_keys(view, kind, ""):
            for hook in graph.last_state(view, key).get("webhooks") or ():
                if hook["name"] == name:
                    return Webhook(key, hook)
    return None


def _denial(webhook: Webhook | None, reason: str) -> Explanation:
    cause = quoted("webhook-denied", reason)
    remedy = "change the object so that the webhook accepts it"
    if webhook is None:
        return wrong("", cause, f"{remedy}, or ask an administrator")
    return wrong("", cause, f"{remedy}, or ask the owner of {webhook.configuration}", webhook.field)


def _failed_call(view: View, webhook: Webhook | None, reason: str) -> Explanation:
    cause = quoted("webhook-unreachable", reason)
    remedy = "restore the webhook's server"
    if webhook is None:
        return wrong("", cause, f"{remedy}, or ask an administrator")
    service = webhook.settings["clientConfig"].get("service")
    if service and (problem := services.backend_problem(view, service["namespace"], service["name"])):
        name = webhook.settings["name"]
        cause = problem.cause.wrapped("the call to the webhook {webhook} fails because {cause}", webhook=name)
    return wrong("", cause, f"{remedy}, or delete {webhook.configuration} if it is a leftover", webhook.field)


def _by_pod_security(namespace: str, message: str) -> Explanation | None:
    violation = _VIOLATION.search(message)
    if violation is None:
        return None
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


def _by_limit_range(view: View, namespace: str, message: str) -> Explanation | None:
    if not _OUT_OF_RANGE.search(message):
        return None
    names = [key.name for key in graph.listed_keys(view, "LimitRange", namespace)]
    limits = f"LimitRange {listed(names, conjunction='or')}" if names else "a LimitRange"
    fields = (Field("spec.limits", "LimitRange", name) for name in names)
    detail = " ".join(_reason_in(message).split())
    cause = Cause("limit-range-violation", "{limits} rejects it: {detail}", limits=limits, detail=detail)
    return wrong("", cause, f"set requests and limits within that range, or widen {limits}", *fields)


def _by_other_rule(message: str) -> Explanation:
    """Quote a message that no rule recognizes, such as one of validation."""
    if _IMMUTABLE.search(message):
        remedy = "keep the field's old value, or delete the object and create it again"
    else:
        remedy = "change the object so that it meets this requirement"
    return wrong("", Cause("request-rejected", "the API rejects it: {reason}", reason=_reason_in(message)), remedy)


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
    blamed = [graph.key(view, field.kind, owner.namespace, field.name) for field in refusal.fields]
    for target, path, _ in graph.uses(view, owner):
        if _says_not_found(message, target):
            if view.is_missing(target.kind, target.namespace, target.name):
                return _still_missing(view, owner, target, field=path.rpartition(".")[2])
            blamed.append(target)
    for edit in (edit for key in blamed for edit in timeline.edits(view, key) if edit.revision > revision):
        cause = Cause(
            "awaiting-retry", "the last attempt was refused, but since then {change}", change=edit.finding().text
        )
        return replace(waiting("", cause, "wait for the controller to retry"), details=(context(refusal.cause),))
    return replace(refusal, fields=(*refusal.fields, *mentions.quoted_in(view, owner, message, ".resources.")))


def _says_not_found(message: str, target: graph.Key) -> bool:
    """Whether a message has the form `KIND "NAME" not found`, or `no PriorityClass with name NAME was found`."""
    kind = target.resource.kind
    phrases = f'{kind} "{target.name}" not found', f"no {kind} with name {target.name} was found"
    return kind in REQUIRED_KINDS and any(phrase.lower() in message.lower() for phrase in phrases)


def _still_missing(view: View, owner: graph.Key, target: graph.Key, *, field: str) -> Explanation:
    """Explain a ServiceAccount or a class that a pod template names in `field`, and that does not exist."""
    remedy: Remedy
    if name := missing.meant_by(view, owner, target):
        remedy = _renamed(view, owner, target, field, name)
    elif target.namespace:
        remedy = advise("create it", "steer create serviceaccount {}", target.name, namespace=target.namespace)
    else:
        remedy = "create it, or change the name"
    return wrong("", Cause("not-found", "{object} does not exist", object=target.ref), remedy, Field(field))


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
