"""The result of a drill: which promises were kept, with measurements."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import Any

# Scripts select promises in the JSON output by name, so the names are fixed. The table shows these titles instead.
TITLES = {
    "a Service answers": "a Service stays available",
    "containers run on": "containers keep running",
    "all is well again": "the cluster recovers",
}


@dataclass(frozen=True, slots=True)
class Promise:
    """The result of checking one guarantee.

    `promise` is its fixed name, and `figures` are its measurements, both for scripts. `title` and `words` are their
    human-readable forms.
    """

    promise: str
    kept: bool
    words: str
    figures: dict[str, Any]

    @property
    def title(self) -> str:
        return TITLES.get(self.promise, self.promise)


@dataclass(frozen=True, slots=True)
class Verdict:
    """The outcome of one drill."""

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
        """Return the verdict for `-o json`."""
        return {**asdict(self), "promises": [asdict(promise) for promise in self.promises], "kept": self.kept}


def writes(acknowledged: int, lost: int, stood_still_s: float) -> Promise:
    """Check that no acknowledged write was lost. `stood_still_s` is the longest gap between writes."""
    words = f"{acknowledged} acknowledged, {lost} lost; the longest gap between writes was {stood_still_s:.1f} s"
    figures = {"acknowledged": acknowledged, "lost": lost, "longestWithoutSeconds": round(stood_still_s, 1)}
    return Promise("no acknowledged write is lost", not lost, words, figures)


def places(most: int) -> Promise:
    """Check that no StatefulSet pod ran twice. `most` is the highest number of its instances that ran at once."""
    words = f"at most {most} instance{'s' * (most != 1)} running at once"
    return Promise("no pod of a StatefulSet runs twice", most <= 1, words, {"places": most})


def service(sent: int, explained: int, failed: int, longest_s: float) -> Promise:
    """Evaluate the requests to a Service.

    `explained` counts the failures before the cluster could detect the fault, and `failed` counts all other failures.
    """
    words = f"{sent} requests, {failed} failed; the longest took {longest_s:.1f} s"
    if explained:
        words += f"; {explained} more failed before the cluster detected the unreachable node"
    figures = {
        "requests": sent,
        "failed": failed,
        "failedBeforeNoticed": explained,
        "longestSeconds": round(longest_s, 1),
    }
    return Promise("a Service answers", not failed and sent > 0, words, figures)


def containers(watched: int, restarted: list[str]) -> Promise:
    words = f"{len(restarted)} of {watched} restarted" + (f": {', '.join(restarted[:3])}" if restarted else "")
    return Promise("containers run on", not restarted, words, {"containers": watched, "restarted": restarted})


def recovery(seconds: float) -> Promise:
    return Promise(
        "all is well again", True, f"{seconds:.1f} s after the fault was removed", {"seconds": round(seconds, 1)}
    )
