"""Follows a GET request along the route that the nodes' proxies have for it: port, certificate, route and response."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from typing import Final
from urllib.parse import urljoin

from msgspec.structs import replace as changed

from steersman.answers import Finding
from steersman.types import Pod, Service
from steersman.types.proxy import ASLEEP, STOPPED, Route
from steersman_common.nodes.inspections import DEFAULT_PORTS, Response, Routing, Url
from steersman_control.ingress.nginx.values import PREFIX
from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.cluster.view import View
from steersman_control.insight.why.explanation import Explanation, Grade, listed, note, presumed, wrong
from steersman_control.insight.why.fixes import Remedy, advise_check
from steersman_control.insight.why.observe.ingress import certificates
from steersman_control.insight.why.observe.network.services import endpoints, is_asleep
from steersman_control.transport.questions import Unchecked

UNREACHABLE: Final = "is unreachable"
MAX_REQUESTS: Final = 3  # per URL; each request goes through a different node
MAX_URLS: Final = 3  # per Ingress or route


class Request:
    """The checks of one URL at the nodes' proxies. Show `route` only to callers who may read its Ingress or route.

    `gateway` and `namespace` select the address, as in `FindRoute`.

    Attributes:
        steps: a finding for each check that passed or was skipped.
        status: the HTTP status of an acceptable response, or 0 if there was none.
    """

    def __init__(self, view: View, url: Url, gateway: str | None, namespace: str = "") -> None:
        self._view = view
        self.url = url
        replies = view.nodes.routings(url, gateway, namespace)
        self.unchecked = [reply for reply in replies.values() if isinstance(reply, Unchecked)]
        if not replies:
            self.unchecked = [Unchecked("no ready node can be asked")]
        self.answered = len(self.unchecked) < len(replies)
        self._routings = {
            node: reply for node, reply in replies.items() if isinstance(reply, Routing) and reply.has_port
        }
        self._routing = next((routing for routing in self._routings.values() if routing.route), None)
        self.route = self._routing.route if self._routing is not None else None
        self._gateway = self._routing.gateway if self._routing is not None else ""
        self.steps = [unchecked.finding("a node's proxy") for unchecked in self.unchecked]
        self.status = 0

    def port_faults(self) -> Iterator[Explanation]:
        """Explain that some nodes' proxies do not listen on the URL's port."""
        closed = {node: routing for node, routing in self._routings.items() if routing.port_problem}
        if listening := [node for node in self._routings if node not in closed]:
            self.steps.append(Finding(text=f"port {self.url.port}: the proxy listens on {listed(listening)}"))
        if closed:
            node, routing = next(iter(closed.items()))
            check = advise_check("if this persists, check the node", "steer why node/{}", node)
            cause = Cause(
                "proxy-port-closed", "on node {node}, {port_problem}", node=node, port_problem=routing.port_problem
            )
            yield Explanation(
                grade=Grade.WRONG if routing.port_taken else Grade.WAITING,
                state=f"{UNREACHABLE} at {listed(closed)}" if listening else UNREACHABLE,
                cause=cause,
                remedy="use another port, or move that program to one" if routing.port_taken else check,
            )

    def certificate_faults(self, namespace: str) -> Iterator[Explanation]:
        """Explain why clients would reject the certificate. Name only readable Secrets and those in `namespace`."""
        certificate = next((routing.certificate for routing in self._routings.values() if routing.certificate), None)
        if certificate is not None and self.url.scheme == "https":
            verdict = certificates.presented(self._view, certificate, self.url.host, namespace, self._view.tls_time)
            if verdict.grade is Grade.FINE:
                self.steps += verdict.findings
            else:
                yield verdict

    def proxy_faults(self, namespace: str) -> Iterator[Explanation]:
        """Yield the faults that occur before the proxy chooses a backend."""
        yield from self.port_faults()
        if self._routing is not None and self._routing.tls != (self.url.scheme == "https"):
            scheme = "https" if self._routing.tls else "http"
            cause = Cause("wrong-scheme", "port {port} serves {scheme}", port=self.url.port, scheme=scheme.upper())
            yield wrong(UNREACHABLE, cause, f"use {scheme}://")
        yield from self.certificate_faults(namespace)
        for node, routing in self._routings.items():
            if routing.rejection and routing.route == self.route:
                yield Explanation(
                    grade=Grade.WRONG,
                    state="is not served as configured",
                    cause=Cause(
                        "proxy-rejects-rule",
                        "Envoy rejected its rule for {path}: {rejection}",
                        path=self.url.path,
                        rejection=routing.rejection,
                    ),
                    remedy="correct or remove the rule. Until then, Envoy keeps its previous version, if there was one",
                    findings=(Finding(text=f"reported by node {node}"),),
                )
                return

    def response_faults(self, tolerated: Sequence[int] = ()) -> Iterator[Explanation]:
        """Send the request through some nodes, and judge the responses."""
        route = self.route
        step = f"GET {self.url}"
        nodes = [
            node
            for node, routing in self._routings.items()
            if routing.route == route and not routing.port_problem and not routing.rejection
            if routing.tls == (self.url.scheme == "https")
        ][:MAX_REQUESTS]
        if route is None or not nodes:
            return
        if obstacle := self._obstacle(route):
            self.steps.append(obstacle.finding(step))
            return
        faults: dict[str, Explanation] = {}
        for node, reply in zip(nodes, self._view.nodes.responses(nodes, self.url, route, self._gateway), strict=True):
            if isinstance(reply, Unchecked):
                self.steps.append(reply.finding(step))
                continue
            self.steps.append(Finding(text=f"{step} through node {node}: {_summary(reply)}"))
            fault = self._redirect_loop(route, reply) or judge(self.url, route, reply)
            if fault is not None and reply.status not in tolerated:
                faults[node] = fault
            else:
                self.status = reply.status
        if faults:
            fault = next(iter(faults.values()))
            if self.status:
                remedy = f"other nodes get a response, so check each pod, and the network of node {next(iter(faults))}"
                fault = replace(fault, state=f"fails at {listed(faults)}", remedy=remedy)
            yield fault

    def _redirect_loop(self, route: Route, response: Response) -> Explanation | None:
        """Explain a redirect to the same URL, or to its HTTP form if the proxy sends that back to HTTPS."""
        if not (response.location and 300 <= response.status < 400):
            return None
        try:
            target = Url.parse(urljoin(str(self.url), response.location))
        except ValueError:
            return None
        if target != self.url:
            if target != changed(self.url, scheme="http", port=DEFAULT_PORTS["http"]):
                return None
            plain = Request(self._view, target, self._gateway).route
            if plain is None or self.url.scheme != "https" or not upgrades(target, plain):
                return None
        cause = Cause(
            "redirect-loop",
            "the application behind Service {services} redirects to {target}",
            services=listed(backend.service.partition("/")[2] for backend in route.backends),
            target="the same URL" if target == self.url else "HTTP, and the proxy redirects back to HTTPS",
        )
        remedy = "make it trust the header X-Forwarded-Proto. If it serves TLS itself, set backend-protocol: HTTPS"
        return presumed(f"returns {response.status}", cause, remedy)

    def _obstacle(self, route: Route) -> Unchecked | None:
        """Why no request may be sent along a route."""
        if route.name.startswith("service/"):
            return Unchecked("the proxy passes connections on without reading them")
        if not route.backends:
            return Unchecked("the route has no backend")
        for backend in route.backends:
            namespace, _, name = backend.service.partition("/")
            service = self._view.get(Service, namespace, name)
            if service is None:
                return Unchecked("a backend is not a Service that you can read")
            if service.spec.type == "ExternalName" or not service.spec.selector:
                return Unchecked(f"Service {name} leads to addresses that its author chose")
            if route.workload == ASLEEP or is_asleep(self._view, namespace, name):
                return Unchecked("a request would wake the application")
        if route.hold and route.workload != STOPPED and not has_endpoints(self._view, route):
            return Unchecked("a request would wait for a ready pod")
        return None


def upgrades(url: Url, route: Route) -> bool:
    """Whether a route only redirects from HTTP to HTTPS."""
    redirect = route.redirect
    if redirect is None or (url.scheme, redirect.scheme) != ("http", "https"):
        return False
    return redirect.host in ("", url.host) and not (redirect.path or redirect.location) and redirect.prefix is None


def has_endpoints(view: View, route: Route) -> bool:
    """Whether any of a route's backends may have a ready pod."""
    for backend in route.backends:
        namespace, _, name = backend.service.partition("/")
        service = view.get(Service, namespace, name)
        if service is None or not view.may_list(Pod, namespace) or endpoints(view, service):
            return True
    return False


