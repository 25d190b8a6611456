"""LimitRanger admission: default container resources, and minimum and maximum resources of pods, containers and claims.

Defaults are applied at creation, and are recorded in an annotation on the pod. Limits are enforced at creation, and
when a claim or a pod is resized. Source: Kubernetes' LimitRanger.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from decimal import Decimal
from typing import Any, Final

from steersman.errors import ApiError
from steersman_common.pods.resources import Amounts, format_quantity, from_spec, parsed, total_limits, total_requests
from steersman_control.admission.chain import CREATE, DELETE, Request, View

ANNOTATION: Final = "kubernetes.io/limit-ranger"


def admit(request: Request, view: View) -> ApiError | None:
    """Fill in defaults."""
    if request.operation == CREATE and request.concerns("pods") and not request.subresource:
        limits = _limits(request, view)
        if limits:
            _set_defaults(request.subject, limits)
    return None


def validate(request: Request, view: View) -> ApiError | None:
    """Enforce the bounds, also on changes made by webhooks."""
    if request.operation == DELETE or request.subresource not in ("", "resize"):
        return None
    if request.old is not None and request.old["metadata"].get("deletionTimestamp"):
        return None  # otherwise a newer bound would keep its finalizers from being removed
    pods = request.concerns("pods")
    if not pods and not request.concerns("persistentvolumeclaims"):
        return None
    if pods and request.operation != CREATE and request.subresource != "resize":
        return None  # only a resize changes a pod's resources
    messages = [message for limit in _limits(request, view) for message in _refusals(limit, request.subject, pods=pods)]
    if not messages:
        return None
    text = messages[0] if len(messages) == 1 else f"[{', '.join(dict.fromkeys(messages))}]"
    return request.forbidden(text)


def _limits(request: Request, view: View) -> list[Mapping[str, Any]]:
    return [limit for item in view.objects("LimitRange", request.namespace) for limit in item["spec"].get("limits", ())]


def _set_defaults(pod: dict[str, Any], limits: list[Mapping[str, Any]]) -> None:
    messages = []
    for kind in ("containers", "initContainers"):
        noun = "container" if kind == "containers" else "init container"
        for container in pod["spec"].get(kind, ()):
            resources = container.setdefault("resources", {})
            for key, source, word in (("requests", "defaultRequest", "request"), ("limits", "default", "limit")):
                added = []
                for limit in limits:
                    if limit.get("type") != "Container":
                        continue
                    for name, amount in limit.get(source, {}).items():
                        amounts = resources.setdefault(key, {})
                        if name not in amounts:
                            amounts[name] = amount
                            added.append(name)
                if added:
                    messages.append(f"{', '.join(sorted(added))} {word} for {noun} {container.get('name', '')}")
    if messages:
        text = "LimitRanger plugin set: " + "; ".join(messages)
        pod["metadata"].setdefault("annotations", {})[ANNOTATION] = text


def _refusals(limit: Mapping[str, Any], document: Mapping[str, Any], *, pods: bool) -> Iterator[str]:
    kind, spec = limit.get("type", ""), document["spec"]
    if not pods:
        if kind == "PersistentVolumeClaim":
            requests = parsed(spec.get("resources", {}).get("requests", {}))
            yield from _violations(limit, kind, requests, {}, capped="request")
        return
    if kind == "Container":
        for container in (*spec.get("containers", ()), *spec.get("initContainers", ())):
            resources = container.get("resources", {})
            yield from _violations(
                limit, kind, parsed(resources.get("requests", {})), parsed(resources.get("limits", {}))
            )
    elif kind == "Pod":
        yield from _violations(limit, kind, total_requests(from_spec(spec)), total_limits(from_spec(spec)))


def _violations(
    limit: Mapping[str, Any], kind: str, requests: Amounts, limits: Amounts, capped: str = "limit"
) -> Iterator[str]:
    """Yield the violations of a limit's minimum, maximum and ratio.

    `capped` is "limit" or "request": the value that must be set if there is a maximum.
    """
    amounts = {"request": requests, "limit": limits}
    for rule, bound, required, exceeds in (("minimum", "min", "request", _below), ("maximum", "max", capped, _above)):
        for name, text in limit.get(bound, {}).items():
            threshold, prefix = parsed({name: text})[name], f"{rule} {name} usage per {kind} is {text}"
            if name not in amounts[required]:
                yield f"{prefix}.  No {required} is specified"
                continue
            for word in (required, "limit" if required == "request" else "request"):
                if name in amounts[word] and exceeds(amounts[word][name], threshold):
                    yield f"{prefix}, but {word} is {_plain(amounts[word][name])}"
                    break
    for name, text in limit.get("maxLimitRequestRatio", {}).items():
        prefix = f"{name} max limit to request ratio per {kind} is {text}"
        request, limit_amount = requests.get(name, Decimal(0)), limits.get(name, Decimal(0))
        if not request or not limit_amount:
            missing = "limit" if request else "request"
            yield f"{prefix}, but no {missing} is specified or {missing} is 0"
        elif limit_amount / request > parsed({name: text})[name]:
            yield f"{prefix}, but provided ratio is {limit_amount / request:.6f}"


def _below(value: Decimal, bound: Decimal) -> bool:
    return value < bound


def _above(value: Decimal, bound: Decimal) -> bool:
    return value > bound


def _plain(value: Decimal) -> str:
    return format_quantity(value, "Ki" if value >= 1024 and value % 1024 == 0 else "")
