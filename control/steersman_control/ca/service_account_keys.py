"""The keys that service-account tokens are signed with.

All members need the same keys. They already share the CA key, whose holder can assume any identity anyway, so the
initial token key is derived from the CA key (HKDF, RFC 5869) and no file has to be distributed.

Custom keys are stored in `service-account-keys.pem` in the PKI directory. Its first private key signs new tokens. All
of its keys, private or public, verify tokens. So does the derived key, so a rotation invalidates no token early:

    steer-control pki service-account-key --dir PKI --rotate --copy-to OTHER-MEMBERS-PKI …

Members reload the file when it changes (`KeyRing`).

As in Kubernetes (KEP-1393), a key ID is the hash of the public key. Clients use it to find a token's key in the JWKS.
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

from steersman_common import strictpath
from steersman_control.ca.certificates import CertificateError, pem_blocks

log = logging.getLogger("control.ca")

FILE: Final = "service-account-keys.pem"
CA_ROTATION_FILE: Final = "ca-rotation.key"  # both CAs' keys, so that the tokens of both are accepted meanwhile

_CONTEXT: Final = b"steersman service-account tokens, key 1"
_P256_ORDER: Final = 0xFFFFFFFF00000000FFFFFFFFFFFFFFFFBCE6FAADA7179E84F3B9CAC2FC632551
_PEM = re.compile(rb"-----BEGIN ([A-Z ]+)-----[^-]+(?:-[^-]+)*-----END \1-----", re.DOTALL)
_ALGORITHMS: Final = {"secp256r1": "ES256", "secp384r1": "ES384", "secp521r1": "ES512"}

PrivateKey = ec.EllipticCurvePrivateKey | rsa.RSAPrivateKey
PublicKey = ec.EllipticCurvePublicKey | rsa.RSAPublicKey


class UnknownKeyError(Exception):
    """A token is not signed by any accepted key."""


class ServiceAccountKeys:
    """Signs and verifies service account tokens.

    Args:
        signing: the key of new tokens.
        verifying: further keys whose tokens are accepted.
    """

    def __init__(self, signing: PrivateKey, verifying: Sequence[PublicKey] = ()) -> None:
        self._signing = jwt.Key.load(signing, algorithm(signing.public_key()))
        self._kid = key_id(signing.public_key())
        self._public: dict[str, PublicKey] = {key_id(key): key for key in (signing.public_key(), *verifying)}

    def sign(self, claims: dict[str, Any]) -> str:
        """Return a token with these claims, as a compact JWS."""
        return jwt.encode(claims, self._signing, headers={"kid": self._kid})

    def verified(self, token: str) -> dict[str, Any]:
        """Verify a token's signature and return its claims. The caller validates times, issuer and audience.

        Raises:
            UnknownKeyError: the token is malformed or not signed by an accepted key.
        """
        try:
            kid = jwt.get_unverified_header(token).get("kid", "")
            matching_key = self._public.get(kid)
            keys = [matching_key] if matching_key is not None else list(self._public.values()) if not kid else []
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
    """Reloads the keys of a PKI directory when the key file changes. A failed reload keeps the current keys."""

    def __init__(self, folder: Path) -> None:
        """Load the signing keys. Raises CertificateError."""
        self._folder = folder
        self._stamp = self._file_stamp()
        self._keys = load(folder)

    @property
    def keys(self) -> ServiceAccountKeys:
        """The current keys."""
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
            stat = (self._folder / FILE).stat()
        except OSError:
            return 0, 0
        return stat.st_mtime_ns, stat.st_ino


def verify(token: str, key: Any, algorithm_name: str) -> dict[str, Any]:
    """Return the claims of a token signed by `key`. Raises jwt.PyJWTError.

    Times are not validated here, because callers use an injected clock.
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
    claims: dict[str, Any] = jwt.decode(token, jwt.Key.load(key, algorithm_name), options=unchecked)  # type: ignore[arg-type]
    return claims


