"""The one order of evidence. Wherever explanations compete, the first difference in this list decides:

1. The more severe grade.
2. What fails now outranks what has recovered.
3. What was measured, or what the objects show, outranks a line in a log.
4. A checked cause outranks a presumed one, and that outranks a symptom.
5. A fault outranks a hazard.

The loser is not dropped: a cause that would stop the object by itself stays in the answer, as `also`.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from steersman_control.insight.why.cause import Cause
from steersman_control.insight.why.explanation import Explanation, Grade

MAX_OTHER_CAUSES: Final = 5  # an answer must stay readable


def rank(explanation: Explanation) -> tuple[int, ...]:
    """Return an explanation's place in the order. Lower values come first."""
    return (
        explanation.grade,
        explanation.has_recovered,
        explanation.is_logged,
        explanation.is_symptom,
        not explanation.may_be_cause,
        bool(explanation.rule),
    )


def by_severity(explanations: Iterable[Explanation]) -> list[Explanation]:
    return sorted(explanations, key=rank)


def with_others(first: Explanation, others: Iterable[Explanation]) -> Explanation:
    """Add to an explanation the causes of those others that would stop the object by themselves."""
    candidates = list(first.also)
    for other in others:
        if other.grade is Grade.WRONG and not other.has_recovered:
            candidates += (other.cause, *other.also)
    also: list[Cause] = []
    for cause in candidates:
        if cause and not any(known.includes(cause) or cause.includes(known) for known in (first.cause, *also)):
            also.append(cause)
    return replace(first, also=tuple(also[:MAX_OTHER_CAUSES]))


def strongest(explanations: Iterable[Explanation]) -> Explanation | None:
    """Return the first explanation in the order, with the other causes."""
    ranked = by_severity(explanations)
    return with_others(ranked[0], ranked[1:]) if ranked else None
