"""Answers `steer why URL`: which rule matches, and the first step at which the request fails.

A route that the caller may not read is treated exactly as if there were none.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from difflib import get_close_matches
from typing import Final

from msgspec.structs import replace as changed

from steersman.answers import Finding
from steersman.document import Document
from steersman.types import Service
from steersman.types.ingress import Ingress
from steersman.types.meta import PartialObject
from steersman.types.proxy import Route
from steersman_common.network.holding import HOLD_REQUESTS
from steersman_common.nodes.inspections import DEFAULT_PORTS, Url
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.insight.health.ingresses import tls_faults
from steersman_control.insight.ref import Ref
from steersman_control.insight.why.cause import Cause, quoted
from steersman_control.insight.why.cluster.view import View, cluster_of
from steersman_control.insight.why.explanation import Explanation, Grade, label, listed, symptom, warnings, wrong
from steersman_control.insight.why.fixes import Fix
from steersman_control.insight.why.observe.ingress import certificates, gateways, held, ingresses, takenports
from steersman_control.insight.why.observe.ingress.requests import UNREACHABLE, Request, has_endpoints, upgrades
from steersman_control.insight.why.observe.network import connections, services
from steersman_control.insight.why.ranking import by_severity

INGRESS: Final = "networking.k8s.io/v1/Ingress"
HTTP_ROUTE: Final = f"{GROUP}/v1/HTTPRoute"
KINDS: Final = {  # by the first part of a route's name
    "ingress": INGRESS,
    "httproute": HTTP_ROUTE,
    "grpcroute": f"{GROUP}/v1/GRPCRoute",
    "service": "v1/Service",
}
NO_ROUTE: Final = "is not served"


def follow(view: View, url: Url, namespace: str) -> tuple[Document | None, list[Explanation]]:
    """Return the object whose rule matches or should match a URL, and the explanations, most severe first."""
    request = Request(view, url, None, namespace)
    route = request.route
    owner = _owner(view, route) if route is not None else None
    if route is None or owner is None:
        return _unrouted(view, request, namespace)
    metadata = owner["metadata"]
    path = route.match.path
    rule = Finding(
        text=f"rule: path {path.value} ({path.kind}) of {_title(owner)} in namespace {metadata['namespace']}",
        object=label(owner["kind"], metadata["name"]),
    )
    taken = _taken_port(view, owner, url)
    faults = [*taken, *request.proxy_faults(metadata["namespace"])]
    if owner["kind"] == "Ingress" and url.scheme == "https":
        ingress = Ingress.from_dict(owner)
        faults = [certificates.of_automatic(ingress, fault) for fault in faults]
        orders = [
            certificates.explain(view, metadata["namespace"], fault)
            for fault in tls_faults(ingress, cluster_of(view))
            if fault.order
        ]
        faults = [orders[0] if orders and certificates.is_invalid(fault) else fault for fault in faults]
    if route.redirect is not None and not faults and upgrades(url, route):
        secure = changed(url, scheme="https", port=route.redirect.port or DEFAULT_PORTS["https"])
        target, (first, *others) = follow(view, secure, namespace)
        return target, [first.behind(f"redirects to {secure}, which {first.state}"), *others]
    faults += _backend_faults(view, request, route, owner, send=not taken)
    first, *others = by_severity(faults) or [_success(request, route, owner)]
    return owner, [replace(first, findings=tuple(dict.fromkeys((rule, *request.steps, *first.findings)))), *others]


def _owner(view: View, route: Route) -> Document | None:
    kind, _, key = route.name.partition("/")
    namespace, _, name = key.partition("/")
    return view.get(KINDS[kind], namespace, name) if kind in KINDS else None


def _title(document: Document) -> str:
    return f"{document['kind']} {document['metadata']['name']}"


def _taken_port(view: View, owner: Document, url: Url) -> list[Explanation]:
    """Explain that the visitors of a URL reach a Service, and not the proxy that has the rule of `owner`."""
    namespace = owner["metadata"]["namespace"]
    faults = list(takenports.of_address(view, namespace, url))
    if owner["kind"] == "Ingress":
        faults += takenports.of_ingress_url(view, Ingress.from_dict(owner), url)
    elif owner["kind"] == "Service":  # a rule for TLS passthrough has only the name of its backend
        for document in view.list(INGRESS, namespace):
            if any(_covers(host, url.host) for host in _hosts(document)):
                faults += takenports.of_ingress_url(view, Ingress.from_dict(document), url)
    else:
        faults += gateways.taken_port_faults(view, owner, url)
    return faults[:1]


def _backend_faults(
    view: View, request: Request, route: Route, owner: Document, *, send: bool
) -> Iterator[Explanation]:
    """Yield the faults of a route's backends, and then of its responses, which explain a failure less well."""
    if route.redirect is not None or 0 < route.status < 400:
        return
    backends = [backend for backend in route.backends if backend.weight]
    if route.status or not backends or not all(backend.service or backend.address for backend in backends):
        is_ingress = owner["kind"] == "Ingress"
        faults = (
            ingresses.closures(view, Ingress.from_dict(owner)) if is_ingress else gateways.route_faults(view, owner)
        )
        reasons = [fault for fault in faults if fault.grade is Grade.WRONG]
        state = f"returns {route.status or 500}"
        yield from (_as_url_fault(owner, reason, state) for reason in reasons)
        if not reasons and is_ingress and (refusal := ingresses.refusal(view, owner)):
            yield _as_url_fault(owner, refusal, state)  # for a global restriction, or another namespace's path
        elif not reasons:
            cause = Cause("no-usable-backend", "the rule of {route} has no usable backend", route=_title(owner))
            fix = Fix("point the rule at a Service that exists", label(owner["kind"], owner["metadata"]["name"]))
            yield symptom("", cause, fix).behind(state, *warnings(view, PartialObject.from_dict(owner)))
        return
    responses = list(request.response_faults()) if send else []
    state = "fails for some requests" if request.status or len(backends) > 1 else UNREACHABLE
    is_explained = False
    for backend in backends:
        namespace, _, name = backend.service.partition("/")
        problem = services.backend_problem(view, namespace, name, backend.port)
        if problem is not None and services.is_asleep(view, namespace, name):
            yield _asleep(problem, route, owner)
        elif problem is not None:
            is_explained = not problem.undecided and not has_endpoints(view, route)
            ref = Ref("Service", namespace, name)
            cause = problem.cause
            if not cause.has_subject(ref):
                cause = cause.wrapped("{object} {state}: {cause}", object=ref, state=problem.state)
            if not (problem.undecided and request.status):
                grade = Grade.WRONG if responses and problem.grade is Grade.NOTE else problem.grade
                yield replace(problem, grade=grade, state=problem.state if problem.undecided else state, cause=cause)
        elif (responses or not request.status) and (service := view.get(Service, namespace, name)) is not None:
            yield from connections.blocks_proxies(view, service, backend.port)
    if not is_explained:  # without pods, the response is the proxy's own
        yield from responses


