"""Clients of a Service: a script that sends requests in a loop, and a summary of its output for a span of time."""

from __future__ import annotations

import re
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import NamedTuple, Self

PAUSE_S = 0.05  # pause between two requests of the `visitor` script


def uptime() -> float:
    """Read /proc/uptime, a clock that the machine shares with its pods."""
    return float(Path("/proc/uptime").read_text().split()[0])


def visitor(url: str, timeout_s: int = 2, at_once: int = 1, pause_s: float = PAUSE_S) -> str:
    """A script that requests a URL in `at_once` endless loops, with a pause after each request. Each answer is a line:

    ok|FAILED  END_UPTIME  START_UPTIME  TOTAL_REQUESTS  TOTAL_FAILURES  FIRST_LINE_OF_RESPONSE
    """
    return (
        "ask() { asked=0; failed=0; while :; do read -r began rest < /proc/uptime; asked=$((asked + 1)); "
        f"if answer=$(timeout {timeout_s} wget -q -O - {url} 2>&1); then how=ok; "
        "else how=FAILED; failed=$((failed + 1)); fi; read -r now rest < /proc/uptime; "
        f'echo "$how $now $began $asked $failed $(echo "$answer" | head -n 1)"; sleep {pause_s}; '
        f"done; }}; for _ in $(seq {at_once}); do ask & done; wait"
    )


class Answer(NamedTuple):
    """One line of output from the `visitor` script."""

    good: bool
    ended: float
    began: float
    sent: int
    failed: int
    words: str

    @classmethod
    def read(cls, line: str) -> Self | None:
        """Parse a line. Return None for other shell output, or for a line that a full disk truncated."""
        match = LINE.fullmatch(line)
        if match is None:
            return None
        outcome, ended, began, sent, failed, words = match.groups()
        return cls(outcome == "ok", float(ended), float(began), int(sent), int(failed), words)


LINE = re.compile(r"(ok|FAILED) (\d+\.\d+) (\d+\.\d+) (\d+) (\d{1,20}) ?(.*)")
NO_ANSWER = Answer(True, 0.0, 0.0, 0, 0, "")


@dataclass(frozen=True, slots=True)
class Requests:
    """A summary of a client's requests. `failures` may be incomplete, because a full disk drops log lines."""

    sent: int
    failed: int
    longest_s: float
    failures: tuple[Answer, ...]


def since(lines: Iterable[str], start: float) -> Requests | None:
    """Summarize the requests that ended after `start`, or return None if there are none."""
    answers = [answer for line in lines if (answer := Answer.read(line)) is not None]
    before = [NO_ANSWER, *(answer for answer in answers if answer.ended <= start)][-1]
    after = [answer for answer in answers if answer.ended > start]
    if not after:
        return None
    return Requests(
        after[-1].sent - before.sent,
        after[-1].failed - before.failed,
        max(answer.ended - answer.began for answer in after),
        tuple(answer for answer in after if not answer.good),
    )