def _summary(response: Response) -> str:
    return response.error or f"{response.status} {response.location or response.proxy_error}".strip()


def judge(url: Url, route: Route, response: Response) -> Explanation | None:
    """Explain a failed response. Return None for any other response, including an authentication challenge."""
    status = response.status
    services = listed(backend.service.partition("/")[2] for backend in route.backends)
    logs = "check the application's log"

    def fault(cause: Cause, remedy: Remedy = "", grade: Grade = Grade.WRONG) -> Explanation:
        state = f"returns {status}" if status else "fails"
        return Explanation(grade=grade, state=state, cause=cause, remedy=remedy, is_symptom=grade < Grade.NOTE)

    if response.timed_out:
        cause = Cause(
            "request-timeout",
            "a request through the proxy to Service {services} got {error}",
            services=services,
            error=response.error,
        )
        return fault(cause, f"{logs}, and the pod network", Grade.WAITING)
    if not status:
        cause = Cause("proxy-request-failed", "the request to the proxy failed: {error}", error=response.error)
        return fault(cause, "ask again, and check the node if this persists")
    if status == 403 and response.proxy_error:
        cause = Cause(
            "client-address-refused",
            "the route admits only some client addresses, and the node's own is not among them",
        )
        return replace(fault(cause, grade=Grade.PAST), state="was not checked to its end", undecided=True)
    if response.proxy_error.startswith("upstream request timeout"):
        cause = Cause(
            "request-timeout",
            "the application behind Service {services} does not answer within the route's timeout",
            services=services,
        )
        return fault(cause, f"{logs}, or raise the timeout")
    if "CERTIFICATE_VERIFY_FAILED" in response.proxy_error:
        cause = Cause(
            "backend-certificate-rejected",
            "the proxy does not accept the certificate of the pods of Service {services}",
            services=services,
        )
        return replace(
            fault(cause, "correct that certificate, or the CA and name that the route expects"), may_be_cause=True
        )
    if response.proxy_error:
        reason = response.proxy_error.rpartition("reset reason: ")[2].partition(",")[0]
        remedy = "check whether they expect TLS or gRPC, and set backend-protocol or appProtocol to match"
        if reason.startswith("no healthy upstream"):
            remedy = "check that the Service has the route's port, and a ready pod behind it"
        elif any(backend.tls for backend in route.backends):
            cause = Cause(
                "backend-handshake-fails",
                "the route tells the proxy to speak TLS to the pods of Service {services}, and the handshake fails",
                services=services,
            )
            return replace(fault(cause, "remove backend-protocol, or make the pods serve TLS"), may_be_cause=True)
        cause = Cause(
            "backend-response-invalid",
            "the proxy gets no valid response from the pods of Service {services} ({reason})",
            services=services,
            reason=reason,
        )
        return fault(cause, remedy)
    if status >= 500 and route.external_auth is not None:
        cause = Cause(
            "server-error",
            "the application behind Service {services}, or the route's authentication server, fails",
            services=services,
        )
        return fault(cause, "check the logs of both")
    if status >= 500:
        cause = Cause(
            "server-error", "the application behind Service {services} responds with that error", services=services
        )
        return fault(cause, logs)
    if status == 404:
        remedy = "request a path that it serves, or change the route's rewrite-target or URLRewrite"
        return replace(fault(_not_found(url, route), remedy), may_be_cause=True)
    if status == 400:
        remedy = f"{logs}. If it expects TLS, set backend-protocol: HTTPS or add a BackendTLSPolicy"
        cause = Cause("bad-request", "the application behind Service {services} rejects the request", services=services)
        return fault(cause, remedy, Grade.WAITING)
    return None


