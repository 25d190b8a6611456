"""References between objects: whether they are allowed, whether the target exists, and a backend's protocol."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from msgspec.structs import replace

from control.ingress.gateway.conditions import condition
from control.ingress.gateway.views import (
    GROUP,
    BackendRef,
    BackendTLSPolicy,
    Condition,
    Gateway,
    PolicyTarget,
    Reference,
    ReferenceGrant,
)
from steersman.types import ConfigMap, Secret, Service
from steersman.types.proxy import Backend, BackendTLS

CERTIFICATE, KEY, AUTHORITY = "tls.crt", "tls.key", "ca.crt"
INVALID_BACKEND: Final = Backend()  # requests for it are answered by 500

Lookup = Callable[[str, str], Any]


class Problem(Exception):  # noqa: N818 - reported to the object's author, not an error here
    """Why something asked for cannot be done, as a condition says it."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(reason, message)
        self.reason = reason
        self.message = message


@dataclass(frozen=True, slots=True)
class References:
    """Resolves references to backends, certificates and policies, and checks them against ReferenceGrants.

    Attributes:
    lookup: an object by kind and "namespace/name", as it is; None: there is none.
    policies: by the Service that they are about ("namespace/name"), the older first.
    consumed: the Services that a consumer route is attached to. Its clients can call them anyway, so it needs no grant.
    """

    lookup: Lookup
    grants: tuple[ReferenceGrant, ...] = ()
    policies: Mapping[str, tuple[BackendTLSPolicy, ...]] = field(default_factory=dict)
    consumed: frozenset[str] = frozenset()

    def check(self, group: str, kind: str, owner: str, to_group: str, to_kind: str, namespace: str, name: str) -> None:
        """Raise Problem unless objects of a kind in `owner` may name this one."""
        if namespace == owner or any(
            grant.namespace == namespace
            and any((one.group, one.kind, one.namespace) == (group, kind, owner) for one in grant.spec.from_)
            and any((one.group, one.kind) == (to_group, to_kind) and one.name in ("", name) for one in grant.spec.to)
            for grant in self.grants
        ):
            return
        raise Problem(
            "RefNotPermitted",
            f"{to_kind} {namespace}/{name} is in another namespace, and no ReferenceGrant there allows {kind}s from "
            f"namespace {owner}",
        )

    # --- backends ---

    def backend(self, ref: BackendRef, kind: str, owner: str) -> Backend:
        """Where a route's reference leads. Raises Problem."""
        namespace = ref.namespace or owner
        if (ref.group, ref.kind) != ("", "Service"):
            raise Problem("InvalidKind", f"backend kind {ref.kind} is not supported: use a Service")
        key = f"{namespace}/{ref.name}"
        if key not in self.consumed or key in self.policies:  # with TLS, the proxy connects in its own name
            self.check(GROUP, kind, owner, ref.group, ref.kind, namespace, ref.name)
        service: Service | None = self.lookup("Service", key)
        if service is None:
            raise Problem("BackendNotFound", f"Service {key} not found")
        port = next((port for port in service.spec.ports if port.port == ref.port), None)
        if port is None:
            raise Problem("BackendNotFound", f"Service {key} has no port {ref.port}")
        try:
            tls = self._tls(key, port.name)
        except Problem:  # which the policy's own status reports; nothing is sent to a server that cannot be verified
            return replace(INVALID_BACKEND, weight=ref.weight)
        return Backend(service=key, port=str(ref.port), weight=ref.weight, tls=tls)

    def _tls(self, service: str, port: str) -> BackendTLS | None:
        """As the policy about a port says, or that about the whole Service. Raises Problem."""
        held = self.policies.get(service, ())
        for section in (port, "") if port else ("",):
            for policy in held:
                if any(
                    f"{policy.namespace}/{one.name}" == service and one.section_name == section
                    for one in _targets(policy)
                ):
                    return self.policy(policy)
        return None

    def policy(self, policy: BackendTLSPolicy) -> BackendTLS:
        """What a policy asks for. Raises Problem."""
        validation = policy.spec.validation
        authorities = []
        for ref in validation.ca_certificate_refs:
            key = f"{policy.namespace}/{ref.name}"
            if (ref.group or "", ref.kind) != ("", "ConfigMap"):
                raise Problem("InvalidKind", f"a CA certificate must be in a ConfigMap, not in a {ref.kind}")
            authorities.append(self._authority(key))
        if not authorities and validation.well_known_ca_certificates != "System":
            raise Problem("Invalid", 'wellKnownCACertificates only supports the value "System"')
        names = tuple(
            f"DNS:{name.hostname}" if name.type == "Hostname" else f"URI:{name.uri}"
            for name in validation.subject_alt_names
        )
        return BackendTLS(hostname=validation.hostname, verified=True, authorities=tuple(authorities), names=names)

    # --- certificates ---

    def _authority(self, key: str) -> str:
        """The name by which proxies know the CA certificates in a ConfigMap. Raises Problem."""
        config_map: ConfigMap | None = self.lookup("ConfigMap", key)
        if config_map is None or "BEGIN CERTIFICATE" not in config_map.data.get(AUTHORITY, ""):
            raise Problem(
                "InvalidCACertificateRef", f"ConfigMap {key} does not exist or has no certificate in {AUTHORITY}"
            )
        return f"ConfigMap/{key}"

    def client_authority(self, ref: Reference, owner: str) -> str:
        """A CA of a Gateway's clients. Raises Problem."""
        namespace = ref.namespace or owner
        if (ref.group or "", ref.kind) != ("", "ConfigMap"):
            raise Problem("InvalidCACertificateKind", f"a CA certificate must be in a ConfigMap, not in a {ref.kind}")
        self.check(GROUP, "Gateway", owner, "", "ConfigMap", namespace, ref.name)
        return self._authority(f"{namespace}/{ref.name}")

    def client_certificate(self, gateway: Gateway) -> str | Problem:
        """The Secret of the certificate that a Gateway presents to backends; "": it has none."""
        ref = gateway.spec.tls.backend.client_certificate_ref
        try:
            return self.certificate(ref, gateway.KIND, gateway.namespace) if ref is not None else ""
        except Problem as problem:
            reason = problem.reason.replace("InvalidCertificateRef", "InvalidClientCertificateRef")
            return Problem(reason, f"tls.backend.clientCertificateRef: {problem.message}")

    def certificate(self, ref: Reference, kind: str, owner: str) -> str:
        """The Secret of a certificate and its key. Raises Problem."""
        namespace = ref.namespace or owner
        if (ref.group or "", ref.kind or "Secret") != ("", "Secret"):
            raise Problem("InvalidCertificateRef", f"a certificate must be in a Secret, not in a {ref.kind}")
        self.check(GROUP, kind, owner, "", "Secret", namespace, ref.name)
        key = f"{namespace}/{ref.name}"
        secret: Secret | None = self.lookup("Secret", key)
        if secret is None or not _is_pair(secret):
            raise Problem("InvalidCertificateRef", f"Secret {key} does not exist or has no valid certificate and key")
        return key


