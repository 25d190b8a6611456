"""Joins the translations of all Ingresses into the route tables and ports for HTTP and HTTPS. Pure.

Canaries and TLS passthrough change how other Ingresses' requests are served. Both give way to a restriction.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final

from msgspec.structs import replace as changed

from steersman.types import KubeObject
from steersman.types.proxy import (
    Backend,
    BackendTLS,
    Chain,
    Port,
    RequestMatch,
)
from steersman_control.ingress.claims import HTTP, HTTPS, PASSTHROUGH
from steersman_control.ingress.ingresses import (
    ALWAYS,
    HTTP_PORT,
    HTTPS_PORT,
    PLAIN,
    UNNAMED,
    WITH_CERTIFICATE,
    IngressRoute,
    TranslatedIngress,
)
from steersman_control.ingress.nginx import canaries
from steersman_control.ingress.nginx.canaries import Canary
from steersman_control.ingress.nginx.values import PREFIX
from steersman_control.ingress.rules import ALL, Rule

TERMINATED: Final = (
    f"annotation {PREFIX}ssl-passthrough has no effect on host {{host}}, because a route there restricts access. The "
    "proxy terminates TLS with the certificate in spec.tls, and connects to the backend with TLS"
)
RESTRICTED_CANARY: Final = (
    "is not served: it has restrictions, but a canary gets those of its main Ingress. Give both the same restrictions"
)


def join(
    translations: Sequence[TranslatedIngress], default_certificate: str = "", awaited_secrets: Collection[str] = ()
) -> tuple[dict[str, list[Rule]], tuple[Port, ...]]:
    """Combine translations, given oldest first, into the HTTP and HTTPS tables and ports. No Ingress means no ports.

    The hosts of `awaited_secrets` get the default certificate.
    """
    if not translations:
        return {}, ()
    certificates: dict[str, tuple[str, ...]] = {}
    passthroughs: dict[str, Backend] = {}
    for translation in translations:
        for domain, secrets in translation.certificates:
            certificates.setdefault(domain, tuple(key for key in secrets if key not in awaited_secrets))
        for domain, backend in translation.passthroughs:
            passthroughs.setdefault(domain, backend)
    secure = certificates.keys() | passthroughs.keys()
    routes = _with_canaries(translations)
    terminated = {domain: passthroughs.pop(domain) for domain in terminated_hosts(translations)}
    plain = [
        rule
        for route in routes
        if HTTP in route.tables
        for rule in (route.upgraded if _is_upgraded(route, secure) else (route.rule,))
    ]
    encrypted = [route.secure for route in routes if HTTPS in route.tables]
    if terminated:
        encrypted = [_with_backend_tls(rule, terminated.get(rule.domain)) for rule in encrypted]
    tables = {HTTP: plain, HTTPS: encrypted}
    if default_certificate:
        certificates = {
            domain: secrets or (default_certificate,) for domain, secrets in {ALL: (), **certificates}.items()
        }
    ports = (
        Port(number=HTTP_PORT, chains=(Chain(name=PLAIN, table=HTTP),)),
        Port(number=HTTPS_PORT, chains=tuple(_chains(certificates, passthroughs))),
    )
    return tables, ports


def terminated_hosts(translations: Sequence[TranslatedIngress]) -> set[str]:
    """Return the hosts that ask for TLS passthrough and get none, because it would bypass a restriction there."""
    hosts = {domain for translation in translations for domain, _ in translation.passthroughs}
    if not hosts:
        return hosts
    return {
        route.rule.domain
        for translation in translations
        for route in translation.routes
        if route.rule.domain in hosts and HTTPS in route.tables and route.rule.route.restricts_access
    }


def _with_backend_tls(rule: Rule, passthrough: Backend | None) -> Rule:
    """Speak TLS to the backend that would have got its clients' TLS connections."""
    if passthrough is None:
        return rule
    backends = tuple(
        changed(backend, tls=backend.tls or BackendTLS())
        if (backend.service, backend.port) == (passthrough.service, passthrough.port)
        else backend
        for backend in rule.route.backends
    )
    return replace(rule, route=changed(rule.route, backends=backends))


def restricted_canaries(translations: Sequence[TranslatedIngress]) -> Iterator[Rule]:
    """Yield the canaries' rules that are not served, because they have a restriction that their main rule lacks."""
    by_match = _canaries_by_match(translations)
    for translation in translations:
        if not by_match or translation.canary is not None:
            continue
        for route in translation.routes:
            _, rule = by_match.get((route.rule.domain, route.rule.route.match), (None, None))
            if rule is not None and canaries.would_lose_restriction(route.rule.route, rule.route):
                yield rule


def overridden(translations: Sequence[TranslatedIngress]) -> Iterator[tuple[KubeObject, str]]:
    """Yield the Ingresses whose TLS passthrough or canary gives way to a restriction, each with a message."""
    terminated = terminated_hosts(translations)
    for translation in translations:
        if not terminated or not translation.passthroughs:
            continue
        for claim in translation.claims:
            if claim.kind == PASSTHROUGH and claim.domain in terminated:
                yield claim.source.obj, TERMINATED.format(host=claim.domain)
    for rule in restricted_canaries(translations):
        assert rule.owner is not None
        yield rule.owner, f"{rule.claim} {RESTRICTED_CANARY}"


def _is_upgraded(route: IngressRoute, secure: Collection[str]) -> bool:
    if route.upgrade != WITH_CERTIFICATE:
        return route.upgrade == ALWAYS
    domain = route.rule.domain
    return domain in secure or f"*.{domain.partition('.')[2]}" in secure


def _chains(certificates: Mapping[str, tuple[str, ...]], passthroughs: Mapping[str, Backend]) -> Iterator[Chain]:
    """Yield one filter chain per server name, so that adding or removing a name does not close other connections."""
    for domain, secrets in certificates.items():
        if domain not in passthroughs and domain != ALL:
            yield Chain(name=domain, server_names=(domain,), tls=True, certificates=secrets, table=HTTPS)
    for domain, backend in passthroughs.items():
        yield Chain(name=domain, server_names=(domain,), backends=(backend,))
    yield Chain(name=UNNAMED, tls=True, certificates=certificates.get(ALL, ()), table=HTTPS)


def _canaries_by_match(
    translations: Sequence[TranslatedIngress],
) -> dict[tuple[str, RequestMatch], tuple[Canary, Rule]]:
    return {
        (route.rule.domain, route.rule.route.match): (ingress.canary, route.rule)
        for ingress in reversed(translations)
        if ingress.canary is not None
        for route in ingress.routes
    }


def _with_canaries(translations: Sequence[TranslatedIngress]) -> list[IngressRoute]:
    """Return all primary routes, with traffic split off to the canary that has the same domain and match."""
    routes = [route for ingress in translations if ingress.canary is None for route in ingress.routes]
    by_match = _canaries_by_match(translations)
    if not by_match:
        return routes
    result = []
    for route in routes:
        canary = by_match.get((route.rule.domain, route.rule.route.match))
        if canary is None:
            result.append(route)
        else:
            result += [replace(route, rule=rule) for rule in canaries.split(route.rule, canary[0], canary[1].route)]
    return result
