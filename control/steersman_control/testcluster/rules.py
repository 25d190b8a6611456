"""Rules, with which a test decides what simulated containers do.

A rule has selectors, which must all match, and settings. A later rule overrides the settings that it names, and adds
to the log. Rules come from the SDK, and as YAML or JSON from the annotation steersman.io/simulate.

A container with `exit_code` exits after half a second. A failing one is never ready, unless the rule has `run_seconds`.
Text in `log` is printed when a container starts, and when the text changes. A fixture's rule that matched nothing is
judged when the cluster ends, and never fails a run with `-W error`.
"""

from __future__ import annotations

from dataclasses import replace
from fnmatch import fnmatchcase
from functools import lru_cache
from math import inf
from typing import Annotated, Any, Final

import msgspec

from steersman import goyaml, selectors
from steersman.types.core import Container, Pod
from steersman_control.simulation.pods.host import Behavior

TASK_S: Final = 0.5  # how long a container runs before it exits, unless a rule gives the time

Seconds = Annotated[float, msgspec.Meta(ge=0)]


class Rule(msgspec.Struct, frozen=True, rename="camel", forbid_unknown_fields=True):
    """`Cluster.simulate_pods` in the SDK describes the fields. None leaves a setting as it is."""

    labels: str = ""
    image: str = ""
    container: str = ""
    first_runs: Annotated[int, msgspec.Meta(ge=1)] | None = None

    healthy: bool = False
    exit_code: Annotated[int, msgspec.Meta(ge=0, le=255)] | None = None
    run_seconds: Seconds | None = None
    keep_running: bool = False
    reason: str | None = None
    message: str | None = None
    ready: bool | None = None
    log: str = ""
    pull_error: bool | None = None
    stop_seconds: Seconds | None = None
    evict: bool | None = None

    def selects(self, pod: Pod, container: Container, run: int) -> bool:
        """Whether the rule applies to a run. Init and ephemeral containers must be selected by name or image."""
        if self.first_runs is not None and run >= self.first_runs:
            return False
        if not self.container and not self.image and container not in pod.spec.containers:
            return False
        return (
            fnmatchcase(container.name, self.container or "*")
            and fnmatchcase(container.image, self.image or "*")
            and _selector(self.labels).matches(pod.metadata.labels)
        )


@lru_cache(maxsize=256)
def _selector(text: str) -> selectors.Selector:
    return selectors.parse(text)


def parse(fields: Any) -> Rule:
    """Validate a rule. Raises ValueError."""
    try:
        rule = msgspec.convert(fields, Rule)
    except msgspec.ValidationError as error:
        known = ", ".join(field.encode_name for field in msgspec.structs.fields(Rule))
        raise ValueError(f"{error}. A rule is a mapping with any of these fields: {known}") from None
    _selector(rule.labels)
    if rule.keep_running and (rule.exit_code is not None or rule.run_seconds is not None):
        raise ValueError("a container that keeps running has no exit code and no run time: remove one of them")
    return rule


@lru_cache(maxsize=256)
def parse_annotation(text: str) -> tuple[Rule, ...]:
    """Read one rule or a list of rules. Raises ValueError."""
    value = goyaml.load(text)
    if value is None:
        return ()
    return tuple(parse(fields) for fields in (value if isinstance(value, list) else [value]))


def apply(default: Behavior, rules: list[Rule]) -> Behavior:
    """Return the behaviour after these rules."""
    behavior = default
    for rule in rules:
        if rule.healthy:
            behavior = replace(default, log=behavior.log)
        if rule.keep_running:
            behavior = replace(behavior, run_s=inf, exit_code=0, ready=True)
        if rule.exit_code is not None:
            # A program that fails at its start never serves, so it must not let a rollout continue.
            ready = rule.exit_code == 0 or rule.run_seconds is not None
            behavior = replace(behavior, run_s=TASK_S, exit_code=rule.exit_code, reason="", ready=ready)
        settings: dict[str, Any] = {
            "run_s": rule.run_seconds,
            "reason": rule.reason,
            "message": rule.message,
            "ready": rule.ready,
            "pull_error": rule.pull_error,
            "stop_s": rule.stop_seconds,
            "evict": rule.evict,
        }
        behavior = replace(behavior, **{name: value for name, value in settings.items() if value is not None})
        if rule.log:
            behavior = replace(behavior, log=behavior.log + rule.log.removesuffix("\n") + "\n")
    return behavior
