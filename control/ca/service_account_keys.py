"""The keys that service-account tokens are signed with.

Every member must sign and verify alike. What all members share already is the CA's key, and its holder can assume any
identity anyway; so the cluster's first token key is derived from it (HKDF, RFC 5869), the same on every member, with no
file to distribute. Custom keys are kept in `service-account-keys.pem` of the PKI folder: the first private key in it
signs, every key in it (a public one is enough) verifies, and so does the derived one, so that a rotation invalidates no
token early:

    steer-control pki service-account-key --dir PKI --rotate --copy-to OTHER-MEMBERS-PKI …

Members read the file again when it changes (`KeyRing`), and also when they see a token signed by a key that it does not
know yet.

A key's id is the hash of its public half, as Kubernetes makes it (KEP-1393), so clients find the key of a token in the
JWKS.
"""

from __future__ import annotations

import base64
import hashlib
import logging
import re
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final

import jwt
from cryptography.exceptions import UnsupportedAlgorithm
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec, rsa
from cryptography.hazmat.primitives.kdf.hkdf import HKDF
from jwt.algorithms import ECAlgorithm, RSAAlgorithm

from control.ca.certificates import CertificateError, pem_blocks

log = logging.getLogger("control.ca")

FILE: Final = "service-account-keys.pem"
CA_ROTATION_FILE: Final = "ca-rotation.key"  # both CAs' keys, so that the tokens of both are accepted meanwhile

_CONTEXT: Final = b"steersman service-account tokens, key 1"
_P256_ORDER: Final = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_PEM = re.compile(rb"-----BEGIN ([A-Z ]+)-----.*?-----END \1-----", re.DOTALL)
_ALGORITHMS: Final = {"secp256r1": "ES256", "secp384r1": "ES384", "secp521r1": "ES512"}

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey


class UnknownKeyError(Exception):
    """A token is not signed by any accepted key."""


class ServiceAccountKeys:
    """Signs and verifies.

    Args:
        signing: the key of new tokens.
        verifying: further keys whose tokens are accepted.
    """

    def __init__(self, signing: PrivateKey, verifying: Sequence[PublicKey] = ()) -> None:
        self._signing = signing
        self._kid = key_id(signing.public_key())
        self._public: dict[str, PublicKey] = {key_id(key): key for key in (signing.public_key(), *verifying)}

    def sign(self, claims: dict[str, Any]) -> str:
        """A token (JWS, compact form) of these claims."""
        return jwt.encode(
            claims, self._signing, algorithm=algorithm(self._signing.public_key()), headers={"kid": self._kid}
        )

    def verified(self, token: str) -> dict[str, Any]:
        """The claims of a token. Only its signature is checked: times, issuer and audience are for the caller to
        validate.

        Raises:
            UnknownKeyError: no key here signed it.
        """
        try:
            kid = jwt.get_unverified_header(token).get("kid", "")
            named = self._public.get(kid)
            keys = [named] if named is not None else list(self._public.values()) if not kid else []
            for key in keys:
                try:
                    return verify(token, key, algorithm(key))
                except jwt.InvalidSignatureError:
                    continue
        except jwt.PyJWTError as error:
            raise UnknownKeyError(f"not a service account token: {error}") from None
        raise UnknownKeyError("the token is not signed by a key of this cluster")

    def jwks(self) -> dict[str, Any]:
        """The public keys as RFC 7517 writes them, for external token verifiers."""
        return {"keys": [_jwk(kid, key) for kid, key in self._public.items()]}

    @property
    def algorithms(self) -> list[str]:
        """The algorithms that tokens are signed with."""
        return sorted({algorithm(key) for key in self._public.values()})


class KeyRing:
    """The keys of a PKI folder, read again when the file changes. What cannot be read leaves the keys as they were."""

    def __init__(self, folder: Path) -> None:
        """Load the signing keys. Raises CertificateError."""
        self._folder = folder
        self._stamp = self._file_stamp()
        self._keys = load(folder)

    @property
    def keys(self) -> ServiceAccountKeys:
        """The present keys."""
        stamp = self._file_stamp()
        if stamp != self._stamp:
            self._stamp = stamp
            try:
                self._keys = load(self._folder)
                log.info("reloaded the service account signing keys")
            except CertificateError as error:
                log.warning("cannot reload the service account signing keys, keeping the current keys: %s", error)
        return self._keys

    def _file_stamp(self) -> tuple[int, int]:
        try:
            found = (self._folder / FILE).stat()
        except OSError:
            return 0, 0
        return found.st_mtime_ns, found.st_ino


