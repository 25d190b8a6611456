"""Approves CertificateSigningRequests that match the rules, signs approved ones, and deletes old ones.

Three of Kubernetes' controllers in one, since each looks at the same object when it changes:

- the approver lets agents have their own certificates: a request for a node's client certificate, by a user who may
  create `certificatesigningrequests/nodeclient` (or `selfnodeclient`, for the node's own name). All others need manual
  approval: `certificate approve`.
- the signer serves the four signers named kubernetes.io/…, each with its rules on subject, names and usages; a request
  that breaks them gets the condition Failed, with the reason. Requests for other signers are left to those signers.
- the cleaner removes requests that were decided an hour ago, and those still undecided after a day.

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

from control.ca.certificates import CertificateError, RequestedSubject, requested_subject
from control.controllers.framework.controller import Controller, ControllerContext, Enqueue
from control.identity import NODE_PREFIX, NODES
from steersman._reconciliation.intents import Delete, Failure, Patch, Plan, Result, UpdateStatus
from steersman.clock import parse_time, rfc3339
from steersman.types import KubeObject
from steersman.types import View as PartView

NAME: Final = "certificate-controller"
CLIENT: Final = "kubernetes.io/kube-apiserver-client"
KUBELET_CLIENT: Final = "kubernetes.io/kube-apiserver-client-kubelet"
KUBELET_SERVING: Final = "kubernetes.io/kubelet-serving"
LEGACY: Final = "kubernetes.io/legacy-unknown"
SIGNERS: Final = (CLIENT, KUBELET_CLIENT, KUBELET_SERVING, LEGACY)

LIFE_S: Final = 365 * 24 * 3600  # lifetime of a signed certificate, unless a shorter one was requested
DECIDED_S: Final = 3600.0  # how long a request that was approved or denied is kept
PENDING_S: Final = 24 * 3600.0  # how long an undecided request is kept
SLACK_S: Final = 1.0  # several that expire together go in one batch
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
        return any(held.type == condition for held in self.status.conditions)


@dataclass(frozen=True, slots=True)
class View:
    """A CertificateSigningRequest, with the results of its authorization and signing.

    Attributes:
    allowed: why the approver may approve it ("": it may not).
    certificate: what the signer would issue; empty while nothing may be signed.
    problem: why it cannot sign.
    """

    request: CertificateSigningRequest
    allowed: str = ""
    certificate: bytes = b""
    problem: str = ""


def reconcile(view: View, now: dt.datetime) -> Result:
    """Approve, sign, fail or delete one request."""
    plan, request = Plan(), view.request
    left = _left(request, now)
    if left <= 0:
        plan.add(
            Delete(CertificateSigningRequest, request.name, uid=request.uid),
            f"delete certificate request {request.name}: it has expired",
        )
        return plan.result()
    plan.again(left + SLACK_S)
    held = [_document(condition) for condition in request.status.conditions]
    if view.allowed:
        approved = _condition(APPROVED, "AutoApproved", view.allowed, now)
        plan.add(
            Patch(
                CertificateSigningRequest,
                request.name,
                {"status": {"conditions": [*held, approved]}},
                subresource="approval",
                uid=request.uid,
            ),
            f"certificate request {request.name}: {view.allowed}",
        )
    elif view.problem:
        failed = _condition(FAILED, "SignerValidationFailure", view.problem, now)
        plan.add(
            UpdateStatus(CertificateSigningRequest, request.name, {"conditions": [*held, failed]}, uid=request.uid),
            f"certificate request {request.name} cannot be signed: {view.problem}",
        )
    elif view.certificate:
        issued = base64.b64encode(view.certificate).decode()
        plan.add(
            UpdateStatus(CertificateSigningRequest, request.name, {"certificate": issued}, uid=request.uid),
            f"certificate request {request.name} is approved",
        )
    return plan.result()


def _left(request: CertificateSigningRequest, now: dt.datetime) -> float:
    """Seconds that a request is still kept."""
    decided = [c for c in request.status.conditions if c.type in (APPROVED, DENIED, FAILED)]
    since = max((c.last_update_time or "" for c in decided), default="") or request.metadata.creation_timestamp
    kept = DECIDED_S if decided else PENDING_S
    return kept - (now - parse_time(since)).total_seconds() if since else kept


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


def problem_of(signer: str, wanted: RequestedSubject, usages: Sequence[str]) -> str:
    """Why one of the four signers does not sign a request; "": it does."""
    given = frozenset(usages)
    match signer:
        case "kubernetes.io/kube-apiserver-client":
            if "client auth" not in given or not given <= _CLIENT_USAGES:
                return (
                    "usages did not match: this signer requires client auth, and also allows digital signature and key "
                    "encipherment"
                )
        case "kubernetes.io/kube-apiserver-client-kubelet":
            return (
                _node_problem(wanted)
                or _only(wanted.names, wanted.others)
                or _usages(given, _CLIENT_USAGES, "client auth")
            )
        case "kubernetes.io/kubelet-serving":
            if not wanted.names:
                return "at least one DNS name or IP address is required"
            return _node_problem(wanted) or _only(wanted.others) or _usages(given, _SERVING_USAGES, "server auth")
    return ""


def _node_problem(wanted: RequestedSubject) -> str:
    if wanted.organisations != (NODES,):
        return f"subject organization is not {NODES}"
    if len(wanted.common_names) != 1 or not wanted.common_names[0].startswith(NODE_PREFIX):
        return f"subject common name does not begin with {NODE_PREFIX}"
    return ""


def _only(*unwanted: tuple[str, ...]) -> str:
    found = [name for names in unwanted for name in names]
    return f"the names {', '.join(found)} are not allowed in this certificate" if found else ""


def _usages(given: frozenset[str], allowed: frozenset[str], needed: str) -> str:
    wanted = ", ".join(sorted(allowed))
    return (
        ""
        if {needed, "digital signature"} <= given <= allowed
        else f"usages did not match: this signer accepts {wanted}"
    )


# --- the controller -------------------------------------------------------------------------------------------------


@dataclass(frozen=True, slots=True)
class Options:
    """The signer that this controller needs.

    Attributes:
    sign: issues what a request asks for.
    """

    sign: Sign


class CertificateController(Controller[str, View]):
    """Looks at a request when it changes."""

    name = NAME
    options = Options
    reconcile = staticmethod(reconcile)

    def __init__(self, context: ControllerContext, options: Options) -> None:
        self._client = context.client
        self._requests = context.cache(CertificateSigningRequest)
        self._sign = options.sign

    def watch(self, enqueue: Enqueue) -> None:
        def changed(old: Any, new: Any) -> None:  # noqa: ARG001
            if new is not None:
                enqueue(new.name, new.metadata.revision)

        self._requests.subscribe(changed)

    async def observe(self, key: str, failure: Failure | None) -> View | None:  # noqa: ARG002
        request: CertificateSigningRequest | None = self._requests.get("", key)
        if request is None:
            return None
        spec = request.spec
        over = request.status.certificate or request.has(DENIED) or request.has(FAILED)
        if over or spec.signer_name not in SIGNERS:
            return View(request)
        try:
            pem = base64.b64decode(spec.request)
            wanted = requested_subject(pem)
        except (binascii.Error, CertificateError) as error:
            return (
                View(request, problem=f"unable to parse the request: {error}")
                if request.has(APPROVED)
                else View(request)
            )
        problem = problem_of(spec.signer_name, wanted, spec.usages)
        if not request.has(APPROVED):
            ours = spec.signer_name == KUBELET_CLIENT and not problem
            return View(request, allowed=await self._allowed(request, wanted) if ours else "")
        if problem:
            return View(request, problem=problem)
        try:
            seconds = min(spec.expiration_seconds or LIFE_S, LIFE_S)
            return View(request, certificate=self._sign(pem, spec.usages, float(seconds)))
        except CertificateError as error:
            return View(request, problem=str(error))

    async def _allowed(self, request: CertificateSigningRequest, wanted: RequestedSubject) -> str:
        """Why a node's request may be approved; "": a person decides."""
        spec = request.spec
        own = wanted.common_names == (spec.username,)
        for subresource, description in (("selfnodeclient", "self kubelet client"), ("nodeclient", "kubelet client")):
            if subresource == "selfnodeclient" and not own:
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
