"""TokenReview and SelfSubjectReview: whose token is this, and who am I.

Answered by the same `Authenticator` as every request, so a webhook that asks gets the answer that the API itself would
act on.
"""

# ruff: noqa: ARG002 - methods take what the protocol gives them

from __future__ import annotations

from typing import Any

from control.api.authentication.authenticator import Authenticator, CredentialError
from control.api.virtual import Virtual
from control.identity import AUTHENTICATED, Caller
from control.registry import Document
from steersman.errors import bad_request
from steersman.v1 import objects_pb2 as pb


class TokenReviews(Virtual):
    """Answers TokenReviews."""

    def __init__(self, authenticator: Authenticator) -> None:
        self._authenticator = authenticator

    async def create(self, document: Document, namespace: str, caller: Caller, options: pb.WriteOptions) -> Document:
        """The review with its status. A token that is invalid is not an error: `authenticated` is false."""
        spec = document.get("spec") or {}
        token, audiences = spec.get("token") or "", tuple(spec.get("audiences") or ())
        if not token:
            raise bad_request("token is required for TokenReview in authentication")
        try:
            found, shared = await self._authenticator.token(token, audiences)
        except CredentialError as error:
            document["status"] = {"user": {}, "error": f"invalid bearer token: {error}"}
        else:
            document["status"] = {"authenticated": True, "user": user_info(found)}
            if shared:
                document["status"]["audiences"] = list(shared)
        return document


class SelfSubjectReviews(Virtual):
    """Answers SelfSubjectReviews: what `kubectl auth whoami` asks."""

    async def create(self, document: Document, namespace: str, caller: Caller, options: pb.WriteOptions) -> Document:
        """The caller, after impersonation."""
        document["status"] = {"userInfo": user_info(caller)}
        return document


def user_info(caller: Caller) -> dict[str, Any]:
    """A caller as authentication/v1's UserInfo."""
    info: dict[str, Any] = {"username": caller.user}
    if caller.uid:
        info["uid"] = caller.uid
    if caller.groups:
        # Kubernetes adds system:authenticated last.
        info["groups"] = sorted(caller.groups, key=lambda group: (group == AUTHENTICATED, group))
    if caller.extra:
        info["extra"] = {name: list(values) for name, values in sorted(caller.extra.items())}
    return info
