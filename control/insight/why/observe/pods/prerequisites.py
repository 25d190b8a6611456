"""Finds what will stop a pod at a later step of its start. Its node reports only the first obstacle that it meets."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from control.insight.why.cause import Cause
from control.insight.why.clues import graph
from control.insight.why.cluster.view import View
from control.insight.why.explanation import Explanation, Field, note, wrong
from control.insight.why.fixes import fix_container
from control.insight.why.observe.objects import missing
from control.insight.why.observe.pods import pulls
from control.insight.why.observe.storage import claims
from steersman import quantity
from steersman.types import Pod
from steersman.types.core import PodSpec
from steersman_common.pods.references import claim_names

MIN_MEMORY_BYTES: Final = 1 << 20  # no container starts with less


def of_pod(view: View, pod: Pod, workload: str) -> Iterator[Explanation]:
    """Yield the obstacles for the containers that have not started yet."""
    if pod.ready or pod.finished or pod.deleting:
        return
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    started = {status.name for status in statuses if status.state.running or status.restart_count or status.image_id}
    if len(started) == len(pod.spec.init_containers) + len(pod.spec.containers):
        return
    yield from missing.references(view, graph.key(view, "Pod", pod.namespace, pod.name), workload, pod)
    yield from millibytes(view, pod, workload)
    if not started:
        yield from _of_claims(view, pod)
    refused = {
        status.name for status in statuses if status.state.waiting and status.state.waiting.reason in pulls.REFUSALS
    }
    yield from _of_images(view, pod.namespace, pod.spec, started | refused)


def of_template(view: View, workload: graph.Key, spec: PodSpec) -> Iterator[Explanation]:
    """Yield the obstacles for the pods that a workload cannot create yet."""
    yield from missing.references(view, workload, "")
    yield from _of_images(view, workload.namespace, spec, set())
    for use in graph.uses(view, workload):
        if use.path.endswith("claimName") and (problem := claims.of_pod(view, workload.namespace, [use.target.name])):
            yield problem


def _of_claims(view: View, pod: Pod) -> Iterator[Explanation]:
    return filter(None, (claims.of_pod(view, pod.namespace, [name]) for name in sorted(claim_names(pod))))


def _of_images(view: View, namespace: str, spec: PodSpec, skipped: set[str]) -> Iterator[Explanation]:
    for container in (*spec.init_containers, *spec.containers):
        if container.name not in skipped and (cause := pulls.foreseen(view, namespace, container.image)):
            yield wrong("cannot start", cause)


def millibytes(view: View, pod: Pod, workload: str) -> Iterator[Explanation]:
    """Detect a memory limit with the suffix m, where Mi was meant."""
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        limit = str(container.resources.limits.get("memory", ""))
        if not _is_millibytes(limit):
            continue
        cause = Cause(
            "memory-in-millibytes",
            "the memory limit of container {container} is {limit}, and m means thousandths of a byte",
            container=container.name,
            limit=limit,
        )
        resources = {"limits": {"memory": f"{limit[:-1]}Mi"}}
        template, path = graph.template_of(view, graph.key(view, "Pod", pod.namespace, pod.name))
        field = Field.of(pod, container, "resources.requests.memory")
        request = str(graph.settings(view, template).get(f"{path}.{field.path}", ""))  # the pod's may be a default
        if _is_millibytes(request):
            resources["requests"] = {"memory": f"{request[:-1]}Mi"}
        fix = fix_container(f"change the limit to {limit[:-1]}Mi", workload, pod, container, resources=resources)
        yield note("has no effective memory limit", cause, fix) if pod.ready else wrong("cannot start", cause, fix)


def _is_millibytes(amount: str) -> bool:
    return amount.endswith("m") and quantity.parse(amount) < MIN_MEMORY_BYTES
