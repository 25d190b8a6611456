"""Dynamic admission: mutating and validating webhooks, and policies, as their configurations in the store say.

Each write checks whether the configurations have changed, in the state that it is planned on, so a configuration
applies as soon as it is stored. That check is all that a write costs where there are none. Mutating webhooks are asked
one after the other in the order of their configurations' names, and each sees the previous one's result. If any of them
changed the object, the built-in plug-ins run again, so that an injected container gets its token and default limits.
A webhook with reinvocationPolicy IfNeeded is then asked once more, if the object changed after its first call. Then the
registry validates, then policies are evaluated and validating webhooks asked, all at once. When a webhook cannot be
called, its failurePolicy decides whether the request is refused.

Responses are cached with the write (`ResponseCache`). When a write is planned again after a conflict, webhooks are
called again only if their input has changed. Configurations themselves are never passed to a webhook or a policy:
otherwise a broken one could not be repaired.
"""

from __future__ import annotations

import asyncio
import hashlib
import logging
from collections.abc import Mapping
from functools import partial
from typing import Any, Final

import msgspec
from prometheus_client import Counter, Gauge, Histogram

from steersman.document import Document
from steersman.errors import ApiError, bad_request
from steersman_control import cel, registry
from steersman_control.admission import CONNECT, Request, View, admit
from steersman_control.api import audit
from steersman_control.api.context import ApiContext
from steersman_control.api.webhooks import versions
from steersman_control.api.webhooks.cel_variables import values_of
from steersman_control.api.webhooks.client import WebhookClient, WebhookError
from steersman_control.api.webhooks.matching import Mutator, matching_resource, review_request
from steersman_control.api.webhooks.policies import Policies
from steersman_control.api.webhooks.responses import read_verdict
from steersman_control.registry import Resource
from steersman_control.registry.kinds.admissionpolicies import MUTATING_POLICIES, POLICIES
from steersman_control.registry.kinds.admissionregistration import (
    MUTATING_WEBHOOKS,
    REVIEW_VERSIONS,
    VALIDATING_WEBHOOKS,
)
from steersman_control.registry.merge import as_sent
from steersman_control.registry.patches import json_patch
from steersman_control.registry.policies.compiled import condition
from steersman_control.store.interface import Watch

log = logging.getLogger("control.webhooks")

PREFIX: Final = "/admissionregistration.k8s.io/"
PLUGIN_KINDS: Final = {
    "MutatingAdmissionPolicy": MUTATING_POLICIES,
    "MutatingAdmissionWebhook": MUTATING_WEBHOOKS,
    "ValidatingAdmissionPolicy": POLICIES,
    "ValidatingAdmissionWebhook": VALIDATING_WEBHOOKS,
}
# Fields that differ each time a write is planned.
VOLATILE: Final = ("uid", "creationTimestamp", "managedFields", "resourceVersion")
_LABELS: Final = ("name", "operation", "type")
_METRIC: Final = "apiserver_admission_webhook"
REQUESTS = Counter(f"{_METRIC}_request", "Admission webhook requests, by response code", (*_LABELS, "code"))
DURATION = Histogram(f"{_METRIC}_admission_duration_seconds", "Admission webhook latency in seconds", _LABELS)
# These two counters are declared as gauges. Kubernetes' names end in _count, and prometheus-client would append _total
# to a counter's name.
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
ResponseCache = dict[bytes, Any]  # by a digest of the admission request


