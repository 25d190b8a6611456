"""The cluster's certificate authority: one EC P-256 key that signs the certificates of members, users and nodes.

A certificate is an identity: its common name is the user, and its organisations are the groups (`steersman_control.ca.identity`).
This module therefore chooses the subject and the extensions, and takes only the public key from a signing request. The
exception is `sign_request`, which signs requests that were already approved.

Lifetimes: the CA ten years (replacing it touches every host), members and users a year, nodes a week. Members and
nodes renew their own certificates, also after they have expired.
"""

from __future__ import annotations

import datetime as dt
import hashlib
import ipaddress
import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from cryptography import x509
from cryptography.exceptions import InvalidSignature, UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.x509.oid import ExtendedKeyUsageOID, NameOID

from steersman._privatekeys import in_sec1_form
from steersman._validity import Validity
from steersman._wallclock import MAX_SKEW
from steersman.clock import Clock
from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_control.ca.identity import MEMBER_PREFIX, MEMBERS, NODES

DAY = dt.timedelta(days=1)
CA_LIFE: Final = 3652 * DAY
MEMBER_LIFE: Final = 365 * DAY
USER_LIFE: Final = 365 * DAY
MESH_LIFE: Final = DAY  # agents renew at half of the lifetime
# The kubelet API's certificate cannot be revoked. Agents renew it at half of its lifetime.
SERVING_LIFE: Final = DAY
NODE_LIFE: Final = 7 * DAY  # agents renew at half of the lifetime, or after expiry (`node_keys`)
BACKDATED: Final = MAX_SKEW
RSA_MIN_BITS: Final = 2048
CSR_LIMIT: Final = 16 << 10  # maximum bytes in a signing request; an RSA-4096 request has 2 KiB
NAME_LIMIT: Final = 64  # maximum characters in a common name (X.520 ub-common-name)


class CertificateError(ValueError):
    """A certificate, key or request is not usable; the message says why and what to do."""


@dataclass(frozen=True, slots=True)
class CertificatePair:
    """A certificate and its private key, PEM."""

    certificate: bytes
    key: bytes


