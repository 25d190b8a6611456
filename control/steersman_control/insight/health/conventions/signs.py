"""What one condition or field of a status says about its object."""

from __future__ import annotations

from typing import Any, Final, NamedTuple

from steersman_control.insight.health.result import Health, Reason, unknown

MAX_MESSAGE: Final = 2000  # characters. Some controllers put a stack trace into their status.
NOT_UNDERSTOOD: Final = unknown(Reason.NOT_UNDERSTOOD, "")


class Sign(NamedTuple):
    """One statement of a status.

    Attributes:
        source: the condition or field with its value, such as "the condition Ready=False" or "the phase Failed".
        is_partial: it concerns a part or a step, so it does not count if the object as a whole is reported as ready.
    """

    health: Health
    source: str
    is_partial: bool = False


def message_of(holder: dict[str, Any], default: str) -> str:
    """Return the text that explains a condition or a phase."""
    for name in ("message", "error", "errorMessage", "description", "reason"):
        text = holder.get(name)
        if isinstance(text, str) and text.strip():
            return text.strip()[:MAX_MESSAGE]
    return default