class WebhooksAndPolicies:
    """The webhooks and policies that apply to one member's writes (`steersman_control.api.context.DynamicAdmission`)."""

    def __init__(self, context: ApiContext, client: WebhookClient) -> None:
        self._context = context
        self._client = client
        self._stored: dict[str, Document] = {}
        self._watch: Watch | None = None  # watches the configurations
        self._revisions: tuple[int, ...] = ()  # the revisions of the stored configurations
        self._mutating: list[tuple[str, Document]] = []
        self._validating: list[tuple[str, Document]] = []
        self._policies = Policies(context)

    def _refresh(self) -> None:
        """Reload the configurations if any has changed, so that a write sees all that were stored before it."""
        store = self._context.store
        watch, self._watch = self._watch, None  # a failure below loses the drained events, so the next call starts over
        events = watch.drain() if watch is not None else None
        if watch is None or events is None:
            watch = store.watch(PREFIX, store.revision)
            watch.drain()  # start the watch before reading the state, so that no change is missed
        elif not events:
            self._watch = watch
            return
        kvs = store.present(PREFIX).kvs
        revisions = tuple(kv.mod_revision for kv in kvs)
        if revisions != self._revisions:
            self._revisions = revisions
            self.take({kv.key: registry.decode_stored(kv.value) for kv in kvs})
        self._watch = watch

    def take(self, stored: dict[str, Document]) -> None:
        """Load configurations, by their keys in the store."""
        previous_names = self._webhook_names()
        disabled = self._context.admission.disabled
        prefixes = tuple(kind.prefix for name, kind in PLUGIN_KINDS.items() if name in disabled)
        self._stored = {key: document for key, document in stored.items() if not key.startswith(prefixes)}
        self._arrange()
        for name in previous_names - self._webhook_names():
            for metric in (REQUESTS, DURATION, REJECTED, FAILED_OPEN):
                metric.remove_by_labels({"name": name})

    def _webhook_names(self) -> set[str]:
        return {hook["name"] for _, hook in (*self._mutating, *self._validating)}

    def _arrange(self) -> None:
        for kind, hooks in ((MUTATING_WEBHOOKS, self._mutating), (VALIDATING_WEBHOOKS, self._validating)):
            hooks[:] = [
                (document["metadata"]["name"], hook)
                for key, document in sorted(self._stored.items())
                if key.startswith(kind.prefix)
                for hook in document.get("webhooks") or ()
            ]
        self._policies.arrange(self._stored)

    def concerns(self, resource: Resource) -> bool:
        """Return whether any webhook or policy may apply to a resource."""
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
        request.requested_namespace = request.namespace
        cache_key = _digest("mutate", request)
        if cache_key in answers:
            document, warnings = answers[cache_key]
            if document is not None:
                request.document = _with_volatile_fields(document, request.document)
            request.warnings += warnings
            return
        before = len(request.warnings)
        called: list[tuple[Mutator, bytes]] = []
        submitted = _canonical(request.document)
        for mutator in mutators:
            if await mutator.change(request, view):
                called.append((mutator, _canonical(request.document)))
        if any(output != submitted for _, output in called):
            admit(request, view)
        for mutator, output in called:
            if mutator.again and _canonical(request.document) != output:
                await mutator.change(request, view)
        if _canonical(request.document) != submitted:
            versions.prune(request)
        document = request.document
        answers[cache_key] = (registry.copy(document) if document is not None else None, request.warnings[before:])

    async def validate(self, request: Request, view: View, answers: ResponseCache) -> None:
        """Ask policies and validating webhooks. Raises ApiError, the first refusal."""
        cache_key = _digest("validate", request)
        if cache_key in answers:
            if isinstance(answers[cache_key], ApiError):
                raise answers[cache_key]
            request.warnings += answers[cache_key]
            return
        try:
            answers[cache_key] = await self._run_validation(request, view)
        except ApiError as refusal:
            answers[cache_key] = refusal
            raise

    async def _run_validation(self, request: Request, view: View) -> list[str]:
        before = len(request.warnings)
        await self._policies.validate(request, view)
        matching = []
        for _, hook in self._validating:  # if a match condition fails, no webhook is called
            versioned = await self._matching_request(hook, request, view)
            if versioned is not None:
                matching.append((hook, versioned))
        calls = [self._ask(hook, request, versioned, "validating") for hook, versioned in matching]
        for outcome in await asyncio.gather(*calls, return_exceptions=True):
            if isinstance(outcome, BaseException):
                raise outcome
        return request.warnings[before:]

    # --- one webhook ---

    async def _ask_mutating(self, hook: Mapping[str, Any], request: Request, view: View) -> bool:
        """Call one mutating webhook; return whether it was called."""
        versioned = await self._matching_request(hook, request, view)
        if versioned is None:
            return False
        patch = await self._ask(hook, request, versioned, "admit")
        if not patch or request.operation == CONNECT:  # a connection's options are in the request, not in an object
            return True
        document = _as_sent(versioned, versioned.document)
        if document is None:
            request.warnings.append(
                f'admission webhook "{hook["name"]}" returned a patch for a deletion. The patch is ignored, '
                "but Kubernetes refuses the deletion: return no patch for the operation DELETE"
            )
            return True
        try:
            patched = json_patch(document, patch)
            if not isinstance(patched, dict) or not isinstance(patched.get("metadata"), dict):
                raise ValueError("the result of the patch is not a JSON object")
            await versions.change(request, versioned, patched)
        except (ValueError, TypeError, msgspec.DecodeError, ApiError) as error:
            raise ApiError(
                "InternalError",
                f'Internal error occurred: admission webhook "{hook["name"]}" returned an invalid patch: {error}',
            ) from None
        return True

    async def _matching_request(self, hook: Mapping[str, Any], request: Request, view: View) -> Request | None:
        """Return the request in the version that a webhook's rules name, or None if the webhook does not apply.

        Raises ApiError.
        """
        kinds = self._context.registry
        matched_resource = matching_resource(
            hook, request, view, versions.equivalents(kinds, request.resource), "rules"
        )
        if matched_resource is None:
            return None
        versioned = await versions.seen_as(request, matched_resource)
        conditions = hook.get("matchConditions") or ()
        values = values_of(self._context, versioned, view, request.resource) if conditions else {}
        problem = ""
        for match_condition in conditions:
            try:
                if condition(match_condition["expression"]).run(values) is not True:
                    return None  # a false condition overrides errors in the others
            except cel.EvaluationError as error:
                problem = problem or f"match condition {match_condition.get('name')!r}: {error}"
        if not problem:
            return versioned
        if hook.get("failurePolicy") == "Ignore":
            return None
        raise request.forbidden(f'webhook "{hook["name"]}": {problem}')

    async def _ask(self, hook: Mapping[str, Any], request: Request, versioned: Request, kind: str) -> list[Document]:
        """Send `versioned` to a webhook, and return the operations of its patch.

        Raises ApiError for a denial, and for a failed call unless the failure policy is Ignore.
        """
        name = hook["name"]
        if request.dry_run and hook.get("sideEffects") not in ("None", "NoneOnDryRun"):
            raise bad_request(f'admission webhook "{name}" does not support dry run')
        uid = self._context.entropy.uid()
        review_body = {
            **review_request(versioned, request.resource, uid),
            "object": _as_sent(versioned, versioned.document),
            "oldObject": _as_sent(versioned, versioned.old),
        }
        version = next((accepted for accepted in hook["admissionReviewVersions"] if accepted in REVIEW_VERSIONS), "v1")
        review = {"kind": "AdmissionReview", "apiVersion": f"admission.k8s.io/{version}", "request": review_body}
        labels = (name, request.operation, kind)
        started = self._context.clock.monotonic()
        try:
            answer = await self._client.post(hook["clientConfig"], msgspec.json.encode(review), hook["timeoutSeconds"])
            verdict = read_verdict(answer, webhook=name, uid=uid, version=version, mutating=kind == "admit")
        except WebhookError as error:
            REQUESTS.labels(*labels, "600").inc()  # Kubernetes' code for no answer
            if hook.get("failurePolicy") == "Ignore":
                FAILED_OPEN.labels(name, kind).inc()
                log.warning('failed calling webhook "%s", failing open: %s', name, error)
                return []
            REJECTED.labels(*labels, "calling_webhook_error", "0").inc()
            raise ApiError(
                "InternalError",
                f'Internal error occurred: failed calling webhook "{name}": failed to call webhook: {error}',
            ) from None
        request.warnings += verdict.warnings
        for key, value in verdict.audit_annotations.items():
            audit.annotate(f"{name}/{key}", str(value))
        DURATION.labels(*labels).observe(self._context.clock.monotonic() - started)
        REQUESTS.labels(*labels, "200").inc()
        if verdict.denial is not None:
            REJECTED.labels(*labels, "no_error", str(verdict.denial.code)).inc()
            raise verdict.denial
        return verdict.patch


