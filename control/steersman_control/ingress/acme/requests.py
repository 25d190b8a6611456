"""Decides which Secrets need a certificate for which hosts. Pure."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from steersman.types import KubeObject, Secret
from steersman.types.proxy import Chain, Port
from steersman_common.annotations import ACME_ENABLED
from steersman_control.ingress.acme.secrets import is_foreign
from steersman_control.ingress.claims import CERTIFICATE, HTTP, HTTPS, Claim, Source
from steersman_control.ingress.gateway.addresses import private_table
from steersman_control.ingress.gateway.listeners import ListenerState
from steersman_control.ingress.gateway.portassignment import CHALLENGE_PORT
from steersman_control.ingress.ingresses import HTTP_PORT, PLAIN
from steersman_control.ingress.joining import terminated_hosts
from steersman_control.ingress.ownership import Ownership
from steersman_control.ingress.reports import Translated
from steersman_control.ingress.rules import ALL

RETRY: Final = "steersman.io/acme-retry"  # an annotation; a new value ends the back-off
CERT_MANAGER: Final = ("cert-manager.io/issuer", "cert-manager.io/cluster-issuer")  # annotations
MAX_HOSTS: Final = 100  # Let's Encrypt's limit per certificate
SHARED_PORT: Final = Port(number=HTTP_PORT, chains=(Chain(name=PLAIN, table=HTTP),))


@dataclass(slots=True)
class Request:
    """The certificate for one Secret. All objects that name the Secret share it.

    Attributes:
        secret: "namespace/name".
        problems: why some hosts that are asked for are not in `hosts`.
        ports: (host, port) pairs. A host's challenges are answered on port 80 of the address that serves it.
    """

    secret: str
    objects: dict[str, KubeObject] = field(default_factory=dict)  # by UID
    hosts: frozenset[str] = frozenset()
    problems: list[str] = field(default_factory=list)
    ports: list[tuple[str, Port]] = field(default_factory=list)

    @property
    def namespace(self) -> str:
        return self.secret.partition("/")[0]

    @property
    def name(self) -> str:
        return self.secret.partition("/")[2]

    @property
    def retry(self) -> str:
        """A value that changes when a user asks for another attempt."""
        return "".join(sorted(obj.metadata.annotations.get(RETRY, "") for obj in self.objects.values()))


class _Use(NamedTuple):
    """An object's use of a Secret for one host."""

    source: Source
    secret: str
    host: str
    opted_out: bool
    port: Port = SHARED_PORT


def collect(
    ingresses: Translated,
    listeners: Iterable[ListenerState],
    claims: Sequence[Claim],
    ownership: Ownership,
    secret_of: Callable[[str], Secret | None],
) -> list[Request]:
    """Return a request for each Secret that is missing or managed by the issuer."""
    uses = [*_of_ingresses(ingresses), *_of_listeners(listeners)]
    skipped = {use.secret for use in uses if use.opted_out}
    skipped |= {secret for secret in {use.secret for use in uses} if is_foreign(secret_of(secret))}
    by_domain: dict[str, list[Claim]] = {}
    for claim in claims:
        by_domain.setdefault(claim.domain, []).append(claim)
    requests: dict[str, Request] = {}
    for use in uses:
        if use.secret in skipped:
            continue
        request = requests.setdefault(use.secret, Request(use.secret))
        request.objects[use.source.obj.uid] = use.source.obj
        problem = _problem(use, request)
        claim = Claim(use.source, CERTIFICATE, (HTTPS,), use.host)
        if not problem and (conflict := ownership.certificate_conflict(claim, by_domain)):
            problem = conflict.for_claimant()
        if not problem:
            request.hosts |= {use.host}
            request.ports.append((use.host, use.port))
        elif problem not in request.problems:
            request.problems.append(problem)
    return list(requests.values())


def _problem(use: _Use, request: Request) -> str:
    if use.host == ALL:
        return "a certificate needs a host name: set `hosts` in the Ingress's `tls`, or the listener's `hostname`"
    if use.host.startswith("*"):
        return f"{use.host} is a wildcard, which needs a DNS-01 challenge: list each host, or use cert-manager"
    if re.fullmatch(r"[\d.]+", use.host):
        return f"{use.host} is an IP address: use a host name"
    if len(request.hosts) >= MAX_HOSTS and use.host not in request.hosts:
        return f"a certificate can have at most {MAX_HOSTS} hosts: use several Secrets"
    return ""


def _opts_out(obj: KubeObject) -> bool:
    annotations = obj.metadata.annotations
    return annotations.get(ACME_ENABLED, "").lower() == "false" or any(name in annotations for name in CERT_MANAGER)


def _of_ingresses(ingresses: Translated) -> Iterator[_Use]:
    terminated = terminated_hosts([translated for _, translated in ingresses])
    for ingress, translated in ingresses:
        passed_through = {host for host, _ in translated.passthroughs} - terminated
        for host, secrets in translated.certificates:
            if secrets and host not in passed_through:
                yield _Use(Source(ingress), secrets[0], host, _opts_out(ingress))


def _of_listeners(listeners: Iterable[ListenerState]) -> Iterator[_Use]:
    """Yield the certificate Secrets that TLS-terminating listeners use.

    Secrets in other namespaces are skipped, because a ReferenceGrant allows reading a Secret, but not writing it.
    """
    for state in listeners:
        tls, namespace = state.listener.tls, state.owner.namespace
        if not state.terminates or tls is None or state.refused is not None or state.withheld is not None:
            continue
        for ref in tls.certificate_refs[:1]:
            if (ref.group or "", ref.kind or "Secret", ref.namespace or namespace) == ("", "Secret", namespace):
                opted_out = _opts_out(state.owner) or _opts_out(state.gateway)
                yield _Use(state.source, f"{namespace}/{ref.name}", state.domain, opted_out, _challenge_port(state))


def _challenge_port(state: ListenerState) -> Port:
    if state.own is None or CHALLENGE_PORT not in state.own.proxy_ports:
        return SHARED_PORT
    return state.own.port(*CHALLENGE_PORT, (Chain(name=PLAIN, table=private_table(HTTP, state.gateway)),))
