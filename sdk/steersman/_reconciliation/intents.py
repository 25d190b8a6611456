"""Intents describe the writes that a reconciliation asks for.

The runtime batches the intents of many `Result`s. Each intent can fail on its own, so a result must be safe whichever
of its intents succeed. The next reconciliation of the same key receives the `Failure`.
"""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any, TypedDict, Unpack

from steersman.errors import ApiError
from steersman.types import KubeObject
from steersman.types.core import ObjectReference

Kind = type[KubeObject] | str  # a view class, or "group/version/Kind" as the client reads it
NORMAL, WARNING = "Normal", "Warning"


@dataclass(frozen=True, slots=True)
class RecordEvent:
    """Record an event about an object. `{name}` in the message becomes the name of the object just written."""

    about: ObjectReference
    type: str
    reason: str
    message: str


@dataclass(frozen=True, slots=True)
class Create:
    """Create an object. The event `done` is recorded on success, and `failed`, with the error appended, on rejection."""

    document: dict[str, Any]
    namespace: str = ""
    done: RecordEvent | None = None
    failed: RecordEvent | None = None

    @property
    def kind_name(self) -> str:
        return str(self.document["kind"])


@dataclass(frozen=True, slots=True)
class Apply:
    """Force a server-side apply to the existing object with this UID and revision."""

    document: dict[str, Any]
    namespace: str
    uid: str
    revision: str
    done: RecordEvent | None = None
    failed: RecordEvent | None = None

    @property
    def kind_name(self) -> str:
        return str(self.document["kind"])


class _Events(TypedDict, total=False):
    done: RecordEvent | None
    failed: RecordEvent | None


class _PatchOptions(_Events, total=False):
    format: str
    subresource: str


class _DeleteOptions(_Events, total=False):
    revision: int
    grace: int | None
    propagation: str


@dataclass(frozen=True, slots=True)
class Patch:
    """Patch an object. `uid` and `revision` are optional preconditions."""

    kind: Kind
    name: str
    patch: Any
    namespace: str = ""
    format: str = "merge"
    subresource: str = ""
    uid: str = ""
    revision: str = ""
    done: RecordEvent | None = None
    failed: RecordEvent | None = None

    @classmethod
    def of(cls, obj: KubeObject, patch: Any, *, if_unchanged: bool = False, **options: Unpack[_PatchOptions]) -> Patch:
        """Patch `obj`, but no later object with its name. With `if_unchanged`, patch only this version of it."""
        revision = obj.metadata.resource_version if if_unchanged else ""
        return cls(type(obj), obj.name, patch, obj.namespace, uid=obj.uid, revision=revision, **options)

    @property
    def kind_name(self) -> str:
        return kind_name(self.kind)


@dataclass(frozen=True, slots=True)
class UpdateStatus:
    """Apply a merge patch to an object's status."""

    kind: Kind
    name: str
    status: dict[str, Any]
    namespace: str = ""
    uid: str = ""

    @classmethod
    def of(cls, obj: KubeObject, status: dict[str, Any]) -> UpdateStatus:
        return cls(type(obj), obj.name, status, obj.namespace, obj.uid)

    @property
    def kind_name(self) -> str:
        return kind_name(self.kind)


@dataclass(frozen=True, slots=True)
class Delete:
    """Delete an object. `uid` and `revision` are optional preconditions, and `grace` is in seconds."""

    kind: Kind
    name: str
    namespace: str = ""
    uid: str = ""
    revision: int = 0
    grace: int | None = None
    propagation: str = ""
    done: RecordEvent | None = None
    failed: RecordEvent | None = None

    @classmethod
    def of(cls, obj: KubeObject, **options: Unpack[_DeleteOptions]) -> Delete:
        """Delete `obj`, but no later object with its name."""
        return cls(type(obj), obj.name, obj.namespace, obj.uid, **options)

    @property
    def kind_name(self) -> str:
        return kind_name(self.kind)


Write = Create | Patch | UpdateStatus | Delete | Apply
Intent = Write | RecordEvent


def kind_name(kind: Kind) -> str:
    """Return the bare kind, such as "ConfigMap" for "v1/ConfigMap"."""
    return kind.rpartition("/")[2] if isinstance(kind, str) else kind.KIND


@dataclass(frozen=True, slots=True)
class Result:
    """The result of a reconciliation.

    Attributes:
        intents: The writes and events. They may be executed in any order.
        requeue_after: Seconds after which to reconcile again even if nothing changes.
        reasons: Explanations for the log, one sentence each.
    """

    intents: tuple[Intent, ...] = ()
    requeue_after: float | None = None
    reasons: tuple[str, ...] = ()


NOTHING = Result()


@dataclass(frozen=True, slots=True)
class Failure:
    """The error of a rejected intent, for the next reconciliation of its key."""

    reason: str
    message: str
    kind: str = ""
    verb: str = ""

    @classmethod
    def of(cls, error: ApiError, intent: Write) -> Failure:
        return cls(error.reason, error.message, intent.kind_name, type(intent).__name__.lower())


@dataclass(slots=True)
class Plan:
    """A builder for a `Result`."""

    intents: list[Intent] = field(default_factory=list)
    reasons: list[str] = field(default_factory=list)
    requeue_after: float | None = None

    def add(self, intent: Intent, reason: str = "") -> None:
        self.intents.append(intent)
        if reason:
            self.reasons.append(reason)

    def again(self, seconds: float) -> None:
        """Reconcile again after this many seconds. The shortest requested delay wins."""
        self.requeue_after = seconds if self.requeue_after is None else min(self.requeue_after, seconds)

    def result(self) -> Result:
        return Result(tuple(self.intents), self.requeue_after, tuple(self.reasons))