def _asleep(problem: Explanation, route: Route, owner: Document) -> Explanation:
    if route.hold:
        return held.woken_by_request(problem, route.hold)
    fix = Fix(
        f"to let requests wait and wake it, set the annotation {HOLD_REQUESTS}: 30s",
        label(owner["kind"], owner["metadata"]["name"]),
        namespace=owner["metadata"]["namespace"],
    )
    return replace(problem, remedy=fix, findings=(Finding(text="requests get 503 until a pod is ready"),))


def _as_url_fault(owner: Document, reason: Explanation, state: str) -> Explanation:
    """Restate an object's fault as the reason why a URL fails."""
    grade = Grade.WRONG if reason.grade is Grade.NOTE else reason.grade
    cause = reason.cause.wrapped("{route} {state}: {cause}", route=_title(owner), state=reason.state)
    return replace(reason, grade=grade, state=state, cause=cause)


def _success(request: Request, route: Route, owner: Document) -> Explanation:
    if route.redirect is not None or route.status:
        status = route.redirect.code if route.redirect is not None else route.status
        return Explanation(
            grade=Grade.FINE, state=f"is answered by the proxy with {status}, as {_title(owner)} specifies"
        )
    backends = listed(backend.service.partition("/")[2] or backend.address for backend in route.backends)
    routed = f"is routed by {_title(owner)} to Service {backends}"
    if not request.status:
        return Explanation(grade=Grade.FINE, state=f"{routed}, but no request was sent", undecided=True)
    if request.status >= 400:
        cause = Cause("request-refused", "the request is refused, which may be intended")
        state = f"{routed}, and returns {request.status}"
        return Explanation(grade=Grade.PAST, state=state, cause=cause, undecided=True)
    limits = Finding(text="not checked: public DNS, and the network between clients and the nodes")
    return Explanation(grade=Grade.FINE, state=f"{routed}, and returns {request.status}", findings=(limits,))


