"""Explains Gateways and their routes, from their conditions and from what the nodes' proxies do with them."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Final

from steersman.answers import Finding
from steersman.document import Document
from steersman.types.meta import PartialObject
from steersman_common.nodes.inspections import Url
from steersman_control.ingress.gateway.addresses import SHARED_ADDRESS
from steersman_control.ingress.gateway.definitions import CONTROLLER, GROUP
from steersman_control.ingress.gateway.gatewaystatus import ROUTES_SHARED
from steersman_control.ingress.takenports import PORT_TAKEN
from steersman_control.insight.health import certificates as tls
from steersman_control.insight.health import gateways as rules
from steersman_control.insight.health.conventions.conditions import conditions_of
from steersman_control.insight.health.demand import route_backends
from steersman_control.insight.health.gateways import GATEWAY, Listener
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Grade, as_clause, finding_of, note, waiting, wrong
from steersman_control.insight.why.fixes import Fix
from steersman_control.insight.why.observe.custom import anything
from steersman_control.insight.why.observe.ingress import certificates, held, requests, takenports
from steersman_control.insight.why.observe.network import services
from steersman_control.registry import Resource

MAX_LISTENERS: Final = 8  # the most listeners whose ports and certificates are checked
ROUTE_ADVICE: Final = {  # by the reason of a route's condition
    "NotAllowedByListeners": "allow this namespace and kind in the listener's allowedRoutes, or choose another parent",
    "NoMatchingListenerHostname": "change the route's hostnames to match a listener's hostname",
    "NoMatchingParent": "change sectionName or port in parentRefs to match a listener",
    "RefNotPermitted": "create a ReferenceGrant in the backend's namespace, or use a backend in the route's own",
    "BackendNotFound": "create the Service, or correct its name and port in backendRefs",
    "InvalidKind": "use a Service in backendRefs",
}


def examine(view: View, resource: Resource, document: Document) -> Iterator[Explanation]:
    """Explain an object of the Gateway API."""
    if event := rules.unwritten_status(document, cluster_of(view)):
        cause = Cause("status-not-written", "its status cannot be written")
        remedy = "check the kind's definition, and the admission policies and webhooks that apply to it"
        yield wrong("", cause, remedy).behind("has an outdated status", finding_of(event))
    if resource.kind.endswith("Route"):
        yield from _examine_route(view, document)
        return
    if resource.kind in rules.LISTENING_KINDS:
        obj = PartialObject.from_dict(document)
        faults = tls.faults(obj, rules.secret_names(document), cluster_of(view))
        of_secrets = [certificates.explain(view, obj.namespace, fault) for fault in faults]
        yield from of_secrets
        if any(explanation.grade is Grade.WAITING for explanation in of_secrets):
            return  # its listener is invalid until the certificate exists
        if rules.is_pending(document):
            yield from _missing_address(document)
            return
        yield from _invalid_listeners(view, document, rules.invalid_listeners(document))
    if resource.kind == "Gateway":
        yield from _examine_gateway(view, document)
    yield from anything.examine(view, resource, document)


def _examine_gateway(view: View, gateway: Document) -> Iterator[Explanation]:
    """Explain listeners that cannot open their port on a node, or have an unacceptable certificate."""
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


def _examine_route(view: View, route: Document) -> Iterator[Explanation]:
    """Why a route is not attached, or does not answer."""
    namespace = route["metadata"]["namespace"]
    name = route["metadata"]["name"]
    faults = list(route_faults(view, route))
    yield from faults
    if any(fault.grade is Grade.WRONG for fault in faults):
        return
    for backend in route_backends(route):
        if problem := services.backend_problem(view, *backend):
            faults.append(problem)
            state = "has a failing backend"
            if services.is_asleep(view, *backend[:2]):
                state = problem.state
                problem = held.woken_by_request(problem, held.limit_of(route))
            yield problem.behind(state, Finding(text=f"it routes to Service {backend[1]}"))
    if route["kind"] != "HTTPRoute":
        yield Explanation(grade=Grade.FINE, state="has no known problems")
        return
    request_faults, tried = requests.of_object(
        view, f"httproute/{namespace}/{name}", list(_urls(view, route)), send=not faults
    )
    yield from request_faults
    yield requests.summary(tried, "is served")


def route_faults(view: View, route: Document) -> Iterator[Explanation]:
    """Yield the faults in the conditions of a route and its Gateways."""
    namespace = route["metadata"]["namespace"]
    name = route["metadata"]["name"]
    parents = (route.get("status") or {}).get("parents") or ()
    target = f"{route['kind'].lower()}/{name}"
    for reference, condition in rules.refusals(route):
        message = condition.get("message") or condition.get("reason", "")
        fix = Fix(
            ROUTE_ADVICE.get(condition.get("reason", ""), "change the route's rules"), target, namespace=namespace
        )
        if condition["type"] == "Accepted":
            state = f"is not accepted by {reference.get('kind', 'Gateway')} {reference['name']}"
            yield wrong(state, quoted("route-not-accepted", message), fix)
        else:
            yield wrong("has an invalid backend", quoted("route-backend-invalid", message), fix)
    for message in rules.closures(route):
        fix = Fix("correct or remove that filter or match", target, namespace=namespace)
        yield wrong("answers 500", quoted("unsupported-setting", message), fix)
    for reference, gateway in rules.gateways_of(route, cluster_of(view)):
        gateway_namespace = reference.get("namespace") or namespace
        if gateway is not None:
            closed = [] if rules.is_pending(gateway) else rules.closed_listeners(reference, gateway)
            faults = (*_missing_address(gateway), *_invalid_listeners(view, gateway, closed))
            yield from (fault.behind("is not served") for fault in faults)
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
    gateways = [gateway for _, gateway in rules.gateways_of(route, cluster_of(view))]
    if not gateways or None in gateways:
        return
    listeners = [(gateway, listener) for gateway in filter(None, gateways) for listener in _http_listeners(gateway)]
    matching = [
        entry for entry in listeners if (entry[1]["protocol"].lower(), entry[1]["port"]) == (url.scheme, url.port)
    ]
    for gateway, listener in matching:
        yield from _invalid_listeners(view, gateway, rules.invalid_listeners(gateway, listener["name"]))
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


def taken_port_faults(view: View, route: Document, url: Url) -> Iterator[Explanation]:
    """Explain that a Service has a URL's port at the addresses of a route's Gateway."""
    for reference in route["spec"].get("parentRefs") or ():
        kind = reference.get("kind", "Gateway")
        if kind not in rules.LISTENING_KINDS:
            continue
        namespace = reference.get("namespace") or route["metadata"]["namespace"]
        parent = view.get(f"{GROUP}/v1/{kind}", namespace, reference["name"])
        if parent is None:
            continue
        for listener in _taken_listeners(parent):
            is_attached = reference.get("sectionName") in (None, listener["name"])
            if is_attached and listener["port"] == url.port and listener["protocol"] != "UDP":
                yield _taken_port(view, parent, listener)
                return


def _taken_listeners(owner: Document) -> list[Document]:
    """Return the listeners of a Gateway or ListenerSet whose port a Service has."""
    names = {listener.name for listener in rules.invalid_listeners(owner) if listener.reason == PORT_TAKEN}
    return [listener for listener in owner["spec"]["listeners"] if listener["name"] in names]


def _taken_port(view: View, owner: Document, listener: Document) -> Explanation:
    """Explain the taken port of a Gateway's or ListenerSet's listener."""
    namespace = owner["metadata"]["namespace"]
    gateway: Document | None = owner
    if parent := owner["spec"].get("parentRef"):
        gateway = view.get(GATEWAY, parent.get("namespace") or namespace, parent["name"])
    addresses = [entry["value"] for entry in (gateway or {}).get("status", {}).get("addresses", ())]
    protocol = "UDP" if listener["protocol"] == "UDP" else "TCP"
    return takenports.explain(view, namespace, listener["port"], addresses, protocol)


def _key(gateway: Document) -> str:
    return f"{gateway['metadata']['namespace']}/{gateway['metadata']['name']}"


def _shares_on_purpose(gateway: Document) -> bool:
    return bool((gateway["metadata"].get("annotations") or {}).get(SHARED_ADDRESS) == "true")


def _missing_address(gateway: Document) -> Iterator[Explanation]:
    if condition := rules.address_failure(gateway):
        ref = Ref("Gateway", gateway["metadata"]["namespace"], gateway["metadata"]["name"])
        message, _, advice = condition.get("message", "").partition(". ")
        cause = Cause("gateway-address-unusable", "{object} reports: {message}", object=ref, message=message)
        remedy = (
            as_clause(advice) or "check the Gateway's addresses, and the address pool (docs/reference/gateway-api.md)"
        )
        yield wrong("has no usable address", cause, remedy)


def _invalid_listeners(view: View, gateway: Document, listeners: Iterable[Listener]) -> Iterator[Explanation]:
    metadata = gateway["metadata"]
    text = "change the listener's port, protocol, hostname or certificateRefs"
    fix = Fix(text, f"{gateway['kind'].lower()}/{metadata['name']}", namespace=metadata["namespace"])
    taken = {spec["name"]: spec for spec in _taken_listeners(gateway)}
    for listener in listeners:
        if spec := taken.get(listener.name):
            yield _taken_port(view, gateway, spec).behind(f"is unreachable on port {spec['port']}")
            continue
        cause = Cause(
            "listener-invalid",
            "listener {listener} of Gateway {gateway} reports: {message}",
            listener=listener.name,
            gateway=metadata["name"],
            message=listener.message,
        )
        yield wrong("has an invalid listener", cause, fix)


def _uses_builtin_proxies(view: View, gateway: Document) -> bool:
    """Whether the built-in proxies serve a Gateway. Users of one namespace may not read its class."""
    name = gateway["spec"]["gatewayClassName"]
    gateway_class = view.get(f"{GROUP}/v1/GatewayClass", "", name)
    return name == "steersman" if gateway_class is None else bool(gateway_class["spec"]["controllerName"] == CONTROLLER)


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
        for reference, gateway in rules.gateways_of(route, cluster_of(view)):
            if gateway is None:
                continue
            taken = _taken_listeners(gateway)
            for listener in _http_listeners(gateway):
                if listener in taken:
                    continue  # the proxy would respond, but visitors do not reach it
                host = (route["spec"].get("hostnames") or [listener.get("hostname", "")])[0]
                url = requests.sample_url(listener["protocol"].lower(), host, listener["port"], path)
                if url is not None and reference.get("sectionName") in (None, listener["name"]):
                    yield url, _key(gateway)