def of_object(
    view: View, name: str, urls: Sequence[tuple[Url, str]], *, send: bool
) -> tuple[list[Explanation], list[Request]]:
    """Check sample URLs of the Ingress or route "KIND/NAMESPACE/NAME". Each URL comes with its Gateway's key, or "".

    Returns the faults, and the requests that were tried.
    """
    requests = [Request(view, url, gateway) for url, gateway in urls[:MAX_URLS]]
    faults: list[Explanation] = []
    for request in requests:
        if request.route is None or request.route.name != name:
            continue
        faults += request.proxy_faults(name.split("/")[1])
        if not send:
            continue
        for fault in request.response_faults(tolerated=(400, 404)):  # the rule's own path need not exist
            faults.append(replace(fault, state=f"{fault.state} for {request.url}", findings=tuple(request.steps)))
    return faults or list(_missing_rewrites(view, name, requests)), requests


def _missing_rewrites(view: View, name: str, requests: Sequence[Request]) -> Iterator[Explanation]:
    """Note a rule whose application does not know the rule's path. It may still serve paths below that one."""
    for request in requests:
        route = request.route
        path = request.url.path
        if route is None or route.name != name or request.status != 404 or route.rewrite is not None:
            continue
        peers = [other for other in requests if other.route is not None and other.route.backends == route.backends]
        if route.match.path.value == "/" or any(0 < other.status < 400 for other in peers):
            continue
        if any(probed.startswith(path) for probed in _probed_paths(view, route)):
            continue
        how = f"a URLRewrite filter that replaces {path} with /"
        if name.startswith("ingress/"):
            how = f"the path {path.rstrip('/')}(/|$)(.*) with the annotation {PREFIX}rewrite-target: /$2"
        yield note(
            f"returns 404 for {request.url}", _not_found(request.url, route), f"if it serves its pages at /, use {how}"
        )


