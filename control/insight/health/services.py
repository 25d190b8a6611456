"""Judges Services, and the Ingresses and admission webhooks that send requests to them."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from control.insight.health import conventions
from control.insight.health.cluster import Cluster
from control.insight.health.pods import of_pod
from control.insight.health.result import HEALTHY, Health, Reason, State, fine, unknown, worst, wrong
from control.insight.health.workloads import of_daemon_set, of_replicated
from control.insight.ref import Ref
from steersman.document import Document
from steersman.selectors import from_labels
from steersman.types import CronJob, DaemonSet, Deployment, EndpointSlice, Job, Pod, Service, StatefulSet
from steersman.types.ingress import Ingress

CLUSTER_DNS: Final = ("kube-system", "kube-dns")  # has no endpoints, because each node answers queries itself
_HOST: Final = re.compile(r"(?<![\w.-])(?<![^/]/)(?<!^/)[a-z][a-z0-9-]*(?![\w-])")  # the first label of a host name


def of_service(service: Service, cluster: Cluster) -> Health:
    if service.spec.type == "ExternalName" or (service.namespace, service.name) == CLUSTER_DNS:
        return HEALTHY
    if not service.spec.selector:
        return _without_selector(service, cluster)
    if not cluster.objects.may_list(Pod, service.namespace):
        return unknown(Reason.FORBIDDEN, f"you may not list pods in namespace {service.namespace}")
    selected = cluster.objects.list(Pod, service.namespace, from_labels(service.spec.selector))
    pods = [pod for pod in selected if not pod.finished and not pod.deleting]
    serving = [pod for pod in pods if pod.ready or (service.spec.publish_not_ready_addresses and pod.status.pod_ip)]
    if serving:
        return _of_ports(service, serving)
    if pods:
        return _without_backends(worst(of_pod(pod, cluster) for pod in pods), "none of its pods is ready")
    if workload := _workload(service, cluster):
        health = (
            of_daemon_set(workload, cluster) if isinstance(workload, DaemonSet) else of_replicated(workload, cluster)
        )
        origin = health.origin or Ref.of(workload)
        return _without_backends(health._replace(origin=origin), f"{workload.KIND} {workload.name} has no pods")
    if any(pod.status.phase == "Succeeded" for pod in selected) or _is_for_jobs(service, cluster):
        return fine(Reason.STOPPED, "its pods run only until they have completed")
    labels = ",".join(f"{key}={value}" for key, value in service.spec.selector.items())
    message = f"no pod matches its selector {labels}"
    return _of_operator(service, message, cluster) or _if_needed(service, message, cluster)


def of_ingress(ingress: Ingress, cluster: Cluster) -> Health:
    return worst(_of_backend(ingress.namespace, name, cluster) for name in _backends(ingress))


def of_webhooks(configuration: Document, cluster: Cluster) -> Health:
    """Judge a webhook configuration. A webhook that fails closed, and has no backend, rejects every request it matches."""
    for name, service in required_backends(configuration):
        backend = _of_backend(service.namespace, service.name, cluster)
        if backend != HEALTHY:
            message = (
                f"webhook {name} rejects every request, because in namespace {service.namespace}, {backend.message}"
            )
            state = State.WAITING if backend.state is State.WAITING else State.WRONG
            return Health(state, Reason.NO_BACKENDS, message, backend.origin)
    return HEALTHY


def required_backends(configuration: Document) -> Iterator[tuple[str, Ref]]:
    """Yield the name and the Service of each webhook that fails closed."""
    for webhook in configuration.get("webhooks") or ():
        service = webhook.get("clientConfig", {}).get("service")
        if service and webhook.get("rules") and webhook.get("failurePolicy") != "Ignore":
            yield webhook["name"], Ref(Service.KIND, service["namespace"], service["name"])


def _of_backend(namespace: str, name: str, cluster: Cluster) -> Health:
    service = cluster.objects.get(Service, namespace, name)
    if service is None:
        if cluster.objects.is_missing(Service, namespace, name):
            return wrong(Reason.NO_BACKENDS, f"Service {name} does not exist")
        return HEALTHY
    health = of_service(service, cluster)
    if health == HEALTHY or health.reason is Reason.FORBIDDEN:
        return HEALTHY
    origin = health.origin or Ref(Service.KIND, namespace, name)
    return health._replace(message=f"Service {name} is unreachable: {health.message}", origin=origin)


def _backends(ingress: Ingress) -> list[str]:
    backends = [ingress.spec.default_backend]
    for rule in ingress.spec.rules:
        if rule.http is not None:
            backends += [path.backend for path in rule.http.paths]
    return list(dict.fromkeys(backend.service.name for backend in backends if backend and backend.service))


def _without_backends(of_pods: Health, message: str) -> Health:
    """A Service without ready pods has the state of what should provide them."""
    if of_pods.state is State.FINE and of_pods.reason is not Reason.HEALTHY:
        return Health(State.FINE, Reason.STOPPED, f"{message}: {of_pods.message}", of_pods.origin)
    state = State.WRONG if of_pods.state is State.WRONG else State.WAITING
    return Health(state, Reason.NO_BACKENDS, message, of_pods.origin)


def _workload(service: Service, cluster: Cluster) -> Deployment | StatefulSet | DaemonSet | None:
    """Return a workload whose pods the Service would select."""
    selector = from_labels(service.spec.selector)
    workloads: list[Deployment | StatefulSet | DaemonSet] = [
        *cluster.objects.list(Deployment, service.namespace),
        *cluster.objects.list(StatefulSet, service.namespace),
        *cluster.objects.list(DaemonSet, service.namespace),
    ]
    return next((workload for workload in workloads if selector.matches(workload.spec.template.metadata.labels)), None)


def _is_for_jobs(service: Service, cluster: Cluster) -> bool:
    """Whether a Service selects the pods of a Job or a CronJob."""
    templates = [job.spec.template for job in cluster.objects.list(Job, service.namespace)]
    templates += [
        cron_job.spec.job_template.spec.template for cron_job in cluster.objects.list(CronJob, service.namespace)
    ]
    selector = from_labels(service.spec.selector)
    return any(selector.matches(template.metadata.labels) for template in templates)


def _of_ports(service: Service, serving: Sequence[Pod]) -> Health:
    """A port that refers to a name that no pod declares gets no endpoints. A chart may declare a spare one."""
    targets = [port.target_port for port in service.spec.ports]
    if service.headless or not targets or not all(isinstance(target, str) for target in targets):
        return HEALTHY
    for pod in serving:
        for container in (*pod.spec.containers, *pod.spec.init_containers):
            if any(port.name in targets for port in container.ports):
                return HEALTHY
    return wrong(Reason.NO_BACKENDS, f"none of its pods has a port with the name {targets[0]}")


def _of_operator(service: Service, message: str, cluster: Cluster) -> Health | None:
    """An operator labels its pods when they take a role, so its Service waits while its resource is in progress."""
    owner = service.metadata.controller
    if owner is None or "." not in owner.api_version:  # such as v1 or apps/v1, which no operator defines
        return None
    document = cluster.objects.get(f"{owner.api_version}/{owner.kind}", service.namespace, owner.name)
    if document is None or document["metadata"]["uid"] != owner.uid:
        return None
    if not conventions.is_in_progress(document, cluster):
        return None
    origin = Ref.to(owner.api_version, owner.kind, document["metadata"].get("namespace", ""), owner.name)
    return Health(State.WAITING, Reason.NO_BACKENDS, message, origin)


def _without_selector(service: Service, cluster: Cluster) -> Health:
    if not cluster.objects.may_list(EndpointSlice, service.namespace):
        return unknown(Reason.FORBIDDEN, f"you may not list EndpointSlices in namespace {service.namespace}")
    selector = from_labels({"kubernetes.io/service-name": service.name})
    slices = cluster.objects.list(EndpointSlice, service.namespace, selector)
    endpoints = [endpoint for endpoint_slice in slices for endpoint in endpoint_slice.endpoints]
    if not endpoints:
        return _if_needed(service, "it has no selector and no endpoints", cluster)
    if service.headless or any(endpoint.conditions.ready is not False for endpoint in endpoints):
        return HEALTHY
    return wrong(Reason.NO_BACKENDS, "none of its endpoints is ready")


def _if_needed(service: Service, message: str, cluster: Cluster) -> Health:
    """A Service without endpoints does no harm, unless something uses it or its selector has missed its pods."""
    is_named = service.name in cluster.shared(_named_hosts, service.namespace)
    has_candidates = service.spec.selector.keys() & cluster.shared(_unserved_label_keys, service.namespace)
    return (
        wrong(Reason.NO_BACKENDS, message)
        if is_named or (has_candidates and not service.metadata.controller)
        else fine(Reason.UNUSED, message)
    )


def _named_hosts(namespace: str, cluster: Cluster) -> set[str]:
    """Return the backends of Ingresses, and whatever may be a host in the arguments and variables of pods."""
    texts: set[str] = set()
    for pod in cluster.objects.list(Pod, namespace):
        if pod.finished:
            continue
        for container in (*pod.spec.init_containers, *pod.spec.containers):
            texts.update(container.command, container.args, (variable.value for variable in container.env))
    hosts = {host for text in texts for host in _HOST.findall(text or "")}
    for ingress in cluster.objects.list(Ingress, namespace):
        hosts.update(_backends(ingress))
    return hosts


def _unserved_label_keys(namespace: str, cluster: Cluster) -> set[str]:
    return {key for pod in cluster.shared(unserved_pods, namespace) for key in pod.metadata.labels}


def unserved_pods(namespace: str, cluster: Cluster) -> list[Pod]:
    """Return the unfinished pods that no Service with an address selects."""
    served: set[str] = set()
    for service in cluster.objects.list(Service, namespace):
        if service.spec.selector and not service.headless:
            served.update(pod.name for pod in cluster.objects.list(Pod, namespace, from_labels(service.spec.selector)))
    return [pod for pod in cluster.objects.list(Pod, namespace) if not pod.finished and pod.name not in served]