def _unrouted(view: View, request: Request, namespace: str) -> tuple[Document | None, list[Explanation]]:
    """Explain a URL for which no proxy has a route that the caller may read."""
    url = request.url
    scopes = {kind: "" if view.may_list(kind, "") else namespace for kind in (INGRESS, HTTP_ROUTE)}
    documents = [document for kind, scope in scopes.items() for document in view.list(kind, scope)]
    with_host = [document for document in documents if any(_covers(host, url.host) for host in _hosts(document))]
    with_host.sort(key=lambda document: not _may_match(document, url))
    for document in with_host:
        if faults := by_severity(_object_faults(view, document, url)):
            return document, faults
    if not request.answered:
        cause = quoted("not-checked", request.unchecked[0].reason)
        return None, [Explanation(grade=Grade.WAITING, state="was not checked", cause=cause, undecided=True)]
    if with_host:
        return with_host[0], [_unmatched(view, with_host[0], url)]
    owners = {host: _title(document) for document in documents for host in _hosts(document) if host}
    hosts = [f"{host} in {owners[host]}" for host in get_close_matches(url.host, owners, 3, 0)]
    hosts_note = f" (the closest hosts: {listed(hosts)})" if hosts else ""
    if any(scopes.values()):
        cause = Cause(
            "hidden",
            "no Ingress or HTTPRoute in namespace {namespace} has the host {host}{closest}",
            namespace=namespace,
            host=url.host,
            closest=hosts_note,
        )
        state = "has no route that you may read"
        return None, [Explanation(grade=Grade.WAITING, state=state, cause=cause, undecided=True)]
    cause = Cause(
        "no-route-for-host", "no Ingress or HTTPRoute has the host {host}{closest}", host=url.host, closest=hosts_note
    )
    return None, [wrong(NO_ROUTE, cause, "add a rule for it, or correct the URL")]


def _object_faults(view: View, document: Document, url: Url) -> Iterator[Explanation]:
    if not _may_match(document, url):
        return
    if document["kind"] == "HTTPRoute":
        faults = [*gateways.route_faults(view, document), *gateways.listener_faults(view, document, url)]
    else:
        faults = list(ingresses.class_faults(view, document))
        if not faults:
            yield from _taken_port(view, document, url)
        if url.port != DEFAULT_PORTS[url.scheme]:
            cause = Cause("not-checked", "Ingresses use the ports 80 and 443, not {port}", port=url.port)
            remedy = "if a load balancer forwards that port, ask again without it"
            faults.append(
                Explanation(grade=Grade.WAITING, state="was not checked", cause=cause, remedy=remedy, undecided=True)
            )
    yield from (fault if fault.undecided else _as_url_fault(document, fault, NO_ROUTE) for fault in faults)


def _unmatched(view: View, document: Document, url: Url) -> Explanation:
    """Explain why the proxies have no route for a URL, although an Ingress or HTTPRoute has its host."""
    metadata = document["metadata"]
    target = label(document["kind"], metadata["name"])
    if not _may_match(document, url):
        paths = listed((f"{path} ({path_type})" for path_type, path in _paths(document, url.host)), 5)
        cause = Cause(
            "no-route-for-path",
            "no path of {route} matches {path} (it has {paths})",
            route=_title(document),
            path=url.path,
            paths=paths,
        )
        return wrong(NO_ROUTE, cause, Fix("add or widen a path", target))
    if refusal := ingresses.refusal(view, document):
        return _as_url_fault(document, refusal, NO_ROUTE)
    cause = Cause(
        "no-rule-matches",
        "the proxies match no rule of {route} for a GET request without further headers",
        route=_title(document),
    )
    return Explanation(
        grade=Grade.WAITING,
        state=NO_ROUTE,
        cause=cause,
        remedy=Fix("if it was not changed just now, check its hosts, paths and matches", target),
        undecided=True,
    )


def _covers(pattern: str, host: str) -> bool:
    return pattern == host or (pattern.startswith("*.") and host.endswith(pattern[1:]))


def _hosts(document: Document) -> list[str]:
    spec = document["spec"]
    if document["kind"] == "Ingress":
        return [rule.get("host", "") for rule in spec.get("rules") or ()]
    return list(spec.get("hostnames") or ())


def _paths(document: Document, host: str) -> list[tuple[str, str]]:
    """The type and value of each path."""
    if document["kind"] == "HTTPRoute":
        return gateways.route_paths(document)
    rules = (rule for rule in document["spec"].get("rules") or () if _covers(rule.get("host", ""), host))
    paths = (path for rule in rules for path in (rule.get("http") or {}).get("paths") or ())
    return [(path.get("pathType", ""), path.get("path") or "/") for path in paths]


def _may_match(document: Document, url: Url) -> bool:
    """Whether any path may match a URL. Regular expressions are not evaluated, and count as possible matches."""

    def matches(path_type: str, path: str) -> bool:
        if path_type in ("Prefix", "PathPrefix"):
            return f"{url.path}/".startswith(f"{path.rstrip('/')}/")
        return path == url.path if path_type == "Exact" else True

    has_default = bool(document["spec"].get("defaultBackend"))
    return has_default or any(matches(*path) for path in _paths(document, url.host))
