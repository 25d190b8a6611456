"""Applies an autoscaler's `behavior`: stabilization windows and limits on the rate of scaling.

Three steps, in this order, each able to change the number and to say so:

1. Stabilisation. Recent recommendations count too: a scale-up goes no higher than the lowest of its window, a
   scale-down no lower than the highest of its. So a short peak scales up at once (window 0 by default) and a short lull
   does not scale down (300 s).
2. Rates. Policies limit how many pods, or which percentage, may be added or removed within their period; what was added
   and removed already within it counts. Of several policies the one that allows the most change counts, or the least,
   or none (Disabled).
3. Bounds. minReplicas and maxReplicas, last and always; a number of pods outside them is corrected before anything
   else.

The state between rounds is two short histories, of recommendations and of changes, which the caller keeps and hands in.
Source: KEP-853 and k8s.io/kubernetes/pkg/controller/podautoscaler (horizontal).
"""

from __future__ import annotations

import datetime as dt
import math
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final, Literal

DEFAULT_DOWN_WINDOW: Final = dt.timedelta(seconds=300)  # long enough for the load of a web page's visitors to come back

Select = Literal["Max", "Min", "Disabled"]


@dataclass(frozen=True, slots=True)
class RateLimit:
    """At most so much change within a period: `value` pods, or percent of those at the period's start.

    "Total" is not a policy of Kubernetes' API: it allows scaling up to `value` pods at any time.
    """

    type: Literal["Pods", "Percent", "Total"]
    value: int
    period: dt.timedelta


@dataclass(frozen=True, slots=True)
class Rules:
    """One direction."""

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
    """What the metrics asked for at some time."""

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
    replicas: what to set.
    stable: reason and message of the condition AbleToScale.
    limited: whether rates or bounds changed the number, with reason and message: the condition ScalingLimited.
    """

    replicas: int
    stable: tuple[str, str]
    limited: tuple[bool, str, str]


def decide(
    current: int,
    wanted: int,
    bounds: tuple[int, int],
    recommendations: Sequence[Recommendation],
    changes: Sequence[ScaleEvent],
    now: dt.datetime,
    up: Rules = DEFAULT_UP,
    down: Rules = DEFAULT_DOWN,
) -> Decision:
    """The number of pods to set, where there are `current` and the metrics ask for `wanted` now.

    `bounds` are minReplicas and maxReplicas; `recommendations` and `changes` are the earlier ones (`still_needed`,
    `still_counted`).
    """
    low, high = bounds
    if current > high or current < low:
        # The bounds were changed, or somebody scaled by hand: at once, whatever was measured.
        stable = ("SucceededRescale", "the replica count was brought within minReplicas and maxReplicas")
        many = current > high
        words = ("TooManyReplicas", "more than the maximum") if many else ("TooFewReplicas", "less than the minimum")
        return Decision(high if many else low, stable, (True, words[0], _bound(words[1])))
    steady, stable = _stabilised(current, wanted, recommendations, now, up, down)
    if steady > current:
        allowed = max(current, _ceiling(current, changes, now, up))
        if steady > min(allowed, high):
            if allowed < high:
                return Decision(
                    allowed,
                    stable,
                    (
                        True,
                        "ScaleUpLimit",
                        "the desired replica count is increasing faster than the maximum scale rate",
                    ),
                )
            return Decision(high, stable, (True, "TooManyReplicas", _bound("more than the maximum")))
    elif steady < current:
        allowed = min(current, _floor(current, changes, now, down))
        if steady < max(allowed, low):
            if allowed > low:
                return Decision(
                    allowed,
                    stable,
                    (
                        True,
                        "ScaleDownLimit",
                        "the desired replica count is decreasing faster than the maximum scale rate",
                    ),
                )
            return Decision(low, stable, (True, "TooFewReplicas", _bound("less than the minimum")))
    if steady > high:
        return Decision(high, stable, (True, "TooManyReplicas", _bound("more than the maximum")))
    if steady < low:
        return Decision(low, stable, (True, "TooFewReplicas", _bound("less than the minimum")))
    return Decision(steady, stable, (False, "DesiredWithinRange", "the desired count is within the acceptable range"))


def still_needed(
    recommendations: Iterable[Recommendation], now: dt.datetime, up: Rules = DEFAULT_UP, down: Rules = DEFAULT_DOWN
) -> tuple[Recommendation, ...]:
    """The recommendations that a later decision can depend on."""
    longest = max(up.window, down.window)
    return tuple(one for one in recommendations if one.at > now - longest)


def still_counted(
    changes: Iterable[ScaleEvent], now: dt.datetime, up: Rules = DEFAULT_UP, down: Rules = DEFAULT_DOWN
) -> tuple[ScaleEvent, ...]:
    """The changes that a later decision can depend on."""
    longest = max((policy.period for rules in (up, down) for policy in rules.policies), default=dt.timedelta())
    return tuple(one for one in changes if one.at > now - longest)


def _stabilised(
    current: int, wanted: int, recommendations: Sequence[Recommendation], now: dt.datetime, up: Rules, down: Rules
) -> tuple[int, tuple[str, str]]:
    ceiling = min([wanted, *(r.replicas for r in recommendations if r.at > now - up.window)])
    floor = max([wanted, *(r.replicas for r in recommendations if r.at > now - down.window)])
    steady = min(max(current, ceiling), floor)
    if steady == wanted:
        return steady, ("ReadyForNewScale", "recommended size matches current size")
    if wanted < steady:
        return steady, (
            "ScaleDownStabilized",
            "recent recommendations were higher than current one, applying the highest recent recommendation",
        )
    return steady, (
        "ScaleUpStabilized",
        "recent recommendations were lower than current one, applying the lowest recent recommendation",
    )


def _ceiling(current: int, changes: Sequence[ScaleEvent], now: dt.datetime, rules: Rules) -> int:
    """The most pods allowed, by the rates for scaling up."""
    if rules.select == "Disabled":
        return current
    limits = []
    for policy in rules.policies:
        start = _at_start(current, changes, now, policy.period)
        if policy.type == "Total":
            limits.append(policy.value)
        elif policy.type == "Pods":
            limits.append(start + policy.value)
        else:
            limits.append(math.ceil(round(start * (1 + policy.value / 100), 9)))
    return (max if rules.select == "Max" else min)(limits)


def _floor(current: int, changes: Sequence[ScaleEvent], now: dt.datetime, rules: Rules) -> int:
    """The fewest pods allowed, by the rates for scaling down."""
    if rules.select == "Disabled":
        return current
    limits = []
    for policy in rules.policies:
        start = _at_start(current, changes, now, policy.period)
        if policy.type == "Pods":
            limits.append(start - policy.value)
        else:
            limits.append(int(round(start * (1 - policy.value / 100), 9)))
    return max(0, (min if rules.select == "Max" else max)(limits))


def _at_start(current: int, changes: Sequence[ScaleEvent], now: dt.datetime, period: dt.timedelta) -> int:
    """How many pods there were when the period that ends now began."""
    return current - sum(change.pods for change in changes if change.at > now - period)


def _bound(what: str) -> str:
    return f"the desired replica count is {what} replica count"
