"""The PodSecurity admission step: applies a namespace's policy to a write.

Pods that are created, or changed in a relevant way, are checked in all three modes: enforce, audit and warn. Workloads
(objects with a pod template) are only audited and warned about, because enforcement applies to their pods.

A namespace whose labels become stricter is accepted, with a warning for each type of violation among its existing pods.
These pods keep running. The operator can exempt users, namespaces and runtime classes.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from steersman.document import Document
from steersman.errors import ApiError, invalid
from steersman_common.pods.securitystandards import PRIVILEGED, host_devices, violations
from steersman_control.admission.chain import CREATE, DELETE, UPDATE, Request, View
from steersman_control.admission.podsecuritylevels import (
    PREFIX,
    LevelVersion,
    PodSecurityConfig,
    PodSecurityLevels,
    policy_of,
)
from steersman_control.registry.fielderrors import ErrorList, keyed

MAX_PODS: Final = 3_000  # pods checked when a namespace's labels change: a few tens of milliseconds
# Where a workload's pod template is.
TEMPLATES: Final[Mapping[tuple[str, str], tuple[str, ...]]] = {
    ("", "podtemplates"): ("template",),
    ("", "replicationcontrollers"): ("spec", "template"),
    ("apps", "replicasets"): ("spec", "template"),
    ("apps", "deployments"): ("spec", "template"),
    ("apps", "statefulsets"): ("spec", "template"),
    ("apps", "daemonsets"): ("spec", "template"),
    ("batch", "jobs"): ("spec", "template"),
    ("batch", "cronjobs"): ("spec", "jobTemplate", "spec", "template"),
}
_ANNOTATIONS: Final = ("seccomp.security.alpha.kubernetes.io", "apparmor.security.beta.kubernetes.io")


def admit(request: Request, view: View) -> ApiError | None:
    if request.operation == DELETE:
        return None
    if request.concerns("namespaces"):
        return _namespace(request, view) if not request.subresource else None
    if request.concerns("pods"):
        return _pod(request, view)
    if not request.subresource and (path := TEMPLATES.get((request.resource.group, request.resource.plural))):
        template: Any = request.subject
        for part in path:
            template = (template or {}).get(part)
        if template:
            _check_pod(request, view, template, enforce=False)
    return None


# --- pods and workloads ---------------------------------------------------------------------------------------------


def _pod(request: Request, view: View) -> ApiError | None:
    if request.subresource not in ("", "ephemeralcontainers"):
        return None
    if request.operation == UPDATE and _significant_fields(request.subject) == _significant_fields(request.old or {}):
        return None
    return _check_pod(request, view, request.subject, enforce=True)


def admit_user_switch(request: Request, view: View) -> ApiError | None:
    """Check the pod in which a command is to run as another user. It may have been admitted under a laxer policy.

    A pod that must not run as root has runAsNonRoot, which the agent applies when it has looked up the user.
    """
    if "PodSecurity" in view.config.disabled:
        return None
    return _check_pod(request, view, request.subject, enforce=True)


def _significant_fields(pod: Mapping[str, Any]) -> tuple[Any, ...]:
    """Return the mutable fields that decide what a pod runs. A violating pod can still be changed in other ways."""
    images = [
        (container.get("name"), container.get("image"))
        for kind in ("initContainers", "containers", "ephemeralContainers")
        for container in pod.get("spec", {}).get(kind) or ()
    ]
    annotations = {
        key: value
        for key, value in (pod.get("metadata", {}).get("annotations") or {}).items()
        if any(name in key for name in _ANNOTATIONS)
    }
    return images, annotations, host_devices(pod.get("metadata", {}))


def _check_pod(request: Request, view: View, pod: Mapping[str, Any], *, enforce: bool) -> ApiError | None:
    config = view.config.pod_security
    labels = (view.namespace or {}).get("metadata", {}).get("labels") or {}
    policy, _ = policy_of(labels, config.defaults)
    if policy.is_privileged:
        return None
    metadata, spec = pod.get("metadata") or {}, pod.get("spec") or {}
    if exempt := _exempt(request, config, spec):
        request.annotations[f"{PREFIX}exempt"] = exempt
        return None
    messages: dict[LevelVersion, str] = {}

    def violations_of(standard: LevelVersion) -> str:
        if standard not in messages:
            failures = violations(standard.level, standard.version, metadata, spec)
            messages[standard] = ", ".join(f"{reason} ({detail})" if detail else reason for reason, detail in failures)
        return messages[standard]

    if enforce:
        request.annotations[f"{PREFIX}enforce-policy"] = str(policy.enforce)
    if message := violations_of(policy.audit):
        request.annotations[f"{PREFIX}audit-violations"] = f'would violate PodSecurity "{policy.audit}": {message}'
    if enforce and (message := violations_of(policy.enforce)):
        problem = f'violates PodSecurity "{policy.enforce}": {message}'
        return request.forbidden(problem)
    if message := violations_of(policy.warn):
        request.warnings.append(f'would violate PodSecurity "{policy.warn}": {message}')
    return None


def _exempt(request: Request, config: PodSecurityConfig, spec: Mapping[str, Any]) -> str:
    """Return the reason why a request is exempt; empty if it is not."""
    if request.namespace in config.namespaces:
        return "namespace"
    if request.user in config.usernames:
        return "user"
    return "runtimeClass" if spec.get("runtimeClassName") in config.runtime_classes else ""


# --- namespaces -----------------------------------------------------------------------------------------------------


def _namespace(request: Request, view: View) -> ApiError | None:
    config = view.config.pod_security
    labels = request.subject["metadata"].get("labels") or {}
    policy, label_errors = policy_of(labels, config.defaults)
    old_labels = ((request.old or {}).get("metadata") or {}).get("labels") or {}
    old, old_label_errors = policy_of(old_labels, config.defaults)
    if label_errors and (request.operation == CREATE or not old_label_errors):
        errors = ErrorList()
        for label, value, problem in label_errors:
            errors.invalid(keyed("metadata.labels", label), value, problem)
        return invalid("Namespace", request.name, errors.causes)
    if request.name in config.namespaces:
        if policy != old and not policy.is_privileged:
            request.warnings.append(_exemption_warning(request.name, policy, labels))
        return None
    if request.operation == CREATE or not _may_be_stricter(policy.enforce, old.enforce):
        return None
    request.warnings.extend(_running_violations(request.name, policy.enforce, config, view))
    return None


def _may_be_stricter(new: LevelVersion, old: LevelVersion) -> bool:
    if new == old or new.level == PRIVILEGED:
        return False
    return not (new.rank <= old.rank and new.version == old.version)


def _exemption_warning(name: str, policy: PodSecurityLevels, labels: Mapping[str, str]) -> str:
    levels = {mode: getattr(policy, mode) for mode in ("enforce", "audit", "warn")}
    message = ", ".join(
        f"{mode}={standard}"
        for mode, standard in levels.items()
        if standard.level != PRIVILEGED and (f"{PREFIX}{mode}" in labels or f"{PREFIX}{mode}-version" in labels)
    )
    return f'namespace "{name}" is exempt from Pod Security, and the policy ({message}) will be ignored'


def _running_violations(name: str, standard: LevelVersion, config: PodSecurityConfig, view: View) -> list[str]:
    """Return warnings about a namespace's pods that violate a level: one for each combination of reasons."""
    pods = view.objects("Pod", name)
    violators: dict[str, list[str]] = {}
    for pod in pods[:MAX_PODS]:
        spec = pod.get("spec") or {}
        if spec.get("runtimeClassName") in config.runtime_classes:
            continue
        reasons = ", ".join(reason for reason, _ in violations(standard.level, standard.version, pod["metadata"], spec))
        if reasons:
            violators.setdefault(reasons, []).append(pod["metadata"]["name"])
    messages = []
    if len(pods) > MAX_PODS:
        messages.append(
            f"new PodSecurity enforce level only checked against the first {MAX_PODS} of {len(pods)} existing pods"
        )
    if violators:
        messages.append(f'existing pods in namespace "{name}" violate the new PodSecurity enforce level "{standard}"')
    return messages + sorted(f"{_summarize_names(names)}: {reasons}" for reasons, names in violators.items())


def _summarize_names(names: list[str]) -> str:
    others = len(names) - 1
    first = min(names)
    if not others:
        return first
    return f"{first} (and {others} other {'pod' if others == 1 else 'pods'})"


def pod_spec(request: Request, document: Document) -> Document:
    """Return the spec of a pod, or of a workload's pod template."""
    for key in (*TEMPLATES.get((request.resource.group, request.resource.plural), ()), "spec"):
        document = document.get(key) or {}
    return document
