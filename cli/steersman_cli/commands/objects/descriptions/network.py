"""Describes Services, their endpoints and addresses, Ingresses and NetworkPolicies."""

from __future__ import annotations

from typing import Final

from steersman.document import Document
from steersman_cli.commands.objects.descriptions.page import (
    Describer,
    Page,
    condition_lines,
    go_value,
    heading,
    long_time,
    pairs,
    selector_text,
)
from steersman_common.network.ipfamilies import host_port
from steersman_common.wellknown import SERVICE_NAME_LABEL

SHOWN_ENDPOINTS: Final = 3


def describe_service(page: Page, document: Document, slices: list[Document]) -> None:
    spec = document["spec"]
    heading(page, document)
    page.put("Selector", ",".join(pairs(spec.get("selector"))))
    page.put("Type", spec.get("type", "ClusterIP"))
    page.put("IP Family Policy", spec.get("ipFamilyPolicy", "<none>"))
    page.put("IP Families", ",".join(spec.get("ipFamilies", [])) or "<none>")
    page.put("IP", spec.get("clusterIP", ""))
    page.put("IPs", ",".join(spec.get("clusterIPs", [])) or "<none>")
    page.optional("External IPs", ",".join(spec.get("externalIPs", [])))
    page.optional("Desired LoadBalancer IP", spec.get("loadBalancerIP"))
    page.optional("External Name", spec.get("externalName"))
    page.optional("LoadBalancer Ingress", ", ".join(_load_balancer_addresses(document)))
    for port in spec.get("ports", ()):
        protocol = port.get("protocol", "TCP")
        page.put("Port", f"{port.get('name', '<unset>')}  {port['port']}/{protocol}")
        page.put("TargetPort", f"{port.get('targetPort', port['port'])}/{protocol}")
        if port.get("nodePort"):
            page.put("NodePort", f"{port.get('name', '<unset>')}  {port['nodePort']}/{protocol}")
        page.put("Endpoints", _endpoints_text(slices, port))
    page.put("Session Affinity", spec.get("sessionAffinity", "None"))
    page.optional("External Traffic Policy", spec.get("externalTrafficPolicy"))
    page.put("Internal Traffic Policy", spec.get("internalTrafficPolicy", "Cluster"))
    page.optional("HealthCheck NodePort", spec.get("healthCheckNodePort"))
    page.optional("LoadBalancer Source Ranges", ",".join(spec.get("loadBalancerSourceRanges", [])))
    page.optional("Traffic Distribution", spec.get("trafficDistribution"))


def _load_balancer_addresses(document: Document) -> list[str]:
    entries = document.get("status", {}).get("loadBalancer", {}).get("ingress") or ()
    return [entry.get("ip") or entry.get("hostname", "") for entry in entries]


def _endpoints_text(slices: list[Document], port: Document) -> str:
    addresses = [
        host_port(address, slice_port.get("port", ""))
        for entry in slices
        for slice_port in entry.get("ports") or ()
        if slice_port.get("name", "") == port.get("name", "")
        for endpoint in entry.get("endpoints") or ()
        if endpoint.get("conditions", {}).get("ready") is not False
        for address in endpoint["addresses"]
    ]
    hidden = len(addresses) - SHOWN_ENDPOINTS
    return ",".join(addresses[:SHOWN_ENDPOINTS]) + (f" + {hidden} more..." if hidden > 0 else "")


def describe_ingress(page: Page, document: Document, services: list[Document] | None, slices: list[Document]) -> None:
    """`services` is None if the user may not list them."""

    def backend_text(backend: Document) -> str:
        if resource := backend.get("resource"):
            return (
                f"APIGroup: {resource.get('apiGroup') or '<none>'}, Kind: {resource['kind']}, Name: {resource['name']}"
            )
        name = backend["service"]["name"]
        port = backend["service"]["port"].get("number") or backend["service"]["port"].get("name")
        if services is None:
            return f"{name}:{port}"
        service = next((each for each in services if each["metadata"]["name"] == name), None)
        if service is None:
            return f'{name}:{port} (<error: services "{name}" not found>)'
        own_slices = [each for each in slices if each["metadata"].get("labels", {}).get(SERVICE_NAME_LABEL) == name]
        ports = [each for each in service["spec"].get("ports", ()) if port in (each["port"], each.get("name"))]
        return f"{name}:{port} ({_endpoints_text(own_slices, ports[0]) if ports else '<none>'})"

    spec = document["spec"]
    default = backend_text(spec["defaultBackend"]) if "defaultBackend" in spec else "<default>"
    heading(page, document)
    page.put("Address", ",".join(_load_balancer_addresses(document)))
    page.put("Ingress Class", spec.get("ingressClassName", "<none>"))
    page.put("Default backend", default)
    if spec.get("tls"):
        page.text("TLS:")
    for tls in spec.get("tls") or ():
        action = f"{tls['secretName']} terminates" if tls.get("secretName") else "SNI routes"
        page.text(f"{action} {','.join(tls.get('hosts') or ())}", level=1)
    rows = [
        [rule.get("host") or "*", path.get("path", ""), backend_text(path["backend"])]
        for rule in spec.get("rules") or ()
        for path in rule.get("http", {}).get("paths", ())
    ]
    page.text("Rules:")
    page.table(["Host", "Path", "Backends"], rows or [["*", "*", default]])


