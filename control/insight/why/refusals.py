"""Explains why a request was rejected: the RBAC rule, quota, policy or webhook behind the error, and what to do.

A rejection is recorded only as Kubernetes' message. It is quoted, together with the policies that it names.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from control.insight.why import errors, graph, mentions, permissions, services, timeline
from control.insight.why.explanation import Explanation, Field, waiting, wrong
from control.insight.why.fixes import Remedy, advise
from control.insight.why.view import View

MAX_MESSAGE_LENGTH: Final = 8192  # characters that are examined
REQUIRED_KINDS: Final = ("ServiceAccount", "PriorityClass", "RuntimeClass")  # admission checks that they exist
WEBHOOK_KINDS: Final = ("ValidatingWebhookConfiguration", "MutatingWebhookConfiguration")


def explain(view: View, namespace: str, message: str) -> Explanation:
    """Explain an API error message."""
    message = message[:MAX_MESSAGE_LENGTH]
    if denial := permissions.DENIAL.search(message):
        return wrong("", *permissions.reason(view, denial))
    said, cause = errors.words(message), f"the API rejects it: {message.split(' is forbidden: ', 1)[-1]}"
    if "webhook" in said:
        for kind in WEBHOOK_KINDS:
            for key in graph.listed_keys(view, kind, ""):
                for hook in (
                    hook for hook in graph.last_state(view, key).get("webhooks") or () if hook["name"] in said
                ):
                    field = Field("webhooks", kind, key.name)
                    service = "denied" not in said and hook["clientConfig"].get("service")
                    if service and (problem := services.backend_problem(view, service["namespace"], service["name"])):
                        cause = f"the call to the webhook {hook['name']} fails because {problem.cause}"
                        return wrong("", cause, "restore the webhook's server", field)
                    return wrong(
                        "", cause, "change the object as the message says, or contact the webhook's owner", field
                    )
    fields = (
        [Field("metadata.labels[pod-security.kubernetes.io/enforce]", "Namespace", namespace, if_unset=True)]
        if "PodSecurity" in said
        else []
    )
    if "quota" in said:
        quotas = graph.listed_keys(view, "ResourceQuota", namespace)
        fields += [Field("spec.hard", "ResourceQuota", quota.name) for quota in quotas if quota.name in said]
    elif said & {"limit", "request"}:
        fields += [
            Field("spec.limits", "LimitRange", key.name) for key in graph.listed_keys(view, "LimitRange", namespace)
        ]
    policy = f", or change {fields[0].kind} {fields[0].name}" if fields else ""
    return wrong("", cause, f"change the object as the message says{policy}", *fields)


def of_controller(view: View, owner: graph.Key, message: str, revision: int) -> Explanation:
    """Explain a refusal that a controller recorded at a revision. It backs off, so the cause may be gone by now."""
    refusal, said = explain(view, owner.namespace, message), errors.words(message)
    named = [graph.key(view, field.kind, owner.namespace, field.name) for field in refusal.fields]
    for target, path, _ in graph.uses(view, owner):
        if {target.name, "found"} <= said and target.resource.kind in REQUIRED_KINDS:
            named.append(target)
            if view.is_missing(target.kind, target.namespace, target.name):
                remedy: Remedy = "create it, or change the name"
                if target.namespace:
                    remedy = advise(
                        "create it", "steer create serviceaccount {}", target.name, namespace=target.namespace
                    )
                return wrong("", f"{target} does not exist", remedy, Field(path.rpartition(".")[2]))
    for edit in (edit for key in named for edit in timeline.edits(view, key) if edit.revision > revision):
        cause = f"at the last attempt, {refusal.cause}. Since then, {edit.finding().text}"
        return waiting("", cause, "the controller will retry")
    return replace(refusal, fields=(*refusal.fields, *mentions.quoted_in(view, owner, message, ".resources.")))
