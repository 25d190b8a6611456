"""Service account tokens. A token is valid only while its ServiceAccount and its bound object exist.

A token is a JWT with Kubernetes' claims (KEP-1205): issuer, audience, times, and under `kubernetes.io` the account and
the bound object, each with its uid. Its signature is checked once and cached by the token's hash. Everything that can
change is checked at every use, from this member's own store: the times, the account, and the pod, Secret or Node that
it is bound to. If an object is missing, the member checks again after a read barrier, because the member may just be
lagging.

Tokens of Secrets (the legacy kind) never expire: they are valid while the Secret holds exactly this token.
"""

from __future__ import annotations

import base64
import datetime as dt
import hashlib
from collections.abc import Awaitable, Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final, Protocol

import msgspec

from steersman.clock import Clock, Entropy, parse_time, rfc3339
from steersman.types import KubeObject
from steersman_control.ca.identity import ACCOUNT_PREFIX, CREDENTIAL_ID, Caller, service_account
from steersman_control.ca.service_account_keys import ServiceAccountKeys, UnknownKeyError
from steersman_control.store.interface import KeyValue, StoreError

LEGACY_ISSUER: Final = "kubernetes/serviceaccount"

CLAIM: Final = "kubernetes.io"
LEGACY_CLAIM: Final = "kubernetes.io/serviceaccount/"
EXTRA: Final = "authentication.kubernetes.io/"

MIN_LIFE_S: Final = 600  # the shortest lifetime that can be requested
MAX_LIFE_S: Final = 1 << 32
DEFAULT_LIFE_S: Final = 3600
EXTENDED_LIFE_S: Final = 365 * 24 * 3600  # as with Kubernetes' --service-account-extend-token-expiration
# A deleted object's tokens stay valid this long after its grace period, so that it can clean up.
MARGIN_S: Final = 60.0
SKEW_S: Final = 30.0  # clocks of hosts may differ
# Above this many tokens the cache is cleared, which costs one verification per token.
TOKEN_CACHE_SIZE: Final = 4_096

BOUND_OBJECT_CLAIMS: Final[Mapping[str, tuple[str, str]]] = {  # claim -> store prefix, whether namespaced
    "pod": ("/core/pods/", "namespaced"),
    "secret": ("/core/secrets/", "namespaced"),
    "node": ("/core/nodes/", ""),
}


class TokenError(Exception):
    """A token is not valid; the message says why, for the log."""


class Reader(Protocol):
    """The part of the store's interface that is needed here."""

    async def get(self, key: str) -> KeyValue | None: ...


class Keys(Protocol):
    """The source of the current signing keys."""

    @property
    def keys(self) -> ServiceAccountKeys: ...


class _Object(KubeObject, frozen=True):
    data: dict[str, str] = msgspec.field(default_factory=dict)


_decoder = msgspec.json.Decoder(_Object)


@dataclass(frozen=True, slots=True)
class Reference:
    """An object by kind ("pod", "secret", "node"), name and uid."""

    kind: str
    name: str
    uid: str


