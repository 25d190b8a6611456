"""Validates listeners: which routes may attach to each, its certificates, and why it is rejected.

A Gateway's own listeners take precedence over those of its ListenerSets. Among those, a namespace keeps the port and
hostname that it holds. Otherwise the older ListenerSet wins.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from steersman.selectors import from_label_selector
from steersman.types.proxy import Chain, ClientValidation, Port
from steersman_common.network.holders import holders_first
from steersman_control.ingress.claims import Source, digest
from steersman_control.ingress.gateway.addresses import OwnAddress, private_table
from steersman_control.ingress.gateway.conditions import condition
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.ingress.gateway.references import Problem, References, resolved
from steersman_control.ingress.gateway.views import Gateway, Listener, ListenerSet, RouteNamespaces
from steersman_control.ingress.rules import ALL, covering
from steersman_control.ingress.takenports import PORT_TAKEN, TakenPort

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
}  # listeners can share a port only if their protocols map to the same value

Labels = Mapping[str, Mapping[str, str]]  # the labels of each namespace


@dataclass(slots=True)
class ListenerState:
    """A listener and the results of validating it.

    Attributes:
        own: its Gateway's own address, or None if it uses the shared address.
        kinds: the route kinds that may attach.
        refused: why it is not accepted.
        withheld: why its whole Gateway is not served.
        unresolved: the first reference that is invalid or not permitted.
        routes: the attached routes, as "KIND/namespace/name".
        overlaps: another listener terminates TLS on this port for some of the same hosts.
        taken: its port, if a Service gets the visitors. The proxies still listen there.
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
    withheld: Problem | None = None
    unresolved: Problem | None = None
    routes: set[str] = field(default_factory=set)
    overlaps: bool = False
    taken: TakenPort | None = None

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
        """The name of the table in which the listener claims its certificate or TLS passthrough."""
        shared = f"{self.scheme}-{self.listener.port}"
        return shared if self.own is None else private_table(shared, self.gateway)

    @property
    def route_table(self) -> str:
        """The name of the table for the listener's HTTP routes.

        A listener that validates client certificates gets a private table. In a shared table, a client could bypass the
        validation by sending another server name.
        """
        is_private = self.own is None and self.client_validation is not None
        return private_table(self.table, self.gateway) if is_private else self.table

    def port(self, chain: Chain) -> Port:
        """Return the proxies' port for this listener, with one chain."""
        if self.own is not None:
            return self.own.port(self.transport, self.listener.port, (chain,))
        return Port(number=self.listener.port, protocol=self.transport, chains=(chain,))

    @property
    def port_name(self) -> str:
        return f"{self.transport}/{self.listener.port}"

    @property
    def port_user(self) -> str:
        """The key for sharing a port: "http" and "tls" ports are open to all namespaces, and other ports to only one."""
        carries = PORT_PROTOCOLS.get(self.listener.protocol, "")
        return carries if carries in ("http", "tls") else f"{carries}/{self.owner.namespace}"

    @property
    def hold_key(self) -> str:
        """Identifies the port and hostname that the listener's namespace holds at this Gateway."""
        return digest(self.gateway.key, self.owner.namespace, self.port_name, self.port_user, self.domain)

    @property
    def source(self) -> Source:
        return Source(self.owner, frozenset((self.gateway.namespace, self.owner.namespace)))

    @property
    def terminates(self) -> bool:
        """Whether the listener terminates TLS."""
        tls = self.listener.tls
        return self.listener.protocol == "HTTPS" or (
            self.listener.protocol == "TLS" and tls is not None and tls.mode != "Passthrough"
        )

    @property
    def is_valid(self) -> bool:
        """Whether the listener may have its port."""
        return self.conflict is None and self.refused is None and self.withheld is None

    @property
    def serves(self) -> bool:
        """Whether the listener serves traffic: it is accepted, and has a certificate if it needs one."""
        accepted = self.is_valid and bool(self.kinds)
        return accepted and (not self.terminates or bool(self.certificates))

    def status(self) -> dict[str, Any]:
        """Return the listener's entry for its owner's status, without transition times."""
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
        if self.taken is not None:
            programmed = condition("Programmed", False, PORT_TAKEN, self.taken.status_message())
        elif self.serves:
            programmed = condition("Programmed", True, "Programmed")
        elif self.withheld is not None:
            programmed = condition("Programmed", False, "Pending", self.withheld.message)
        elif self.conflict is not None:
            programmed = condition("Programmed", False, self.conflict.reason, self.conflict.message)
        else:
            programmed = condition("Programmed", False, "Invalid", "the listener is invalid: see its other conditions")
        conditions = [conflict, accepted, resolved(filter(None, [self.unresolved])), programmed]
        if self.overlaps:
            message = "another listener on this port has an overlapping hostname, so clients may reuse its connections"
            conditions.append(condition("OverlappingTLSConfig", True, "OverlappingHostnames", message))
        return {
            "name": self.listener.name,
            "supportedKinds": [{"group": GROUP, "kind": kind} for kind in self.kinds],
            "attachedRoutes": len(self.routes),
            "conditions": conditions,
        }