def _probed_paths(view: View, route: Route) -> Iterator[str]:
    """Yield the paths that a route's application is known to serve, because its ready pods are probed there."""
    for backend in route.backends:
        namespace, _, name = backend.service.partition("/")
        service = view.get(Service, namespace, name)
        if service is None:
            continue
        for pod in endpoints(view, service)[:1]:
            probes = (probe for entry in pod.spec.containers for probe in (entry.readiness_probe, entry.liveness_probe))
            yield from (probe.http_get.path for probe in probes if probe and probe.http_get)


def _not_found(url: Url, route: Route) -> Cause:
    services = listed(backend.service.partition("/")[2] for backend in route.backends)
    how = "which it receives unchanged" if route.rewrite is None else "after the route's rewrite"
    return Cause(
        "path-not-found",
        "the application behind Service {services} has nothing at {path}, {how}",
        services=services,
        path=url.path,
        how=how,
    )


def summary(requests: Sequence[Request], served: str, findings: Sequence[Finding] = ()) -> Explanation:
    """Explain an object without faults. The text `served` is used only if an application responded without an error."""
    steps = tuple(dict.fromkeys((*findings, *(step for request in requests for step in request.steps))))
    statuses = {request.status: request for request in reversed(requests) if request.status}
    if not statuses:
        state = "shows no fault, but no request was sent through it"
        return Explanation(grade=Grade.FINE, state=state, findings=steps, undecided=True)
    status = min(statuses)
    if status >= 400:
        served = "reaches its application"
    return Explanation(
        grade=Grade.FINE, state=f"{served}, and returns {status} for {statuses[status].url}", findings=steps
    )


def sample_url(scheme: str, host: str, port: int, path: str) -> Url | None:
    """Build a URL that a rule matches. Return None if its path is a regular expression, or the URL is invalid."""
    if set(path) & set("()[]{}*+?|^$\\"):
        return None
    try:
        return Url.parse(f"{scheme}://{host.replace('*', 'why') or 'localhost'}:{port}{path or '/'}")
    except ValueError:
        return None
