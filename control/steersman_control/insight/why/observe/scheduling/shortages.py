"""Explains the resources that a pod requests, and that the eligible nodes lack."""

from __future__ import annotations

from collections.abc import Iterator

import numpy as np

from steersman import quantity
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.fixes import Fix, Reason
from steersman_control.insight.why.observe.nodes import devices
from steersman_control.scheduler.nodes import Mask, NodeTable
from steersman_control.scheduler.pod import PodInfo


def explain(view: View, nodes: NodeTable, pod: PodInfo, eligible: Mask, noun: str, workload: str) -> Iterator[Reason]:
    """Explain the resource that the most nodes lack, and then each other one that all of them lack."""
    lacking = {name: int((eligible & (nodes.free(name) < amount)).sum()) for name, amount in pod.requests.items()}
    for index, resource in enumerate(sorted(lacking, key=lambda name: -lacking[name])):
        if not index or lacking[resource] == eligible.sum():
            yield _shortage(view, nodes, pod, resource, eligible, noun, workload)


def _shortage(
    view: View, nodes: NodeTable, pod: PodInfo, resource: str, eligible: Mask, noun: str, workload: str
) -> Reason:
    if resource == "pods":
        cause = Cause("pod-limit-reached", "every {noun} has reached its pod limit", noun=noun)
        return cause, "delete some pods, or add a node"
    requested = pod.requests[resource]
    row = nodes.resources[resource]
    largest = int(nodes.allocatable[row][eligible].max(initial=0))
    free = int(np.where(eligible, nodes.free(resource), 0).max(initial=0))
    text = quantity.render(resource, requested)
    if (
        "/" in resource
        and requested > largest
        and (shortage := devices.not_offered(view, resource, nodes.named(eligible)))
    ):
        lack, remedy = shortage
        return lack.wrapped("it requests {amount} {resource}, and {cause}", amount=text, resource=resource), remedy
    if not largest:
        remedy = Fix(f"install the device plug-in for {resource}, or correct the requests", workload)
        cause = Cause(
            "resource-not-provided",
            "it requests {amount} {resource}, and no {noun} provides that resource",
            amount=text,
            resource=resource,
            noun=noun,
        )
        return cause, remedy
    if requested > largest:
        largest_text = quantity.render(resource, largest)
        cause = Cause(
            "request-exceeds-nodes",
            "it requests {amount} {resource}, and the largest {noun} has {largest}",
            amount=text,
            resource=resource,
            noun=noun,
            largest=largest_text,
        )
        return cause, (Fix("lower the request, or add a larger node", workload))
    free_text = quantity.render(resource, max(free, 0))
    cause = Cause(
        "insufficient-resources",
        "it requests {amount} {resource}, and no {noun} has more than {free} free",
        amount=text,
        resource=resource,
        noun=noun,
        free=free_text,
    )
    return cause, (Fix("lower the request, delete other pods, or add a node", workload))
