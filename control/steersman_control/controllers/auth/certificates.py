"""Approves CertificateSigningRequests that match the rules, signs approved ones, and deletes old ones.

This combines three Kubernetes controllers, because they all react to the same objects:

- The approver approves a request for a node's client certificate if its user may create
  `certificatesigningrequests/nodeclient` (or `selfnodeclient`, for the node's own name). All other requests need
  `steer certificate approve`.
- The signer implements the four kubernetes.io/… signers, each with its rules for subject, names and usages. A request
  that breaks the rules gets a Failed condition with the reason. Requests for other signers are not signed.
- The cleaner deletes requests an hour after their decision, and undecided requests after a day.

Source: Kubernetes' "Certificates and Certificate Signing Requests" and pkg/controller/certificates.
"""

from __future__ import annotations

import base64
import binascii
import datetime as dt
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, ClassVar, Final

from msgspec import field

from steersman._reconciliation.intents import Delete, Failure, Patch, Plan, Result, UpdateStatus
from steersman._wallclock import elapsed_s, is_future
from steersman.clock import rfc3339
from steersman.types import KubeObject
from steersman.types import View as PartView
from steersman_common import wellknown
from steersman_common.wellknown import NODE_USER_PREFIX
from steersman_control.ca.certificates import CertificateError, RequestedSubject, requested_subject
from steersman_control.ca.identity import NODES
from steersman_control.controllers.framework.controller import Controller, ControllerContext, Enqueue, enqueue_changed

NAME: Final = "certificate-controller"
SIGNERS: Final = (
    wellknown.CLIENT_SIGNER,
    wellknown.KUBELET_CLIENT_SIGNER,
    wellknown.KUBELET_SERVING_SIGNER,
    wellknown.LEGACY_SIGNER,
)

LIFE_S: Final = 365 * 24 * 3600  # lifetime of a signed certificate, unless a shorter one was requested
DECIDED_S: Final = 3600.0  # how long a request that was approved or denied is kept
PENDING_S: Final = 24 * 3600.0  # how long an undecided request is kept
SLACK_S: Final = 1.0  # lets requests that expire together be deleted in one batch
APPROVED, DENIED, FAILED = "Approved", "Denied", "Failed"

# Request, usages, seconds -> certificate; raises CertificateError.
Sign = Callable[[bytes, Sequence[str], float], bytes]


class Condition(PartView, frozen=True):
    type: str = ""
    status: str = "True"
    reason: str = ""
    message: str = ""
    last_update_time: str | None = None


class Spec(PartView, frozen=True):
    request: str = ""  # base64
    signer_name: str = ""
    usages: tuple[str, ...] = ()
    expiration_seconds: int | None = None
    username: str = ""
    uid: str = ""
    groups: tuple[str, ...] = ()
    extra: dict[str, tuple[str, ...]] = field(default_factory=dict)


class Status(PartView, frozen=True):
    conditions: tuple[Condition, ...] = ()
    certificate: str = ""


class CertificateSigningRequest(KubeObject, frozen=True):
    API_VERSION: ClassVar[str] = "certificates.k8s.io/v1"
    KIND: ClassVar[str] = "CertificateSigningRequest"
    PLURAL: ClassVar[str] = "certificatesigningrequests"
    NAMESPACED: ClassVar[bool] = False

    spec: Spec = field(default_factory=Spec)
    status: Status = field(default_factory=Status)

    def has(self, condition: str) -> bool:
        return any(entry.type == condition for entry in self.status.conditions)


@dataclass(frozen=True, slots=True)
class View:
    """A CertificateSigningRequest, with the results of its authorization and signing.

    Attributes:
        allowed: the message for an automatic approval, or "" if the request does not qualify.
        certificate: the signed certificate. Empty unless the request is approved and valid.
        problem: why an approved request cannot be signed.
    """

    request: CertificateSigningRequest
    allowed: str = ""
    certificate: bytes = b""
    problem: str = ""


def reconcile(view: View, now: dt.datetime) -> Result:
    """Approve, sign, fail or delete one request."""
    plan, request = Plan(), view.request
    remaining_s = _remaining_s(request, now)
    if remaining_s <= 0:
        plan.add(Delete.of(request), f"delete certificate request {request.name}: it has expired")
        return plan.result()
    plan.again(remaining_s + SLACK_S)
    existing = [_document(condition) for condition in request.status.conditions]
    if view.allowed:
        approved = _condition(APPROVED, "AutoApproved", view.allowed, now)
        plan.add(
            Patch.of(request, {"status": {"conditions": [*existing, approved]}}, subresource="approval"),
            f"certificate request {request.name}: {view.allowed}",
        )
    elif view.problem:
        failed = _condition(FAILED, "SignerValidationFailure", view.problem, now)
        plan.add(
            UpdateStatus.of(request, {"conditions": [*existing, failed]}),
            f"certificate request {request.name} cannot be signed: {view.problem}",
        )
    elif view.certificate:
        issued = base64.b64encode(view.certificate).decode()
        plan.add(UpdateStatus.of(request, {"certificate": issued}), f"certificate request {request.name} is approved")
    return plan.result()


def _remaining_s(request: CertificateSigningRequest, now: dt.datetime) -> float:
    """Return the seconds until a request is deleted."""
    decided = [c for c in request.status.conditions if c.type in (APPROVED, DENIED, FAILED)]
    since = max((c.last_update_time or "" for c in decided), default="") or request.metadata.creation_timestamp
    ttl_s = DECIDED_S if decided else PENDING_S
    if is_future(since, now) or (since or "") < (request.metadata.creation_timestamp or ""):  # the approver's clock
        since, ttl_s = request.metadata.creation_timestamp, PENDING_S + DECIDED_S
    return ttl_s - elapsed_s(since, now) if since else ttl_s


