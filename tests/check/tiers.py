"""The steps of each tier, and of the tests under a path."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from typing import Final

from tests.check import release
from tests.check.linters import LINTERS
from tests.check.machine import CORES, WITHOUT_ROOT, needs_root
from tests.check.running import Kind, Step

# Tests with servers wait for about half of their time. Each worker may have a lab, so memory is the limit.
WORKERS: Final = min(8, 2 * CORES)
RELEASE_WORKERS: Final = max(1, 3 * WORKERS // 4)  # the fault tests have deadlines to meet
ALL_WITH_SERVERS: Final = ("tests", *(f"--ignore={directory}" for directory in WITHOUT_ROOT))
PYTEST: Final = (sys.executable, "-m", "pytest")
LOGGED: Final = ("--live", "--durations=25", "--color=no")
RETRIES: Final = ("--reruns=1", "--max-suite-reruns=3", "--rerun-show-tracebacks")  # more have a common cause
# tests/groups.py says which tests stay together, and in which order. A crashed worker leaves its lab in an unknown state.
GROUPED: Final = ("--dist=loadgroup", "--no-loadscope-reorder", "--max-worker-restart=0")
NOT_RELEASE: Final = ("-m", "not release")


def _without_root(name: str, arguments: Sequence[str], workers: int = CORES) -> Step:
    """With random hashes of strings, a seed would not always give the same simulation."""
    return Step(name, ["env", "PYTHONHASHSEED=0", *PYTEST, f"-n{workers}", *arguments], cores=CORES)


def _with_servers(name: str, arguments: Sequence[str], workers: int = WORKERS) -> Step:
    return Step(name, [*PYTEST, f"-n{workers}", *GROUPED, *RETRIES, *arguments], Kind.SERVERS)


def lint() -> list[Step]:
    return [Step(name, command, cores=1) for name, command in LINTERS.items()]


def commit(options: Sequence[str]) -> list[Step]:
    return [_without_root("commit", [*LOGGED, *WITHOUT_ROOT, *NOT_RELEASE, *options])]


def merge(options: Sequence[str]) -> list[Step]:
    """The linters run while apt installs the tests' programs. Some unit tests use these programs too, if they exist."""
    set_up = Step("set-up", ["scripts/setup", "--check"], Kind.INSTALLING)
    servers = _with_servers("servers", [*LOGGED, *ALL_WITH_SERVERS, *NOT_RELEASE, *options])
    servers.cores = CORES // 2  # more work beside them would only keep their labs running for longer
    (unit,) = commit(options)
    servers.after = unit.after = set_up
    return [set_up, servers, *lint(), unit]


def release_parts(options: Sequence[str]) -> list[list[Step]]:
    """The first part has what needs no root, and the last one the unbounded tests, which run one at a time."""
    parts = [[*lint(), _without_root("part 1", [*LOGGED, *WITHOUT_ROOT, *options])]]
    bounded = [*LOGGED, "-m", "not unbounded", "--store-durations", f"--durations-path={release.MEASURED}"]
    for modules in release.parts():
        parts.append([_with_servers(f"part {len(parts) + 1}", [*bounded, *modules, *options], RELEASE_WORKERS)])
    unbounded = [*LOGGED, "--verbose", *ALL_WITH_SERVERS, "-m", "unbounded", *options]
    return [*parts, [_with_servers(f"part {len(parts) + 1}", unbounded, workers=0)]]


def paths(targets: Sequence[str], options: Sequence[str]) -> list[Step]:
    """Return a step for the targets that need no root, and one for the others. A single step prints to the terminal."""
    plain = [target for target in targets if not needs_root(target)]
    privileged = [target for target in targets if needs_root(target)]
    if "tests" in targets:
        plain = list(WITHOUT_ROOT)
        privileged = list(ALL_WITH_SERVERS)
    is_logged = bool(plain and privileged)
    if is_logged:
        options = [*LOGGED, *options]
    steps = []
    if plain:
        steps.append(_without_root("unit", [*plain, *options], _workers(plain, CORES, options)))
    if privileged:
        steps.append(_with_servers("servers", [*privileged, *options], _workers(privileged, WORKERS, options)))
    for step in steps:
        step.is_logged = is_logged
    return steps


def _workers(targets: Sequence[str], most: int, options: Sequence[str]) -> int:
    """One module gains nothing from workers, and pytest-xdist would swallow what `-s` should show."""
    files = {target.partition("::")[0] for target in targets}
    is_one_module = len(files) == 1 and files.pop().endswith(".py")
    return 0 if is_one_module or "-s" in options else most
