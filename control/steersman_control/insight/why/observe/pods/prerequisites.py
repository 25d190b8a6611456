"""Finds what will stop a pod at a later step of its start. Its node reports only the first obstacle that it meets.

The agent's own rules (`steersman_common.kubelet.obstacles`) decide what is an obstacle. This module explains each one.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence

from msgspec import structs

from steersman import quantity
from steersman.document import Document
from steersman.types import ConfigMap, Pod, Secret
from steersman.types.core import Container, PodSpec
from steersman.types.meta import ObjectMeta
from steersman_common.kubelet.admission import NodeState
from steersman_common.kubelet.obstacles import Step, container_obstacle, find_obstacle
from steersman_common.kubelet.resolution import MIN_MEMORY_BYTES
from steersman_common.kubelet.sources import Sources
from steersman_common.kubelet.volumemounts import mounted
from steersman_common.pods.references import claim_names, pod_references
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.clues import graph
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Field, note, wrong
from steersman_control.insight.why.fixes import fix_container
from steersman_control.insight.why.observe.objects import missing
from steersman_control.insight.why.observe.pods import pulls
from steersman_control.insight.why.observe.storage import claims


def of_pod(view: View, pod: Pod, workload: str) -> Iterator[Explanation]:
    """Yield the obstacles for the containers that have not started yet."""
    if pod.ready or pod.finished or pod.deleting:
        return
    statuses = (*pod.status.init_container_statuses, *pod.status.container_statuses)
    started = {status.name for status in statuses if status.state.running or status.restart_count or status.image_id}
    if len(started) == len(pod.spec.init_containers) + len(pod.spec.containers):
        return
    yield from _obstacles(view, pod, graph.key(view, "Pod", pod.namespace, pod.name), workload, started)
    if not started:
        yield from _of_claims(view, pod)
    refused = {
        status.name for status in statuses if status.state.waiting and status.state.waiting.reason in pulls.REFUSALS
    }
    yield from _of_images(view, pod.namespace, pod.spec, started | refused)


def of_template(view: View, workload: graph.Key, spec: PodSpec) -> Iterator[Explanation]:
    """Yield the obstacles for the pods that a workload cannot create yet."""
    pod = Pod(metadata=ObjectMeta(namespace=workload.namespace, name=workload.name), spec=spec)
    yield from _obstacles(view, pod, workload, "", set())
    yield from _of_images(view, workload.namespace, spec, set())
    for use in graph.uses(view, workload):
        if use.path.endswith("claimName") and (problem := claims.of_pod(view, workload.namespace, [use.target.name])):
            yield problem


def _obstacles(view: View, pod: Pod, holder: graph.Key, workload: str, started: set[str]) -> Iterator[Explanation]:
    sources = _sources(view, pod)
    absent = list(missing.references(view, holder, workload, pod if workload else None))
    if not started and find_obstacle(pod, {}, NodeState(""), sources, [Step.VOLUMES]):
        yield from _of_places(absent, "volumes", mounted(pod))
    for container in (*pod.spec.init_containers, *pod.spec.containers):
        if container.name in started:
            continue
        obstacle = container_obstacle(pod, _with_placeholders(container), sources)
        if obstacle is None:
            continue
        group = "containers" if container in pod.spec.containers else "initContainers"
        known = [*_of_places(absent, group, [container.name]), *millibytes(view, pod, workload, [container])]
        yield from known or [wrong("cannot start", quoted("start-error", obstacle.message))]


def _with_placeholders(container: Container) -> Container:
    """Replace the values that must not count as a container's obstacle.

    `_of_images` explains the image, whose invalid name would hide the other obstacles. A field of the pod, such as its
    node or its address, may be empty only because the pod has not started.
    """
    env = []
    for variable in container.env:
        is_field = variable.value_from is not None and variable.value_from.field_ref is not None
        env.append(structs.replace(variable, value="unknown", value_from=None) if is_field else variable)
    return structs.replace(container, image="any", env=tuple(env))


def _of_places(absent: Iterable[Explanation], group: str, names: Iterable[str]) -> list[Explanation]:
    """Select the missing objects and keys to which these volumes or containers refer."""
    places = [f"{group}[{name}]" for name in names]
    return [problem for problem in absent if any(place in problem.fields[0].path for place in places)]


def _sources(view: View, pod: Pod) -> Sources:
    """Return the ConfigMaps and Secrets that a pod refers to. A hidden one is assumed to have the keys."""
    documents: dict[str, dict[str, Document]] = {"ConfigMap": {}, "Secret": {}}
    for use in pod_references(pod.spec.to_dict()):
        if use.kind not in documents or use.optional or view.is_missing(use.kind, pod.namespace, use.name):
            continue
        stored = view.get(use.kind, pod.namespace, use.name)
        document = documents[use.kind].setdefault(f"{pod.namespace}/{use.name}", stored or {"data": {}})
        if stored is None and use.key:
            document["data"][use.key] = "aGlkZGVu"  # valid as text, and as base64
    return Sources(
        config_maps={key: ConfigMap.from_dict(document) for key, document in documents["ConfigMap"].items()},
        secrets={key: Secret.from_dict(document) for key, document in documents["Secret"].items()},
    )


def _of_claims(view: View, pod: Pod) -> Iterator[Explanation]:
    return filter(None, (claims.of_pod(view, pod.namespace, [name]) for name in sorted(claim_names(pod))))


def _of_images(view: View, namespace: str, spec: PodSpec, skipped: set[str]) -> Iterator[Explanation]:
    for container in (*spec.init_containers, *spec.containers):
        if container.name not in skipped and (cause := pulls.foreseen(view, namespace, container.image)):
            yield wrong("cannot start", cause)


def millibytes(view: View, pod: Pod, workload: str, containers: Sequence[Container] = ()) -> Iterator[Explanation]:
    """Detect a memory limit with the suffix m, where Mi was meant, in these containers or in all."""
    for container in containers or (*pod.spec.init_containers, *pod.spec.containers):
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
