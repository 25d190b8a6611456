"""Join tokens, with which new nodes authenticate to get their certificates.

A token is `ID.SECRET`. The store keeps, at `/bootstrap/tokens/ID`, the secret's SHA-256, when it expires, and how many
uses are left. The secret is shown once, to its creator. It has 80 random bits, so a plain hash is enough. Uses are
counted with compare-and-swap: if two nodes race for the last use, one is refused.
"""

from __future__ import annotations

import asyncio
import datetime as dt
import hashlib
import hmac
import logging
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import msgspec

from steersman._wallclock import is_future
from steersman.clock import Clock, Entropy, parse_time, rfc3339
from steersman_control.store.interface import Cause, Committed, Conflicted, Delete, KeyValue, Put, Store, Txn

log = logging.getLogger("control.ca.tokens")

PREFIX: Final = "/bootstrap/tokens/"
DEFAULT_TTL_S: Final = 24 * 3600
MAX_TTL_S: Final = 10 * 365 * 24 * 3600
# A token in a file can be long-lived, because anyone who can read it can also read the CA's key beside it.
INSTALLERS_TTL_S: Final = 365 * 24 * 3600
UNLIMITED: Final = -1
ID_LENGTH, SECRET_LENGTH = 6, 16
MAX_CONFLICT_RETRIES: Final = 16  # conflicts occur when many nodes join with the same token at once

_PATTERN = re.compile(rf"([a-z0-9]{{{ID_LENGTH}}})\.([a-z0-9]{{{SECRET_LENGTH}}})")


class TokenError(Exception):
    """A token is not accepted; the message says why and what to do."""


class _StoredToken(msgspec.Struct, frozen=True, rename="camel"):
    hash: str
    expires: str
    uses_left: int
    description: str = ""
    control: bool = False
    created: str = ""


_decoder = msgspec.json.Decoder(_StoredToken)


@dataclass(frozen=True, slots=True)
class TokenInfo:
    """A join token as clients see it.

    Attributes:
        id: the public part of the token.
        token: the full token right after its creation, otherwise only the ID.
        uses_left: the number of remaining uses, or UNLIMITED.
        control: whether the token also admits control plane members.
    """

    id: str
    token: str
    expires: str
    uses_left: int
    description: str
    control: bool = False


