"""Records one request in the audit log. The chain of guards uses it like this:

    entry = auditor.begin(attributes, audit_id)       # RequestReceived; None when the policy says None
    note_request(body)                                # the document that was sent, wherever it is read
    annotate("key", "value")                          # at any point during the request
    entry.started(200)                                # a watch or a stream answers: ResponseStarted
    entry.complete(201, body)                         # ResponseComplete; `entry.panic()` for an internal error
    note_read(caller, "get", resource, ...)           # an object read that the request's own entry does not show

The current request's entry is kept in a context variable, so code that annotates it does not need it as an argument. An
entry's stages are written once each.
"""

from __future__ import annotations

from contextvars import ContextVar
from dataclasses import replace
from typing import Any, Final, NamedTuple

import msgspec

from steersman.clock import Clock, Entropy, rfc3339_micro
from steersman.errors import ApiError
from steersman_control.api.audit.policy import (
    COMPLETE,
    LEVELS,
    METADATA,
    NONE,
    PANIC,
    RECEIVED,
    REQUEST,
    REQUEST_RESPONSE,
    STARTED,
    Attributes,
    AuditPolicy,
    Verdict,
)
from steersman_control.api.audit.sink import AuditLog
from steersman_control.api.heads import head_of
from steersman_control.ca.identity import Caller, user_info
from steersman_control.registry import Resource

DECISION: Final = "authorization.k8s.io/decision"
REASON: Final = "authorization.k8s.io/reason"
WITHHELD: Final = "the message is not logged, because it can quote a secret"


class _Request(NamedTuple):
    """The request being served, even if the policy wants no entry for it."""

    auditor: Auditor
    attributes: Attributes
    audit_id: str


_request: ContextVar[_Request | None] = ContextVar("audited request", default=None)
_current: ContextVar[Entry | None] = ContextVar("audit entry", default=None)
_forwarded_annotations: ContextVar[dict[str, str] | None] = ContextVar(
    "annotations of another member's entry", default=None
)


def annotate(key: str, value: str) -> None:
    """Annotate the current request; the first value for a key wins."""
    entry = _current.get()
    annotations = entry.annotations if entry is not None else _forwarded_annotations.get()
    if annotations is not None:
        annotations.setdefault(key, value)


def append(key: str, value: str) -> None:
    """Add a value to the list under one key, without duplicates, as Kubernetes does for policies' annotations."""
    entry = _current.get()
    annotations = entry.annotations if entry is not None else _forwarded_annotations.get()
    if annotations is not None and value not in (existing := annotations.get(key, "")).split(", "):
        annotations[key] = f"{existing}, {value}" if existing else value


def gather() -> dict[str, str]:
    """Start collecting this task's annotations for a forwarded request.

    The annotations are returned with the response to the member that logs the request.
    """
    annotations: dict[str, str] = {}
    _current.set(None)
    _forwarded_annotations.set(annotations)
    return annotations


def note_request(body: bytes) -> None:
    """Record the document that the current request sent."""
    entry = _current.get()
    if entry is not None and not entry.request:
        entry.request = body


def note_response(body: bytes) -> None:
    """Record the document that answers the current request, before it is converted from JSON."""
    entry = _current.get()
    if entry is not None:
        entry.response = body


def begin_part(attributes: Attributes) -> Entry | None:
    """Start a separate entry for an access that the current request performs.

    The entry shares the request's audit ID, URI and client.
    """
    request = _request.get()
    if request is None or request.attributes.caller != attributes.caller:
        return None
    parent = request.attributes
    part = replace(attributes, path=parent.path, user_agent=parent.user_agent, sources=parent.sources)
    return request.auditor.entry(part, request.audit_id)


def note_read(
    caller: Caller,
    verb: str,
    resource: Resource,
    namespace: str,
    name: str,
    error: ApiError | None = None,
    *,
    subresource: str = "",
) -> None:
    """Log a read that the current request performed for its caller, or was refused."""
    scope = namespace if resource.namespaced else ""
    entry = begin_part(
        Attributes(caller, verb, "", resource.group, resource.version, resource.plural, subresource, scope, name)
    )
    if entry is not None:
        entry.finish(error)


class Auditor:
    """Creates audit entries according to the policy."""

    def __init__(self, policy: AuditPolicy, sink: AuditLog, clock: Clock, entropy: Entropy) -> None:
        self._policy = policy
        self._sink = sink
        self._clock = clock
        self._entropy = entropy

    def begin(self, attributes: Attributes, audit_id: str = "") -> Entry | None:
        """Start the entry for a request. Call it from the task that serves the request."""
        _request.set(_Request(self, attributes, audit_id))
        entry = self.entry(attributes, audit_id)
        _current.set(entry)
        return entry

    def entry(self, attributes: Attributes, audit_id: str) -> Entry | None:
        """Start an entry without making it the current request's. Return None if the policy excludes it."""
        verdict = self._policy.verdict(attributes)
        if verdict.level == NONE:
            return None
        entry = Entry(attributes, verdict, audit_id or self._entropy.uid(), self._sink, self._clock)
        entry.log(RECEIVED)
        return entry

    def close(self) -> None:
        """Write the remaining events and close the log."""
        self._sink.close()


