"""The caller's identity: a user and groups, from a client certificate or a token (`steersman_control.api.authentication`).

As in Kubernetes, a certificate's common name is the user and its organisations are the groups. TLS verifies the
certificate against the cluster CA before this code runs. A member that forwards a request to the leader puts the
caller's full identity in the call's metadata. That metadata is trusted only if it comes from a member.
"""

from __future__ import annotations

import datetime as dt
import hashlib
import json
from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Final

import msgspec

from steersman_common.wellknown import NODE_USER_PREFIX

MASTERS: Final = "system:masters"  # may do everything
MEMBERS: Final = "system:members"  # the control plane's own processes
NODES: Final = "system:nodes"  # the agents
AUTHENTICATED: Final = "system:authenticated"
ANONYMOUS: Final = "system:anonymous"
UNAUTHENTICATED: Final = "system:unauthenticated"
ACCOUNTS: Final = "system:serviceaccounts"  # all service accounts; with ":NAMESPACE", those of one namespace
ACCOUNT_PREFIX: Final = "system:serviceaccount:"  # the prefix of service accounts' usernames
UID_OID: Final = "1.3.6.1.4.1.57683.2"  # Kubernetes' attribute for the user's UID in a certificate's subject
CREDENTIAL_ID: Final = "authentication.kubernetes.io/credential-id"  # key in `extra` for the certificate or token
MEMBER_PREFIX: Final = "system:member:"

_DER_START: Final = (b"\x30\x81", b"\x30\x82", b"\x30\x83")  # an ASN.1 sequence of more than 127 bytes

USER_KEY: Final = "steersman-user"  # metadata of a forwarded call
GROUP_KEY: Final = "steersman-group"
UID_KEY: Final = "steersman-uid"
EXTRA_KEY: Final = "steersman-extra"  # a JSON array: the attribute's name, then its values
REQUEST_KEY: Final = "steersman-request"  # a fresh uid per forwarded creation, the same when it is repeated


class ClientCertificate(msgspec.Struct, frozen=True):
    """The parts of a certificate that revocation depends on. `key` is the fingerprint of its public key."""

    key: str
    not_before: dt.datetime
    not_after: dt.datetime


class Caller(msgspec.Struct, frozen=True):
    """The authenticated user of a request.

    Attributes:
        user: the username, or `system:anonymous` without credentials.
        via: the member that forwarded the call, if any.
        request_id: identifies a forwarded create request across retries. It becomes the object's UID.
        uid: distinguishes users with the same name, such as a recreated service account. Empty if unknown.
        extra: additional attributes, such as the credential ID or the pod that a token is bound to.
        behind: the real caller during impersonation, for the audit log.
        certificate: the client certificate. None for a token, and for a forwarded or impersonated caller.
        relays_agents: a member that writes what agents report in their sessions. It is never forwarded.
    """

    user: str
    groups: frozenset[str] = frozenset()
    via: str = ""
    request_id: str = ""
    uid: str = ""
    extra: Mapping[str, tuple[str, ...]] = {}
    behind: Caller | None = None
    certificate: ClientCertificate | None = None
    relays_agents: bool = False

    @property
    def named_groups(self) -> tuple[str, ...]:
        """The groups that the credential names, sorted."""
        return tuple(sorted(self.groups - {AUTHENTICATED}))

    @property
    def is_anonymous(self) -> bool:
        """Whether the caller presented no credentials."""
        return self.user == ANONYMOUS

    @property
    def is_member(self) -> bool:
        """Whether the caller is a control plane member. For forwarded calls, see `via`."""
        return MEMBERS in self.groups

    @property
    def node(self) -> str:
        """The name of the calling agent's node, or "" if the caller is not an agent."""
        is_agent = NODES in self.groups and self.user.startswith(NODE_USER_PREFIX)
        return self.user.removeprefix(NODE_USER_PREFIX) if is_agent else ""


def user_info(caller: Caller) -> dict[str, Any]:
    """Return a caller as authentication/v1's UserInfo."""
    info: dict[str, Any] = {"username": caller.user}
    if caller.uid:
        info["uid"] = caller.uid
    # Kubernetes adds system:authenticated last.
    info["groups"] = sorted(caller.groups, key=lambda group: (group == AUTHENTICATED, group))
    if caller.extra:
        info["extra"] = {name: list(values) for name, values in sorted(caller.extra.items())}
    return info


def member(name: str, *, relays_agents: bool = False) -> Caller:
    """Return the identity of a control plane member."""
    return Caller(MEMBER_PREFIX + name, frozenset((MEMBERS, AUTHENTICATED)), relays_agents=relays_agents)


def identified(caller: Caller, request_id: str) -> Caller:
    """Return a copy of the caller with the ID of a create request."""
    return Caller(caller.user, caller.groups, caller.via, request_id, caller.uid, caller.extra)


def service_account(
    namespace: str, name: str, uid: str = "", extra: Mapping[str, tuple[str, ...]] | None = None
) -> Caller:
    """Return the identity of a service account."""
    groups = frozenset((ACCOUNTS, f"{ACCOUNTS}:{namespace}", AUTHENTICATED))
    return Caller(f"{ACCOUNT_PREFIX}{namespace}:{name}", groups, uid=uid, extra=extra or {})