def _condition(kind: str, reason: str, message: str, now: dt.datetime) -> dict[str, Any]:
    timestamp = rfc3339(now)
    return {
        "type": kind,
        "status": "True",
        "reason": reason,
        "message": message,
        "lastUpdateTime": timestamp,
        "lastTransitionTime": timestamp,
    }


def _document(condition: Condition) -> dict[str, Any]:
    document = {
        "type": condition.type,
        "status": condition.status,
        "reason": condition.reason,
        "message": condition.message,
    }
    if condition.last_update_time:
        document["lastUpdateTime"] = condition.last_update_time
    return document


# --- rules ----------------------------------------------------------------------------------------------------------

_CLIENT_USAGES: Final = frozenset(("digital signature", "key encipherment", "client auth"))
_SERVING_USAGES: Final = frozenset(("digital signature", "key encipherment", "server auth"))


def problem_of(signer: str, subject: RequestedSubject, usages: Sequence[str]) -> str:
    """Return why a built-in signer rejects a request, or "" if it accepts it."""
    requested = frozenset(usages)
    match signer:
        case wellknown.CLIENT_SIGNER:
            if "client auth" not in requested or not requested <= _CLIENT_USAGES:
                return (
                    "usages did not match: this signer requires client auth, and also allows digital signature and key "
                    "encipherment"
                )
        case wellknown.KUBELET_CLIENT_SIGNER:
            return (
                _node_problem(subject)
                or _forbidden_names(subject.names, subject.others)
                or _usage_problem(requested, _CLIENT_USAGES, "client auth")
            )
        case wellknown.KUBELET_SERVING_SIGNER:
            if not subject.names:
                return "at least one DNS name or IP address is required"
            return (
                _node_problem(subject)
                or _forbidden_names(subject.others)
                or _usage_problem(requested, _SERVING_USAGES, "server auth")
            )
    return ""


def _node_problem(subject: RequestedSubject) -> str:
    if subject.organisations != (NODES,):
        return f"subject organization is not {NODES}"
    if len(subject.common_names) != 1 or not subject.common_names[0].startswith(NODE_USER_PREFIX):
        return f"subject common name does not begin with {NODE_USER_PREFIX}"
    return ""


def _forbidden_names(*unwanted: tuple[str, ...]) -> str:
    forbidden = [name for names in unwanted for name in names]
    return f"the names {', '.join(forbidden)} are not allowed in this certificate" if forbidden else ""


def _usage_problem(requested: frozenset[str], allowed: frozenset[str], needed: str) -> str:
    accepted = ", ".join(sorted(allowed))
    return (
        ""
        if {needed, "digital signature"} <= requested <= allowed
        else f"usages did not match: this signer accepts {accepted}"
    )


# --- the controller -------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Options:
    """The function that signs certificates."""

    sign: Sign


class CertificateController(Controller[str, View]):
    """Reconciles a request when it changes."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._client = context.client
        self._requests = context.cache(CertificateSigningRequest)
        self._sign = options.sign

    def watch(self, enqueue: Enqueue) -> None:
        enqueue_changed(self._requests, enqueue, lambda request: [request.name])

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        request: CertificateSigningRequest | None = self._requests.get("", key)
        if request is None:
            return None
        spec = request.spec
        is_finished = request.status.certificate or request.has(DENIED) or request.has(FAILED)
        if is_finished or spec.signer_name not in SIGNERS:
            return View(request)
        try:
            pem = base64.b64decode(spec.request)
            subject = requested_subject(pem)
        except (binascii.Error, CertificateError) as error:
            return (
                View(request, problem=f"unable to parse the request: {error}")
                if request.has(APPROVED)
                else View(request)
            )
        problem = problem_of(spec.signer_name, subject, spec.usages)
        if not request.has(APPROVED):
            is_node_request = spec.signer_name == wellknown.KUBELET_CLIENT_SIGNER and not problem
            return View(request, allowed=await self._approval_message(request, subject) if is_node_request else "")
        if problem:
            return View(request, problem=problem)
        try:
            seconds = min(spec.expiration_seconds or LIFE_S, LIFE_S)
            return View(request, certificate=self._sign(pem, spec.usages, float(seconds)))
        except CertificateError as error:
            return View(request, problem=str(error))

    async def _approval_message(self, request: CertificateSigningRequest, subject: RequestedSubject) -> str:
        """Return the approval message if the user may get a node certificate, or "" if approval is manual."""
        spec = request.spec
        is_own_name = subject.common_names == (spec.username,)
        for subresource, description in (("selfnodeclient", "self kubelet client"), ("nodeclient", "kubelet client")):
            if subresource == "selfnodeclient" and not is_own_name:
                continue
            review = {
                "apiVersion": "authorization.k8s.io/v1",
                "kind": "SubjectAccessReview",
                "spec": {
                    "user": spec.username,
                    "uid": spec.uid,
                    "groups": list(spec.groups),
                    "extra": {name: list(values) for name, values in spec.extra.items()},
                    "resourceAttributes": {
                        "group": "certificates.k8s.io",
                        "resource": "certificatesigningrequests",
                        "verb": "create",
                        "subresource": subresource,
                    },
                },
            }
            answer = await self._client.create(review)
            if answer["status"]["allowed"]:
                return f"Auto approving {description} certificate after SubjectAccessReview."
        return ""
