"""References between objects: whether they are allowed, whether the target exists, and a backend's protocol."""

from __future__ import annotations

from base64 import b64decode
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any, Final

from msgspec.structs import replace

from steersman.types import ConfigMap, Secret, Service
from steersman.types.proxy import Backend, BackendTLS
from steersman_control.ingress.gateway.conditions import condition
from steersman_control.ingress.gateway.definitions import GROUP
from steersman_control.ingress.gateway.views import (
    BackendRef,
    BackendTLSPolicy,
    Condition,
    Gateway,
    PolicyTarget,
    Reference,
    ReferenceGrant,
)

CERTIFICATE, KEY, AUTHORITY = "tls.crt", "tls.key", "ca.crt"
INVALID_BACKEND: Final = Backend()  # requests routed to it return 500

Lookup = Callable[[str, str], Any]


class Problem(Exception):  # noqa: N818 - reported to the object's author, not an error here
    """A problem in an object's spec, with the reason and message for its status condition."""

    def __init__(self, reason: str, message: str) -> None:
        super().__init__(reason, message)
        self.reason = reason
        self.message = message


@dataclass(frozen=True, slots=True)
class References:
    """Resolves references to backends, certificates and policies, and checks them against ReferenceGrants.

    Attributes:
        lookup: returns an object by kind and "namespace/name", or None.
        policies: the BackendTLSPolicies by target Service ("namespace/name"), oldest first.
        consumed: the Services that a consumer route is attached to. They need no grant, because the route's clients
            can call them anyway.
    """

    lookup: Lookup
    grants: tuple[ReferenceGrant, ...] = ()
    policies: Mapping[str, tuple[BackendTLSPolicy, ...]] = field(default_factory=dict)
    consumed: frozenset[str] = frozenset()

    def check(self, group: str, kind: str, owner: str, to_group: str, to_kind: str, namespace: str, name: str) -> None:
        """Raise Problem unless a `kind` in the namespace `owner` may refer to the target object."""
        if namespace == owner or any(
            grant.namespace == namespace
            and any(
                (source.group, source.kind, source.namespace) == (group, kind, owner) for source in grant.spec.from_
            )
            and any(
                (target.group, target.kind) == (to_group, to_kind) and target.name in ("", name)
                for target in grant.spec.to
            )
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
        """Resolve a route's backendRef. Raises Problem."""
        namespace = ref.namespace or owner
        if (ref.group, ref.kind) != ("", "Service"):
            raise Problem("InvalidKind", f"backend kind {ref.kind} is not supported: use a Service")
        key = f"{namespace}/{ref.name}"
        # With a BackendTLSPolicy, the proxy uses its own identity, so a grant is needed.
        if key not in self.consumed or key in self.policies:
            self.check(GROUP, kind, owner, ref.group, ref.kind, namespace, ref.name)
        service: Service | None = self.lookup("Service", key)
        if service is None:
            raise Problem("BackendNotFound", f"Service {key} not found")
        port = next((port for port in service.spec.ports if port.port == ref.port), None)
        if port is None:
            raise Problem("BackendNotFound", f"Service {key} has no port {ref.port}")
        try:
            tls = self._tls(key, port.name)
        # Never send requests to a server that cannot be verified. The policy's status reports the problem.
        except Problem:
            return replace(INVALID_BACKEND, weight=ref.weight)
        return Backend(service=key, port=str(ref.port), weight=ref.weight, tls=tls)

    def _tls(self, service: str, port: str) -> BackendTLS | None:
        """Return the TLS settings from the port's policy, or else from the whole Service's policy. Raises Problem."""
        service_policies = self.policies.get(service, ())
        for section in (port, "") if port else ("",):
            for policy in service_policies:
                if any(
                    f"{policy.namespace}/{target.name}" == service and target.section_name == section
                    for target in _targets(policy)
                ):
                    return self.policy(policy)
        return None

    def policy(self, policy: BackendTLSPolicy) -> BackendTLS:
        """Translate a BackendTLSPolicy. Raises Problem."""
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
        """Return the name by which proxies know the CA certificates in a ConfigMap. Raises Problem."""
        config_map: ConfigMap | None = self.lookup("ConfigMap", key)
        if config_map is None or "BEGIN CERTIFICATE" not in config_map.data.get(AUTHORITY, ""):
            raise Problem(
                "InvalidCACertificateRef", f"ConfigMap {key} does not exist or has no certificate in {AUTHORITY}"
            )
        return f"ConfigMap/{key}"

    def client_authority(self, ref: Reference, owner: str) -> str:
        """Resolve a reference to a CA that validates a Gateway's clients. Raises Problem."""
        namespace = ref.namespace or owner
        if (ref.group or "", ref.kind) != ("", "ConfigMap"):
            raise Problem("InvalidCACertificateKind", f"a CA certificate must be in a ConfigMap, not in a {ref.kind}")
        self.check(GROUP, "Gateway", owner, "", "ConfigMap", namespace, ref.name)
        return self._authority(f"{namespace}/{ref.name}")

    def client_certificate(self, gateway: Gateway) -> str | Problem:
        """Return the key of the Secret with a Gateway's client certificate for backends, or "" if it has none."""
        ref = gateway.spec.tls.backend.client_certificate_ref
        try:
            return self.certificate(ref, gateway.KIND, gateway.namespace) if ref is not None else ""
        except Problem as problem:
            reason = problem.reason.replace("InvalidCertificateRef", "InvalidClientCertificateRef")
            return Problem(reason, f"tls.backend.clientCertificateRef: {problem.message}")

    def certificate(self, ref: Reference, kind: str, owner: str) -> str:
        """Resolve a certificate reference to its Secret's "namespace/name". Raises Problem."""
        namespace = ref.namespace or owner
        if (ref.group or "", ref.kind or "Secret") != ("", "Secret"):
            raise Problem("InvalidCertificateRef", f"a certificate must be in a Secret, not in a {ref.kind}")
        self.check(GROUP, kind, owner, "", "Secret", namespace, ref.name)
        key = f"{namespace}/{ref.name}"
        secret: Secret | None = self.lookup("Secret", key)
        if secret is None or not _has_pem_pair(secret):
            raise Problem("InvalidCertificateRef", f"Secret {key} does not exist or has no valid certificate and key")
        return key


def _targets(policy: BackendTLSPolicy) -> Iterator[PolicyTarget]:
    return (target for target in policy.spec.target_refs if (target.group, target.kind) == ("", "Service"))


def _has_pem_pair(secret: Secret) -> bool:
    """Whether a Secret has a PEM certificate and key. The proxies check that the two match."""
    try:
        return all(b"-----BEGIN" in b64decode(secret.data.get(name, "")) for name in (CERTIFICATE, KEY))
    except ValueError:
        return False


def by_service(policies: Iterable[BackendTLSPolicy]) -> dict[str, tuple[BackendTLSPolicy, ...]]:
    """Group policies by their target Services, oldest first."""
    by_key: dict[str, list[BackendTLSPolicy]] = {}
    for policy in sorted(policies, key=lambda policy: (policy.metadata.creation_timestamp, policy.key)):
        for target in _targets(policy):
            service_policies = by_key.setdefault(f"{policy.namespace}/{target.name}", [])
            if policy not in service_policies:
                service_policies.append(policy)
    return {key: tuple(service_policies) for key, service_policies in by_key.items()}


def resolved(problems: Iterable[Problem]) -> Condition:
    """Return the ResolvedRefs condition, which reports the first problem if there is one."""
    for problem in problems:
        return condition("ResolvedRefs", False, problem.reason, problem.message)
    return condition("ResolvedRefs", True, "ResolvedRefs")