def anonymous() -> Caller:
    """A caller without credentials."""
    return Caller(ANONYMOUS, frozenset((UNAUTHENTICATED,)))


def from_certificate(common_name: str, organisations: Iterable[str], credential: str = "") -> Caller:
    """Return the holder of a verified certificate, who is anonymous if it has no common name.

    `credential` is the certificate's fingerprint.
    """
    if not common_name:
        return anonymous()
    extra = {CREDENTIAL_ID: (credential,)} if credential else {}
    return Caller(common_name, frozenset((*organisations, AUTHENTICATED)), extra=extra)


def from_auth_context(auth: Mapping[str, Iterable[bytes]] | None, subjects: SubjectCache) -> Caller:
    """The caller of a gRPC connection; `subjects` remembers certificates already read."""
    pem = next(iter((auth or {}).get("x509_pem_cert") or ()), b"")
    return subjects.caller(pem) if pem else anonymous()


class SubjectCache:
    """Reads the subject of each client certificate once: parsing X.509 takes longer than a whole request.

    gRPC provides the common name of a peer but not its organisations, so its certificate is read here.
    """

    LIMIT = 1_000  # certificates; a full cache is cleared, which costs each caller one parse

    def __init__(self) -> None:
        self._callers: dict[bytes, Caller] = {}

    def caller(self, certificate: bytes) -> Caller:
        """The holder of a certificate, PEM (as gRPC hands it out) or DER (as Python's TLS does)."""
        caller = self._callers.get(certificate)
        if caller is None:
            if len(self._callers) >= self.LIMIT:
                self._callers.clear()
            caller = self._callers[certificate] = holder_of(certificate)
        return caller


def holder_of(data: bytes) -> Caller:
    """The holder of a certificate, PEM or DER, which is not verified here. Raises ValueError."""
    from cryptography import x509  # noqa: PLC0415 - a big import, needed at the first connection
    from cryptography.hazmat.primitives import hashes, serialization  # noqa: PLC0415
    from cryptography.x509.oid import NameOID  # noqa: PLC0415

    load = x509.load_der_x509_certificate if data.startswith(_DER_START) else x509.load_pem_x509_certificate
    certificate = load(data)
    subject = certificate.subject
    names = subject.get_attributes_for_oid(NameOID.COMMON_NAME)
    organisations = subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)
    holder = from_certificate(
        str(names[0].value) if names else "",
        (str(item.value) for item in organisations),
        f"X509SHA256={certificate.fingerprint(hashes.SHA256()).hex()}",
    )
    key = certificate.public_key().public_bytes(
        serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo
    )
    validity = certificate.not_valid_before_utc, certificate.not_valid_after_utc
    uids = subject.get_attributes_for_oid(x509.ObjectIdentifier(UID_OID))
    uid = str(uids[0].value) if len(uids) == 1 else ""
    return msgspec.structs.replace(
        holder, uid=uid, certificate=ClientCertificate(hashlib.sha256(key).hexdigest(), *validity)
    )


def forwarded_metadata(caller: Caller, request_id: str = "") -> list[tuple[str, str]]:
    """Return the gRPC metadata that identifies the original caller of a forwarded request."""
    groups = caller.named_groups
    metadata = [(USER_KEY, _escape(caller.user)), *((GROUP_KEY, _escape(group)) for group in groups)]
    if caller.uid:
        metadata.append((UID_KEY, _escape(caller.uid)))
    metadata += [(EXTRA_KEY, json.dumps([name, *values])) for name, values in sorted(caller.extra.items())]
    return [*metadata, (REQUEST_KEY, request_id)] if request_id else metadata


def forwarded_caller(peer: Caller, metadata: Sequence[tuple[str, Any]]) -> Caller:
    """The caller of a request: the peer, or the user that a member says it forwards for.

    Raises:
        PermissionError: someone who is not a member claims to forward.
    """
    user = next((value for key, value in metadata if key == USER_KEY), "")
    if not user:
        return peer
    if not peer.is_member:
        raise PermissionError(f'user "{peer.user}" cannot forward requests: only control plane members can')
    groups = frozenset(_unescape(value) for key, value in metadata if key == GROUP_KEY)
    implied = {AUTHENTICATED} if user != ANONYMOUS else set()
    return Caller(
        _unescape(user),
        groups | implied,
        via=peer.user,
        request_id=next((value for key, value in metadata if key == REQUEST_KEY), ""),
        uid=_unescape(next((value for key, value in metadata if key == UID_KEY), "")),
        extra=dict(_attribute(value) for key, value in metadata if key == EXTRA_KEY),
    )


def _attribute(text: str) -> tuple[str, tuple[str, ...]]:
    """Parse one attribute of `extra`. Raises ValueError."""
    name, *values = json.loads(text)
    return name, tuple(values)


def _escape(text: str) -> str:
    """Escape a name for gRPC metadata, whose values must be printable ASCII."""
    return text.encode("unicode_escape").decode("ascii")


def _unescape(text: str) -> str:
    return text.encode("ascii").decode("unicode_escape")