class JoinTokens:
    """Creates, validates and revokes the join tokens in the store."""

    def __init__(self, store: Store, clock: Clock, entropy: Entropy) -> None:
        self._store = store
        self._clock = clock
        self._entropy = entropy

    async def create(
        self, *, ttl_s: int = 0, uses: int = 0, description: str = "", actor: str = "", control: bool = False
    ) -> TokenInfo:
        """Create a token. Raises TokenError for an invalid lifetime or number of uses."""
        if not 0 <= ttl_s <= MAX_TTL_S:
            raise TokenError(f"ttl_seconds must be between 0 (the default, 24 h) and {MAX_TTL_S}: {ttl_s}")
        if uses < 0:
            raise TokenError(f"uses must not be negative: {uses} (0 means unlimited)")
        token = f"{self._entropy.token(ID_LENGTH)}.{self._entropy.token(SECRET_LENGTH)}"
        token_id, _, secret = token.partition(".")
        expires = rfc3339(self._clock.now() + dt.timedelta(seconds=ttl_s or DEFAULT_TTL_S))
        stored = _StoredToken(
            _hash(secret), expires, uses or UNLIMITED, description, control, rfc3339(self._clock.now())
        )
        put = Put(PREFIX + token_id, msgspec.json.encode(stored), expect=0)
        (result,) = await self._store.commit([Txn((put,), Cause(0, actor))])
        if isinstance(result, Conflicted):  # an id collision, one in 2 billion
            return await self.create(ttl_s=ttl_s, uses=uses, description=description, actor=actor, control=control)
        return TokenInfo(token_id, token, expires, stored.uses_left, description, control)

    async def adopt(self, token: str, ttl_s: int, description: str) -> bool:
        """Register a token that the installer generated. Return False if its ID already exists.

        Raises TokenError if the token is malformed.
        """
        match = _PATTERN.fullmatch(token)
        if match is None:
            raise TokenError(
                "the join token must have the format abcdef.0123456789abcdef (lowercase letters and digits)"
            )
        token_id, secret = match.groups()
        expires = rfc3339(self._clock.now() + dt.timedelta(seconds=ttl_s))
        stored = _StoredToken(_hash(secret), expires, UNLIMITED, description)
        put = Put(PREFIX + token_id, msgspec.json.encode(stored), expect=0)
        (result,) = await self._store.commit([Txn((put,), Cause(0, "join-tokens"))])
        return isinstance(result, Committed)

    async def adopt_file(self, path: Path) -> None:
        """Register the token that the installer left in a file. An unreadable or malformed token is only logged."""
        try:
            token = (await asyncio.to_thread(path.read_text)).strip()
            if await self.adopt(token, INSTALLERS_TTL_S, f"from {path.name}"):
                log.info("registered the initial join token from %s", path)
        except (OSError, TokenError) as error:
            log.warning("cannot load the initial join token from %s: %s", path, error)

    async def list(self) -> list[TokenInfo]:
        """The tokens that have not expired, without their secrets."""
        tokens = []
        for kv in (await self._store.range(PREFIX)).kvs:
            stored, token_id = _decoder.decode(kv.value), kv.key.removeprefix(PREFIX)
            if not self._has_expired(stored):
                tokens.append(
                    TokenInfo(token_id, token_id, stored.expires, stored.uses_left, stored.description, stored.control)
                )
        return tokens

    async def revoke(self, token_id: str, actor: str = "") -> bool:
        """Remove a token; return whether it existed."""
        kv = await self._store.get(PREFIX + token_id)
        if kv is None:
            return False
        await self._store.commit([Txn((Delete(kv.key),), Cause(0, actor))])
        return True

    async def forget_ended(self) -> int:
        """Remove the expired tokens; return how many there were."""
        expired = [kv for kv in (await self._store.range(PREFIX)).kvs if self._has_expired(_decoder.decode(kv.value))]
        if expired:
            ops = tuple(Delete(kv.key, expect=kv.mod_revision) for kv in expired)
            await self._store.commit([Txn(ops, Cause(0, "join-tokens"))])
        return len(expired)

    async def check(self, token: str, *, control: bool = False) -> None:
        """Validate a token without using it. Raises TokenError when a use of the token would be refused now."""
        _, stored = await self._load_valid(token)
        if control and not stored.control:
            raise TokenError(
                f"the join token {token.partition('.')[0]} admits only nodes: create a token for control hosts with "
                "`steer token create --control`"
            )

    async def use(self, token: str, user: str) -> None:
        """Count one use of a token for `user`. Raises TokenError: it is unknown, wrong, expired or used up."""
        for _ in range(MAX_CONFLICT_RETRIES):
            kv, stored = await self._load_valid(token)
            if stored.uses_left == UNLIMITED:
                return
            updated = msgspec.structs.replace(stored, uses_left=stored.uses_left - 1)
            put = Put(kv.key, msgspec.json.encode(updated), expect=kv.mod_revision)
            (result,) = await self._store.commit([Txn((put,), Cause(0, user))])
            if isinstance(result, Committed):
                return
        raise TokenError(f"too many nodes are joining with token {token.partition('.')[0]} at the same time: try again")

    async def _load_valid(self, token: str) -> tuple[KeyValue, _StoredToken]:
        match = _PATTERN.fullmatch(token)
        if match is None:
            raise TokenError(
                "the join token must have the format abcdef.0123456789abcdef: create a token with `steer token create`"
            )
        token_id, secret = match.groups()
        kv = await self._store.get(PREFIX + token_id)
        stored = self._validate(kv, token_id, secret)
        assert kv is not None
        return kv, stored

    def _validate(self, kv: KeyValue | None, token_id: str, secret: str) -> _StoredToken:
        # An unknown ID and a wrong secret give the same error, so that valid IDs cannot be discovered by guessing.
        unknown = TokenError(
            "unknown join token: it was revoked, has expired, or belongs to another cluster. Create a token with "
            "`steer token create`"
        )
        if kv is None:
            raise unknown
        stored = _decoder.decode(kv.value)
        if not hmac.compare_digest(stored.hash, _hash(secret)):
            raise unknown
        if self._has_expired(stored):
            raise TokenError(
                f"the join token {token_id} expired at {stored.expires}: create a new token with `steer token create`"
            )
        if is_future(stored.created, self._clock.now()):  # it would outlive its lifetime by the clock's error
            raise TokenError(
                f"the join token {token_id} was created at {stored.created}, which is in the future: check the "
                "members' clocks, or create a new token with `steer token create`"
            )
        if stored.uses_left == 0:
            raise TokenError(
                f"the join token {token_id} has no uses left: create a new token with `steer token create`"
            )
        return stored

    def _has_expired(self, stored: _StoredToken) -> bool:
        return parse_time(stored.expires) <= self._clock.now()


def _hash(secret: str) -> str:
    return hashlib.sha256(secret.encode()).hexdigest()
