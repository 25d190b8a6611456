"""Validates listeners: which routes may attach to each, its certificates, and why it is rejected.

The listeners of a Gateway come before those of its ListenerSets, and of these the older set's.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from control.ingress.claims import Source
from control.ingress.gateway.addresses import OwnAddress, private_table
from control.ingress.gateway.conditions import condition
from control.ingress.gateway.references import Problem, References
from control.ingress.gateway.views import GROUP, Condition, Gateway, Listener, ListenerSet, RouteNamespaces
from control.ingress.rules import ALL
from steersman.selectors import from_label_selector
from steersman.types.proxy import Chain, ClientValidation, Port

KINDS: Final[Mapping[str, tuple[str, ...]]] = {  # protocol -> the kinds of its routes
    "HTTP": ("HTTPRoute", "GRPCRoute"),
    "HTTPS": ("HTTPRoute", "GRPCRoute"),
    "TLS": ("TLSRoute",),
    "TCP": ("TCPRoute",),
    "UDP": ("UDPRoute",),
}
PORT_PROTOCOLS: Final = {
    "HTTP": "http",
    "HTTPS": "tls",
    "TLS": "tls",
    "TCP": "tcp",
    "UDP": "udp",
}  # what a port is then for

Labels = Mapping[str, Mapping[str, str]]  # of namespaces


@dataclass(slots=True)
class ListenerState:
    """A listener, and what was found about it.

    Attributes:
        own: its Gateway's own address; None: it is at the shared address.
        kinds: of routes that may attach.
        refused: why it is not accepted.
        unresolved: references to objects that do not exist, or are not permitted.
        routes: the keys of those that are attached.
    """

    owner: Gateway | ListenerSet
    gateway: Gateway
    listener: Listener
    own: OwnAddress | None = None
    kinds: tuple[str, ...] = ()
    certificates: tuple[str, ...] = ()
    client_validation: ClientValidation | None = None
    conflict: Problem | None = None
    refused: Problem | None = None
    unresolved: Problem | None = None
    routes: set[str] = field(default_factory=set)

    @property
    def transport(self) -> str:
        return "UDP" if self.listener.protocol == "UDP" else "TCP"

    @property
    def carries_http(self) -> bool:
        return self.listener.protocol in ("HTTP", "HTTPS")

    @property
    def domain(self) -> str:
        return self.listener.hostname or ALL

    @property
    def scheme(self) -> str:
        return "https" if self.listener.protocol == "TLS" else self.listener.protocol.lower()

    @property
    def table(self) -> str:
        """The table in which its certificate or its passed-through connections are claimed."""
        shared = f"{self.scheme}-{self.listener.port}"
        return shared if self.own is None else private_table(shared, self.gateway)

    @property
    def route_table(self) -> str:
        """The table of its HTTP routes. In a shared table, a client could avoid validation by naming another server."""
        is_private = self.own is None and self.client_validation is not None
        return private_table(self.table, self.gateway) if is_private else self.table

    def port(self, chain: Chain) -> Port:
        """The proxies' port for this listener, with one chain."""
        if self.own is not None:
            return self.own.port(self.transport, self.listener.port, (chain,))
        return Port(number=self.listener.port, protocol=self.transport, chains=(chain,))

    @property
    def port_name(self) -> str:
        return f"{self.transport}/{self.listener.port}"

    @property
    def port_user(self) -> str:
        """Who can share the port: all who use it for "http" or "tls", or else one namespace."""
        carries = PORT_PROTOCOLS.get(self.listener.protocol, "")
        return carries if carries in ("http", "tls") else f"{carries}/{self.owner.namespace}"

    @property
    def source(self) -> Source:
        return Source(self.owner, frozenset((self.gateway.namespace, self.owner.namespace)))

    @property
    def terminates(self) -> bool:
        """Whether TLS ends here."""
        tls = self.listener.tls
        return self.listener.protocol == "HTTPS" or (
            self.listener.protocol == "TLS" and tls is not None and tls.mode != "Passthrough"
        )

    @property
    def serves(self) -> bool:
        """Whether it answers: accepted, with a certificate where it needs one."""
        accepted = self.conflict is None and self.refused is None and bool(self.kinds)
        return accepted and (not self.terminates or bool(self.certificates))

    def status(self) -> dict[str, Any]:
        """Its entry in its owner's status; conditions without times."""
        refused = self.conflict or self.refused
        conflict = (
            condition("Conflicted", True, self.conflict.reason, self.conflict.message)
            if self.conflict is not None
            else condition("Conflicted", False, "NoConflicts")
        )
        accepted = (
            condition("Accepted", False, refused.reason, refused.message)
            if refused is not None
            else condition("Accepted", True, "Accepted")
        )
        if self.serves:
            programmed = condition("Programmed", True, "Programmed")
        elif self.conflict is not None:
            programmed = condition("Programmed", False, self.conflict.reason, self.conflict.message)
        else:
            programmed = condition("Programmed", False, "Invalid", "the listener is invalid: see its other conditions")
        return {
            "name": self.listener.name,
            "supportedKinds": [{"group": GROUP, "kind": kind} for kind in self.kinds],
            "attachedRoutes": len(self.routes),
            "conditions": [conflict, accepted, _resolved(self.unresolved), programmed],
        }


