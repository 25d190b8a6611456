"""Explains why a host name that a pod looks up has no DNS record."""

from __future__ import annotations

from dataclasses import replace

from steersman.types import Namespace, Pod, Service, StatefulSet
from steersman_common.network.serviceselector import selects
from steersman_common.network.virtualaddresses import is_virtual, resolves_like_docker
from steersman_control.insight.health.labelindex import LabelIndex
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.clues import graph, spelling
from steersman_control.insight.why.cluster.view import View, per_view
from steersman_control.insight.why.explanation import Explanation, Field, Grade, label, wrong
from steersman_control.insight.why.fixes import Fix, advise_check, fix_spec
from steersman_control.insight.why.observe.network import connections
from steersman_control.insight.why.observe.objects import missing
from steersman_control.insight.why.observe.pods import pods


def place_of(view: View, host: str, namespace: str) -> tuple[str, str] | None:
    """The namespace and name of the Service that a host name stands for. None for a name outside the cluster."""
    name, _, domain = host.rstrip(".").partition(".")
    is_namespace = "." not in domain and view.get(Namespace, "", domain) is not None
    return graph.service_of(host, namespace) or ((domain, name) if is_namespace else None)


def unresolved(view: View, pod: Pod, host: str) -> Explanation | None:
    """Explain a name of the cluster, or a name that the pod's own DNS settings keep from resolving."""
    if fault := unpublished(view, pod, host):
        return fault
    place = place_of(view, host, pod.namespace)
    service = view.get(Service, *place) if place else None
    if service is not None:
        return _of_resolver(view, pod, host) or _of_alias(view, pod, service)
    if place is None and (fault := _of_internal_network(view, pod, host)):
        return fault
    if place is None and pod.spec.dns_policy == "None":
        return _of_own_servers(view, pod, host)
    if place is None or not view.is_missing(Service, *place):
        return None
    remedy = "create it, or correct the host name. A Service in another namespace is NAME.NAMESPACE"
    cause = missing.absence(view, "Service", *place, similar=_near_names(view, pod, *place))
    return replace(wrong("", cause, remedy), error=f"'{host}'")


def means_service(view: View, pod: Pod, host: str) -> bool:
    """Whether a host name is meant for a Service: one that has or had this name, or nearly, or in another namespace."""
    place = place_of(view, host, pod.namespace)
    if place is None:
        return view.get(Service, pod.namespace, host.partition(".")[2]) is not None  # a pod's name, such as db-0.db
    key = graph.key(view, "Service", *place)
    return bool(
        view.writes(*key)
        or view.get(Service, *place)
        or _near_names(view, pod, *place)
        or missing.other_namespaces(view, key)
    )


def _near_names(view: View, client: Pod, namespace: str, name: str) -> list[str]:
    """Return the Services whose names nearly match that of a missing one, the closest first."""
    key = graph.key(view, "Service", namespace, name)
    if view.writes(*key):  # it existed, so its name is right
        return []
    if typo := missing.meant(view, key):
        return [typo]
    index = _services_by_words(view, namespace)
    words = dict.fromkeys(spelling.variant_words(name), "")
    candidates = (*index.with_all(words), *index.within(words))
    others = {service.name for service in candidates if not selects(service, client) and not is_virtual(service)}
    return sorted(
        (other for other in others if spelling.is_variant(name, other)), key=lambda other: (len(other), other)
    )


@per_view
def _services_by_words(view: View, namespace: str) -> LabelIndex[Service]:
    services = view.list(Service, namespace)
    return LabelIndex((dict.fromkeys(spelling.variant_words(service.name), ""), service) for service in services)


def unpublished(view: View, client: Pod, host: str) -> Explanation | None:
    """Explain the name MEMBER.SERVICE of a single pod, or a headless Service's name in one of its own pods."""
    name = host.removesuffix(".cluster.local").removesuffix(".svc").removesuffix(f".{client.namespace}")
    member, _, service_name = name.rpartition(".")
    if (service := view.get(Service, client.namespace, service_name)) is None:
        return None
    is_own = member in ("", client.spec.hostname or client.name) and selects(service, client)
    target = client if is_own else view.get(Pod, service.namespace, member)
    if target is None:
        return _absent_member(view, service, member)
    if member and not service.headless:
        cause = Cause(
            "service-not-headless",
            "pod names such as {name} exist only under a headless Service, and Service {service} has a cluster IP",
            name=name,
            service=service.name,
        )
        return wrong(
            "", cause, "recreate the Service with clusterIP: None", Field("spec.clusterIP", "Service", service.name)
        )
    if member and target.spec.subdomain != service.name:
        return _other_subdomain(target, service, name)
    if service.headless and selects(service, target) and not (target.ready or service.spec.publish_not_ready_addresses):
        fix = fix_spec(
            f"set publishNotReadyAddresses in Service {service.name}", service, publishNotReadyAddresses=True
        )
        obstacle = None if is_own else pods.worst_of_unready(view, [target])
        if obstacle and obstacle.grade is Grade.WRONG and not obstacle.is_symptom:
            cause = obstacle.cause.wrapped("{name} does not resolve, because that pod is down: {cause}", name=name)
            return replace(obstacle, cause=cause)
        if selects(service, client):
            cause = Cause(
                "dns-name-awaits-readiness",
                "{whose} DNS name {name} is published only once the pod is ready",
                whose="its own" if is_own else "the",
                name=name,
            )
            return wrong("", cause, fix)
    return None


