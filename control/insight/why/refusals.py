"""Explains why a request was rejected: the RBAC rule, quota, policy or webhook behind the error, and what to do.

The API's messages match Kubernetes' and name the rule that rejected the request. This module adds context, such as
the role that would allow the request, or why a webhook's server is unreachable.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator
from typing import Any, Final

from control.insight.why import permissions, services
from control.insight.why.explanation import Explanation, Grade, listed
from control.insight.why.fixes import Reason, advise
from control.insight.why.view import View
from steersman import quantity

Document = dict[str, Any]
Explainer = Callable[[View, str, "re.Match[str]"], Reason]
MAX_MESSAGE_LENGTH: Final = 8192  # characters that are examined
WEBHOOK_KINDS: Final = ("ValidatingWebhookConfiguration", "MutatingWebhookConfiguration")
_NO_ACCOUNT: Final = re.compile(r"error looking up service account (?P<account>[^:\s]+)")
_QUOTA_NAME: Final = re.compile(r"(?:exceeded|failed) quota: (?P<quota>[^,:]+)")
_QUOTA_EXCEEDED: Final = re.compile(
    r"exceeded quota: (?P<quota>[^,\s]+), requested: (?P<asked>\S+), used: (?P<used>\S+), limited: (?P<most>.+)"
)
_WEBHOOK_NAME: Final = re.compile(r'(?:admission|failed calling) webhook "(?P<hook>[^"]+)"')


def reason(view: View, namespace: str, message: str) -> Reason:
    """Return the cause and the remedy for an API error message. An unknown message is only quoted."""
    message = message[:MAX_MESSAGE_LENGTH]
    for pattern, explain in _EXPLAINERS:
        if match := pattern.search(message):
            return explain(view, namespace, match)
    return f"the API server returned: {message}", ""


def of_controller(view: View, namespace: str, message: str, state: str) -> Explanation:
    """Explain a refusal that a controller recorded. Controllers back off, so its cause may be gone by now."""
    if change := _fixed(view, namespace, message):
        cause = f"the last attempt was rejected for a reason that is fixed ({change})"
        return Explanation(grade=Grade.WAITING, state=state, cause=cause, remedy="the controller will retry")
    cause, remedy = reason(view, namespace, message)
    return Explanation(grade=Grade.WRONG, state=state, cause=cause, remedy=remedy)


def _fixed(view: View, namespace: str, message: str) -> str:
    """A clause that says why an earlier refusal no longer applies. Empty if it may still apply."""
    if match := _NO_ACCOUNT.search(message):
        account_namespace, _, name = match["account"].partition("/")
        return (
            f"service account {name} exists now"
            if view.get("ServiceAccount", account_namespace, name) is not None
            else ""
        )
    if match := _QUOTA_NAME.search(message):
        if view.is_missing("ResourceQuota", namespace, match["quota"]):
            return f"ResourceQuota {match['quota']} was deleted"
        quota, exceeded = view.get("ResourceQuota", namespace, match["quota"]), _QUOTA_EXCEEDED.search(message)
        if quota is not None and exceeded is not None and _fits(quota, exceeded["asked"]):
            return f"ResourceQuota {match['quota']} has enough capacity now"
    elif match := _WEBHOOK_NAME.search(message):
        exists = any(hook.get("name") == match["hook"] for _, hook in _hooks(view))
        if not exists and all(view.may_list(kind, "") for kind in WEBHOOK_KINDS):
            return f"the webhook {match['hook']} was removed"
    return ""


def _fits(quota: Document, requested: str) -> bool:
    """Whether a request such as "pods=1,requests.cpu=100m" is surely within a quota."""
    hard, used = quota.get("spec", {}).get("hard") or {}, quota.get("status", {}).get("used") or {}
    for name, _, amount in (entry.partition("=") for entry in requested.split(",")):
        if name in hard and (
            name not in used
            or quantity.parse(str(used[name])) + quantity.parse(amount) > quantity.parse(str(hard[name]))
        ):
            return False
    return True


def _quota_exceeded(_view: View, namespace: str, match: re.Match[str]) -> Reason:
    return (
        f"ResourceQuota {match['quota']} in namespace {namespace} is exceeded: requested {match['asked']}, used "
        f"{match['used']}, limit {match['most']}"
    ), advise(
        "delete objects, request less, or raise the quota", "steer edit quota/{}", match["quota"], namespace=namespace
    )


def _quota_needs_resources(_view: View, namespace: str, match: re.Match[str]) -> Reason:
    return (
        f"ResourceQuota {match['quota']} in namespace {namespace} requires {match['what']}"
    ), "set these in the resources of every container, or add a LimitRange with defaults to the namespace"


def _missing_account(view: View, _namespace: str, match: re.Match[str]) -> Reason:
    namespace, _, name = match["account"].partition("/")
    existing_names = [account["metadata"]["name"] for account in view.list("ServiceAccount", namespace)]
    return (
        f"service account {name} does not exist in namespace {namespace} (existing accounts: {listed(existing_names)})",
        (advise("create it", "steer create serviceaccount {}", name, namespace=namespace)),
    )


def _webhook_denied(_view: View, _namespace: str, match: re.Match[str]) -> Reason:
    detail = match["why"].lstrip(": ") or "no reason was given"
    return (
        f"the webhook {match['hook']} denies it: {detail}",
        "change the object as the message says, or contact the webhook's owner",
    )


def _webhook_failed(view: View, _namespace: str, match: re.Match[str]) -> Reason:
    """Explain a failed webhook call, including any problem with the webhook's Service."""
    name = match["hook"]
    cause = f"the call to the webhook {name} fails"
    for document, hook in _hooks(view):
        if hook.get("name") != name:
            continue
        service = (hook.get("clientConfig") or {}).get("service") or {}
        problem = (
            services.backend_problem(view, service.get("namespace", ""), service.get("name", "")) if service else None
        )
        because = f" because {problem.cause}" if problem is not None and problem.cause else f": {match['why']}"
        configuration = f"{document['kind'].lower()}/{document['metadata']['name']}"
        return f"{cause}{because}", f"restore the webhook's server, or delete {configuration} if it is no longer needed"
    return f"{cause}: {match['why']}", "restore the webhook's server"