def validate_listeners(
    gateway: Gateway, sets: Iterable[ListenerSet], references: References, own: OwnAddress | None, held: Collection[str]
) -> list[ListenerState]:
    """Validate the listeners of a Gateway and its ListenerSets, and detect conflicts between them."""
    owners: list[Gateway | ListenerSet] = [gateway, *sets]
    entries = [ListenerState(owner, gateway, listener, own) for owner in owners for listener in owner.spec.listeners]
    ranked = holders_first(entries, lambda entry: 0 if entry.owner is gateway or entry.hold_key in held else None)
    # Accepted listeners of a port agree on its protocol, so the first one stands for all. This keeps the work linear.
    first: dict[tuple[str, str | None], ListenerState] = {}
    for index, entry in enumerate(ranked):
        _validate(entry, references)
        keys = (entry.port_name, None), (entry.port_name, entry.domain)
        own_listeners = ranked[: min(index, len(gateway.spec.listeners))]
        for earlier in (*own_listeners, *filter(None, map(first.get, keys))):
            problem = _conflict(earlier, entry)
            if problem is not None:
                entry.conflict = entry.conflict or problem
                if earlier.owner is entry.owner is gateway:  # within a Gateway, neither listener wins
                    earlier.conflict = earlier.conflict or problem
        if entry.owner is not gateway and entry.conflict is None and entry.refused is None:
            for key in keys:
                first.setdefault(key, entry)
    _mark_overlaps(entries)
    return entries


def _mark_overlaps(entries: Iterable[ListenerState]) -> None:
    terminating = {
        (entry.port_name, entry.domain): entry for entry in entries if entry.terminates and not entry.conflict
    }
    for (port, domain), entry in terminating.items():
        for name in covering(domain):
            if name != domain and (wider := terminating.get((port, name))) is not None:
                entry.overlaps = wider.overlaps = True


def holds(listeners: Iterable[ListenerState]) -> frozenset[str]:
    """Return the `hold_key` of each accepted listener of a ListenerSet."""
    accepted = (entry for entry in listeners if entry.conflict is None and entry.refused is None)
    return frozenset(entry.hold_key for entry in accepted if entry.owner is not entry.gateway)


def _validate(entry: ListenerState, references: References) -> None:
    listener = entry.listener
    supported_kinds = KINDS.get(listener.protocol)
    if supported_kinds is None:
        protocols = ", ".join(KINDS)
        entry.refused = Problem(
            "UnsupportedProtocol", f"protocol {listener.protocol} is not supported: use one of {protocols}"
        )
        return
    allowed = listener.allowed_routes.kinds
    entry.kinds = (
        tuple(
            route_kind.kind
            for route_kind in allowed
            if route_kind.group == GROUP and route_kind.kind in supported_kinds
        )
        if allowed
        else supported_kinds
    )
    if len(entry.kinds) < len(allowed):
        entry.unresolved = Problem(
            "InvalidRouteKinds",
            f"{listener.protocol} listeners only support the route kinds {', '.join(supported_kinds)}",
        )
    if not entry.terminates:
        return
    if listener.tls is not None and listener.tls.frontend_validation is not None:
        message = "tls.frontendValidation is not supported: require client certificates in the Gateway's tls.frontend"
        entry.refused = Problem("UnsupportedValue", message)
    if entry.carries_http:
        _validate_clients(entry, references)
    certificates = []
    if listener.tls is not None:
        for ref in listener.tls.certificate_refs:
            try:
                certificates.append(references.certificate(ref, entry.owner.KIND, entry.owner.namespace))
            except Problem as problem:
                entry.unresolved = entry.unresolved or problem
    entry.certificates = tuple(certificates)
    if not certificates and entry.unresolved is None:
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
        message = (
            "the Gateway's tls.frontend has no usable CA certificate for this port: see the condition ResolvedRefs"
        )
        entry.refused = Problem("NoValidCACertificate", message)


def _conflict(earlier: ListenerState, later: ListenerState) -> Problem | None:
    a, b = earlier.listener, later.listener
    if a.port != b.port or earlier.transport != later.transport or earlier.refused or earlier.conflict:
        return None
    if PORT_PROTOCOLS.get(a.protocol) != PORT_PROTOCOLS.get(b.protocol):
        return Problem("ProtocolConflict", f"listener {a.name} already uses port {a.port} for {a.protocol}")
    if a.hostname == b.hostname:
        return Problem("HostnameConflict", f"listener {a.name} already uses port {a.port} with the same hostname")
    return None


def admits(allowed: RouteNamespaces, namespace: str, parent_namespace: str, labels: Labels) -> bool:
    """Whether objects in `namespace` may attach to a parent in `parent_namespace`."""
    if allowed.from_ == "All":
        return True
    if allowed.from_ == "Selector" and allowed.selector is not None:
        return from_label_selector(allowed.selector).matches(labels.get(namespace, {}))
    return allowed.from_ == "Same" and namespace == parent_namespace


def ordered(objects: Iterable[Any]) -> Sequence[Any]:
    """Sort objects oldest first, and then by namespace and name."""
    return sorted(objects, key=lambda obj: (obj.metadata.creation_timestamp, obj.key))


def by_gateway(sets: Iterable[ListenerSet]) -> Iterator[tuple[str, ListenerSet]]:
    """Yield the key of each ListenerSet's parent Gateway, and the set, oldest first."""
    for listener_set in ordered(sets):
        parent = listener_set.spec.parent_ref
        if (parent.group, parent.kind) == (GROUP, "Gateway"):
            yield f"{parent.namespace or listener_set.namespace}/{parent.name}", listener_set
