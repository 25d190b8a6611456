"""Explains problems with GPUs and other plug-in devices: no node offers them, or a pod's devices have failed."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from steersman import quantity
from steersman.types import Node, Pod
from steersman.types.core import ContainerStatus
from steersman_control.insight.health.containers import failed_devices
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, listed, wrong
from steersman_control.insight.why.fixes import Reason, Remedy, advise_check, reworded

PLUGIN_DIRECTORY: Final = "/device-plugins"  # the end of the hostPath through which a plug-in registers


def not_offered(view: View, resource: str, eligible: Collection[str]) -> Reason | None:
    """The cause and the remedy, if an eligible node has a resource, but some or all of its devices are unusable."""
    for node in view.list(Node):
        if node.name not in eligible or resource not in node.status.capacity:
            continue
        capacity = quantity.amount(resource, node.status.capacity[resource])
        healthy = quantity.amount(resource, node.status.allocatable.get(resource, "0"))
        if not healthy:
            cause = Cause(
                "no-healthy-device",
                "node {node} offers none: its device plug-in is not running, or found no healthy device",
                node=node.name,
            )
            return cause, check_plugin(view, node.name)
        if healthy < capacity:
            cause = Cause(
                "devices-unhealthy",
                "only {healthy} of {capacity} on node {node} are healthy",
                healthy=healthy,
                capacity=capacity,
                node=node.name,
            )
            return cause, check_plugin(view, node.name)
    return None


def unhealthy(view: View, pod: Pod, status: ContainerStatus) -> Explanation:
    """Explain a running container whose devices have failed. It keeps them until its pod is deleted."""
    resource, failed = min(failed_devices(status).items())
    cause = Cause(
        "device-unhealthy",
        "the device plug-in reports {resource} {devices} of container {container} as unhealthy",
        resource=resource,
        devices=listed(failed),
        container=status.name,
    )
    text = "recreate the pod so that it gets a healthy device, and {}"
    return wrong("has an unhealthy device", cause, reworded(check_plugin(view, pod.spec.node_name), text))


def check_plugin(view: View, node: str) -> Remedy:
    """Suggest a device plug-in to check. The API does not say which pod serves a resource, so prefer an unready one."""
    pods = view.list(Pod) if view.may_list(Pod, "") else []
    plugins = [pod for pod in pods if pod.spec.node_name == node and not pod.finished and _is_plugin(pod)]
    if down := next((pod for pod in plugins if not pod.ready), None):
        return advise_check("check the device plug-in", "steer why pod/{}", down.name, namespace=down.namespace)
    if len(plugins) == 1:
        return advise_check(
            "read the device plug-in's log", "steer logs {}", plugins[0].name, namespace=plugins[0].namespace
        )
    return f"check that the device plug-in runs on node {node}, and read its log"


def _is_plugin(pod: Pod) -> bool:
    paths = (volume.host_path.path for volume in pod.spec.volumes if volume.host_path is not None)
    return any(path.rstrip("/").endswith(PLUGIN_DIRECTORY) for path in paths)
