"""Dynamic admission: mutating and validating webhooks, and policies, as their configurations in the store say.

Each write checks whether the configurations have changed, in the state that it is planned on, so a configuration
applies as soon as it is stored. That check is all that a write costs where there are none. Mutating webhooks are asked
one after the other in the order of their configurations' names, each seeing what the one before made of the object; one
with reinvocationPolicy IfNeeded is asked once more when a later one changed the object. Then the registry validates,
then policies are evaluated and validating webhooks asked, all at once. When a webhook cannot be called, its
failurePolicy decides whether the request is refused.

A write that is planned again because the state moved on asks again only about what changed: the answers to a question
are kept with the write (`ResponseCache`). Configurations themselves are never passed to a webhook or a policy: otherwise a
broken one could not be repaired.
"""

from __future__ import annotations

import asyncio
import base64
import hashlib
import logging
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

import msgspec
from prometheus_client import Counter, Gauge, Histogram

from control import cel, registry
from control.admission import CONNECT, Request, View
from control.api import audit
from control.api.context import ApiContext
from control.api.webhooks import versions
from control.api.webhooks.cel_variables import values_of
from control.api.webhooks.client import WebhookClient, WebhookError
from control.api.webhooks.matching import Mutator, resource_wanted, review_request
from control.api.webhooks.policies import Policies
from control.registry import Resource
from control.registry.kinds.admissionregistration import MUTATING_WEBHOOKS, REVIEW_VERSIONS, VALIDATING_WEBHOOKS
from control.registry.patches import json_patch
from control.registry.policies.compiled import condition
from control.store.interface import Watch
from steersman.errors import REASONS, ApiError, bad_request

log = logging.getLogger("control.webhooks")

PREFIX: Final = "/admissionregistration.k8s.io/"
# Fields that differ each time a write is planned.
VOLATILE: Final = ("uid", "creationTimestamp", "managedFields", "resourceVersion")
_LABELS: Final = ("name", "operation", "type")
_METRIC: Final = "apiserver_admission_webhook"
REQUESTS = Counter(f"{_METRIC}_request", "Admission webhook requests, by response code", (*_LABELS, "code"))
DURATION = Histogram(f"{_METRIC}_admission_duration_seconds", "Admission webhook latency in seconds", _LABELS)
# Kubernetes' names of these two end in _count, where prometheus-client makes every counter end in _total: a gauge that
# only grows.
REJECTED = Gauge(
    f"{_METRIC}_rejection_count",
    "Requests rejected by an admission webhook, or because calling it failed",
    (*_LABELS, "error_type", "rejection_code"),
)
FAILED_OPEN = Gauge(
    f"{_METRIC}_fail_open_count",
    "Failed admission webhook calls that were ignored (failurePolicy: Ignore)",
    ("name", "type"),
)
Document = dict[str, Any]
ResponseCache = dict[bytes, Any]  # by a digest of the question


