"""Applies an autoscaler's `behavior`: stabilization windows and limits on the rate of scaling.

Three steps can adjust the desired replica count, and each reports its reason:

1. Stabilization. A scale-up is limited to the lowest recommendation in its window, and a scale-down to the highest. With
   the default windows (0 s up, 300 s down), a short peak scales up at once, and a short lull does not scale down.
2. Rate limits. Each policy limits the pods, or the percentage, added or removed within its period, including earlier
   changes. `selectPolicy` picks the policy that allows the most or the least change, or disables that direction.
3. Bounds. minReplicas and maxReplicas always apply last. A current count outside them is corrected immediately.

The caller keeps the only state between rounds: the recent recommendations and scaling events.

Source: KEP-853 and k8s.io/kubernetes/pkg/controller/podautoscaler (horizontal).
"""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Literal

from steersman._wallclock import is_future

DEFAULT_DOWN_WINDOW: Final = dt.timedelta(seconds=300)  # outlasts short dips in traffic

# The values of `Decision.limited`.
TOO_MANY = True, "TooManyReplicas", "the desired replica count is more than the maximum replica count"
TOO_FEW = True, "TooFewReplicas", "the desired replica count is less than the minimum replica count"
UP_LIMITED = True, "ScaleUpLimit", "the desired replica count is increasing faster than the maximum scale rate"
DOWN_LIMITED = True, "ScaleDownLimit", "the desired replica count is decreasing faster than the maximum scale rate"
WITHIN_RANGE = False, "DesiredWithinRange", "the desired count is within the acceptable range"

Select = Literal["Max", "Min", "Disabled"]


@dataclass(frozen=True, slots=True)
class RateLimit:
    """A scaling policy: per period, at most `value` pods, or `value` percent of the pods at the period's start.

    "Total" is not a policy of Kubernetes' API: it allows scaling up to `value` pods at any time.
    """

    type: Literal["Pods", "Percent", "Total"]
    value: int
    period: dt.timedelta


@dataclass(frozen=True, slots=True)
class Rules:
    """The scaling rules for one direction."""

    window: dt.timedelta
    policies: tuple[RateLimit, ...]
    select: Select = "Max"


_QUARTER_MINUTE: Final = dt.timedelta(seconds=15)
DEFAULT_UP: Final = Rules(
    dt.timedelta(), (RateLimit("Pods", 4, _QUARTER_MINUTE), RateLimit("Percent", 100, _QUARTER_MINUTE))
)
DEFAULT_DOWN: Final = Rules(DEFAULT_DOWN_WINDOW, (RateLimit("Percent", 100, _QUARTER_MINUTE),))
# For an autoscaler without `behavior`, which Kubernetes treats as it did before that field existed: each round may
# double the pods, or raise them to four.
UP_WITHOUT_BEHAVIOUR: Final = Rules(
    dt.timedelta(), (RateLimit("Percent", 100, dt.timedelta()), RateLimit("Total", 4, dt.timedelta()))
)


@dataclass(frozen=True, slots=True)
class Recommendation:
    """The replica count that the metrics proposed at a point in time."""

    at: dt.datetime
    replicas: int


@dataclass(frozen=True, slots=True)
class ScaleEvent:
    """Pods that were added (positive) or removed (negative) at some time."""

    at: dt.datetime
    pods: int


@dataclass(frozen=True, slots=True)
class Decision:
    """The replica count after stabilization and limits, with the reasons for the status conditions.

    Attributes:
        stable: the reason and message of the AbleToScale condition.
        limited: the status, reason and message of the ScalingLimited condition.
    """

    replicas: int
    stable: tuple[str, str]
    limited: tuple[bool, str, str]


