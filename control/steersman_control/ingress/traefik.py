"""Serves Ingresses that were written for k3s's Traefik. `steersman_common.foreign` decides which settings work.

The annotations apply to every class, because an Ingress without a class gets ours. Traefik's defaults apply only to the
class traefik: no redirect to HTTPS, string prefixes, and TLS to a backend port that looks like HTTPS.

A route is "closed" if it has an access restriction that cannot be enforced here. It returns 503 for every request.
"""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from functools import cache
from typing import Final

from msgspec.structs import replace

from steersman.types import KubeObject, Service
from steersman.types.ingress import Ingress
from steersman.types.proxy import BackendTLS, Port
from steersman_common import foreign
from steersman_common.components import conflicts
from steersman_common.components.ingressclass import class_of
from steersman_common.components.switches import short_uid
from steersman_common.foreign.findings import TRAEFIK
from steersman_common.foreign.values import TRAEFIK_CLASS, entry_points, is_tls_port, traefik_options
from steersman_control.ingress.nginx.annotations import Settings
from steersman_control.ingress.nginx.globalsettings import GlobalSettings
from steersman_control.ingress.nginx.values import PREFIX
from steersman_control.ingress.rules import Rule

TLS_PORT: Final = 443


@dataclasses.dataclass(frozen=True, slots=True)
class Router:
    """Traefik's settings for an Ingress. The defaults change nothing.

    Attributes:
        matcher: Traefik's matcher for ImplementationSpecific paths, or "".
        findings: the settings that do not work as in Traefik.
    """

    http: bool = True
    https: bool = True
    matcher: str = ""
    string_prefixes: bool = False
    findings: tuple[foreign.Finding, ...] = ()


def read(ingress: Ingress, settings: Settings, cluster: GlobalSettings) -> tuple[Router, Settings]:
    """Return an Ingress's router, and its settings with Traefik's applied."""
    annotations, is_traefik = ingress.metadata.annotations, class_of(ingress) == TRAEFIK_CLASS
    manifest = {
        "kind": ingress.KIND,
        "metadata": {"annotations": annotations, "labels": ingress.metadata.labels},
        "spec": {"ingressClassName": class_of(ingress)},
    }
    findings = tuple(foreign.problems(manifest))
    if short_uid(ingress.uid) in cluster.behind_traefik:
        findings += (foreign.Finding(TRAEFIK, foreign.CLOSED, "", *conflicts.BEHIND_TRAEFIK),)
    options, (http, https, _) = traefik_options(annotations), entry_points(annotations)
    if any(finding.effect == foreign.CLOSED for finding in findings):
        settings = dataclasses.replace(settings, route=settings.route.closed())
        # Its requests must not reach a broader route. That includes HTTP, which many Traefiks redirect globally.
        http, https = True, https or not http
    elif settings.route.restricts_access and not http:  # for the same reason
        settings = dataclasses.replace(settings, force_ssl_redirect=True)
    redirect_is_set = f"{PREFIX}ssl-redirect" in annotations or "ssl-redirect" in cluster.defaults
    if (is_traefik or "router.entrypoints" in options) and not redirect_is_set:
        settings = dataclasses.replace(settings, ssl_redirect=False)
    matcher = options.get("router.pathmatcher", "")
    return Router(http or settings.force_ssl_redirect, https, matcher, is_traefik, findings), settings


class Backends:
    """Applies the settings that Traefik reads from Services. `problems` lists the Ingresses that a Service closes."""

    def __init__(self, lookup: Callable[[str, str], Service | None]) -> None:
        self.problems: list[tuple[KubeObject, str]] = []
        self._lookup = cache(lookup)  # an instance serves one update
        self._closed: set[str] = set()

    def rule(self, rule: Rule) -> Rule:
        ingress, route = rule.owner, rule.route
        if not isinstance(ingress, Ingress):
            return rule
        is_traefik, backends = class_of(ingress) == TRAEFIK_CLASS, list(route.backends)
        for index, backend in enumerate(backends):
            service = self._lookup("Service", backend.service)
            if service is None or not (is_traefik or service.metadata.annotations):
                continue
            options = traefik_options(service.metadata.annotations)
            if options and (finding := restriction(service)):
                self._closed.add(backend.service)
                self.problems.append((ingress, f"Service {service.name}: {finding.message}"))
                return dataclasses.replace(rule, route=route.closed())
            scheme = options.get("service.serversscheme")
            if scheme == "h2c":
                backends[index] = replace(backend, protocol="http2")
            elif scheme == "https" or (not scheme and is_traefik and _is_https(service, backend.port)):
                backends[index] = replace(backend, tls=backend.tls or BackendTLS())
        if tuple(backends) == route.backends:
            return rule
        return dataclasses.replace(rule, route=replace(route, backends=tuple(backends)))

    def port(self, port: Port) -> Port:
        """Remove TLS passthrough to the Services that `rule` found closed."""
        chains = (
            chain for chain in port.chains if not any(backend.service in self._closed for backend in chain.backends)
        )
        return replace(port, chains=tuple(chains)) if self._closed and port.number == TLS_PORT else port


def restriction(service: Service) -> foreign.Finding | None:
    """Return the setting of a Service that closes the Ingress routes to it."""
    findings = foreign.review({"kind": service.KIND, "metadata": {"annotations": service.metadata.annotations}})
    return next((finding for finding in findings if finding.effect == foreign.CLOSED), None)


def _is_https(service: Service, name: str) -> bool:
    ports = (port for port in service.spec.ports if name in (port.name, str(port.port)))
    return name == str(TLS_PORT) or any(is_tls_port(port.port, port.name) for port in ports)
