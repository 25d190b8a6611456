"""Which promises a drill found kept, with figures."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import Any


@dataclass(frozen=True, slots=True)
class Promise:
    """One promise. `figures` are for programs, `words` say the same to people."""

    promise: str
    kept: bool
    words: str
    figures: dict[str, Any]


@dataclass(frozen=True, slots=True)
class Verdict:
    """What became of a lab in a drill."""

    drill: str
    lab: str
    fault: str
    seconds: float
    interrupted: bool
    promises: tuple[Promise, ...]

    @property
    def kept(self) -> bool:
        return all(promise.kept for promise in self.promises)

    def to_dict(self) -> dict[str, Any]:
        """For `-o json`."""
        return {**asdict(self), "promises": [asdict(promise) for promise in self.promises], "kept": self.kept}


def writes(acknowledged: int, lost: int, stood_still_s: float) -> Promise:
    words = f"{acknowledged} acknowledged, {lost} lost; none for {stood_still_s:.1f} s at the longest"
    figures = {"acknowledged": acknowledged, "lost": lost, "longestWithoutSeconds": round(stood_still_s, 1)}
    return Promise("no acknowledged write is lost", not lost, words, figures)


def places(most: int) -> Promise:
    words = f"at {most} place{'s' * (most != 1)} at once"
    return Promise("no pod of a StatefulSet runs twice", most <= 1, words, {"places": most})


def service(sent: int, explained: int, failed: int, longest_s: float) -> Promise:
    """`explained`: failures before the cluster could notice what is wrong; `failed`: all others."""
    words = f"{sent} requests, {failed} failed; the longest took {longest_s:.1f} s"
    if explained:
        words += f"; {explained} more failed before the cluster had noticed that a node is silent"
    figures = {
        "requests": sent,
        "failed": failed,
        "failedBeforeNoticed": explained,
        "longestSeconds": round(longest_s, 1),
    }
    return Promise("a Service answers", not failed and sent > 0, words, figures)


def containers(watched: int, restarted: list[str]) -> Promise:
    words = f"{len(restarted)} of {watched} started again" + (f": {', '.join(restarted[:3])}" if restarted else "")
    return Promise("containers run on", not restarted, words, {"containers": watched, "restarted": restarted})


def recovery(seconds: float) -> Promise:
    return Promise("all is well again", True, f"{seconds:.1f} s after the fault's end", {"seconds": round(seconds, 1)})