class WebhooksAndPolicies:
    """The webhooks and policies that apply to one member's writes (`control.api.context.DynamicAdmission`)."""

    def __init__(self, context: ApiContext, client: WebhookClient) -> None:
        self._context = context
        self._client = client
        self._stored: dict[str, Document] = {}
        self._watch: Watch | None = None  # of the configurations
        self._seen: tuple[int, ...] = ()  # the revisions of the stored configurations
        self._mutating: list[tuple[str, Document]] = []
        self._validating: list[tuple[str, Document]] = []
        self._policies = Policies(context)

    def _refresh(self) -> None:
        """Read the configurations again when one of them changed: those that are stored before a write apply to it."""
        store = self._context.store
        watch, self._watch = self._watch, None  # a failure below loses the drained events, so the next call starts over
        events = watch.drain() if watch is not None else None
        if watch is None or events is None:
            watch = store.watch(PREFIX, store.revision)
            watch.drain()  # it goes live before the state is read, so that nothing in between is missed
        elif not events:
            self._watch = watch
            return
        kvs = store.present(PREFIX).kvs
        seen = tuple(kv.mod_revision for kv in kvs)
        if seen != self._seen:
            self._seen = seen
            self.take({kv.key: registry.decode_stored(kv.value) for kv in kvs})
        self._watch = watch

    def take(self, stored: dict[str, Document]) -> None:
        """Load configurations, by their keys in the store."""
        self._stored = stored
        self._arrange()

    def _arrange(self) -> None:
        for kind, into in ((MUTATING_WEBHOOKS, self._mutating), (VALIDATING_WEBHOOKS, self._validating)):
            into[:] = [
                (document["metadata"]["name"], hook)
                for key, document in sorted(self._stored.items())
                if key.startswith(kind.prefix)
                for hook in document.get("webhooks") or ()
            ]
        self._policies.arrange(self._stored)

    def concerns(self, resource: Resource) -> bool:
        """Whether anything may have to be asked about this kind."""
        self._refresh()
        if not self._mutating and not self._validating and not self._policies:
            return False
        return resource.group != "admissionregistration.k8s.io"

    async def mutate(self, request: Request, view: View, answers: ResponseCache) -> None:
        """Let mutating webhooks change the object, in `request.document`. Raises ApiError."""
        mutators = [
            *self._policies.mutators(),
            *(
                Mutator(partial(self._ask_mutating, hook), hook.get("reinvocationPolicy") == "IfNeeded")
                for _, hook in self._mutating
            ),
        ]
        if not mutators:
            return
        known = _digest("mutate", request)
        if known in answers:
            document, warnings = answers[known]
            if document is not None:
                request.document = _renewed(document, request.document)
            request.warnings += warnings
            return
        before = len(request.warnings)
        called: list[tuple[Mutator, bytes]] = []
        for mutator in mutators:
            if await mutator.change(request, view):
                called.append((mutator, _shape(request.document)))
        for mutator, left in called:
            if mutator.again and _shape(request.document) != left:
                await mutator.change(request, view)
        document = request.document
        answers[known] = (registry.copy(document) if document is not None else None, request.warnings[before:])

    async def validate(self, request: Request, view: View, answers: ResponseCache) -> None:
        """Ask policies and validating webhooks. Raises ApiError, the first refusal."""
        known = _digest("validate", request)
        if known in answers:
            if isinstance(answers[known], ApiError):
                raise answers[known]
            request.warnings += answers[known]
            return
        try:
            answers[known] = await self._validated(request, view)
        except ApiError as refusal:
            answers[known] = refusal
            raise

    async def _validated(self, request: Request, view: View) -> list[str]:
        before = len(request.warnings)
        await self._policies.validate(request, view)
        if self._validating:
            outcomes = await asyncio.gather(
                *(self._ask_validating(hook, request, view) for _, hook in self._validating), return_exceptions=True
            )
            for outcome in outcomes:
                if isinstance(outcome, BaseException):
                    raise outcome
        return request.warnings[before:]

    # --- one webhook ---

    async def _ask_mutating(self, hook: Mapping[str, Any], request: Request, view: View) -> bool:
        """Call one mutating webhook; return whether it was called."""
        seen = await self._as_wanted(hook, request, view)
        if seen is None:
            return False
        response = await self._ask(hook, request, seen, "admit")
        if response is None or request.document is None or not response.get("patch"):
            return True
        if request.operation == CONNECT:
            return True  # the options are in the request, not in an object
        try:
            if response.get("patchType") != "JSONPatch":
                raise ValueError(f"unsupported patch type {response.get('patchType')!r}")
            operations = msgspec.json.decode(base64.b64decode(response["patch"], validate=True))
            patched = json_patch(registry.copy(seen.subject), operations)
            if not isinstance(patched, dict) or not isinstance(patched.get("metadata"), dict):
                raise ValueError("the result of the patch is not a JSON object")
            await versions.change(request, seen, patched)
        except (ValueError, TypeError, msgspec.DecodeError, ApiError) as error:
            raise ApiError(
                "InternalError",
                f'Internal error occurred: admission webhook "{hook["name"]}" returned an invalid patch: {error}',
            ) from None
        return True

    async def _ask_validating(self, hook: Mapping[str, Any], request: Request, view: View) -> None:
        seen = await self._as_wanted(hook, request, view)
        if seen is not None:
            await self._ask(hook, request, seen, "validating")

    async def _as_wanted(self, hook: Mapping[str, Any], request: Request, view: View) -> Request | None:
        """The request in the version that a webhook's rules name; None: the webhook is not asked. Raises ApiError."""
        kinds = self._context.registry
        wanted = resource_wanted(hook, request, view, versions.equivalents(kinds, request.resource), "rules")
        if wanted is None:
            return None
        seen = await versions.seen_as(request, wanted)
        conditions = hook.get("matchConditions") or ()
        values = values_of(self._context, seen, view, request.resource) if conditions else {}
        problem = ""
        for one in conditions:
            try:
                if condition(one["expression"]).run(values) is not True:
                    return None  # whatever became of the others
            except cel.EvaluationError as error:
                problem = problem or f"match condition {one.get('name')!r}: {error}"
        if not problem:
            return seen
        if hook.get("failurePolicy") == "Ignore":
            return None
        raise ApiError("InternalError", f'Internal error occurred: webhook "{hook["name"]}": {problem}')

    async def _ask(self, hook: Mapping[str, Any], request: Request, seen: Request, kind: str) -> Document | None:
        """Call a webhook with the request `seen`, and return its response if it allows the request. None: the call
        failed, and the failure policy ignores that. Raises ApiError.
        """
        name = hook["name"]
        if request.dry_run and hook.get("sideEffects") not in ("None", "NoneOnDryRun"):
            raise bad_request(f'admission webhook "{name}" does not support dry run')
        uid = self._context.entropy.uid()
        review_body = {**review_request(seen, request.resource, uid), "object": seen.document, "oldObject": seen.old}
        version = next((one for one in hook["admissionReviewVersions"] if one in REVIEW_VERSIONS), "v1")
        review = {"kind": "AdmissionReview", "apiVersion": f"admission.k8s.io/{version}", "request": review_body}
        labels = (name, request.operation, kind)
        started = self._context.clock.monotonic()
        try:
            answer = await self._client.post(hook["clientConfig"], msgspec.json.encode(review), hook["timeoutSeconds"])
            response = _response(answer, uid, version)
        except (WebhookError, msgspec.DecodeError) as error:
            REQUESTS.labels(*labels, "600").inc()  # Kubernetes' code for no answer
            if hook.get("failurePolicy") == "Ignore":
                FAILED_OPEN.labels(name, kind).inc()
                log.warning('failed calling webhook "%s", failing open: %s', name, error)
                return None
            REJECTED.labels(*labels, "calling_webhook_error", "0").inc()
            raise ApiError(
                "InternalError",
                f'Internal error occurred: failed calling webhook "{name}": failed to call webhook: {error}',
            ) from None
        request.warnings += [str(one) for one in response.get("warnings") or ()]
        for key, value in response.get("auditAnnotations", {}).items():
            audit.annotate(f"{name}/{key}", str(value))
        DURATION.labels(*labels).observe(self._context.clock.monotonic() - started)
        REQUESTS.labels(*labels, "200").inc()
        if response["allowed"] is not True:
            refusal = _denied(name, response.get("status") or {})
            REJECTED.labels(*labels, "no_error", str(refusal.code)).inc()
            raise refusal
        return response


