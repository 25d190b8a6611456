"""What a health rule may read: other objects, their events, and the time."""

from __future__ import annotations

import datetime as dt
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any, Final, Protocol, TypeVar, overload

from steersman._wallclock import is_future
from steersman.clock import parse_time
from steersman.document import Document
from steersman.selectors import Selector
from steersman.types import Event, KubeObject
from steersman_common.nodes.conditionfields import PodNetworkProblem
from steersman_common.pods.oomkills import PROCESS_EVENT

K = TypeVar("K", bound=KubeObject)
R = TypeVar("R")
MAX_WAIT_S: Final = 10**9  # the settings of a probe can add up to more than a date can hold
# Rare signs that concern healthy pods. Searching for their text keeps those from depending on every event and node.
MARKERS: Final = {"v1/Event": PROCESS_EVENT, "v1/Node": PodNetworkProblem.TYPE}


class Objects(Protocol):
    """The cluster's objects, as far as a reader may see them. A kind given by name returns plain documents."""

    @overload
    def get(self, kind: type[K], namespace: str, name: str) -> K | None: ...
    @overload
    def get(self, kind: str, namespace: str, name: str) -> Document | None: ...

    def is_missing(self, kind: type[KubeObject] | str, namespace: str, name: str) -> bool:
        """Return whether an object is known not to exist, as opposed to being hidden."""

    def may_list(self, kind: type[KubeObject], namespace: str) -> bool: ...

    def marked(self, kind: type[K], namespace: str) -> Sequence[K]:
        """Return the objects whose JSON contains the text that MARKERS has for their kind."""

    def events(self, uid: str, namespace: str) -> Sequence[Event]:
        """Return an object's events, oldest first."""

    @overload
    def list(self, kind: type[K], namespace: str = ..., selector: Selector | None = ...) -> Sequence[K]: ...
    @overload
    def list(self, kind: str, namespace: str = ..., selector: Selector | None = ...) -> Sequence[Document]: ...


class Cluster:
    """The objects at one time.

    Rules ask about the time only through `has_passed` and `has_come`. Their results therefore hold until an object
    changes, or until `next_deadline`.

    `ingress_switch` returns the settings that switch off the built-in proxies, to a reader who may not see kube-system.
    """

    def __init__(
        self, objects: Objects, now: dt.datetime, ingress_switch: Callable[[], Mapping[str, str]] = dict
    ) -> None:
        self.objects = objects
        self.ingress_switch = ingress_switch
        self.next_deadline: dt.datetime | None = None
        self._now = now
        self._results: dict[tuple[object, ...], Any] = {}

    def shared(self, compute: Callable[..., R], *arguments: object) -> R:
        """Call `compute(*arguments, cluster)` only once. Judging all objects would otherwise take quadratic time."""
        call = (compute, *arguments)
        if call not in self._results:
            self._results[call] = compute(*arguments, self)
        result: R = self._results[call]
        return result

    def has_passed(self, seconds: float, since: object) -> bool:
        """Whether this much time has passed since a timestamp. A missing, invalid or future one counts as old."""
        start = time_of(since)
        if start is None or is_future(start, self._now):
            return True
        return self.has_come(start + dt.timedelta(seconds=min(seconds, MAX_WAIT_S)))

    def has_come(self, deadline: dt.datetime) -> bool:
        if deadline <= self._now:
            return True
        self.next_deadline = min(deadline, self.next_deadline or deadline)
        return False

    def last_event(self, obj: KubeObject, reasons: Collection[str]) -> Event | None:
        """Return an object's latest event with one of these reasons."""
        events = self.objects.events(obj.uid, obj.namespace)
        return next((event for event in reversed(events) if event.reason in reasons), None)


def time_of(value: object) -> dt.datetime | None:
    """Parse a timestamp. No schema guarantees that a custom resource has a valid one."""
    try:
        time = parse_time(value) if isinstance(value, str) and value else None
    except ValueError:
        return None
    return time.replace(tzinfo=dt.UTC) if time is not None and time.tzinfo is None else time


def last_seen(event: Event) -> str:
    return event.last_timestamp or event.event_time or event.first_timestamp or event.metadata.creation_timestamp