def verify(token: str, key: Any, algorithm_name: str) -> dict[str, Any]:
    """The claims of a token signed by `key`. Raises jwt.PyJWTError. Times are not looked at: the clock is injected
    elsewhere.
    """
    unchecked = {
        "verify_exp": False,
        "verify_nbf": False,
        "verify_iat": False,
        "verify_aud": False,
        "verify_iss": False,
        "verify_sub": False,
        "verify_jti": False,
    }
    claims: dict[str, Any] = jwt.decode(token, key, algorithms=[algorithm_name], options=unchecked)  # type: ignore[arg-type]
    return claims


def derived(ca_key_pem: bytes) -> PrivateKey:
    """The cluster's first key: a P-256 key that follows from the CA's. Raises CertificateError."""
    der = _load(ca_key_pem, "the CA's key").private_bytes(
        serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    # 48 bytes for a 32-byte order: the remainder's bias is below 2^-128 (FIPS 186-5, A.2.1).
    seed = int.from_bytes(HKDF(hashes.SHA256(), 48, salt=None, info=_CONTEXT).derive(der), "big")
    return ec.derive_private_key(seed % (_P256_ORDER - 1) + 1, ec.SECP256R1())


def load(folder: Path) -> ServiceAccountKeys:
    """The keys of a PKI folder. Raises CertificateError."""
    try:
        first = derived((folder / "ca.key").read_bytes())
        rotating = (folder / CA_ROTATION_FILE).read_bytes() if (folder / CA_ROTATION_FILE).exists() else b""
    except OSError as error:
        raise CertificateError(f"cannot read {error.filename}: {error.strerror}") from None
    of_both_cas = [derived(key).public_key() for key in pem_blocks(rotating)]
    path = folder / FILE
    if not path.exists():
        return ServiceAccountKeys(first, of_both_cas)
    try:
        keys = parse(path.read_bytes(), str(path))
    except OSError as error:
        raise CertificateError(f"cannot read {path}: {error.strerror}") from None
    signing = next((key for key in keys if not isinstance(key, PublicKey)), first)
    public = [key if isinstance(key, PublicKey) else key.public_key() for key in keys]
    return ServiceAccountKeys(signing, (*public, first.public_key(), *of_both_cas))


def rotated(content: bytes) -> bytes:
    """The file's content with a new signing key first. Raises CertificateError."""
    parse(content, "the key file")
    fresh = ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return fresh + content


def parse(content: bytes, what: str) -> list[PrivateKey | PublicKey]:
    """The keys of a PEM file, in their order. Raises CertificateError."""
    found: list[PrivateKey | PublicKey] = []
    for match in _PEM.finditer(content):
        if match[1].endswith(b"PRIVATE KEY"):
            found.append(_load(match[0], what))
            continue
        try:
            public = serialization.load_pem_public_key(match[0])
        except (ValueError, UnsupportedAlgorithm) as error:
            raise CertificateError(f"{what} contains an invalid key: {error}") from None
        if not isinstance(public, PublicKey):
            raise CertificateError(f"{what} contains a key that is neither EC nor RSA")
        found.append(public)
    if not found and content.strip():
        raise CertificateError(f"{what} contains no PEM-encoded key")
    return found


def key_id(key: PublicKey) -> str:
    """The hash of a public key (base64url of the SHA-256 of its DER)."""
    der = key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return base64.urlsafe_b64encode(hashlib.sha256(der).digest()).rstrip(b"=").decode()


def algorithm(key: PublicKey) -> str:
    """A key's signing algorithm (RFC 7518)."""
    return "RS256" if isinstance(key, rsa.RSAPublicKey) else _ALGORITHMS[key.curve.name]


def _jwk(kid: str, key: PublicKey) -> dict[str, Any]:
    found: dict[str, Any] = (
        RSAAlgorithm.to_jwk(key, as_dict=True)
        if isinstance(key, rsa.RSAPublicKey)
        else ECAlgorithm.to_jwk(key, as_dict=True)
    )
    found.pop("key_ops", None)
    return {"use": "sig", "kid": kid, "alg": algorithm(key), **found}


def _load(pem: bytes, what: str) -> PrivateKey:
    try:
        key = serialization.load_pem_private_key(pem, password=None)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise CertificateError(f"{what} is not a PEM-encoded private key: {error}") from None
    if isinstance(key, ec.EllipticCurvePrivateKey) and key.curve.name not in _ALGORITHMS:
        raise CertificateError(f"{what} uses the unsupported curve {key.curve.name}: use P-256, P-384 or P-521")
    if not isinstance(key, PrivateKey):
        raise CertificateError(f"{what} must be an EC or RSA key")
    return key
