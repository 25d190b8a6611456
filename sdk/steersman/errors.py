"""`ApiError`, the exception for every failed API request, and constructors for its common reasons.

An `ApiError` is Kubernetes' meta/v1 Status: an HTTP code, a reason that programs test, a sentence that people read, and
for invalid objects one cause per field. In gRPC it travels as a `steersman.v1.Status` in the standard
`grpc-status-details-bin` trailer; the status code is `ApiError.grpc_code`.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import grpc
import grpc.aio
from google.protobuf import any_pb2, wrappers_pb2
from google.protobuf.message import DecodeError

from steersman import _skew
from steersman.v1 import objects_pb2 as pb

DETAILS_KEY = "grpc-status-details-bin"  # gRPC's standard trailer for a google.rpc.Status
_STATUS_TYPE_URL = f"type.googleapis.com/{pb.Status.DESCRIPTOR.full_name}"
_UNKNOWN_METHOD = "Method not found!"  # from gRPC itself; a proxy's HTTP 404 has the same code

# reason -> (HTTP code, gRPC code). A reason that is not listed goes by its HTTP code.
REASONS: dict[str, tuple[int, grpc.StatusCode]] = {
    "BadRequest": (400, grpc.StatusCode.INVALID_ARGUMENT),
    "Unauthorized": (401, grpc.StatusCode.UNAUTHENTICATED),
    "Forbidden": (403, grpc.StatusCode.PERMISSION_DENIED),
    "NotFound": (404, grpc.StatusCode.NOT_FOUND),
    "MethodNotAllowed": (405, grpc.StatusCode.UNIMPLEMENTED),
    "NotAcceptable": (406, grpc.StatusCode.INVALID_ARGUMENT),
    "AlreadyExists": (409, grpc.StatusCode.ALREADY_EXISTS),
    "Conflict": (409, grpc.StatusCode.ABORTED),
    "Expired": (410, grpc.StatusCode.OUT_OF_RANGE),
    "RequestEntityTooLarge": (413, grpc.StatusCode.RESOURCE_EXHAUSTED),
    "UnsupportedMediaType": (415, grpc.StatusCode.INVALID_ARGUMENT),
    "Invalid": (422, grpc.StatusCode.INVALID_ARGUMENT),
    "TooManyRequests": (429, grpc.StatusCode.RESOURCE_EXHAUSTED),
    "InternalError": (500, grpc.StatusCode.INTERNAL),
    "ServiceUnavailable": (503, grpc.StatusCode.UNAVAILABLE),
    "InsufficientStorage": (507, grpc.StatusCode.RESOURCE_EXHAUSTED),  # retrying does not help: delete, or make room
    "Timeout": (504, grpc.StatusCode.DEADLINE_EXCEEDED),
}
_REASON_OF_GRPC = {
    grpc.StatusCode.INVALID_ARGUMENT: "BadRequest",
    grpc.StatusCode.UNAUTHENTICATED: "Unauthorized",
    grpc.StatusCode.PERMISSION_DENIED: "Forbidden",
    grpc.StatusCode.NOT_FOUND: "NotFound",
    grpc.StatusCode.UNIMPLEMENTED: "MethodNotAllowed",
    grpc.StatusCode.ALREADY_EXISTS: "AlreadyExists",
    grpc.StatusCode.ABORTED: "Conflict",
    grpc.StatusCode.OUT_OF_RANGE: "Expired",
    grpc.StatusCode.RESOURCE_EXHAUSTED: "TooManyRequests",
    grpc.StatusCode.UNAVAILABLE: "ServiceUnavailable",
    # The member stopped; a caller's own cancellation raises CancelledError instead.
    grpc.StatusCode.CANCELLED: "ServiceUnavailable",
    grpc.StatusCode.DEADLINE_EXCEEDED: "Timeout",
}


@dataclass(frozen=True, slots=True)
class Cause:
    """The problem with one field of an invalid object. `reason` is FieldValueRequired, FieldValueInvalid and so on."""

    reason: str
    message: str
    field: str = ""


class ApiError(Exception):
    """A request was refused or failed.

    Attributes:
        code: HTTP status code.
        reason: Kubernetes' machine-readable reason, "NotFound", "Invalid", ….
        message: what was wrong, where, and how to fix it.
        group, kind, name: the object concerned; `kind` may be the resource ("pods") as Kubernetes writes it.
        causes: one per invalid field.
        retry_after: seconds after which the same request may succeed; 0 if retrying will not help.
        continue_token: continues an expired list at a newer revision.
    """

    def __init__(
        self,
        reason: str,
        message: str,
        *,
        code: int = 0,
        group: str = "",
        kind: str = "",
        name: str = "",
        causes: Sequence[Cause] = (),
        retry_after: int = 0,
        continue_token: str = "",
    ) -> None:
        super().__init__(message)
        self.reason = reason
        self.code = code or REASONS.get(reason, (500, None))[0]
        self.message = message
        self.group = group
        self.kind = kind
        self.name = name
        self.causes = tuple(causes)
        self.retry_after = retry_after
        self.continue_token = continue_token

    def __str__(self) -> str:
        return self.message

    def __reduce__(self) -> tuple[Any, ...]:
        """Support pickling. By default, an exception is rebuilt from its `args` alone."""
        return type(self).__new__, (type(self), self.message), self.__dict__

    @property
    def grpc_code(self) -> grpc.StatusCode:
        """The gRPC status code that stands for this error."""
        return REASONS.get(self.reason, (0, grpc.StatusCode.UNKNOWN))[1]

    def to_proto(self) -> pb.Status:
        """Convert the error to a protobuf Status message."""
        return pb.Status(
            code=self.code,
            reason=self.reason,
            message=self.message,
            group=self.group,
            kind=self.kind,
            name=self.name,
            causes=[pb.Status.StatusCause(reason=c.reason, message=c.message, field=c.field) for c in self.causes],
            retry_after_seconds=self.retry_after,
        )

    @classmethod
    def from_proto(cls, status: pb.Status) -> ApiError:
        """The error that a Status message describes."""
        return cls(
            status.reason or "InternalError",
            status.message,
            code=status.code,
            group=status.group,
            kind=status.kind,
            name=status.name,
            causes=[Cause(c.reason, c.message, c.field) for c in status.causes],
            retry_after=status.retry_after_seconds,
        )

    def to_document(self) -> dict[str, Any]:
        """Convert the error to Kubernetes' JSON Status object."""
        details: dict[str, Any] = {}
        if self.name:
            details["name"] = self.name
        if self.group:
            details["group"] = self.group
        if self.kind:
            details["kind"] = self.kind
        if self.causes:
            details["causes"] = [{"reason": c.reason, "message": c.message, "field": c.field} for c in self.causes]
        if self.retry_after:
            details["retryAfterSeconds"] = self.retry_after
        document: dict[str, Any] = {
            "kind": "Status",
            "apiVersion": "v1",
            "metadata": {"continue": self.continue_token} if self.continue_token else {},
            "status": "Failure",
            "message": self.message,
            "reason": self.reason,
        }
        if details:
            document["details"] = details
        document["code"] = self.code
        return document

    def trailer(self) -> bytes:
        """The value of the `grpc-status-details-bin` trailer."""
        # Google's package for this message takes 2 MB. Concatenated messages merge, so each part writes one field.
        detail = pb.ErrorTrailer.Detail(type_url=_STATUS_TYPE_URL, status=self.to_proto())
        parts = (
            wrappers_pb2.Int32Value(value=self.grpc_code.value[0]),  # field 1: code
            any_pb2.Any(value=self.message.encode()),  # field 2: message
            pb.ErrorTrailer(details=[detail]),  # field 3: details
        )
        return b"".join(part.SerializeToString() for part in parts)

    @classmethod
    def from_rpc(cls, error: grpc.aio.AioRpcError | grpc.RpcError) -> ApiError:
        """The error of a failed call, even if the response has no Status (the call never reached the server)."""
        for key, value in error.trailing_metadata() or ():
            if key == DETAILS_KEY:
                with suppress(DecodeError):  # a proxy's details have other types
                    for detail in pb.ErrorTrailer.FromString(value).details:
                        if detail.type_url == _STATUS_TYPE_URL:
                            return cls.from_proto(detail.status)
        code = error.code()
        reason = _REASON_OF_GRPC.get(code, "InternalError")
        if code is grpc.StatusCode.UNIMPLEMENTED and error.details() == _UNKNOWN_METHOD:
            return cls(reason, _skew.needs_upgrade("this request"))
        return cls(reason, error.details() or code.name, retry_after=1 if reason == "ServiceUnavailable" else 0)