def derived(ca_key_pem: bytes) -> PrivateKey:
    """Derive the cluster's initial P-256 token key from the CA key. Raises CertificateError."""
    der = _load(ca_key_pem, "the CA's key").private_bytes(
        serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    # 48 bytes for a 32-byte order: the remainder's bias is below 2^-128 (FIPS 186-5, A.2.1).
    seed = int.from_bytes(HKDF(hashes.SHA256(), 48, salt=None, info=_CONTEXT).derive(der), "big")
    return ec.derive_private_key(seed % (_P256_ORDER - 1) + 1, ec.SECP256R1())


def load(folder: Path) -> ServiceAccountKeys:
    """Load the keys of a PKI directory. Raises CertificateError."""
    try:
        derived_key = derived((folder / "ca.key").read_bytes())
        rotating = (folder / CA_ROTATION_FILE).read_bytes() if strictpath.exists(folder / CA_ROTATION_FILE) else b""
    except OSError as error:
        raise CertificateError(f"cannot read {error.filename}: {error.strerror}") from None
    rotation_keys = [derived(key).public_key() for key in pem_blocks(rotating)]
    path = folder / FILE
    if not strictpath.exists(path):
        return ServiceAccountKeys(derived_key, rotation_keys)
    try:
        keys = parse(path.read_bytes(), str(path))
    except OSError as error:
        raise CertificateError(f"cannot read {path}: {error.strerror}") from None
    signing = next((key for key in keys if not isinstance(key, PublicKey)), derived_key)
    public = [key if isinstance(key, PublicKey) else key.public_key() for key in keys]
    return ServiceAccountKeys(signing, (*public, derived_key.public_key(), *rotation_keys))


def rotated(content: bytes) -> bytes:
    """The file's content with a new signing key first. Raises CertificateError."""
    parse(content, "the key file")
    fresh = ec.generate_private_key(ec.SECP256R1()).private_bytes(
        serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    return fresh + content


def parse(content: bytes, description: str) -> list[PrivateKey | PublicKey]:
    """The keys of a PEM file, in their order. Raises CertificateError."""
    keys: list[PrivateKey | PublicKey] = []
    for match in _PEM.finditer(content):
        if match[1].endswith(b"PRIVATE KEY"):
            keys.append(_load(match[0], description))
            continue
        try:
            public = serialization.load_pem_public_key(match[0])
        except (ValueError, UnsupportedAlgorithm) as error:
            raise CertificateError(f"{description} contains an invalid key: {error}") from None
        if not isinstance(public, PublicKey):
            raise CertificateError(f"{description} contains a key that is neither EC nor RSA")
        keys.append(public)
    if not keys and content.strip():
        raise CertificateError(f"{description} contains no PEM-encoded key")
    return keys


def key_id(key: PublicKey) -> str:
    """The hash of a public key (base64url of the SHA-256 of its DER)."""
    der = key.public_bytes(serialization.Encoding.DER, serialization.PublicFormat.SubjectPublicKeyInfo)
    return base64.urlsafe_b64encode(hashlib.sha256(der).digest()).rstrip(b"=").decode()


def algorithm(key: PublicKey) -> str:
    """A key's signing algorithm (RFC 7518)."""
    return "RS256" if isinstance(key, rsa.RSAPublicKey) else _ALGORITHMS[key.curve.name]


def _jwk(kid: str, key: PublicKey) -> dict[str, Any]:
    jwk: dict[str, Any] = (
        RSAAlgorithm.to_jwk(key, as_dict=True)
        if isinstance(key, rsa.RSAPublicKey)
        else ECAlgorithm.to_jwk(key, as_dict=True)
    )
    jwk.pop("key_ops", None)
    return {"use": "sig", "kid": kid, "alg": algorithm(key), **jwk}


def _load(pem: bytes, description: str) -> PrivateKey:
    try:
        key = serialization.load_pem_private_key(pem, password=None)
    except (ValueError, TypeError, UnsupportedAlgorithm) as error:
        raise CertificateError(f"{description} is not a PEM-encoded private key: {error}") from None
    if isinstance(key, ec.EllipticCurvePrivateKey) and key.curve.name not in _ALGORITHMS:
        raise CertificateError(f"{description} uses the unsupported curve {key.curve.name}: use P-256, P-384 or P-521")
    if not isinstance(key, PrivateKey):
        raise CertificateError(f"{description} must be an EC or RSA key")
    return key