def _hooks(view: View) -> Iterator[tuple[Document, Document]]:
    for kind in WEBHOOK_KINDS:
        for document in view.list(kind):
            yield from ((document, hook) for hook in document.get("webhooks") or ())


def _policy_denied(_view: View, _namespace: str, match: re.Match[str]) -> Reason:
    return (
        f"{match['kind']} {match['policy']} denies it: {match['why']}",
        "change the object so that it complies with the policy",
    )


def _pod_security(_view: View, namespace: str, match: re.Match[str]) -> Reason:
    return (
        (f"namespace {namespace} enforces the Pod Security level {match['level']}: {match['why']}"),
        "change the pod's securityContext as the message says, or the namespace's label pod-security.kubernetes.io/enforce",
    )


def _above_default_limit(view: View, namespace: str, match: re.Match[str]) -> Reason:
    """Explain a request that exceeds the default limit that a LimitRange added."""
    for limit_range in view.list("LimitRange", namespace):
        for limits in limit_range["spec"].get("limits") or ():
            default = (limits.get("default") or {}).get(match["resource"])
            if default is not None and quantity.parse(str(default)) == quantity.parse(match["limit"]):
                name = limit_range["metadata"]["name"]
                return (
                    (
                        f"its {match['resource']} request of {match['request']} is above the limit of {default}, which is "
                        f"the default of LimitRange {name}"
                    ),
                    "set a limit in the container, or lower its request",
                )
    return f"the object is invalid: {match[0]}", "raise the limit, or lower the request"


def _invalid(_view: View, _namespace: str, match: re.Match[str]) -> Reason:
    return f"the object is invalid: {match['why']}", "fix these fields (`steer explain` describes them)"


def _limit_range(_view: View, namespace: str, match: re.Match[str]) -> Reason:
    return f"a LimitRange in namespace {namespace} forbids it: {match['why']}", "set resources within these limits"


_EXPLAINERS: Final[tuple[tuple[re.Pattern[str], Explainer], ...]] = (
    (permissions.DENIAL, lambda view, _namespace, denial: permissions.reason(view, denial)),
    (_QUOTA_EXCEEDED, _quota_exceeded),
    (re.compile(r"failed quota: (?P<quota>[^:]+): must specify (?P<what>.+)"), _quota_needs_resources),
    (_NO_ACCOUNT, _missing_account),
    (re.compile(r'admission webhook "(?P<hook>[^"]+)" denied the request(?P<why>.*)', re.DOTALL), _webhook_denied),
    (re.compile(r'failed calling webhook "(?P<hook>[^"]+)": (?P<why>.*)', re.DOTALL), _webhook_failed),
    (
        re.compile(
            r"(?P<kind>ValidatingAdmissionPolicy|MutatingAdmissionPolicy) '(?P<policy>[^']+)' with binding '[^']+' "
            r"denied request: (?P<why>.*)",
            re.DOTALL,
        ),
        _policy_denied,
    ),
    (re.compile(r'violates PodSecurity "(?P<level>[^"]+)": (?P<why>.*)', re.DOTALL), _pod_security),
    (
        re.compile(
            r'\Srequests: Invalid value: "(?P<request>[^"]+)": must be less than or equal to (?P<resource>\S+) limit of '
            r"(?P<limit>[\w.]*\w)"
        ),
        _above_default_limit,
    ),
    (re.compile(r" is invalid: (?P<why>.*)", re.DOTALL), _invalid),
    (re.compile(r"strict decoding error: (?P<why>.*)", re.DOTALL), _invalid),
    (
        re.compile(r"(?P<why>(?:maximum|minimum) \S+ usage per .*|\S{1,317} max limit to request ratio per .*)"),
        _limit_range,
    ),
)
