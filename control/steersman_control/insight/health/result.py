"""The result of judging an object's health."""

from __future__ import annotations

from collections.abc import Iterable
from enum import StrEnum
from typing import Final, NamedTuple

from steersman_control.insight.ref import Ref


class State(StrEnum):
    """The states of an existing object, from the best to the worst."""

    FINE = "fine"
    UNKNOWN = "unknown"  # the objects do not tell
    WAITING = "waiting"  # something is in progress
    WRONG = "wrong"  # it will not fix itself

    def is_worse_than(self, other: State) -> bool:
        return _RANKS[self] > _RANKS[other]


_RANKS: Final = {state: rank for rank, state in enumerate(State)}


class Reason(StrEnum):
    """Why an object is in its state. Programs and alerting rules read these values, so never change one."""

    # With the state fine.
    HEALTHY = "Healthy"
    COMPLETED = "Completed"
    STOPPED = "Stopped"
    ASLEEP = "Asleep"
    STANDBY = "Standby"
    FAILOVER_COPY_BEHIND = "FailoverCopyBehind"
    # With the state unknown.
    FORBIDDEN = "Forbidden"
    NO_STATUS = "NoStatus"
    NOT_JUDGED = "NotJudged"
    NOT_UNDERSTOOD = "NotUnderstood"
    # With the state waiting.
    PROGRESSING = "Progressing"
    NO_CONSUMER = "NoConsumer"
    # With the state wrong.
    BLOCKED = "Blocked"
    CANNOT_CREATE_PODS = "CannotCreatePods"
    CANNOT_START = "CannotStart"
    CRASH_LOOPING = "CrashLooping"
    FAILED = "Failed"
    IMAGE_PULL = "ImagePull"
    NO_BACKENDS = "NoBackends"
    NO_CERTIFICATE = "NoCertificate"
    NODE_NOT_READY = "NodeNotReady"
    NODE_PROBLEM = "NodeProblem"
    NOT_SERVED = "NotServed"
    OUT_OF_MEMORY = "OutOfMemory"
    PRESSURE = "Pressure"
    ROLLOUT_STUCK = "RolloutStuck"
    RUN_MISSED = "RunMissed"
    UNSUPPORTED = "Unsupported"
    # With several states.
    CANNOT_SCALE = "CannotScale"
    NOT_BOUND = "NotBound"
    NOT_OBSERVED = "NotObserved"
    NOT_READY = "NotReady"
    TERMINATING = "Terminating"
    UNUSED = "Unused"
    UNSCHEDULABLE = "Unschedulable"
    # Only in the answers of `steer why`, which has found more than the objects show.
    DIAGNOSED = "Diagnosed"


class Health(NamedTuple):
    """An object's state, and the reason for it.

    Attributes:
        message: a clause for people. It is often the message of a condition or an event.
        origin: the workload or node in which the problem starts. None if it starts in the object itself.
    """

    state: State
    reason: Reason
    message: str = ""
    origin: Ref | None = None


HEALTHY: Final = Health(State.FINE, Reason.HEALTHY)
NOT_JUDGED: Final = Health(State.UNKNOWN, Reason.NOT_JUDGED, "its health cannot be judged: see the member's log")


def fine(reason: Reason, message: str = "") -> Health:
    return Health(State.FINE, reason, message)


def unknown(reason: Reason, message: str) -> Health:
    return Health(State.UNKNOWN, reason, message)


def waiting(reason: Reason, message: str) -> Health:
    return Health(State.WAITING, reason, message)


def wrong(reason: Reason, message: str, origin: Ref | None = None) -> Health:
    return Health(State.WRONG, reason, message, origin)


def worst(results: Iterable[Health]) -> Health:
    """Return the first of the worst results, or HEALTHY if there is none.

    A problem of its own comes before the effect of a node's outage, which would otherwise hide it.
    """
    return max(results, key=lambda health: (_RANKS[health.state], not is_effect_of_node(health)), default=HEALTHY)


def is_effect_of_node(health: Health) -> bool:
    return health.origin is not None and health.origin == Ref.node(health.origin.name)
