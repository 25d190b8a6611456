"""Reads the response of an admission webhook, by the rules of k8s.io/apiserver/pkg/admission/plugin/webhook."""

from __future__ import annotations

import base64
from typing import Any, Final, NamedTuple

import msgspec

from steersman.errors import REASONS, ApiError, Cause
from steersman_control.api.webhooks.client import WebhookError

JSON_PATCH: Final = "JSONPatch"
# Clients read a 409 without a reason as a conflict. With AlreadyExists, they would assume that the object exists.
_REASON_BY_CODE: Final = {code: reason for reason, (code, _) in REASONS.items() if reason != "AlreadyExists"}


class _Cause(msgspec.Struct):
    reason: str | None = None
    message: str | None = None
    field: str | None = None


class _Details(msgspec.Struct):
    group: str | None = None
    kind: str | None = None
    name: str | None = None
    causes: list[_Cause] | None = None


class _Status(msgspec.Struct):
    code: int | None = None
    reason: str | None = None
    message: str | None = None
    details: _Details | None = None


class _Response(msgspec.Struct, rename="camel"):
    uid: str | None = None
    allowed: bool | None = None
    status: _Status | None = None
    patch: str | None = None
    patch_type: str | None = None
    warnings: list[str] | None = None
    audit_annotations: dict[str, Any] | None = None


class _Review(msgspec.Struct, rename="camel"):
    api_version: str | None = None
    kind: str | None = None
    response: _Response | None = None


class Verdict(NamedTuple):
    """A webhook's decision.

    Attributes:
        denial: the error for the client, or None if the webhook allows the request.
        patch: the operations of a JSON patch.
    """

    denial: ApiError | None
    patch: list[dict[str, Any]]
    warnings: list[str]
    audit_annotations: dict[str, Any]


def read_verdict(body: bytes, *, webhook: str, uid: str, version: str, mutating: bool) -> Verdict:
    """Read the response to the AdmissionReview `uid`. Raises WebhookError, to which the failurePolicy applies."""
    try:
        review = msgspec.json.decode(body, type=_Review)
    except msgspec.DecodeError as error:
        raise WebhookError(f"the webhook's response is not an AdmissionReview: {error}") from None
    response = review.response
    if response is None:
        raise WebhookError("the webhook's AdmissionReview has no response field")
    if version == "v1beta1":  # its responses need not name the request's uid or the patch type
        response.patch_type = JSON_PATCH
    else:
        _check_identity(review, response, uid)
        _check_patch_fields(response, mutating=mutating)
    denial = None if response.allowed else _denial(webhook, response.status or _Status())
    patch = _operations(response) if mutating and response.allowed else []
    return Verdict(denial, patch, response.warnings or [], response.audit_annotations or {})


def _check_identity(review: _Review, response: _Response, uid: str) -> None:
    if (review.api_version, review.kind) != ("admission.k8s.io/v1", "AdmissionReview"):
        raise WebhookError(
            "expected webhook response of admission.k8s.io/v1, Kind=AdmissionReview, "
            f"got {review.api_version}, Kind={review.kind}"
        )
    if response.uid != uid:
        raise WebhookError(f"expected response.uid={uid!r}, got {response.uid!r}")


def _check_patch_fields(response: _Response, *, mutating: bool) -> None:
    has_type = response.patch_type is not None
    if not mutating and (response.patch or has_type):
        raise WebhookError("validating webhook may not return response.patch or response.patchType")
    if response.patch and not has_type:
        raise WebhookError("webhook returned response.patch but not response.patchType")
    if has_type and not response.patch:
        raise WebhookError("webhook returned response.patchType but not response.patch")


def _operations(response: _Response) -> list[dict[str, Any]]:
    if not response.patch:
        return []
    try:
        operations = msgspec.json.decode(base64.b64decode(response.patch), type=list[dict[str, Any]] | None)
    except (ValueError, msgspec.DecodeError) as error:
        raise WebhookError(f"received undecodable patch in webhook response: {error}") from None
    if operations and response.patch_type != JSON_PATCH:
        raise WebhookError(f"unsupported patch type {response.patch_type!r}")
    return operations or []


def _denial(webhook: str, status: _Status) -> ApiError:
    explanation = status.message or status.reason
    message = f'admission webhook "{webhook}" denied the request'
    message += f": {explanation}" if explanation else " without explanation"
    code = status.code if status.code and 400 <= status.code < 600 else 400
    reason = status.reason if status.reason and status.reason in REASONS else _REASON_BY_CODE.get(code, "Forbidden")
    details = status.details or _Details()
    return ApiError(
        reason,
        message,
        code=code,
        group=details.group or "",
        kind=details.kind or "",
        name=details.name or "",
        causes=[Cause(cause.reason or "", cause.message or "", cause.field or "") for cause in details.causes or ()],
    )