class Entry:
    """The audit record of one request."""

    def __init__(self, attributes: Attributes, verdict: Verdict, audit_id: str, sink: AuditLog, clock: Clock) -> None:
        self.attributes = attributes
        self.id = audit_id
        self.annotations: dict[str, str] = {}
        self.request = b""
        self.response = b""
        self._created_name = ""  # which the server may have generated
        self._verdict = verdict
        self._sink = sink
        self._clock = clock
        self._received = clock.now()
        self._logged_stages: set[str] = set()

    @property
    def wants_response(self) -> bool:
        """Whether the response document is logged."""
        return self._verdict.level == REQUEST_RESPONSE

    def started(self, code: int) -> None:
        """Record that the response of a long-running request has started."""
        self.log(STARTED, {"metadata": {}, "code": code})

    def complete(self, code: int, response: bytes = b"", *, reason: str = "", message: str = "") -> None:
        """Record that the response was sent; `response` is its document, `reason` and `message` describe an error."""
        self.annotations.setdefault(DECISION, "allow")
        self.annotations.setdefault(REASON, "")
        self._log_outcome(code, response, reason, message)

    def refuse(self, error: ApiError) -> None:
        """Record that the request ended with an error before its handler ran, so nothing has allowed it."""
        self._log_outcome(error.code, self._status_document(error), error.reason, error.message)

    def _log_outcome(self, code: int, response: bytes, reason: str, message: str) -> None:
        status: dict[str, Any] = {"metadata": {}}
        if reason:
            if self._may_quote_a_secret():
                message = WITHHELD
            status |= {"status": "Failure", "message": message, "reason": reason}
        elif self.attributes.verb == "create" and not self.attributes.name:
            self._created_name = head_of(response).metadata.name
        self.log(COMPLETE, {**status, "code": code}, response)

    def _may_quote_a_secret(self) -> bool:
        """Whether an error can repeat a part of a document that the policy keeps out of the log."""
        return (
            self.attributes.is_sensitive
            and self.attributes.verb not in ("get", "list", "watch")
            and self._verdict.level == METADATA
            and self.annotations.get(DECISION) == "allow"  # else nothing has read the document
        )

    def _status_document(self, error: ApiError) -> bytes:
        return msgspec.json.encode(error.to_document()) if self.wants_response else b""

    def finish(self, error: ApiError | None) -> None:
        """Record the outcome of an access, without a response document."""
        if error is None:
            self.complete(200)
        else:
            if error.reason == "Forbidden" and self.attributes.verb in ("get", "list"):  # reads have no admission
                self.annotations[DECISION] = "forbid"
            self.complete(error.code, reason=error.reason, message=error.message)

    def fail(self, error: BaseException) -> None:
        """Record that the request was refused, hit an internal error, or was cancelled."""
        if isinstance(error, ApiError):
            self.complete(error.code, self._status_document(error), reason=error.reason, message=error.message)
        elif isinstance(error, Exception):
            self.panic()
        else:
            self.complete(499)

    def panic(self) -> None:
        """Record an internal error."""
        status = {"metadata": {}, "status": "Failure", "reason": "InternalError", "code": 500}
        self.log(PANIC, {**status, "message": "internal error: see this member's log for details"})

    def log(self, stage: str, status: dict[str, Any] | None = None, response: bytes = b"") -> None:
        """Write a stage, unless the policy leaves it out."""
        if stage in self._logged_stages or stage in self._verdict.omit_stages:
            return
        self._logged_stages.add(stage)
        attributes, level = self.attributes, self._verdict.level
        event: dict[str, Any] = {
            "kind": "Event",
            "apiVersion": "audit.k8s.io/v1",
            "level": level,
            "auditID": self.id,
            "stage": stage,
            "requestURI": attributes.path,
            "verb": attributes.verb,
            "user": user_info(attributes.user),
        }
        if attributes.caller.behind is not None:
            event["impersonatedUser"] = user_info(attributes.caller)
        if attributes.sources:
            event["sourceIPs"] = list(attributes.sources)
        if attributes.user_agent:
            event["userAgent"] = attributes.user_agent
        if attributes.resource:
            event["objectRef"] = self._reference()
        if status is not None:
            event["responseStatus"] = status
        rank = LEVELS.index(level)
        if stage != RECEIVED and rank >= LEVELS.index(REQUEST) and self.request:
            event["requestObject"] = self._logged_body(self.request)
        if stage == COMPLETE and rank >= LEVELS.index(REQUEST_RESPONSE) and response:
            event["responseObject"] = self._logged_body(response)
        event["requestReceivedTimestamp"] = rfc3339_micro(self._received)
        event["stageTimestamp"] = rfc3339_micro(self._clock.now())
        if self.annotations:
            event["annotations"] = dict(self.annotations)
        self._sink.put(event)

    def _reference(self) -> dict[str, str]:
        attributes = self.attributes
        reference = {
            "resource": attributes.resource,
            "namespace": attributes.namespace,
            "name": attributes.name or self._created_name or head_of(self.request).metadata.name,
            "apiGroup": attributes.group,
            "apiVersion": attributes.version,
            "subresource": attributes.subresource,
        }
        return {key: value for key, value in reference.items() if value}

    def _logged_body(self, body: bytes) -> Any:
        """Return a body for the log, without managedFields if the policy omits them.

        Invalid JSON becomes a placeholder.
        """
        try:
            if not self._verdict.omit_managed_fields and b"\n" not in body:  # an event is one line
                msgspec.json.decode(body, type=msgspec.Raw)
                return msgspec.Raw(body)
            document = msgspec.json.decode(body)
        except (msgspec.MsgspecError, UnicodeDecodeError, RecursionError):
            return {"unreadable": f"{len(body)} bytes"}
        if not self._verdict.omit_managed_fields:
            return document
        for item in (document, *(document.get("items") or () if isinstance(document, dict) else ())):
            if isinstance(item, dict) and isinstance(item.get("metadata"), dict):
                item["metadata"].pop("managedFields", None)
        return document