class ServiceAccountTokens:
    """Issues and verifies tokens.

    Args:
        issuers: the first is used for new tokens; all are accepted.
        audiences: the audiences of tokens for the API itself.
    """

    def __init__(
        self,
        keys: Keys,
        reader: Reader,
        barrier: Callable[[], Awaitable[object]],
        clock: Clock,
        entropy: Entropy,
        issuers: Sequence[str],
        audiences: Sequence[str] = (),
    ) -> None:
        self._keys = keys
        self.issuers = tuple(issuers)
        self.audiences = tuple(audiences) or self.issuers[:1]
        self._reader = reader
        self._barrier = barrier
        self._clock = clock
        self._entropy = entropy
        self._verified: dict[bytes, dict[str, Any]] = {}
        self._verified_with: ServiceAccountKeys | None = None

    @property
    def keys(self) -> ServiceAccountKeys:
        """The current keys."""
        return self._keys.keys

    # --- issuing ---

    def issue(
        self,
        namespace: str,
        account: str,
        uid: str,
        *,
        audiences: Sequence[str] = (),
        life_s: int = DEFAULT_LIFE_S,
        bound: Sequence[Reference] = (),
        extended: bool = False,
    ) -> tuple[str, str]:
        """Issue a token for a service account. Return it with its expiry time (RFC 3339).

        An `extended` token stays valid long after that time, for programs that read their token only once.
        """
        issued = self._clock.now().replace(microsecond=0)
        now = int(issued.timestamp())
        private_claims: dict[str, Any] = {"namespace": namespace, "serviceaccount": {"name": account, "uid": uid}}
        for reference in bound:
            private_claims[reference.kind] = {"name": reference.name, "uid": reference.uid}
        if extended:
            private_claims["warnafter"] = now + life_s
        claims = {
            "aud": list(audiences or self.audiences),
            "exp": now + (EXTENDED_LIFE_S if extended else life_s),
            "iat": now,
            "nbf": now,
            "iss": self.issuers[0],
            "jti": self._entropy.uid(),
            "sub": f"{ACCOUNT_PREFIX}{namespace}:{account}",
            CLAIM: private_claims,
        }
        return self.keys.sign(claims), rfc3339(issued + dt.timedelta(seconds=life_s))

    def issue_legacy(self, namespace: str, account: str, uid: str, secret: str) -> str:
        """Issue a token for a Secret of type kubernetes.io/service-account-token."""
        return self.keys.sign(
            {
                "iss": LEGACY_ISSUER,
                f"{LEGACY_CLAIM}namespace": namespace,
                f"{LEGACY_CLAIM}secret.name": secret,
                f"{LEGACY_CLAIM}service-account.name": account,
                f"{LEGACY_CLAIM}service-account.uid": uid,
                "sub": f"{ACCOUNT_PREFIX}{namespace}:{account}",
            }
        )

    # --- checking ---

    def claims(self, token: str) -> dict[str, Any] | None:
        """Return the claims of a token that this cluster issued; None for any other token."""
        if (keys := self.keys) is not self._verified_with:  # a key may have been removed
            self._verified.clear()
            self._verified_with = keys
        digest = hashlib.sha256(token.encode()).digest()
        claims = self._verified.get(digest)
        if claims is None:
            try:
                claims = keys.verified(token)
            except UnknownKeyError:
                return None
            if len(self._verified) >= TOKEN_CACHE_SIZE:
                self._verified.clear()
            self._verified[digest] = claims
        return claims if claims.get("iss") in (*self.issuers, LEGACY_ISSUER) else None

    async def check(self, token: str, audiences: Sequence[str] = ()) -> tuple[Caller, tuple[str, ...]] | None:
        """Return a token's owner and the `audiences` that it is valid for (default: the API's).

        Return None if this cluster did not issue the token.

        Raises:
            TokenError: this cluster issued the token, but the token is not valid now.
        """
        claims = self.claims(token)
        if claims is None:
            return None
        requested = tuple(audiences) or self.audiences
        try:
            if claims["iss"] == LEGACY_ISSUER:
                return await self._check_legacy_token(token, claims), _common_audiences(requested, self.audiences)
            return await self._check_bound_token(claims, requested)
        except (KeyError, TypeError, AttributeError, ValueError) as error:
            raise TokenError(f"the token's claims cannot be read: {error!r}") from None

    async def _check_bound_token(
        self, claims: dict[str, Any], requested: tuple[str, ...]
    ) -> tuple[Caller, tuple[str, ...]]:
        now = self._clock.now().timestamp()
        if claims["exp"] < now - SKEW_S:
            raise TokenError("the token has expired")
        if max(claims.get("nbf", 0), claims.get("iat", 0)) > now + SKEW_S:
            raise TokenError("the token is not valid yet: check that the members' clocks are synchronized")
        audience = claims.get("aud", ())
        token_audiences = (audience,) if isinstance(audience, str) else tuple(audience)
        valid_audiences = _common_audiences(requested, token_audiences)
        private_claims = claims[CLAIM]
        namespace, account = private_claims["namespace"], private_claims["serviceaccount"]
        extra: dict[str, tuple[str, ...]] = {CREDENTIAL_ID: (f"JTI={claims['jti']}",)} if claims.get("jti") else {}
        await self._require_object(
            f"/core/serviceaccounts/{namespace}/{account['name']}", account["uid"], "service account"
        )
        for kind, (prefix, namespaced) in BOUND_OBJECT_CLAIMS.items():
            reference = private_claims.get(kind)
            if reference is None:
                continue
            if kind != "secret":
                extra[f"{EXTRA}{kind}-name"] = (reference["name"],)
                extra[f"{EXTRA}{kind}-uid"] = (reference["uid"],)
            if kind == "node" and "pod" in private_claims:
                continue  # the node only says where the pod is; the token is bound to the pod
            key_prefix = f"{prefix}{namespace}/" if namespaced else prefix
            await self._require_object(key_prefix + reference["name"], reference["uid"], kind)
        return service_account(namespace, account["name"], account["uid"], extra), valid_audiences

    async def _check_legacy_token(self, token: str, claims: dict[str, Any]) -> Caller:
        namespace, secret = claims[f"{LEGACY_CLAIM}namespace"], claims[f"{LEGACY_CLAIM}secret.name"]
        name, uid = claims[f"{LEGACY_CLAIM}service-account.name"], claims[f"{LEGACY_CLAIM}service-account.uid"]
        await self._require_object(f"/core/serviceaccounts/{namespace}/{name}", uid, "service account")

        def problem_of(stored: _Object | None) -> str:
            if stored is None or stored.metadata.deletion_timestamp:
                return f"the token's Secret {namespace}/{secret} no longer exists"
            if base64.b64decode(stored.data.get("token", "")) != token.encode():
                return f"the Secret {namespace}/{secret} now contains a different token"
            return ""

        await self._require(f"/core/secrets/{namespace}/{secret}", problem_of)
        return service_account(namespace, name, uid, {})

    async def _require_object(self, key: str, uid: str, kind: str) -> None:
        await self._require(key, lambda stored: self._problem(stored, uid, kind, key))

    async def _require(self, key: str, problem_of: Callable[[_Object | None], str]) -> None:
        """Raise TokenError if the object still has a problem after this member has caught up."""
        problem = problem_of(await self._read(key))
        if problem:
            try:
                await self._barrier()
            except StoreError as error:
                raise TokenError(f"{problem} on this member, and the leader could not be asked: {error}") from None
            problem = problem_of(await self._read(key))
        if problem:
            raise TokenError(problem)

    def _problem(self, stored: _Object | None, uid: str, kind: str, key: str) -> str:
        name = key.split("/", 3)[3]
        if stored is None:
            return f"the token's {kind} {name} no longer exists"
        if stored.metadata.uid != uid:
            return f"the token's {kind} {name} was deleted and recreated"
        deleted = stored.metadata.deletion_timestamp
        if deleted and parse_time(deleted).timestamp() + MARGIN_S < self._clock.now().timestamp():
            return f"the token's {kind} {name} is being deleted"
        return ""

    async def _read(self, key: str) -> _Object | None:
        kv = await self._reader.get(key)
        return _decoder.decode(kv.value) if kv is not None else None

    # --- discovery ---

    def configuration(self, jwks_uri: str) -> dict[str, Any]:
        """Return the OpenID provider's metadata (OIDC Discovery 1.0), for external token verifiers."""
        return {
            "issuer": self.issuers[0],
            "jwks_uri": jwks_uri,
            "response_types_supported": ["id_token"],
            "subject_types_supported": ["public"],
            "id_token_signing_alg_values_supported": self.keys.algorithms,
        }


def _common_audiences(requested: Sequence[str], token_audiences: Sequence[str]) -> tuple[str, ...]:
    """Return the audiences that were requested and that the token was issued for. Raises TokenError if there are none."""
    common = tuple(audience for audience in requested if audience in token_audiences)
    if not common:
        raise TokenError(f"the token's audiences are {', '.join(token_audiences)}, not {', '.join(requested)}")
    return common
