"""Explains Gateways and their routes, from their conditions and from what the nodes' proxies do with them."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from control.ingress.gateway.addresses import SHARED_ADDRESS
from control.ingress.gateway.definitions import CONTROLLER, GROUP
from control.ingress.gateway.gatewaystatus import ROUTES_SHARED
from control.ingress.statuswriter import STATUS_NOT_WRITTEN
from control.insight.health.conventions.conditions import conditions_of
from control.insight.ref import Ref
from control.insight.why.cause import Cause, quoted
from control.insight.why.cluster.view import View
from control.insight.why.explanation import Explanation, finding_of, note, waiting, wrong
from control.insight.why.fixes import Fix
from control.insight.why.observe.ingress import requests
from control.insight.why.observe.network import services
from steersman.answers import Finding
from steersman.document import Document
from steersman_common.nodes.inspections import Url

GATEWAY: Final = f"{GROUP}/v1/Gateway"
MAX_LISTENERS: Final = 8  # the most listeners whose ports and certificates are checked
ROUTE_ADVICE: Final = {  # by the reason of a route's condition
    "NotAllowedByListeners": "allow this namespace and kind in the listener's allowedRoutes, or choose another parent",
    "NoMatchingListenerHostname": "change the route's hostnames to match a listener's hostname",
    "NoMatchingParent": "change sectionName or port in parentRefs to match a listener",
    "RefNotPermitted": "create a ReferenceGrant in the backend's namespace, or use a backend in the route's own",
    "BackendNotFound": "create the Service, or correct its name and port in backendRefs",
    "InvalidKind": "use a Service in backendRefs",
}


def unwritten_status(view: View, document: Document) -> Explanation | None:
    """Explain an outdated status that the controller cannot write. The event remains after the status is written."""
    metadata = document["metadata"]
    status = document.get("status") or {}
    holders = (status, *(status.get("parents") or ()), *(status.get("ancestors") or ()))
    observed = {condition.get("observedGeneration") for holder in holders for condition in conditions_of(holder)}
    if metadata.get("generation") in observed:
        return None
    for event in reversed(view.events(metadata["uid"], metadata.get("namespace", ""))):
        if event.reason == STATUS_NOT_WRITTEN:
            cause = Cause("status-not-written", "its status cannot be written")
            remedy = "check the kind's definition, and the admission policies and webhooks that apply to it"
            return wrong("", cause, remedy).behind("has an outdated status", finding_of(event))
    return None


def examine_gateway(view: View, gateway: Document) -> Iterator[Explanation]:
    """Explain listeners that are invalid, cannot open their port on a node, or have an unacceptable certificate."""
    yield from _invalid_listeners(gateway)
    if not _uses_builtin_proxies(view, gateway):
        return
    for condition in conditions_of(gateway.get("status") or {}):
        if condition.get("reason") == ROUTES_SHARED and not _shares_on_purpose(gateway):
            yield note(
                "does not keep its routes private",
                quoted("gateway-routes-shared", condition["message"]),
                "give the Gateway an address of its own",
            )
    for listener in _http_listeners(gateway)[:MAX_LISTENERS]:
        url = requests.sample_url(listener["protocol"].lower(), listener.get("hostname", ""), listener["port"], "/")
        if url is not None:
            request = requests.Request(view, url, _key(gateway))
            yield from request.port_faults()
            if listener.get("hostname"):
                yield from request.certificate_faults(gateway["metadata"]["namespace"])


def examine_route(view: View, route: Document) -> Iterator[Explanation]:
    """Why an HTTPRoute is not attached, or does not answer."""
    namespace = route["metadata"]["namespace"]
    name = route["metadata"]["name"]
    faults = list(route_faults(view, route))
    yield from faults
    if faults:
        return
    for rule in route["spec"].get("rules") or ():
        for backend in rule.get("backendRefs") or ():
            backend_namespace = backend.get("namespace") or namespace
            if backend.get("weight", 1) and (
                problem := services.backend_problem(
                    view, backend_namespace, backend["name"], str(backend.get("port", ""))
                )
            ):
                faults.append(
                    problem.behind("has a failing backend", Finding(text=f"it routes to Service {backend['name']}"))
                )
    request_faults, tried = requests.of_object(
        view, f"httproute/{namespace}/{name}", list(_urls(view, route)), send=not faults
    )
    yield from (*faults, *request_faults)
    yield requests.summary(tried, "is served")


def route_faults(view: View, route: Document) -> Iterator[Explanation]:
    """Yield the faults in the conditions of a route and its Gateways."""
    namespace = route["metadata"]["namespace"]
    name = route["metadata"]["name"]
    parents = (route.get("status") or {}).get("parents") or ()
    target = f"{route['kind'].lower()}/{name}"
    for parent in parents:
        reference = parent["parentRef"]
        states = {
            "Accepted": f"is not accepted by {reference.get('kind', 'Gateway')} {reference['name']}",
            "ResolvedRefs": "has an invalid backend",
        }
        for condition in conditions_of(parent):
            if condition["status"] == "False" and condition["type"] in states:
                message = condition.get("message") or condition.get("reason", "")
                is_refused = condition["type"] == "Accepted"
                cause = (
                    quoted("route-not-accepted", message) if is_refused else quoted("route-backend-invalid", message)
                )
                text = ROUTE_ADVICE.get(condition.get("reason", ""), "change the route's rules")
                yield wrong(states[condition["type"]], cause, Fix(text, target, namespace=namespace))
    for reference, gateway in _gateways(view, route):
        gateway_namespace = reference.get("namespace") or namespace
        if gateway is not None:
            yield from (fault.behind("is not served") for fault in _missing_address(gateway))
            invalid = list(_invalid_listeners(gateway, reference.get("sectionName", "")))
            if reference.get("sectionName") or len(invalid) == len(gateway["spec"]["listeners"]):
                yield from (listener.behind("is not served") for listener in invalid)
        elif view.is_missing(GATEWAY, gateway_namespace, reference["name"]):
            cause = Cause(
                "not-found",
                "{object} does not exist in namespace {namespace}",
                object=Ref("Gateway", gateway_namespace, reference["name"]),
                namespace=gateway_namespace,
            )
            yield wrong("is not served", cause, Fix("create it, or correct parentRefs", target, namespace=namespace))
    if not parents:
        cause = Cause("route-without-controller", "no controller has accepted it")
        yield waiting("is not served", cause, "check its parentRefs, and their gatewayClassName")


def listener_faults(view: View, route: Document, url: Url) -> Iterator[Explanation]:
    """Why the Gateways of a route do not serve a URL's scheme and port."""
    gateways = [gateway for _, gateway in _gateways(view, route)]
    if not gateways or None in gateways:
        return
    listeners = [(gateway, listener) for gateway in filter(None, gateways) for listener in _http_listeners(gateway)]
    matching = [
        entry for entry in listeners if (entry[1]["protocol"].lower(), entry[1]["port"]) == (url.scheme, url.port)
    ]
    for gateway, listener in matching:
        yield from _invalid_listeners(gateway, listener["name"])
    if not matching:
        offered = ", ".join(f"{listener['protocol']} on {listener['port']}" for _, listener in listeners) or "none"
        cause = Cause(
            "no-listener",
            "its Gateway has no {scheme} listener on port {port} (it has {offered})",
            scheme=url.scheme.upper(),
            port=url.port,
            offered=offered,
        )
        yield wrong("is not served", cause, "add a listener, or change the URL")


