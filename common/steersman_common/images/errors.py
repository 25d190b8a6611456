"""Why a request to a registry failed."""

from __future__ import annotations

from enum import Enum


class Cause(Enum):
    """The causes that need different remedies. Events carry the name, and the value is a phrase for messages."""

    OFFLINE = "the lab is offline"
    CLUSTER = "the cluster's registry is unavailable"
    PROXY = "the proxy failed"
    DNS = "cannot resolve"
    UNKNOWN_CA = "certificate signed by unknown authority"
    PLAIN_HTTP = "server gave HTTP response to HTTPS client"
    TLS = "TLS handshake failed"
    UNREACHABLE = "cannot reach"
    RATE_LIMIT = "rate limit reached"
    PLATFORM = "no match for platform"
    NOT_FOUND = "not found"
    DENIED = "access denied"
    NO_SPACE = "not enough free space"
    OTHER = ""


class RegistryError(Exception):
    """A registry refused a request or did not answer.

    Attributes:
        status: the HTTP status of a refusal, otherwise 0.
        reason: the registry's own explanation of a refusal.
        codes: the error codes of a refusal, such as BLOB_UNKNOWN (OCI distribution specification).
        retryable: the same request may succeed in a moment.
        retry_after_s: how long the registry asked its client to wait.
    """

    def __init__(
        self,
        message: str,
        cause: Cause = Cause.OTHER,
        *,
        status: int = 0,
        reason: str = "",
        retryable: bool = False,
        retry_after_s: float = 0.0,
        codes: frozenset[str] = frozenset(),
    ) -> None:
        super().__init__(message)
        self.cause = cause
        self.status = status
        self.reason = reason
        self.codes = codes
        self.retryable = retryable
        self.retry_after_s = retry_after_s

    @property
    def unreachable(self) -> bool:
        """Whether the registry could not be resolved or reached, directly or through a proxy."""
        return self.cause in (Cause.DNS, Cause.UNREACHABLE, Cause.PROXY)

    @property
    def denied(self) -> bool:
        """Whether other credentials might succeed. Some registries hide a private repository behind a 404."""
        return self.status in (401, 403, 404)
