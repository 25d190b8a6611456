"""TokenReview identifies the owner of a token, and SelfSubjectReview identifies the caller.

Both use the same `Authenticator` as every request, so a webhook that asks gets the answer that the API itself would act
on.
"""

# ruff: noqa: ARG002 - the protocol defines the signatures

from __future__ import annotations

from steersman.document import Document
from steersman.errors import bad_request
from steersman.v1 import objects_pb2 as pb
from steersman_control.api.authentication.authenticator import Authenticator, CredentialError
from steersman_control.api.virtual import Virtual
from steersman_control.ca.identity import Caller, user_info


class TokenReviews(Virtual):
    """Answers TokenReviews."""

    def __init__(self, authenticator: Authenticator) -> None:
        self._authenticator = authenticator

    async def create(self, document: Document, namespace: str, caller: Caller, options: pb.WriteOptions) -> Document:
        """Return the review with its status. A token that is invalid is not an error: `authenticated` is false."""
        spec = document.get("spec") or {}
        token, audiences = spec.get("token") or "", tuple(spec.get("audiences") or ())
        if not token:
            raise bad_request("token is required for TokenReview in authentication")
        try:
            owner, valid_audiences = await self._authenticator.token(token, audiences)
        except CredentialError as error:
            document["status"] = {"user": {}, "error": f"invalid bearer token: {error}"}
        else:
            document["status"] = {"authenticated": True, "user": user_info(owner)}
            if valid_audiences:
                document["status"]["audiences"] = list(valid_audiences)
        return document


class SelfSubjectReviews(Virtual):
    """Answers SelfSubjectReviews: what `kubectl auth whoami` asks."""

    async def create(self, document: Document, namespace: str, caller: Caller, options: pb.WriteOptions) -> Document:
        """Return the review with the caller's identity, after impersonation."""
        document["status"] = {"userInfo": user_info(caller)}
        return document
