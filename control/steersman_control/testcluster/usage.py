"""Records what a test did not test: the rules that matched no container, and the pods in which nothing ran.

A reset keeps these records, because they are reported after it.
"""

from __future__ import annotations

from collections.abc import Hashable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Final

import msgspec

from steersman.types.core import Container, Pod
from steersman_control.testcluster.rules import Rule

MAX_EXAMPLES: Final = 5  # containers or pods that a message names
MAX_PODS: Final = 1000  # that are remembered for one test


@dataclass(slots=True)
class _Unused:
    """A rule that has not matched yet.

    Attributes:
        others: containers that it was tried on.
        is_shared: it comes from a fixture and not from a test's body, so another test may be the one that needs it.
    """

    rule: Rule
    origin: str
    others: dict[str, None] = field(default_factory=dict)
    is_shared: bool = False

    def message(self) -> str:
        fields = {name: value for name, value in msgspec.to_builtins(self.rule).items() if _is_set(name, value)}
        text = f"the rule {msgspec.json.encode(fields).decode()} {self.origin} matched no container"
        if not self.others:
            return f"{text}: no pod ran there while it applied"
        return f"{text}: correct its labels, image or container. It did not match {', '.join(self.others)}"


class Usage:
    """The use of rules and pods. A rule's key is its number, or the UID of its annotation's owner with the rule."""

    def __init__(self) -> None:
        self._unused: dict[Hashable, _Unused] = {}
        self._known: set[Hashable] = set()
        self._matched: set[Rule] = set()
        self._pods: dict[str, bool] = {}  # by key: whether the pod could finish, and does not

    def add_rule(self, key: Hashable, rule: Rule, origin: str, *, again: bool = False) -> None:
        """Expect a rule to match. A known rule is expected to match once more only with `again`."""
        if again or key not in self._known:
            self._known.add(key)
            self._unused[key] = _Unused(rule, origin)

    def try_rule(self, key: Hashable, pod: Pod, container: Container) -> None:
        unused = self._unused.get(key)
        if unused is None:
            return
        if unused.rule.selects(pod, container, 0):
            del self._unused[key]
            self._matched.add(unused.rule)
        elif len(unused.others) < MAX_EXAMPLES:
            unused.others[f"container {container.name} of pod {pod.name} (image {container.image})"] = None

    def add_pod(self, pod: Pod, *, never_finishes: bool) -> None:
        if len(self._pods) < MAX_PODS:
            self._pods[pod.key] = never_finishes

    def begin_test(self) -> None:
        """Note that a test's fixtures are set up, and that its body follows."""
        self._share_rules()

    def end_test(self) -> None:
        """Note that a test's fixtures are torn down."""
        self._share_rules()
        self._pods.clear()

    def _share_rules(self) -> None:
        for unused in self._unused.values():
            unused.is_shared = True

    def take_unused_rules(self, *, of_test: bool) -> list[str]:
        """Return a warning for each rule that has not matched, or only for those of the present test's body.

        A fixture may add the same rule for many tests. It is reported once, and only if no test has used it.
        """
        keys = [key for key, unused in self._unused.items() if not (of_test and unused.is_shared)]
        settled = set(self._matched)
        messages = []
        for key in keys:
            unused = self._unused.pop(key)
            if not (unused.is_shared and unused.rule in settled):
                messages.append(unused.message())
            settled.add(unused.rule)
        return messages

    @property
    def pods(self) -> Mapping[str, bool]:
        """The pods that have started during this test, and whether each could finish but does not."""
        return self._pods


def pods_note(pods: Mapping[str, bool], how_to_switch: str) -> str:
    """Return what the author of a failed test must know about these pods, or "" if there are none."""
    if not pods:
        return ""
    silence = "No container runs, so they never answer a request, and their commands have no output or effect."
    lines = [f"These pods are simulated: {_some(pods)}. {silence}"]
    if endless := [key for key, never_finishes in pods.items() if never_finishes]:
        lines.append(
            f"These pods never finish by themselves: {_some(endless)}. To let them, call `finish_pod` or "
            "`simulate_pods(namespace, exit_code=0)`, or use the annotation steersman.io/simulate."
        )
    lines.append(f"A test that waits for a pod's program needs real pods. {how_to_switch}.")
    return "\n".join(lines)


def _some(keys: Iterable[str]) -> str:
    names = sorted(keys)
    more = f" and {len(names) - MAX_EXAMPLES} more" if len(names) > MAX_EXAMPLES else ""
    return ", ".join(names[:MAX_EXAMPLES]) + more


def _is_set(name: str, value: object) -> bool:
    return value not in (None, "") and (value is not False or name == "ready")
