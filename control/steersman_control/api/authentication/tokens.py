"""Bearer tokens that are not JWTs: join tokens, and tokens from a static file.

A join token (`steer token create`) names its holder `system:bootstrap:ID` in `system:bootstrappers`, as kubeadm's do.
The static file is Kubernetes' `--token-auth-file`: lines of `token,user,uid,"group1,group2"`, read once at the start.
"""

from __future__ import annotations

import csv
import hashlib
from pathlib import Path
from typing import Final

from steersman_control.ca.identity import AUTHENTICATED, Caller
from steersman_control.ca.tokens import JoinTokens, TokenError
from steersman_control.store.interface import StoreError

BOOTSTRAP_PREFIX: Final = "system:bootstrap:"
BOOTSTRAPPERS: Final = "system:bootstrappers"
_ID_LENGTH, _TOKEN_LENGTH = 6, 23


class BootstrapTokens:
    """Join tokens as bearer tokens. Authenticating with one does not count as a use: only a join does."""

    def __init__(self, tokens: JoinTokens) -> None:
        self._tokens = tokens

    async def caller(self, token: str) -> Caller | None:
        """Return the token's owner, or None if it is not a valid join token."""
        if len(token) != _TOKEN_LENGTH or token[_ID_LENGTH] != ".":
            return None
        try:
            await self._tokens.check(token)
        except (TokenError, StoreError):
            return None
        return Caller(f"{BOOTSTRAP_PREFIX}{token[:_ID_LENGTH]}", frozenset((BOOTSTRAPPERS, AUTHENTICATED)))


class StaticTokens:
    """The tokens of a file, keyed by hash, so that the lookup time does not depend on a token's prefix."""

    def __init__(self, callers: dict[str, Caller]) -> None:
        self._callers = {_hash(token): caller for token, caller in callers.items()}

    @classmethod
    def read(cls, path: Path) -> StaticTokens:
        """Load a static token file. Raises OSError, or ValueError with the number of an invalid line."""
        return cls(parse(path.read_text(encoding="utf-8-sig"), str(path)))

    def caller(self, token: str) -> Caller | None:
        """Return the token's owner, or None if it is not in the file."""
        return self._callers.get(_hash(token))


def parse(text: str, filename: str) -> dict[str, Caller]:
    """Parse a token file into callers by token. Raises ValueError."""
    callers: dict[str, Caller] = {}
    for number, row in enumerate(csv.reader(text.splitlines(), skipinitialspace=True), start=1):
        fields = [field.strip() for field in row]
        if not any(fields) or fields[0].startswith("#"):
            continue
        if len(fields) < 3:
            raise ValueError(f"{filename}, line {number}: needs at least three columns: token,user,uid[,groups]")
        token, user, uid = fields[:3]
        if not token or not user:
            raise ValueError(f"{filename}, line {number}: the token and the user must not be empty")
        if token in callers:
            raise ValueError(f"{filename}, line {number}: duplicate token")
        groups = (group.strip() for group in (fields[3] if len(fields) > 3 else "").split(","))
        callers[token] = Caller(user, frozenset((*filter(None, groups), AUTHENTICATED)), uid=uid)
    return callers


def _hash(token: str) -> bytes:
    return hashlib.sha256(token.encode()).digest()
