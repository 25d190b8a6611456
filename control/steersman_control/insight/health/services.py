"""Judges Services, also as the backends of Ingresses, routes and admission webhooks."""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from typing import Final

from steersman.document import Document
from steersman.selectors import from_labels
from steersman.types import CronJob, DaemonSet, Deployment, EndpointSlice, Job, Pod, Service, StatefulSet
from steersman.types.core import ServicePort
from steersman_common.network.ipfamilies import IPV6, Family, families_of
from steersman_common.network.targetports import target_port
from steersman_common.network.virtualaddresses import without_placeholder
from steersman_common.pods import stopping
from steersman_common.wellknown import SERVICE_NAME_LABEL
from steersman_control.insight.health import conventions, demand, loadbalancers, nodes, policies
from steersman_control.insight.health.cluster import Cluster
from steersman_control.insight.health.labelindex import LabelIndex
from steersman_control.insight.health.pods import of_pod
from steersman_control.insight.health.relations import endpoints, selected_pods
from steersman_control.insight.health.result import HEALTHY, Health, Reason, State, fine, unknown, worst, wrong
from steersman_control.insight.health.workloads import of_daemon_set, of_replicated
from steersman_control.insight.ref import Ref

CLUSTER_DNS: Final = ("kube-system", "kube-dns")  # has no endpoints, because each node answers queries itself
_IPV4: Final = re.compile(r"\d{1,3}(\.\d{1,3}){3}")


def of_service(service: Service, cluster: Cluster) -> Health:
    service = without_placeholder(service)
    health = _of_endpoints(service, service.spec.ports, cluster, is_backend=False)
    if health != HEALTHY:
        return health
    if fault := loadbalancers.fault_of(service, cluster):
        return fault.health
    if pod := without_ipv6(service, cluster):
        return wrong(Reason.NO_BACKENDS, f"it has an IPv6 address, and pod {pod.name} has none")
    return HEALTHY


def of_backend(namespace: str, name: str, port_name: str, cluster: Cluster) -> Health:
    """Judge a Service for a proxy, which bypasses its load balancer. `port_name` is a name, a number, or "" for all."""
    service = cluster.objects.get(Service, namespace, name)
    if service is None:
        if cluster.objects.is_missing(Service, namespace, name):
            return wrong(Reason.NO_BACKENDS, f"Service {name} does not exist")
        return HEALTHY
    port = port_of(service, port_name)
    if port_name and port is None and service.spec.type != "ExternalName":
        return wrong(Reason.NO_BACKENDS, f"Service {name} has no port {port_name}")
    health = _of_endpoints(service, [port] if port else service.spec.ports, cluster, is_backend=True)
    if health == HEALTHY or health.reason is Reason.FORBIDDEN:
        return HEALTHY
    message = f"Service {name} is unreachable: {health.message}"
    if health.reason is Reason.ASLEEP:
        message = health.message
    origin = health.origin or Ref(Service.KIND, namespace, name)
    if health.reason is Reason.UNUSED:  # a client in another namespace needs it
        return wrong(Reason.NO_BACKENDS, message, origin)
    return health._replace(message=message, origin=origin)


def port_of(service: Service, name: str) -> ServicePort | None:
    """Return a Service's port with this name or number."""
    return next((port for port in service.spec.ports if name and name in (port.name, str(port.port))), None)


def has_address_as_name(service: Service) -> bool:
    """Whether an externalName is an IP address, which DNS treats as a host name."""
    return service.spec.type == "ExternalName" and bool(_IPV4.fullmatch(service.spec.external_name))


def address_of(pod: Pod, family: Family) -> str:
    """Return a pod's address of a family, or an empty string."""
    return family.first((pod.status.pod_ip, *(entry.ip for entry in pod.status.pod_ips)))


def without_ipv6(service: Service, cluster: Cluster) -> Pod | None:
    """Return one of a Service's pods, if the Service has an IPv6 address and none of them has one."""
    if service.headless or not service.spec.selector or IPV6 not in families_of(service):
        return None
    serving = endpoints(service, cluster)
    return serving[0] if serving and not any(address_of(pod, IPV6) for pod in serving) else None


def _of_endpoints(service: Service, ports: Sequence[ServicePort], cluster: Cluster, *, is_backend: bool) -> Health:
    if has_address_as_name(service):
        return _if_needed(service, "its externalName is an IP address, which does not resolve", cluster)
    if service.spec.type == "ExternalName" or (service.namespace, service.name) == CLUSTER_DNS:
        return HEALTHY
    if not service.spec.selector:
        return _without_selector(service, cluster)
    if not cluster.objects.may_list(Pod, service.namespace):
        return unknown(Reason.FORBIDDEN, f"you may not list pods in namespace {service.namespace}")
    if serving := endpoints(service, cluster):
        of_ports = _of_ports(service, ports, serving, cluster)
        if of_ports.reason is Reason.BLOCKED and not (is_backend or demand.is_needed(service, cluster)):
            of_ports = HEALTHY
        return worst([of_ports, nodes.of_networks(serving, cluster, partial=True)])
    if pods := selected_pods(service, cluster):
        return _without_backends(worst(of_pod(pod, cluster) for pod in pods), "none of its pods is ready")
    if workload := _workload(service, cluster):
        health = (
            of_daemon_set(workload, cluster) if isinstance(workload, DaemonSet) else of_replicated(workload, cluster)
        )
        origin = health.origin or Ref.of(workload)
        if health.reason is Reason.ASLEEP:
            return health._replace(
                message=f"{workload.KIND} {workload.name} is asleep until there is load", origin=origin
            )
        return _without_backends(health._replace(origin=origin), f"{workload.KIND} {workload.name} has no pods")
    if stopping.is_workload_stopped(service.metadata.annotations):
        return fine(Reason.STOPPED, "its containers were removed")
    selected = cluster.objects.list(Pod, service.namespace, from_labels(service.spec.selector))
    if any(pod.status.phase == "Succeeded" for pod in selected) or _is_for_jobs(service, cluster):
        return fine(Reason.STOPPED, "its pods run only until they have completed")
    labels = ",".join(f"{key}={value}" for key, value in service.spec.selector.items())
    message = f"no pod matches its selector {labels}"
    return _of_operator(service, message, cluster) or _if_needed(service, message, cluster)


