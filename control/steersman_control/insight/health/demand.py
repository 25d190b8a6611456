"""Tells whether anything needs a Service. One that nothing needs does no harm without endpoints."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from steersman.document import Document
from steersman.selectors import from_labels
from steersman.types import ConfigMap, Pod, Service
from steersman_common.pods.references import config_map_names
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.insight.health.cluster import Cluster
from steersman_control.registry.kinds.networking import ingress_backends

ROUTE_KINDS: Final = ("HTTPRoute", "GRPCRoute")
MAX_FILE_LENGTH: Final = 1 << 16  # characters of a ConfigMap's value that are searched
_HOST: Final = re.compile(r"(?<![\w.-])(?<![^/]/)(?<!^/)[a-z][a-z0-9-]*(?![\w-])")  # the first label of a host name
# A file has many words, so a host counts there only in a URL, with a port, or as the whole value.
_ADDRESS: Final = re.compile(
    r"(?://|@)([a-z][a-z0-9-]{0,62})(?![\w-])"
    r"|(?<![\w./-])([a-z][a-z0-9-]{0,62})(?:\.[a-z0-9.-]{1,190})?:\d"
    r"|\A([a-z][a-z0-9-]{0,62})(?:\.[a-z0-9.-]{1,190})?\Z"
)


def is_needed(service: Service, cluster: Cluster) -> bool:
    """Whether a Service is exposed, or an Ingress, a route or a pod's settings name it."""
    if service.spec.type in ("NodePort", "LoadBalancer"):
        return True
    return service.name in cluster.shared(_named_hosts, service.namespace)


def has_missed_pods(service: Service, cluster: Cluster) -> bool:
    """Whether a selector has a key or a value of a pod that no Service selects. An operator's selector is intended."""
    if service.metadata.controller:
        return False
    selector = service.spec.selector
    keys, values = cluster.shared(_unserved_labels, service.namespace)
    return not (keys.isdisjoint(selector) and values.isdisjoint(selector.values()))


def route_backends(route: Document) -> Iterator[tuple[str, str, str]]:
    """Yield the namespace, name and port of each Service to which a route sends requests."""
    for rule in route.get("spec", {}).get("rules") or ():
        for backend in rule.get("backendRefs") or ():
            if backend.get("weight", 1) and backend.get("kind", "Service") == "Service":
                namespace = backend.get("namespace") or route["metadata"]["namespace"]
                yield namespace, backend["name"], str(backend.get("port", ""))


def _named_hosts(namespace: str, cluster: Cluster) -> set[str]:
    hosts = _hosts_in_pods(namespace, cluster)
    for ingress in cluster.objects.list("networking.k8s.io/v1/Ingress", namespace):
        for _, _, backend in ingress_backends(ingress.get("spec", {})):
            hosts.add(backend.get("service", {}).get("name", ""))
    for kind in ROUTE_KINDS:
        for route in cluster.objects.list(f"{GROUP}/v1/{kind}", namespace):
            hosts.update(name for place, name, _ in route_backends(route) if place == namespace)
    return hosts


def _hosts_in_pods(namespace: str, cluster: Cluster) -> set[str]:
    """Return whatever may be a host in the arguments, variables and ConfigMaps of pods."""
    texts: set[str] = set()
    names: set[str] = set()
    for pod in cluster.objects.list(Pod, namespace):
        if pod.finished:
            continue
        names.update(config_map_names(pod))
        for container in (*pod.spec.init_containers, *pod.spec.containers):
            texts.update(container.command, container.args, (variable.value for variable in container.env))
    hosts = {host for text in texts for host in _HOST.findall(text or "")}
    for name in names:
        config_map = cluster.objects.get(ConfigMap, namespace, name) or ConfigMap()
        for value in config_map.data.values():
            hosts.update("".join(groups) for groups in _ADDRESS.findall(value[:MAX_FILE_LENGTH]))
    return hosts


def _unserved_labels(namespace: str, cluster: Cluster) -> tuple[set[str], set[str]]:
    labels = [label for pod in cluster.shared(unserved_pods, namespace) for label in pod.metadata.labels.items()]
    return {key for key, _ in labels}, {value for _, value in labels}


def unserved_pods(namespace: str, cluster: Cluster) -> list[Pod]:
    """Return the unfinished pods that no Service with an address selects."""
    served: set[str] = set()
    for service in cluster.objects.list(Service, namespace):
        if service.spec.selector and not service.headless:
            served.update(pod.name for pod in cluster.objects.list(Pod, namespace, from_labels(service.spec.selector)))
    return [pod for pod in cluster.objects.list(Pod, namespace) if not pod.finished and pod.name not in served]