def _other_subdomain(pod: Pod, service: Service, name: str) -> Explanation:
    owner = pod.metadata.controller
    holder = f"pod {pod.name}"
    field = "subdomain"
    if owner is not None and owner.kind == StatefulSet.KIND:
        holder = f"StatefulSet {owner.name}"
        field = "serviceName"
    cause = Cause(
        "wrong-subdomain",
        "{name} does not resolve, because the {field} of {holder} is {subdomain}",
        name=name,
        field=field,
        holder=holder,
        subdomain=pod.spec.subdomain or "not set",
    )
    return wrong("", cause, f"recreate {holder} with {field}: {service.name}")


def _absent_member(view: View, service: Service, member: str) -> Explanation | None:
    """Explain the name of a StatefulSet's pod that does not exist."""
    owner, _, ordinal = member.rpartition("-")
    workload = view.get(StatefulSet, service.namespace, owner) if ordinal.isdecimal() else None
    if workload is None or not view.is_missing(Pod, service.namespace, member):
        return None
    first = workload.spec.ordinals.start
    if int(ordinal) >= first + workload.spec.replicas:
        cause = Cause(
            "no-such-replica",
            "{member}.{service} does not resolve, because StatefulSet {owner} has only {replicas} replicas",
            member=member,
            service=service.name,
            owner=owner,
            replicas=workload.spec.replicas,
        )
        return wrong("", cause, fix_spec("add replicas, or remove that name from the program's settings", workload))
    if workload.spec.pod_management_policy == "Parallel" or int(ordinal) <= first:
        return None
    cause = Cause(
        "pods-start-in-order",
        "{member}.{service} does not resolve, because pods start in order, and {member} is created "
        "only when {owner}-{previous} is ready",
        member=member,
        service=service.name,
        owner=owner,
        previous=int(ordinal) - 1,
    )
    text = "if the pods wait for each other, recreate the StatefulSet with podManagementPolicy: Parallel"
    remedy = advise_check(text, "steer why {}", label("statefulset", owner), namespace=service.namespace)
    return wrong("", cause, remedy, Field("spec.podManagementPolicy", "StatefulSet", owner))


def _of_resolver(view: View, pod: Pod, host: str) -> Explanation | None:
    """Explain DNS settings with which a pod cannot find a Service that exists."""
    spec = pod.spec
    workload = pods.workload_of(view, pod)
    policy = "ClusterFirstWithHostNet" if spec.host_network else "ClusterFirst"
    fix = Fix(f"set dnsPolicy to {policy}", workload, {"dnsPolicy": policy}, pod)
    if spec.dns_policy == "None":
        return _of_own_servers(view, pod, host)
    if spec.dns_policy not in (policy, "ClusterFirstWithHostNet"):
        setting = "dnsPolicy Default" if spec.dns_policy == "Default" else "hostNetwork and dnsPolicy ClusterFirst"
        cause = Cause(
            "wrong-dns-policy",
            "with {setting}, the pod uses its node's DNS servers, which do not know the Service {host}",
            setting=setting,
            host=host,
        )
        return wrong("", cause, fix, Field("dnsPolicy", if_unset=True), Field("hostNetwork"))
    if resolves_like_docker(pod):  # the DNS server completes its names
        return None
    options = spec.dns_config.to_dict().get("options", ()) if spec.dns_config else ()
    ndots = next((str(option.get("value")) for option in options if option.get("name") == "ndots"), "")
    if ndots.isdecimal() and int(ndots) <= host.count(".") and not host.endswith(".cluster.local"):
        cause = Cause(
            "wrong-ndots",
            "the pod's dnsConfig sets ndots to {ndots}, so its resolver does not add the search domains to {host}",
            ndots=ndots,
            host=host,
        )
        return wrong("", cause, Fix("raise ndots, or use the Service's full name", workload), Field("dnsConfig"))
    return None


def _of_own_servers(view: View, pod: Pod, host: str) -> Explanation:
    cause = Cause(
        "wrong-dns-config",
        "the pod has dnsPolicy None, and the servers and search domains in its dnsConfig do not resolve {host}",
        host=host,
    )
    policy = "ClusterFirstWithHostNet" if pod.spec.host_network else "ClusterFirst"
    fix = Fix(f"set dnsPolicy to {policy}, or correct dnsConfig or the name", pods.workload_of(view, pod))
    return wrong("", cause, fix, Field("dnsPolicy"), Field("dnsConfig"))


def _of_internal_network(view: View, pod: Pod, host: str) -> Explanation | None:
    """Explain a name outside the cluster, which the cluster's DNS server does not look up for some pods."""
    policy = connections.internal_network(view, pod)
    if policy is None:
        return None
    cause = Cause(
        "internal-network",
        "{object} puts the pod on an internal network, where outside names such as {host} do not resolve",
        object=policy,
        host=host,
    )
    return wrong("", cause, "add its Compose service to a network that is not internal, or do without that host")


def _of_alias(view: View, pod: Pod, service: Service) -> Explanation | None:
    if service.spec.type != "ExternalName":
        return None
    target = service.spec.external_name
    if place_of(view, target, pod.namespace) is None and (fault := _of_internal_network(view, pod, target)):
        return fault
    cause = Cause(
        "external-name-not-found",
        "{object} is an alias for {external_name}, which does not resolve",
        object=Ref.of(service),
        external_name=service.spec.external_name,
    )
    return wrong(
        "", cause, fix_spec("correct externalName", service), Field("spec.externalName", "Service", service.name)
    )