def of_webhooks(configuration: Document, cluster: Cluster) -> Health:
    """Judge a webhook configuration. A webhook that fails closed, and has no backend, rejects every request it matches."""
    for name, service in required_backends(configuration):
        backend = of_backend(service.namespace, service.name, "", cluster)
        if backend != HEALTHY and backend.reason not in (Reason.BLOCKED, Reason.FAILED):  # a member may still reach it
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


def _without_backends(of_pods: Health, message: str) -> Health:
    """A Service without ready pods has the state of what should provide them."""
    if of_pods.state is State.FINE and of_pods.reason is not Reason.HEALTHY:
        return Health(State.FINE, Reason.STOPPED, f"{message}: {of_pods.message}", of_pods.origin)
    state = State.WRONG if of_pods.state is State.WRONG else State.WAITING
    return Health(state, Reason.NO_BACKENDS, message, of_pods.origin)


def _workload(service: Service, cluster: Cluster) -> Deployment | StatefulSet | DaemonSet | None:
    """Return a workload whose pods the Service would select. One that is asleep comes first, because it can start."""
    selected = cluster.shared(_by_pod_labels, service.namespace).with_all(service.spec.selector)
    asleep = [workload for workload in selected if _is_asleep(workload, cluster)]
    return next(iter(asleep or selected), None)


def _by_pod_labels(namespace: str, cluster: Cluster) -> LabelIndex[Deployment | StatefulSet | DaemonSet]:
    workloads: list[Deployment | StatefulSet | DaemonSet] = [
        *cluster.objects.list(Deployment, namespace),
        *cluster.objects.list(StatefulSet, namespace),
        *cluster.objects.list(DaemonSet, namespace),
    ]
    return LabelIndex((workload.spec.template.metadata.labels, workload) for workload in workloads)


def _is_asleep(workload: Deployment | StatefulSet | DaemonSet, cluster: Cluster) -> bool:
    if isinstance(workload, DaemonSet) or workload.spec.replicas:
        return False
    return of_replicated(workload, cluster).reason is Reason.ASLEEP


def _is_for_jobs(service: Service, cluster: Cluster) -> bool:
    """Whether a Service selects the pods of a Job or a CronJob."""
    templates = [job.spec.template for job in cluster.objects.list(Job, service.namespace)]
    templates += [
        cron_job.spec.job_template.spec.template for cron_job in cluster.objects.list(CronJob, service.namespace)
    ]
    selector = from_labels(service.spec.selector)
    return any(selector.matches(template.metadata.labels) for template in templates)


def _of_ports(service: Service, ports: Sequence[ServicePort], serving: Sequence[Pod], cluster: Cluster) -> Health:
    """A Service works while one port does. A chart may declare a spare one, or open its metrics only to some clients."""
    if not ports:
        return HEALTHY
    closed = None
    for port in ports:
        pod = next((pod for pod in serving if target_port(port, pod)), None)
        if pod is None:
            continue
        closed = policies.access_to(pod, port.protocol, target_port(port, pod) or 0, cluster)
        if not closed.is_closed:
            return HEALTHY
    if closed is not None:
        return wrong(Reason.BLOCKED, f"NetworkPolicy {closed.policies[0].key} blocks all traffic to its pods")
    if service.headless:
        return HEALTHY
    return wrong(Reason.NO_BACKENDS, f"none of its pods has a port with the name {ports[0].target_port}")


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
    selector = from_labels({SERVICE_NAME_LABEL: service.name})
    slices = cluster.objects.list(EndpointSlice, service.namespace, selector)
    entries = [endpoint for endpoint_slice in slices for endpoint in endpoint_slice.endpoints]
    if not entries:
        return _if_needed(service, "it has no selector and no endpoints", cluster)
    if service.headless or any(endpoint.conditions.ready is not False for endpoint in entries):
        return HEALTHY
    return wrong(Reason.NO_BACKENDS, "none of its endpoints is ready")


def _if_needed(service: Service, message: str, cluster: Cluster) -> Health:
    """A Service without endpoints does harm if something uses it, or its selector has missed its pods."""
    if demand.has_missed_pods(service, cluster) or demand.is_needed(service, cluster):
        return wrong(Reason.NO_BACKENDS, message)
    return unknown(Reason.UNUSED, message)  # its clients may be in another namespace, or may know it from their image