class RolloutError(Exception):
    """A rollout or a Job has failed, or the object has no rollout to wait for."""


def _qualified(resource: str, group: str) -> str:
    return f"{resource}.{group}" if group else resource


def not_found(resource: str, name: str, *, group: str = "") -> ApiError:
    """A NotFound error for an object."""
    return ApiError(
        "NotFound", f'{_qualified(resource, group)} "{name}" not found', group=group, kind=resource, name=name
    )


def already_exists(resource: str, name: str, *, group: str = "") -> ApiError:
    """An AlreadyExists error for an object."""
    return ApiError(
        "AlreadyExists", f'{_qualified(resource, group)} "{name}" already exists', group=group, kind=resource, name=name
    )


def conflict(resource: str, name: str, why: str, *, group: str = "") -> ApiError:
    """A Conflict error. `why` says what differs and what to do."""
    return ApiError(
        "Conflict",
        f'Operation cannot be fulfilled on {_qualified(resource, group)} "{name}": {why}',
        group=group,
        kind=resource,
        name=name,
    )


def invalid(kind: str, name: str, causes: Iterable[Cause], *, group: str = "") -> ApiError:
    """An Invalid error that lists every wrong field, in Kubernetes' format."""
    all_causes = tuple(causes)
    messages = [f"{c.field}: {c.message}" if c.field else c.message for c in all_causes]
    text = messages[0] if len(messages) == 1 else f"[{', '.join(messages)}]"
    label = f"{kind}.{group}" if group else kind
    return ApiError(
        "Invalid", f'{label} "{name}" is invalid: {text}', group=group, kind=kind, name=name, causes=all_causes
    )


def bad_request(message: str) -> ApiError:
    """A BadRequest error."""
    return ApiError("BadRequest", message)


def forbidden(resource: str, name: str, why: str, *, group: str = "") -> ApiError:
    """A Forbidden error for an object, or for a whole resource if `name` is empty."""
    label = f'{_qualified(resource, group)} "{name}"' if name else _qualified(resource, group)
    return ApiError("Forbidden", f"{label} is forbidden: {why}", group=group, kind=resource, name=name)


def expired(message: str, *, continue_token: str = "") -> ApiError:
    """An Expired error, for a revision that has been compacted."""
    return ApiError("Expired", message, continue_token=continue_token)


def unavailable(message: str, *, retry_after: int = 1) -> ApiError:
    """A ServiceUnavailable error. The request can be retried."""
    return ApiError("ServiceUnavailable", message, retry_after=retry_after)


def too_large(message: str) -> ApiError:
    """A RequestEntityTooLarge error."""
    return ApiError("RequestEntityTooLarge", message)