def _targets(policy: BackendTLSPolicy) -> Iterator[PolicyTarget]:
    return (one for one in policy.spec.target_refs if (one.group, one.kind) == ("", "Service"))


def _is_pair(secret: Secret) -> bool:
    """Whether certificate and key are PEM; that they fit together is for the proxies to see."""
    try:
        return all(b"-----BEGIN" in b64decode(secret.data.get(name, "")) for name in (CERTIFICATE, KEY))
    except ValueError:
        return False


def by_service(policies: Iterable[BackendTLSPolicy]) -> dict[str, tuple[BackendTLSPolicy, ...]]:
    """The policies about each Service, the older first."""
    found: dict[str, list[BackendTLSPolicy]] = {}
    for policy in sorted(policies, key=lambda one: (one.metadata.creation_timestamp, one.key)):
        for target in _targets(policy):
            held = found.setdefault(f"{policy.namespace}/{target.name}", [])
            if policy not in held:
                held.append(policy)
    return {key: tuple(held) for key, held in found.items()}


def resolved(problems: Iterable[Problem]) -> Condition:
    """The condition ResolvedRefs: the first problem, or that there is none."""
    for problem in problems:
        return condition("ResolvedRefs", False, problem.reason, problem.message)
    return condition("ResolvedRefs", True, "ResolvedRefs")