def _resolved(problem: Problem | None) -> Condition:
    if problem is None:
        return condition("ResolvedRefs", True, "ResolvedRefs")
    return condition("ResolvedRefs", False, problem.reason, problem.message)


def examine(
    gateway: Gateway, sets: Iterable[ListenerSet], references: References, own: OwnAddress | None
) -> list[ListenerState]:
    """The listeners of a Gateway and of its ListenerSets."""
    everybody: list[Gateway | ListenerSet] = [gateway, *sets]
    entries = [ListenerState(owner, gateway, one, own) for owner in everybody for one in owner.spec.listeners]
    for number, entry in enumerate(entries):
        _validate(entry, references)
        for earlier in entries[:number]:
            problem = _conflict(earlier, entry)
            if problem is not None:
                entry.conflict = entry.conflict or problem
                if earlier.owner is entry.owner is gateway:  # neither of them is preferred
                    earlier.conflict = earlier.conflict or problem
    return entries


def _validate(entry: ListenerState, references: References) -> None:
    listener = entry.listener
    possible = KINDS.get(listener.protocol)
    if possible is None:
        known = ", ".join(KINDS)
        entry.refused = Problem(
            "UnsupportedProtocol", f"protocol {listener.protocol} is not supported: use one of {known}"
        )
        return
    allowed = listener.allowed_routes.kinds
    entry.kinds = (
        tuple(one.kind for one in allowed if one.group == GROUP and one.kind in possible) if allowed else possible
    )
    if len(entry.kinds) < len(allowed):
        entry.unresolved = Problem(
            "InvalidRouteKinds", f"{listener.protocol} listeners only support the route kinds {', '.join(possible)}"
        )
    if not entry.terminates:
        return
    if entry.carries_http:
        _validate_clients(entry, references)
    found = []
    for ref in listener.tls.certificate_refs if listener.tls is not None else ():
        try:
            found.append(references.certificate(ref, entry.owner.KIND, entry.owner.namespace))
        except Problem as problem:
            entry.unresolved = entry.unresolved or problem
    entry.certificates = tuple(found)
    if not found and entry.unresolved is None:
        entry.unresolved = Problem(
            "InvalidCertificateRef", "terminating TLS requires a certificate: add a Secret to tls.certificateRefs"
        )


def _validate_clients(entry: ListenerState, references: References) -> None:
    """Resolve the CAs of an HTTPS listener's clients. Without any, the listener must not serve."""
    validation = entry.gateway.spec.tls.frontend.validation(entry.listener.port)
    if validation is None:
        return
    authorities = []
    for ref in validation.ca_certificate_refs:
        try:
            authorities.append(references.client_authority(ref, entry.gateway.namespace))
        except Problem as problem:
            entry.unresolved = entry.unresolved or problem
    entry.client_validation = ClientValidation(tuple(authorities), optional=validation.mode == "AllowInsecureFallback")
    if not authorities:
        why = "the Gateway's tls.frontend has no usable CA certificate for this port: see the condition ResolvedRefs"
        entry.refused = Problem("NoValidCACertificate", why)


def _conflict(earlier: ListenerState, later: ListenerState) -> Problem | None:
    a, b = earlier.listener, later.listener
    if a.port != b.port or earlier.transport != later.transport or earlier.refused or earlier.conflict:
        return None
    if PORT_PROTOCOLS.get(a.protocol) != PORT_PROTOCOLS.get(b.protocol):
        return Problem("ProtocolConflict", f"listener {a.name} already uses port {a.port} for {a.protocol}")
    if a.hostname == b.hostname:
        return Problem("HostnameConflict", f"listener {a.name} already uses port {a.port} with the same hostname")
    return None


def admits(allowed: RouteNamespaces, namespace: str, own: str, labels: Labels) -> bool:
    """Whether objects of a namespace may attach to one of the namespace `own`."""
    if allowed.from_ == "All":
        return True
    if allowed.from_ == "Selector" and allowed.selector is not None:
        return from_label_selector(allowed.selector).matches(labels.get(namespace, {}))
    return allowed.from_ == "Same" and namespace == own


def ordered(objects: Iterable[Any]) -> Sequence[Any]:
    """The older first, then by name."""
    return sorted(objects, key=lambda one: (one.metadata.creation_timestamp, one.key))


def by_gateway(sets: Iterable[ListenerSet]) -> Iterator[tuple[str, ListenerSet]]:
    """ListenerSets with the keys of their Gateways."""
    for one in ordered(sets):
        parent = one.spec.parent_ref
        if (parent.group, parent.kind) == (GROUP, "Gateway"):
            yield f"{parent.namespace or one.namespace}/{parent.name}", one
