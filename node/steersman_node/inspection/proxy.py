"""Finds the port, certificate and route that the node's proxy has for a URL. Nothing is sent."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator, Mapping
from contextlib import suppress
from urllib.parse import parse_qsl

import re2  # type: ignore[import-untyped]
from cryptography import x509

from steersman.types import Pod, Secret
from steersman.types.proxy import Chain, Port, ProxyHost, Route
from steersman_common.kubelet.admission import ports_of
from steersman_common.nodes.inspections import Certificate, FindRoute, Routing, Url
from steersman_net.view import OpenPort
from steersman_node.checks import ports
from steersman_node.envoy.api import matcher_pb2
from steersman_node.envoy.manager import EnvoyManager
from steersman_node.envoy.matches import request_match
from steersman_node.envoy.secrets import pair_of
from steersman_node.state.assignments import Assignments


async def routing(question: FindRoute, assignments: Assignments, envoy: EnvoyManager) -> Routing:
    """Describe how the proxy routes a URL. If several addresses serve its port, use the one with the best matching route."""
    url, hosts = question.url, assignments.objects[ProxyHost.KIND]
    gateway = question.gateway if question.gateway is not None else _gateway_at(url, assignments, envoy)
    candidates = [(port, *await _route(port, url, hosts)) for port in ports_for(url, gateway, envoy)]
    if not candidates:
        return Routing()

    def fit(candidate: tuple[Port, Route | None, str]) -> tuple[bool, bool, int, bool]:
        """Rank by: having a route, a named host in the preferred namespace, and then the most specific domain."""
        port, route, domain = candidate
        is_preferred = route is not None and route.name.split("/")[1:2] == [question.namespace]
        return (
            route is not None,
            is_preferred and domain != "*",
            len(domain.lstrip("*")),
            is_preferred or not port.gateway,
        )

    port, route, _ = max(candidates, key=fit)
    problem, taken = await port_problem(port.number, assignments, envoy, name_programs=question.name_programs)
    chain = _chain(port, url.host)
    if chain is None:
        return Routing(has_port=True, port_problem=problem, port_taken=taken, tls=True)
    return Routing(
        has_port=True,
        port_problem=problem,
        port_taken=taken,
        tls=chain.tls or (bool(chain.server_names) if chain.table or chain.server_names else url.scheme == "https"),
        certificate=certificate(chain, url.host, assignments.objects["Secret"]) if chain.tls else None,
        route=route,
        rejection=envoy.rejection(route) if route is not None else "",
        gateway=port.gateway,
    )


async def _route(port: Port, url: Url, hosts: Mapping[str, ProxyHost]) -> tuple[Route | None, str]:
    """Return the route that a request for the URL matches at this port, and the route's domain."""
    chain = _chain(port, url.host)
    if chain is not None and chain.table:
        host = next((hosts[key] for domain in _domains(url.host) if (key := f"{chain.table}/{domain}") in hosts), None)
        return (await asyncio.to_thread(first_match, host, url), host.name) if host is not None else (None, "")
    if chain is not None and chain.backends and chain.backends[0].service:
        route = Route(name=f"service/{chain.backends[0].service}", backends=chain.backends)
        return route, next(iter(chain.server_names), "*")
    return None, ""


def ports_for(url: Url, gateway: str | None, envoy: EnvoyManager) -> list[Port]:
    """Return the proxy's ports that serve a URL's port. A Gateway without its own ports uses the shared address."""
    configured = envoy.ports()
    all_ports = configured.ports if configured is not None else ()
    if gateway and not any(port.gateway == gateway for port in all_ports):
        gateway = ""
    return [
        port
        for port in all_ports
        if (port.protocol, port.public_number) == ("TCP", url.port) and gateway in (None, port.gateway)
    ]


def _gateway_at(url: Url, assignments: Assignments, envoy: EnvoyManager) -> str | None:
    """Return the Gateway whose address is the URL's host, in the form of `FindRoute.gateway`."""
    gateways = {port.number: port.gateway for port in ports_for(url, None, envoy)}
    for service in assignments.objects["Service"].values():
        if any(balancer.ip == url.host for balancer in service.status.load_balancer.ingress):
            for port in service.spec.ports:
                if port.port == url.port and port.target_port in gateways:
                    return gateways[port.target_port]
    return None


def obstacle(port: Port, url: Url) -> str:
    """Return why the agent cannot send a visitor's request to a port, or "" if it can."""
    chain = _chain(port, url.host)
    if chain is not None and chain.client_validation is not None and not chain.client_validation.optional:
        return "the listener requires a client certificate"
    return "visitors come through a load balancer with the PROXY protocol" if port.clients.proxy_protocol else ""