def decide(
    current: int,
    desired: int,
    bounds: tuple[int, int],
    recommendations: Sequence[Recommendation],
    changes: Sequence[ScaleEvent],
    now: dt.datetime,
    up: Rules = DEFAULT_UP,
    down: Rules = DEFAULT_DOWN,
) -> Decision:
    """Apply stabilization, rate limits and bounds to the replica count `desired`.

    `bounds` is (minReplicas, maxReplicas). `recommendations` and `changes` are the history of earlier rounds.
    """
    low, high = bounds
    if current > high or current < low:
        # The bounds changed, or a user scaled the target. Correct the count at once, regardless of the metrics.
        stable = ("SucceededRescale", "the replica count was brought within minReplicas and maxReplicas")
        return Decision(high, stable, TOO_MANY) if current > high else Decision(low, stable, TOO_FEW)
    stabilized, stable = _stabilised(current, desired, recommendations, now, up, down)
    if stabilized > current:
        allowed = max(current, _ceiling(current, changes, now, up))
        if stabilized > min(allowed, high):
            return Decision(allowed, stable, UP_LIMITED) if allowed < high else Decision(high, stable, TOO_MANY)
    elif stabilized < current:
        allowed = min(current, _floor(current, changes, now, down))
        if stabilized < max(allowed, low):
            return Decision(allowed, stable, DOWN_LIMITED) if allowed > low else Decision(low, stable, TOO_FEW)
    return Decision(stabilized, stable, WITHIN_RANGE)


def still_needed(
    recommendations: Iterable[Recommendation], now: dt.datetime, up: Rules = DEFAULT_UP, down: Rules = DEFAULT_DOWN
) -> tuple[Recommendation, ...]:
    """Drop the recommendations that are older than both stabilization windows."""
    longest = max(up.window, down.window)
    return tuple(entry for entry in recommendations if entry.at > now - longest and not is_future(entry.at, now))


def still_counted(
    changes: Iterable[ScaleEvent], now: dt.datetime, up: Rules = DEFAULT_UP, down: Rules = DEFAULT_DOWN
) -> tuple[ScaleEvent, ...]:
    """Drop the scaling events that are older than every policy's period."""
    longest = max((policy.period for rules in (up, down) for policy in rules.policies), default=dt.timedelta())
    return tuple(entry for entry in changes if entry.at > now - longest and not is_future(entry.at, now))


def _stabilised(
    current: int, desired: int, recommendations: Sequence[Recommendation], now: dt.datetime, up: Rules, down: Rules
) -> tuple[int, tuple[str, str]]:
    """Apply the stabilization windows. Return the replica count, and the reason and message for AbleToScale."""
    scale_up_to = min([desired, *(r.replicas for r in recommendations if r.at > now - up.window)])
    scale_down_to = max([desired, *(r.replicas for r in recommendations if r.at > now - down.window)])
    stabilized = min(max(current, scale_up_to), scale_down_to)
    if stabilized == desired:
        return stabilized, ("ReadyForNewScale", "recommended size matches current size")
    if desired < stabilized:
        return stabilized, (
            "ScaleDownStabilized",
            "recent recommendations were higher than current one, applying the highest recent recommendation",
        )
    return stabilized, (
        "ScaleUpStabilized",
        "recent recommendations were lower than current one, applying the lowest recent recommendation",
    )


def _ceiling(current: int, changes: Sequence[ScaleEvent], now: dt.datetime, rules: Rules) -> int:
    """Return the highest replica count that the scale-up policies allow."""
    if rules.select == "Disabled":
        return current
    limits = []
    for policy in rules.policies:
        start = _replicas_at_period_start(current, changes, now, policy.period)
        if policy.type == "Total":
            limits.append(policy.value)
        elif policy.type == "Pods":
            limits.append(start + policy.value)
        else:
            # No percentage of zero is a pod.
            limits.append(max(1, math.ceil(round(start * (1 + policy.value / 100), 9))))
    return (max if rules.select == "Max" else min)(limits)


def _floor(current: int, changes: Sequence[ScaleEvent], now: dt.datetime, rules: Rules) -> int:
    """Return the lowest replica count that the scale-down policies allow."""
    if rules.select == "Disabled":
        return current
    limits = []
    for policy in rules.policies:
        start = _replicas_at_period_start(current, changes, now, policy.period)
        if policy.type == "Pods":
            limits.append(start - policy.value)
        else:
            limits.append(int(round(start * (1 - policy.value / 100), 9)))
    return max(0, (min if rules.select == "Max" else max)(limits))


def _replicas_at_period_start(
    current: int, changes: Sequence[ScaleEvent], now: dt.datetime, period: dt.timedelta
) -> int:
    return current - sum(change.pods for change in changes if change.at > now - period)