def _shape(document: Document | None) -> bytes:
    return msgspec.json.encode(document, order="deterministic")


def _renewed(answer: Document, submitted: Document | None) -> Document:
    """An earlier answer, updated with the values that change each time a write is planned."""
    document = registry.copy(answer)
    present = submitted["metadata"] if submitted is not None else {}
    for name in VOLATILE:
        document["metadata"].pop(name, None)
        if name in present:
            document["metadata"][name] = present[name]
    return document


def _digest(phase: str, request: Request) -> bytes:
    """A digest of everything that a question depends on, except the values that change each time a write is planned."""
    question: list[Any] = [phase, request.operation, request.subresource, request.name]
    for document in (request.document, request.old):
        if document is None:
            question.append(None)
            continue
        meta = {name: value for name, value in document["metadata"].items() if name not in VOLATILE}
        if meta.get("generateName"):
            meta.pop("name", None)
        question.append({**document, "metadata": meta})
    if question[3] and request.document is not None and request.document["metadata"].get("generateName"):
        question[3] = ""
    return hashlib.sha256(msgspec.json.encode(question, order="deterministic")).digest()


def _response(answer: bytes, uid: str, version: str) -> Document:
    """The response part of a webhook's answer. Raises WebhookError."""
    review = msgspec.json.decode(answer)
    response = review.get("response") if isinstance(review, dict) else None
    if not isinstance(response, dict):
        raise WebhookError("the webhook's AdmissionReview has no response field")
    if version == "v1beta1":  # its responses need not name the request's uid or the patch type
        review = {"apiVersion": "admission.k8s.io/v1beta1", "kind": "AdmissionReview", **review}
        response = {"uid": uid, **response}
        if response.get("patch"):
            response.setdefault("patchType", "JSONPatch")
    if review.get("apiVersion") != f"admission.k8s.io/{version}" or review.get("kind") != "AdmissionReview":
        raise WebhookError(
            f"expected webhook response of admission.k8s.io/{version}, Kind=AdmissionReview, "
            f"got {review.get('apiVersion')}, Kind={review.get('kind')}"
        )
    if response.get("uid") != uid:
        raise WebhookError(f"expected response.uid={uid!r}, got {response.get('uid')!r}")
    if not isinstance(response.get("allowed"), bool):
        raise WebhookError("the webhook's response lacks the field allowed")
    for field, kind in (("warnings", list), ("auditAnnotations", dict), ("status", dict)):
        if response.get(field) is None:
            response.pop(field, None)
        elif not isinstance(response[field], kind):
            raise WebhookError(f"the field {field} in the webhook's response has the wrong type")
    return response


def _denied(name: str, status: Mapping[str, Any]) -> ApiError:
    why = status.get("message") or status.get("reason")
    message = f'admission webhook "{name}" denied the request'
    message += f": {why}" if why else " without explanation"
    code = status.get("code")
    code = code if isinstance(code, int) and 400 <= code < 600 else 400
    reason = str(status.get("reason") or "")
    if reason not in REASONS:
        reason = next((known for known, (number, _) in REASONS.items() if number == code), "Forbidden")
    return ApiError(reason, message, code=code)