def hidden_by_host_port(number: int, assignments: Assignments, *, name_pod: bool) -> str:
    """Describe a pod whose hostPort gets the port's connections, although Envoy listens on it."""
    for pod in assignments.objects[Pod.KIND].values():
        if not pod.finished and not pod.spec.host_network and ("TCP", number, "") in ports_of(pod):
            holder = f"pod {pod.key}" if name_pod else "a pod"
            return f"the hostPort of {holder} takes port {number}, so requests do not reach the built-in proxy"
    return ""


async def port_problem(
    number: int, assignments: Assignments, envoy: EnvoyManager, *, name_programs: bool
) -> tuple[str, bool]:
    """Why a port's connections do not reach Envoy, and whether that is because another program gets them."""
    if hiding := hidden_by_host_port(number, assignments, name_pod=name_programs):
        return hiding, True
    if envoy.process.pid and OpenPort("TCP", number) in envoy.open_ports:
        return "", False
    holder = ports.holder(await asyncio.to_thread(ports.read, [number]), ports.Port("", number, ""))
    if holder is not None and holder.pid and holder.pid != envoy.process.pid:
        return f"port {number} is in use by {ports.describe(holder) if name_programs else 'another program'}", True
    if not envoy.process.pid:
        return envoy.start_error or "Envoy is not running", False
    return f"Envoy does not listen on port {number}", False


def _domains(host: str) -> Iterator[str]:
    """The domains that match a host, in the order in which Envoy prefers them."""
    yield host
    while host := host.partition(".")[2]:
        yield f"*.{host}"
    yield "*"


def _chain(port: Port, host: str) -> Chain | None:
    by_name = {name: chain for chain in port.chains for name in chain.server_names or ("*",)}
    return next((by_name[domain] for domain in _domains(host) if domain in by_name), None)


def first_match(host: ProxyHost, url: Url) -> Route | None:
    """Return the first route that matches a plain GET request for the URL."""
    return next((route for route in host.routes if _matches(route, url)), None)


def _matches(route: Route, url: Url) -> bool:
    """Return whether a route matches a URL. This evaluates the same matcher that Envoy receives, so the two agree."""
    match = request_match(route)
    headers = {":authority": url.authority, ":method": "GET", ":path": url.target, ":scheme": url.scheme}
    for header in match.headers:
        value = headers.get(header.name)
        if value is None:
            if not (header.present_match and header.invert_match):
                return False
        elif (header.present_match or _text_matches(header.string_match, value)) == header.invert_match:
            return False
    query = dict(reversed(parse_qsl(url.query, keep_blank_values=True)))
    for parameter in match.query_parameters:
        if parameter.name not in query or not _text_matches(parameter.string_match, query[parameter.name]):
            return False
    if match.HasField("safe_regex"):
        return _regex_matches(match.safe_regex.regex, url.path)
    fold = str.lower if route.match.path.ignore_case else str
    if match.path_separated_prefix:
        return fold(f"{url.path}/").startswith(fold(f"{match.path_separated_prefix}/"))
    return bool(match.prefix) or fold(url.path) == fold(match.path)


def _text_matches(matcher: matcher_pb2.StringMatcher, value: str) -> bool:
    if matcher.HasField("safe_regex"):
        return _regex_matches(matcher.safe_regex.regex, value)
    return value.startswith(matcher.prefix) if matcher.HasField("prefix") else value == matcher.exact


def _regex_matches(pattern: str, value: str) -> bool:
    with suppress(re2.error):
        return re2.fullmatch(pattern, value) is not None
    return False


def certificate(chain: Chain, host: str, secrets: Mapping[str, Secret]) -> Certificate:
    """The chain's certificate that covers the host, or else its first."""
    candidates = [_describe_certificate(key, secrets.get(key)) for key in chain.certificates] or [Certificate()]
    return next((candidate for candidate in candidates if candidate.covers(host)), candidates[0])


def _describe_certificate(key: str, secret: Secret | None) -> Certificate:
    pair = pair_of(secret)
    if pair is None:
        return Certificate(key, exists=secret is not None)
    leaf = x509.load_pem_x509_certificates(pair.chain)[0]
    names: list[str] = []
    with suppress(x509.ExtensionNotFound, ValueError):
        alternative = leaf.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
        names += [name.lower() for name in alternative.get_values_for_type(x509.DNSName)]
        names += map(str, alternative.get_values_for_type(x509.IPAddress))
    return Certificate(
        key,
        exists=True,
        usable=True,
        names=tuple(names),
        not_before=leaf.not_valid_before_utc,
        not_after=leaf.not_valid_after_utc,
        self_signed=leaf.issuer == leaf.subject,
    )