def _canonical(document: Document | None) -> bytes:
    return msgspec.json.encode(document, order="deterministic")


def _with_volatile_fields(cached: Document, submitted: Document | None) -> Document:
    """Return a copy of a cached document with the submitted document's `VOLATILE` fields."""
    document = registry.copy(cached)
    current = submitted["metadata"] if submitted is not None else {}
    for name in VOLATILE:
        document["metadata"].pop(name, None)
        if name in current:
            document["metadata"][name] = current[name]
    return document


def _digest(phase: str, request: Request) -> bytes:
    """Return a digest of everything that admission depends on, except the values that change each time a write is planned."""
    inputs: list[Any] = [phase, request.operation, request.subresource, request.name]
    for document in (request.document, request.old):
        if document is None:
            inputs.append(None)
            continue
        meta = {name: value for name, value in document["metadata"].items() if name not in VOLATILE}
        if meta.get("generateName"):
            meta.pop("name", None)
        inputs.append({**document, "metadata": meta})
    # `inputs[3]` is the name. A generated name can differ each time the write is planned.
    if inputs[3] and request.document is not None and request.document["metadata"].get("generateName"):
        inputs[3] = ""
    return hashlib.sha256(msgspec.json.encode(inputs, order="deterministic")).digest()


def _as_sent(request: Request, document: Document | None) -> Document | None:
    """Return a copy of one of the request's objects with the empty fields that webhooks expect, such as `status: {}`."""
    if document is None or request.kind.kind != request.resource.kind:
        return registry.copy(document) if document is not None else None
    return as_sent(request.resource, document)
