"""The metric families of nodes, namespaces, Services and configuration objects. Pure functions.

The contents of ConfigMaps and Secrets are never exported.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from steersman import quantity
from steersman.document import Document
from steersman_control.insight.state.families import (
    Family,
    KindFamilies,
    Labels,
    Sample,
    amounts,
    at,
    conditions,
    created,
    info,
    named,
    named_cluster,
    presence,
    resources,
    state,
    time,
    value,
)

ROLE: Final = "node-role.kubernetes.io/"


# --- nodes and namespaces -------------------------------------------------------------------------------------------


def _node_info(document: Document) -> Labels:
    info = at("status", "nodeInfo")(document) or {}
    addresses = {entry["type"]: entry["address"] for entry in reversed(at("status", "addresses")(document) or ())}
    return {
        "kernel_version": info.get("kernelVersion", ""),
        "os_image": info.get("osImage", ""),
        "container_runtime_version": info.get("containerRuntimeVersion", ""),
        "kubelet_version": info.get("kubeletVersion", ""),
        "kubeproxy_version": "deprecated",
        "provider_id": document.get("spec", {}).get("providerID", ""),
        "pod_cidr": document.get("spec", {}).get("podCIDR", ""),
        "system_uuid": info.get("systemUUID", ""),
        "internal_ip": addresses.get("InternalIP", ""),
    }


def _taints(document: Document) -> Iterable[Sample]:
    for taint in document.get("spec", {}).get("taints") or ():
        yield {name: taint.get(name, "") for name in ("key", "value", "effect")}, 1.0


def _roles(document: Document) -> Iterable[Sample]:
    for label in document["metadata"].get("labels") or {}:
        if label.startswith(ROLE):
            yield {"role": label.removeprefix(ROLE)}, 1.0


NODES: Final = KindFamilies(
    "Node",
    named_cluster("node"),
    (
        Family("kube_node_info", "Software versions and addresses of the node.", info(_node_info)),
        created("kube_node"),
        Family("kube_node_role", "Roles of the node.", _roles),
        Family(
            "kube_node_spec_unschedulable", "Whether the node is cordoned.", value("spec", "unschedulable", absent=0)
        ),
        Family("kube_node_spec_taint", "Taints of the node.", _taints),
        Family("kube_node_status_condition", "Conditions of the node.", conditions()),
        Family("kube_node_status_capacity", "Resource capacity of the node.", resources("status", "capacity")),
        Family("kube_node_status_allocatable", "Resources allocatable to pods.", resources("status", "allocatable")),
    ),
)

NAMESPACES: Final = KindFamilies(
    "Namespace",
    named_cluster("namespace"),
    (
        created("kube_namespace"),
        presence("kube_namespace"),
        Family("kube_namespace_status_phase", "Namespace phase.", state("phase", ("Active", "Terminating"), "status", "phase")),
        Family("kube_namespace_status_condition", "Namespace conditions.", conditions()),
    ),
)  # fmt: skip

# --- services -------------------------------------------------------------------------------------------------------


def _service_info(document: Document) -> Labels:
    spec = document["spec"]
    return {
        "cluster_ip": spec.get("clusterIP", ""),
        "external_name": spec.get("externalName", ""),
        "external_traffic_policy": spec.get("externalTrafficPolicy", ""),
        "load_balancer_ip": spec.get("loadBalancerIP", ""),
    }


def _ingress_points(document: Document) -> Iterable[Sample]:
    for entry in at("status", "loadBalancer", "ingress")(document) or ():
        yield {"ip": entry.get("ip", ""), "hostname": entry.get("hostname", "")}, 1.0


SERVICES: Final = KindFamilies(
    "Service",
    lambda document: {**named("service")(document), "uid": document["metadata"].get("uid", "")},
    (
        Family("kube_service_info", "Addresses of the Service.", info(_service_info)),
        created("kube_service"),
        Family("kube_service_spec_type", "Type of the Service.", info(lambda d: {"type": d["spec"].get("type", "")})),
        Family(
            "kube_service_spec_external_ip",
            "External IPs of the Service.",
            lambda d: (({"external_ip": ip}, 1.0) for ip in d["spec"].get("externalIPs") or ()),
        ),
        Family("kube_service_status_load_balancer_ingress", "Load balancer addresses of the Service.", _ingress_points),
    ),
)


def _endpoint_count(field: str) -> Family:
    suffix = "address_available" if field == "addresses" else "address_not_ready"

    def series(document: Document) -> Iterable[Sample]:
        yield {}, float(sum(len(subset.get(field) or ()) for subset in document.get("subsets") or ()))

    help_text = "Number of ready addresses." if field == "addresses" else "Number of addresses that are not ready."
    return Family(f"kube_endpoint_{suffix}", help_text, series)


def _endpoint_addresses(document: Document) -> Iterable[Sample]:
    for subset in document.get("subsets") or ():
        for field, ready in (("addresses", "true"), ("notReadyAddresses", "false")):
            for address in subset.get(field) or ():
                ports: list[Document] = subset.get("ports") or [{}]
                for port in ports:
                    yield (
                        {
                            "ip": address.get("ip", ""),
                            "ready": ready,
                            "port_name": port.get("name", ""),
                            "port_number": str(port.get("port", "")),
                            "port_protocol": port.get("protocol", ""),
                        },
                        1.0,
                    )


ENDPOINTS: Final = KindFamilies(
    "Endpoints",
    named("endpoint"),
    (
        Family("kube_endpoint_info", "Information about the Endpoints object.", info()),
        created("kube_endpoint"),
        _endpoint_count("addresses"),
        _endpoint_count("notReadyAddresses"),
        Family("kube_endpoint_address", "Addresses and ports of the Endpoints object.", _endpoint_addresses),
    ),
)


def _paths(document: Document) -> Iterable[Sample]:
    for rule in document["spec"].get("rules") or ():
        for path in (rule.get("http") or {}).get("paths") or ():
            service = (path.get("backend") or {}).get("service") or {}
            yield (
                {
                    "host": rule.get("host", ""),
                    "path": path.get("path", ""),
                    "path_type": path.get("pathType", ""),
                    "service_name": service.get("name", ""),
                    "service_port": str(next(iter((service.get("port") or {}).values()), "")),
                },
                1.0,
            )


INGRESSES: Final = KindFamilies(
    "Ingress",
    named("ingress"),
    (
        Family("kube_ingress_info", "Class of the Ingress.",
               info(lambda d: {"ingressclass": d["spec"].get("ingressClassName") or "_default"})),
        created("kube_ingress"),
        Family("kube_ingress_path", "Hosts, paths and backends of the Ingress.", _paths),
    ),
)  # fmt: skip

NETWORK_POLICIES: Final = KindFamilies(
    "NetworkPolicy",
    named("networkpolicy"),
    (
        created("kube_networkpolicy"),
        presence("kube_networkpolicy"),
        Family("kube_networkpolicy_spec_ingress_rules", "Number of ingress rules.",
               lambda d: (({}, float(len(d["spec"].get("ingress") or ()))),)),
        Family("kube_networkpolicy_spec_egress_rules", "Number of egress rules.",
               lambda d: (({}, float(len(d["spec"].get("egress") or ()))),)),
    ),
)  # fmt: skip

# --- configuration and bounds ---------------------------------------------------------------------------------------

CONFIG_MAPS: Final = KindFamilies(
    "ConfigMap",
    named("configmap"),
    (Family("kube_configmap_info", "Information about the ConfigMap.", info()), created("kube_configmap")),
)

SECRETS: Final = KindFamilies(
    "Secret",
    named("secret"),
    (
        Family("kube_secret_info", "Information about the Secret.", info()),
        Family("kube_secret_type", "Type of the Secret.", info(lambda d: {"type": d.get("type", "")})),
        created("kube_secret"),
    ),
)

ACCOUNTS: Final = KindFamilies(
    "ServiceAccount",
    lambda d: {**named("serviceaccount")(d), "uid": d["metadata"].get("uid", "")},
    (
        Family("kube_serviceaccount_info", "Information about the service account.", info()),
        created("kube_serviceaccount"),
    ),
)


def _quota(document: Document) -> Iterable[Sample]:
    for kind in ("hard", "used"):
        for name, text in (at("status", kind)(document) or {}).items():
            yield {"resource": name, "type": kind}, float(quantity.parse(text))


QUOTAS: Final = KindFamilies(
    "ResourceQuota",
    named("resourcequota"),
    (Family("kube_resourcequota", "Limits and usage of the quota.", _quota), created("kube_resourcequota")),
)


def _limits(document: Document) -> Iterable[Sample]:
    for limit in document["spec"].get("limits") or ():
        for constraint in ("min", "max", "default", "defaultRequest", "maxLimitRequestRatio"):
            for name, _, amount in amounts(limit.get(constraint)):
                yield {"resource": name, "type": limit.get("type", ""), "constraint": constraint}, amount


LIMIT_RANGES: Final = KindFamilies(
    "LimitRange",
    named("limitrange"),
    (Family("kube_limitrange", "Limits and defaults of the LimitRange.", _limits), created("kube_limitrange")),
)


LEASES: Final = KindFamilies(
    "Lease",
    lambda d: {"lease": d["metadata"]["name"], "namespace": d["metadata"]["namespace"]},
    (
        Family("kube_lease_owner", "Holder of the Lease.",
               info(lambda d: {"lease_holder": d.get("spec", {}).get("holderIdentity", "")})),
        Family("kube_lease_renew_time", "Time of the last renewal, as a Unix timestamp.", time("spec", "renewTime")),
    ),
)  # fmt: skip


def _approval_conditions(document: Document) -> Iterable[Sample]:
    types = {condition.get("type", "").lower() for condition in at("status", "conditions")(document) or ()}
    signer = document["spec"].get("signerName", "")
    return tuple(({"signer_name": signer, "condition": name}, float(name in types)) for name in ("approved", "denied"))


CERTIFICATE_REQUESTS: Final = KindFamilies(
    "CertificateSigningRequest",
    named_cluster("certificatesigningrequest"),
    (
        Family("kube_certificatesigningrequest_condition", "Approval conditions of the request.", _approval_conditions),
        created("kube_certificatesigningrequest"),
    ),
)


def _webhook_services(document: Document) -> Iterable[Sample]:
    for webhook in document.get("webhooks") or ():
        if service := at("clientConfig", "service")(webhook):
            labels = {
                "webhook_name": webhook["name"],
                "service_name": service["name"],
                "service_namespace": service["namespace"],
            }
            yield labels, 1.0


def _webhook_families(kind: str) -> KindFamilies:
    name = f"kube_{kind.lower()}_webhook_clientconfig_service"
    return KindFamilies(
        kind, named_cluster(kind.lower()), (Family(name, "Service of each webhook.", _webhook_services),)
    )


ALL_KINDS: Final = (
    NODES,
    NAMESPACES,
    SERVICES,
    ENDPOINTS,
    INGRESSES,
    NETWORK_POLICIES,
    CONFIG_MAPS,
    SECRETS,
    ACCOUNTS,
    QUOTAS,
    LIMIT_RANGES,
    LEASES,
    CERTIFICATE_REQUESTS,
    _webhook_families("MutatingWebhookConfiguration"),
    _webhook_families("ValidatingWebhookConfiguration"),
)
