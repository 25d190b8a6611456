"""Calls that wait for a condition, a rollout or a deletion. They need only the permission to watch."""

from __future__ import annotations

import re
import shlex
from collections.abc import (
    AsyncGenerator,
    Callable,
)
from contextlib import aclosing
from typing import Final

import msgspec

from steersman._client.base import K, Kind, call_back
from steersman._client.reads import Reads
from steersman._client.rollouts import WORKLOADS, has_rollouts, rollout_state
from steersman._timeouts import time_limit
from steersman.document import Document
from steersman.errors import ApiError, RolloutError
from steersman.transport import DEFAULT_TIMEOUT_S
from steersman.v1 import objects_pb2 as pb

LONG_WAIT_S: Final = 600.0  # a Deployment's default progress deadline, and well above a pod's grace period
_CONDITION: Final = re.compile(r"(?!delete$|create$)[\w./-]+(=(?i:true|false|unknown))?")


class _UnsetTimeout(float):
    """The default time-out of a request, distinguishable from the same number passed by a caller."""


UNSET_TIMEOUT: Final = _UnsetTimeout(DEFAULT_TIMEOUT_S)


def wait_timeout(timeout: float) -> float:
    """Return how long a write with `wait=True` waits. The default for requests would be too short."""
    return LONG_WAIT_S if timeout is UNSET_TIMEOUT else timeout


class Waits(Reads):
    async def wait(
        self,
        kind: type[K] | str,
        name: str,
        condition: str | Callable[[K], object],
        namespace: str | None = None,
        *,
        timeout: float | None = 60.0,
    ) -> K:
        """Wait until an object exists and meets a condition, and return the object.

        `condition` is a function of the object, or names an entry of `status.conditions`, as in "Ready" or
        "Ready=False". An entry does not count while it describes an earlier generation of the object.

        Raises:
            RolloutError: the condition is "Complete", and the Job has failed.
            TimeoutError: the condition was not met in time. The message lists the object's conditions.
        """
        if isinstance(condition, str) and not _CONDITION.fullmatch(condition):
            raise ValueError(
                f'condition must be a function, or a name such as "Ready" or "Ready=False", not {condition!r}'
            )
        state: pb.Object | None = None
        goal = f"the condition {condition}" if isinstance(condition, str) else "the condition"
        async with (
            time_limit(timeout, lambda: f"{goal} on {_label(kind, name)}: {_describe_conditions(state)}"),
            aclosing(self._states(kind, name, namespace, timeout)) as states,
        ):
            while True:
                if (state := await anext(states)) is None:
                    continue
                obj = self._decode(kind, state.json)
                if isinstance(condition, str):
                    document = msgspec.json.decode(state.json)
                    if has_condition(document, condition):
                        return obj
                    is_job = (state.api_version, state.kind) == ("batch/v1", "Job")
                    if (
                        is_job
                        and condition.lower() in ("complete", "complete=true")
                        and has_condition(document, "Failed")
                    ):
                        raise RolloutError(f"{_label(kind, name)} has failed: {_describe_conditions(state)}")
                elif await call_back(condition, obj):
                    return obj

    async def wait_for_rollout(
        self,
        kind: type[K] | str,
        name: str,
        namespace: str | None = None,
        *,
        timeout: float | None = LONG_WAIT_S,
        on_progress: Callable[[str], object] | None = None,
    ) -> K:
        """Wait until a Deployment, StatefulSet or DaemonSet has rolled out its current spec, and return it.

        `on_progress` is called with each new message, as `steer rollout status` prints them.

        Raises:
            RolloutError: the workload exceeded its progress deadline, was deleted, or has no rolling updates.
            TimeoutError: the rollout did not finish in time. The message says how far it is.
        """
        message = ""
        command = shlex.join(["steer", "why", f"{_kind_name(kind)}/{name}", "-n", self._namespace(kind, namespace)])
        advice = f"for the cause, run `{command}`"
        async with (
            time_limit(timeout, lambda: f"the rollout of {_label(kind, name)}: {message or 'no response'} ({advice})"),
            aclosing(self._states(kind, name, namespace, timeout)) as states,
        ):
            while True:
                if (state := await anext(states)) is None:
                    if message:
                        raise RolloutError(f"{_label(kind, name)} was deleted")
                    raise ApiError("NotFound", f"{_label(kind, name)} not found", name=name)
                if not has_rollouts(state):
                    raise RolloutError(f"a {state.kind} has no rollout: use `wait` with a condition instead")
                previous = message
                message, done = rollout_state(WORKLOADS[state.kind].decode(state.json))
                if on_progress is not None and message != previous:
                    await call_back(on_progress, message)
                if done:
                    return self._decode(kind, state.json)

    async def wait_for_deletion(
        self, kind: Kind, name: str, namespace: str | None = None, *, uid: str = "", timeout: float | None = 60.0
    ) -> None:
        """Wait until an object is gone. With `uid`, a replacement that has the same name is ignored.

        Raises:
            TimeoutError: the object still exists. The message lists its finalizers.
        """
        state: pb.Object | None = None
        async with (
            time_limit(timeout, lambda: f"the deletion of {_label(kind, name)}{_describe_finalizers(state)}"),
            aclosing(self._states(kind, name, namespace, timeout)) as states,
        ):
            async for state in states:
                if state is None or (uid and state.uid != uid):
                    return

    async def _states(
        self, kind: Kind, name: str, namespace: str | None, timeout: float | None = None
    ) -> AsyncGenerator[pb.Object | None, None]:
        """Yield an object's current state and each later state. None means that it does not exist."""
        if not name or "/" in name:
            raise ValueError(f"name must be an object's name without its kind or namespace, not {name!r}")
        fields = "metadata.name=" + re.sub(r"[\\,=]", r"\\\g<0>", name)
        is_first = True
        async for events in self._resumed_watch(kind, self._namespace(kind, namespace), "", fields, 0, timeout):
            if is_first and not events:
                yield None
            is_first = False
            for event in events:
                yield None if event.kind == pb.WatchEvent.DELETED else event.object


def has_condition(document: Document, condition: str) -> bool:
    """Evaluate "TYPE" or "TYPE=STATUS" as `kubectl wait` does: ignoring case, and only for the current generation."""
    condition_type, _, expected = condition.lower().partition("=")
    generation = document.get("metadata", {}).get("generation", 0)
    for entry in _conditions(document):
        if str(entry.get("type")).lower() == condition_type:
            observed = entry.get("observedGeneration", document["status"].get("observedGeneration"))
            is_stale = isinstance(observed, int) and observed < generation
            return not is_stale and str(entry.get("status")).lower() == (expected or "true")
    return False


def _conditions(document: Document) -> list[Document]:
    return (document.get("status") or {}).get("conditions") or []


def _kind_name(kind: Kind) -> str:
    return str(getattr(kind, "KIND", kind)).rpartition("/")[2].lower()


def _label(kind: Kind, name: str) -> str:
    return f'{_kind_name(kind)} "{name}"'


def _describe_conditions(state: pb.Object | None) -> str:
    if state is None:
        return "it does not exist, or the cluster did not respond"
    entries = [
        f"{entry.get('type')}={entry.get('status')}" + (f" ({entry['message']})" if entry.get("message") else "")
        for entry in _conditions(msgspec.json.decode(state.json))
    ]
    return f"it has {', '.join(entries) or 'no status conditions'}"


def _describe_finalizers(state: pb.Object | None) -> str:
    finalizers = state and msgspec.json.decode(state.json)["metadata"].get("finalizers")
    return f": it has the finalizers {', '.join(finalizers)}" if finalizers else ""