def describe_ingress_class(page: Page, document: Document) -> None:
    heading(page, document)
    page.put("Controller", document["spec"].get("controller", ""))
    if parameters := document["spec"].get("parameters"):
        page.text("Parameters:")
        for title, field in (("APIGroup", "apiGroup"), ("Kind", "kind"), ("Name", "name"), ("Namespace", "namespace")):
            page.optional(title, parameters.get(field), level=1)


def describe_endpoints(page: Page, document: Document) -> None:
    heading(page, document)
    page.text("Subsets:")
    for subset in document.get("subsets") or ():
        for title, field in (("Addresses", "addresses"), ("NotReadyAddresses", "notReadyAddresses")):
            page.put(title, ",".join(address["ip"] for address in subset.get(field) or ()) or "<none>", level=1)
        _port_table(page, subset.get("ports") or [], level=1)
        page.text("")


def _port_table(page: Page, ports: list[Document], *, level: int) -> None:
    page.put("Ports", "" if ports else "<unset>", level=level)
    if ports:
        rows = [
            [port.get("name") or "<unset>", str(port.get("port", "<unset>")), port.get("protocol", "TCP")]
            for port in ports
        ]
        page.table(["Name", "Port", "Protocol"], rows, level=level + 1)


def describe_endpoint_slice(page: Page, document: Document) -> None:
    heading(page, document)
    page.put("AddressType", document["addressType"])
    _port_table(page, document.get("ports") or [], level=0)
    page.put("Endpoints", "" if document.get("endpoints") else "<none>")
    for endpoint in document.get("endpoints") or ():
        page.put("- Addresses", ", ".join(endpoint["addresses"]), level=1)
        page.text("Conditions:", level=2)
        page.put("Ready", go_value(endpoint.get("conditions", {}).get("ready", "<unset>")), level=3)
        page.put("Hostname", endpoint.get("hostname", "<unset>"), level=2)
        if target := endpoint.get("targetRef"):
            page.put("TargetRef", f"{target.get('kind', '')}/{target.get('name', '')}", level=2)
        page.put("NodeName", endpoint.get("nodeName", "<unset>"), level=2)
        page.put("Zone", endpoint.get("zone", "<unset>"), level=2)


def describe_network_policy(page: Page, document: Document) -> None:
    spec = document["spec"]
    types = spec.get("policyTypes") or []
    heading(page, document)
    page.put("Created on", long_time(document["metadata"].get("creationTimestamp")))
    page.text("Spec:")
    has_selector = any((spec.get("podSelector") or {}).values())
    all_pods = "<none> (Allowing the specific traffic to all pods in this namespace)"
    page.put("PodSelector", selector_text(spec["podSelector"]) if has_selector else all_pods, level=1)
    for direction, peers, noun in (("ingress", "from", "source"), ("egress", "to", "destination")):
        if direction.capitalize() not in types:
            page.text(f"Not affecting {direction} traffic", level=1)
            continue
        page.text(f"Allowing {direction} traffic:", level=1)
        if not spec.get(direction):
            page.text(f"<none> (Selected pods are isolated for {direction} connectivity)", level=2)
        for index, rule in enumerate(spec.get(direction) or ()):
            if index:
                page.text("----------", level=2)
            _policy_port_lines(page, rule.get("ports") or [])
            if not rule.get(peers):
                page.text(f"{peers.capitalize()}: <any> (traffic not restricted by {noun})", level=2)
            for peer in rule.get(peers) or ():
                page.text(f"{peers.capitalize()}:", level=2)
                _peer_lines(page, peer)
    page.put("Policy Types", ", ".join(types) or "<none>", level=1)


def _policy_port_lines(page: Page, ports: list[Document]) -> None:
    if not ports:
        page.text("To Port: <any> (traffic allowed to all ports)", level=2)
    for port in ports:
        protocol = port.get("protocol", "TCP")
        if "endPort" in port:
            page.text(f"To Port Range: {port['port']}-{port['endPort']}/{protocol}", level=2)
        else:
            page.text(f"To Port: {port.get('port', '<any>')}/{protocol}", level=2)


def _peer_lines(page: Page, peer: Document) -> None:
    for title, field in (("NamespaceSelector", "namespaceSelector"), ("PodSelector", "podSelector")):
        if field in peer:
            page.put(title, selector_text(peer[field]), level=3)
    if block := peer.get("ipBlock"):
        page.text("IPBlock:", level=3)
        page.put("CIDR", block["cidr"], level=4)
        page.put("Except", ", ".join(block.get("except") or ()), level=4)


def describe_service_cidr(page: Page, document: Document) -> None:
    heading(page, document)
    page.put("CIDRs", ", ".join(document["spec"].get("cidrs") or ()))
    condition_lines(page, document, ("type", "status", "lastTransitionTime", "reason", "message"))


def describe_ip_address(page: Page, document: Document) -> None:
    heading(page, document)
    page.text("Parent Reference:")
    for field in ("group", "resource", "namespace", "name"):
        page.put(field.capitalize(), document["spec"]["parentRef"].get(field, ""), level=1)


DESCRIBERS: Final[dict[str, Describer]] = {
    "EndpointSlice": describe_endpoint_slice,
    "Endpoints": describe_endpoints,
    "IPAddress": describe_ip_address,
    "IngressClass": describe_ingress_class,
    "NetworkPolicy": describe_network_policy,
    "ServiceCIDR": describe_service_cidr,
}