class CertificateAuthority:
    """Signs certificates. Holds the CA's private key in memory.

    Attributes:
        clock: dates the certificates. Revocations must use the same clock.
        trusted: the CA's certificate, or two during a rotation (`steersman_control.ca.rotation`).
        signer_pem: the certificate of the CA that signs.
        certificate_pem: all trusted certificates, the signer's first.
        hash: the signer's hash, which joining nodes pin.
        digest: identifies `certificate_pem`, and so changes at each step of a rotation.
    """

    def __init__(self, certificate_pem: bytes, key_pem: bytes, clock: Clock) -> None:
        """Load a CA from its certificate and key. Raises CertificateError if they are invalid or do not match."""
        self.clock = clock
        load_certificate(certificate_pem, "the CA's certificate")
        trusted = {pem: load_certificate(pem, "the CA's certificate") for pem in pem_blocks(certificate_pem)}
        self._key = _load_key(key_pem, "the CA's key")
        public_key = public_bytes(self._key.public_key())
        signers = [pem for pem, certificate in trusted.items() if public_bytes(certificate.public_key()) == public_key]
        if not signers:
            raise CertificateError("the CA key does not match the CA certificate")
        self.signer_pem = signers[0]
        self._certificate = trusted[self.signer_pem]
        self.trusted = tuple(trusted.values())
        self.certificate_pem = b"".join(dict.fromkeys((self.signer_pem, *trusted)))
        self.hash = ca_hash(self.signer_pem)
        self.digest = hashlib.sha256(self.certificate_pem).hexdigest()

    @classmethod
    def create(cls, clock: Clock, name: str = "steersman-ca") -> tuple[CertificateAuthority, CertificatePair]:
        """Create a self-signed CA."""
        key = ec.generate_private_key(ec.SECP256R1())
        subject = x509.Name([x509.NameAttribute(NameOID.COMMON_NAME, name)])
        now = clock.now()
        certificate = (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(subject)
            .public_key(key.public_key())
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - CA_LIFE)  # the clock may be ahead, and a CA cannot renew itself
            .not_valid_after(now + CA_LIFE)
            .add_extension(x509.BasicConstraints(ca=True, path_length=0), critical=True)
            .add_extension(_key_usage(ca=True), critical=True)
            .add_extension(x509.SubjectKeyIdentifier.from_public_key(key.public_key()), critical=False)
            .sign(key, hashes.SHA256())
        )
        pair = CertificatePair(certificate.public_bytes(serialization.Encoding.PEM), _key_pem(key))
        return cls(pair.certificate, pair.key, clock), pair

    def issue_member(self, name: str, addresses: Sequence[str], key_pem: bytes = b"") -> CertificatePair:
        """Issue a member's client and server certificate. `addresses` are the member's host names and IP addresses.

        Pass `key_pem` to keep the existing key during a renewal. Otherwise a new key is generated.
        """
        key = _load_key(key_pem, "the member's key") if key_pem else ec.generate_private_key(ec.SECP256R1())
        names = ["localhost", "127.0.0.1", "::1", name, *SERVICE_NAMES, *addresses]
        certificate = self._sign(
            key.public_key(), MEMBER_PREFIX + name, (MEMBERS,), MEMBER_LIFE, server_names=list(dict.fromkeys(names))
        )
        return CertificatePair(certificate, _key_pem(key))

    def issue_user(self, name: str, groups: Sequence[str], life: dt.timedelta = USER_LIFE) -> CertificatePair:
        """Issue a user certificate. Raises CertificateError if the name is reserved for members or nodes."""
        if name.startswith((MEMBER_PREFIX, NODE_USER_PREFIX)):
            raise CertificateError(f"{name!r} is reserved for members and nodes: choose another user name")
        key = ec.generate_private_key(ec.SECP256R1())
        return CertificatePair(self._sign(key.public_key(), name, groups, life), in_sec1_form(_key_pem(key)))

    def sign_node(self, csr_pem: bytes, node: str) -> bytes:
        """Issue a node certificate for the key in a PKCS#10 request. The rest of the request is ignored.

        Raises:
            CertificateError: the request is malformed or not signed by its key, or the key is too weak.
        """
        return self._sign(requested_key(csr_pem), NODE_USER_PREFIX + node, (NODES,), NODE_LIFE)

    def verified(self, certificate_pem: bytes, description: str) -> x509.Certificate:
        """Parse a certificate and check that a trusted CA signed it, ignoring expiry. Raises CertificateError."""
        certificate = load_certificate(certificate_pem, description)
        if not any(_is_issued_by(certificate, authority) for authority in self.trusted):
            raise CertificateError(f"{description} was not issued by this cluster's CA")
        return certificate

    def is_signer_of(self, certificate_pem: bytes) -> bool:
        """Whether a certificate is from the CA that signs now. Raises CertificateError."""
        return _is_issued_by(load_certificate(certificate_pem, "the certificate"), self._certificate)

    def renew_user(self, certificate_pem: bytes, description: str) -> bytes:
        """A new certificate with the name, groups and key of a user's old one. Raises CertificateError."""
        old = self.verified(certificate_pem, description)
        names = [str(name.value) for name in old.subject.get_attributes_for_oid(NameOID.COMMON_NAME)]
        groups = [str(group.value) for group in old.subject.get_attributes_for_oid(NameOID.ORGANIZATION_NAME)]
        key = old.public_key()
        if old.subject == old.issuer or not names or not isinstance(key, ec.EllipticCurvePublicKey | rsa.RSAPublicKey):
            raise CertificateError(f"{description} is not a user's certificate")
        if names[0].startswith((MEMBER_PREFIX, NODE_USER_PREFIX)):
            raise CertificateError(
                f"{description} is not a user certificate: members and nodes renew their certificates automatically"
            )
        return self._sign(key, names[0], groups, USER_LIFE)

    def sign_mesh(self, csr_pem: bytes, identity: str) -> bytes:
        """Issue a mesh certificate. It identifies its holder only by a URI, so the API does not accept it.

        Raises:
            CertificateError: see `sign_node`.
        """
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH, ExtendedKeyUsageOID.SERVER_AUTH]
        return self._sign_without_subject(csr_pem, [x509.UniformResourceIdentifier(identity)], usages, MESH_LIFE)

    def sign_serving(self, csr_pem: bytes, names: Sequence[str]) -> bytes:
        """A certificate for a node's kubelet API. It is not valid for clients. Raises CertificateError."""
        usages = [ExtendedKeyUsageOID.SERVER_AUTH]
        return self._sign_without_subject(csr_pem, [_general_name(name) for name in names], usages, SERVING_LIFE)

    def _sign_without_subject(
        self, csr_pem: bytes, names: list[x509.GeneralName], usages: list[x509.ObjectIdentifier], life: dt.timedelta
    ) -> bytes:
        return (
            self._leaf(x509.Name([]), requested_key(csr_pem), life)
            .add_extension(_key_usage(ca=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
            .add_extension(x509.SubjectAlternativeName(names), critical=True)
            .sign(self._key, hashes.SHA256())
            .public_bytes(serialization.Encoding.PEM)
        )

    def sign_request(self, csr_pem: bytes, usages: Sequence[str], life: dt.timedelta) -> bytes:
        """Issue a certificate with the subject and the alternative names of a PKCS#10 request.

        The request must already be approved and checked against its signer's rules. `usages` are named as in
        certificates.k8s.io.

        Raises:
            CertificateError: the request is malformed or not signed by its key, or a usage is unsupported.
        """
        key = requested_key(csr_pem)
        request = x509.load_pem_x509_csr(csr_pem)
        key_usages = [usage for usage in usages if usage in KEY_USAGES]
        extended = [EXTENDED_USAGES[usage] for usage in usages if usage in EXTENDED_USAGES]
        unsupported = [usage for usage in usages if usage not in KEY_USAGES and usage not in EXTENDED_USAGES]
        if unsupported:
            raise CertificateError(f"unsupported usages: {', '.join(unsupported)}")
        builder = self._leaf(request.subject, key, life)
        if key_usages:
            enabled_flags = {KEY_USAGES[usage] for usage in key_usages}
            flags = {name: name in enabled_flags for name in (*KEY_USAGES.values(), *_DISABLED_KEY_USAGES)}
            builder = builder.add_extension(x509.KeyUsage(**flags), critical=True)
        if extended:
            builder = builder.add_extension(x509.ExtendedKeyUsage(extended), critical=False)
        try:
            names = request.extensions.get_extension_for_class(x509.SubjectAlternativeName)
        except x509.ExtensionNotFound:
            pass
        else:
            builder = builder.add_extension(names.value, critical=names.critical)
        return builder.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)

    def _leaf(
        self, subject: x509.Name, key: ec.EllipticCurvePublicKey | rsa.RSAPublicKey, life: dt.timedelta
    ) -> x509.CertificateBuilder:
        """The fields common to all non-CA certificates, to be completed and signed."""
        now = self.clock.now()
        if now >= self._certificate.not_valid_after_utc:
            raise CertificateError(
                f"the cluster CA expired on {self._certificate.not_valid_after_utc:%Y-%m-%d}, and the time on this "
                f"host is {now:%Y-%m-%d}: correct the clock, or replace the CA with `steer-control pki rotate-ca`"
            )
        return (
            x509.CertificateBuilder()
            .subject_name(subject)
            .issuer_name(self._certificate.subject)
            .public_key(key)
            .serial_number(x509.random_serial_number())
            .not_valid_before(now - BACKDATED)
            .not_valid_after(min(now + life, self._certificate.not_valid_after_utc))
            .add_extension(x509.BasicConstraints(ca=False, path_length=None), critical=True)
            .add_extension(
                x509.AuthorityKeyIdentifier.from_issuer_public_key(self._certificate.public_key()),  # type: ignore[arg-type]
                critical=False,
            )
        )

    def _sign(
        self,
        key: ec.EllipticCurvePublicKey | rsa.RSAPublicKey,
        common_name: str,
        groups: Sequence[str],
        life: dt.timedelta,
        server_names: Sequence[str] = (),
    ) -> bytes:
        if not common_name or len(common_name.encode()) > NAME_LIMIT:
            raise CertificateError(
                f"a certificate's common name must have 1 to {NAME_LIMIT} characters: {common_name!r}"
            )
        usages = [ExtendedKeyUsageOID.CLIENT_AUTH]
        if server_names:
            usages.append(ExtendedKeyUsageOID.SERVER_AUTH)
        subject = [x509.NameAttribute(NameOID.ORGANIZATION_NAME, group) for group in groups]
        name = x509.Name([*subject, x509.NameAttribute(NameOID.COMMON_NAME, common_name)])
        builder = (
            self._leaf(name, key, life)
            .add_extension(_key_usage(ca=False), critical=True)
            .add_extension(x509.ExtendedKeyUsage(usages), critical=False)
        )
        if server_names:
            names = x509.SubjectAlternativeName([_general_name(name) for name in server_names])
            builder = builder.add_extension(names, critical=False)
        return builder.sign(self._key, hashes.SHA256()).public_bytes(serialization.Encoding.PEM)


# Maps certificates.k8s.io usages to X.509 key usages. CA certificates cannot be requested.
KEY_USAGES: Final = {
    "signing": "digital_signature",
    "digital signature": "digital_signature",
    "content commitment": "content_commitment",
    "key encipherment": "key_encipherment",
    "data encipherment": "data_encipherment",
    "key agreement": "key_agreement",
}
_DISABLED_KEY_USAGES: Final = ("key_cert_sign", "crl_sign", "encipher_only", "decipher_only")
EXTENDED_USAGES: Final = {
    "any": ExtendedKeyUsageOID.ANY_EXTENDED_KEY_USAGE,
    "client auth": ExtendedKeyUsageOID.CLIENT_AUTH,
    "server auth": ExtendedKeyUsageOID.SERVER_AUTH,
    "code signing": ExtendedKeyUsageOID.CODE_SIGNING,
    "email protection": ExtendedKeyUsageOID.EMAIL_PROTECTION,
    "s/mime": ExtendedKeyUsageOID.EMAIL_PROTECTION,
    "timestamping": ExtendedKeyUsageOID.TIME_STAMPING,
    "ocsp signing": ExtendedKeyUsageOID.OCSP_SIGNING,
}

# How pods reach the API: the Service default/kubernetes.
SERVICE_NAMES: Final = (
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
    "10.96.0.1",
)


@dataclass(frozen=True, slots=True)
class RequestedSubject:
    """The subject and the alternative names in a certificate request.

    Attributes:
        common_names: the subject's common names, usually one.
        names: DNS names and IP addresses.
        others: email addresses and URIs.
    """

    common_names: tuple[str, ...] = ()
    organisations: tuple[str, ...] = ()
    names: tuple[str, ...] = ()
    others: tuple[str, ...] = ()


def requested_subject(csr_pem: bytes) -> RequestedSubject:
    """Parse the subject and the alternative names of a PKCS#10 request. Raises CertificateError."""
    requested_key(csr_pem)
    request = x509.load_pem_x509_csr(csr_pem)

    def subject(oid: x509.ObjectIdentifier) -> tuple[str, ...]:
        return tuple(str(item.value) for item in request.subject.get_attributes_for_oid(oid))

    names: tuple[str, ...] = ()
    others: tuple[str, ...] = ()
    try:
        alt_names = request.extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        pass
    except ValueError as error:
        raise CertificateError(f"cannot read the names in the certificate request: {error}") from None
    else:
        names = (*alt_names.get_values_for_type(x509.DNSName), *map(str, alt_names.get_values_for_type(x509.IPAddress)))
        others = (
            *alt_names.get_values_for_type(x509.RFC822Name),
            *alt_names.get_values_for_type(x509.UniformResourceIdentifier),
        )
    return RequestedSubject(subject(NameOID.COMMON_NAME), subject(NameOID.ORGANIZATION_NAME), names, others)


def ca_hash(certificate_pem: bytes) -> str:
    """Return the hash that joining nodes pin: "sha256:" and the digest of the DER-encoded certificate."""
    der = load_certificate(certificate_pem, "the CA's certificate").public_bytes(serialization.Encoding.DER)
    return f"sha256:{hashlib.sha256(der).hexdigest()}"


def pem_blocks(content: bytes) -> list[bytes]:
    """The certificates or keys in a PEM file."""
    return [
        block + b"\n"
        for block in re.findall(rb"-----BEGIN [A-Z ]+-----[^-]+(?:-[^-]+)*-----END [A-Z ]+-----", content, re.DOTALL)
    ]


def _is_issued_by(certificate: x509.Certificate, authority: x509.Certificate) -> bool:
    try:
        certificate.verify_directly_issued_by(authority)
    except (ValueError, TypeError, InvalidSignature, UnsupportedAlgorithm):
        return False
    return True


def load_certificate(pem: bytes, description: str) -> x509.Certificate:
    """Parse a PEM certificate. Raises CertificateError, with `description` in the message."""
    try:
        return x509.load_pem_x509_certificate(pem)
    except ValueError as error:
        raise CertificateError(f"{description} is not a PEM-encoded certificate: {error}") from None


def needs_renewal(certificate_pem: bytes, clock: Clock) -> bool:
    """Whether half of a certificate's lifetime has passed, or it is not valid yet."""
    certificate = load_certificate(certificate_pem, "the certificate")
    return Validity(certificate.not_valid_before_utc, certificate.not_valid_after_utc).needs_renewal(clock.now())


def server_names(certificate_pem: bytes) -> list[str]:
    """The host names and IP addresses that a certificate serves."""
    extensions = load_certificate(certificate_pem, "the certificate").extensions
    try:
        names = extensions.get_extension_for_class(x509.SubjectAlternativeName).value
    except x509.ExtensionNotFound:
        return []
    return [*names.get_values_for_type(x509.DNSName), *map(str, names.get_values_for_type(x509.IPAddress))]


def public_bytes(key: object) -> bytes:
    """Return a public key's DER encoding, for comparing keys."""
    public_format = serialization.PublicFormat.SubjectPublicKeyInfo
    return key.public_bytes(serialization.Encoding.DER, public_format)  # type: ignore[attr-defined]


def requested_key(csr_pem: bytes) -> ec.EllipticCurvePublicKey | rsa.RSAPublicKey:
    """Verify a PKCS#10 request's signature and return its public key. Raises CertificateError."""
    if len(csr_pem) > CSR_LIMIT:
        raise CertificateError(f"the certificate request has {len(csr_pem)} bytes: at most {CSR_LIMIT} are accepted")
    try:
        request = x509.load_pem_x509_csr(csr_pem)
        valid = request.is_signature_valid
        key = request.public_key()
    except (ValueError, UnsupportedAlgorithm, InvalidSignature) as error:
        raise CertificateError(f"the certificate request is not PEM-encoded PKCS#10: {error}") from None
    if not valid:
        raise CertificateError("the certificate request is not signed by its own key")
    if isinstance(key, rsa.RSAPublicKey) and key.key_size < RSA_MIN_BITS:
        raise CertificateError(f"the key has {key.key_size} bits: RSA keys need at least {RSA_MIN_BITS} bits")
    if not isinstance(key, ec.EllipticCurvePublicKey | rsa.RSAPublicKey):
        raise CertificateError("the key must be EC or RSA")
    return key


def _general_name(name: str) -> x509.GeneralName:
    try:
        return x509.IPAddress(ipaddress.ip_address(name))
    except ValueError:
        pass
    try:
        return x509.DNSName(name)
    except ValueError as error:
        raise CertificateError(f"{name!r} is neither a host name nor an IP address: {error}") from None


def _key_usage(*, ca: bool) -> x509.KeyUsage:
    return x509.KeyUsage(
        digital_signature=True,
        key_cert_sign=ca,
        crl_sign=ca,
        content_commitment=False,
        key_encipherment=False,
        data_encipherment=False,
        key_agreement=False,
        encipher_only=False,
        decipher_only=False,
    )


def _load_key(pem: bytes, description: str) -> ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey:
    try:
        key = serialization.load_pem_private_key(pem, password=None)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise CertificateError(f"{description} is not a PEM-encoded private key: {error}") from None
    if not isinstance(key, ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey):
        raise CertificateError(f"{description} must be an EC or RSA key")
    return key


def _key_pem(key: ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey) -> bytes:
    return key.private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