def _key(gateway: Document) -> str:
    return f"{gateway['metadata']['namespace']}/{gateway['metadata']['name']}"


def _shares_on_purpose(gateway: Document) -> bool:
    return bool((gateway["metadata"].get("annotations") or {}).get(SHARED_ADDRESS) == "true")


def _missing_address(gateway: Document) -> Iterator[Explanation]:
    for condition in conditions_of(gateway.get("status") or {}):
        if condition["type"] == "Programmed" and condition.get("reason") in ("AddressNotAssigned", "AddressNotUsable"):
            ref = Ref("Gateway", gateway["metadata"]["namespace"], gateway["metadata"]["name"])
            cause = Cause(
                "gateway-address-unusable",
                "{object} reports: {message}",
                object=ref,
                message=condition.get("message", ""),
            )
            yield wrong(
                "has no usable address",
                cause,
                "check the Gateway's addresses, and the address pool (docs/reference/gateway-api.md)",
            )


def _invalid_listeners(gateway: Document, name: str = "") -> Iterator[Explanation]:
    metadata = gateway["metadata"]
    for listener in (gateway.get("status") or {}).get("listeners") or ():
        # Conflicted is a failure when it is True. Other conditions are failures when they are not True.
        failed = [
            entry for entry in conditions_of(listener) if (entry["status"] == "True") == (entry["type"] == "Conflicted")
        ]
        messages = [
            entry["message"] for entry in failed if entry.get("message") and entry["type"] != "OverlappingTLSConfig"
        ]
        if messages and name in ("", listener["name"]):
            cause = Cause(
                "listener-invalid",
                "listener {listener} of Gateway {gateway} reports: {message}",
                listener=listener["name"],
                gateway=metadata["name"],
                message=messages[0],
            )
            yield wrong(
                "has an invalid listener",
                cause,
                Fix(
                    "change the listener's port, protocol, hostname or certificateRefs",
                    f"gateway/{metadata['name']}",
                    namespace=metadata["namespace"],
                ),
            )


def _uses_builtin_proxies(view: View, gateway: Document) -> bool:
    """Whether the built-in proxies serve a Gateway. Users of one namespace may not read its class."""
    name = gateway["spec"]["gatewayClassName"]
    gateway_class = view.get(f"{GROUP}/v1/GatewayClass", "", name)
    return name == "steersman" if gateway_class is None else bool(gateway_class["spec"]["controllerName"] == CONTROLLER)


def _gateways(view: View, route: Document) -> Iterator[tuple[Document, Document | None]]:
    """Each reference to a Gateway, and that Gateway unless it is missing or hidden."""
    for reference in route["spec"].get("parentRefs") or ():
        if reference.get("kind", "Gateway") == "Gateway":
            yield (
                reference,
                view.get(GATEWAY, reference.get("namespace") or route["metadata"]["namespace"], reference["name"]),
            )


def _http_listeners(gateway: Document) -> list[Document]:
    return [listener for listener in gateway["spec"]["listeners"] if listener["protocol"] in ("HTTP", "HTTPS")]


def route_paths(route: Document) -> list[tuple[str, str]]:
    """The type and value of each path that an HTTPRoute matches."""
    everything: list[Document] = [{}]
    paths = (
        match.get("path") or {}
        for rule in route["spec"].get("rules") or ()
        for match in rule.get("matches") or everything
    )
    return [(path.get("type", "PathPrefix"), path.get("value", "/")) for path in paths]


def _urls(view: View, route: Document) -> Iterator[tuple[Url, str]]:
    """Sample URLs of a route, each with the key of its Gateway."""
    for _, path in route_paths(route):
        for reference, gateway in _gateways(view, route):
            if gateway is None:
                continue
            for listener in _http_listeners(gateway):
                host = (route["spec"].get("hostnames") or [listener.get("hostname", "")])[0]
                url = requests.sample_url(listener["protocol"].lower(), host, listener["port"], path)
                if url is not None and reference.get("sectionName") in (None, listener["name"]):
                    yield url, _key(gateway)
