"""Runs the parts of `./check` in stages, retries failed tests, and prints the summary.

The first stage runs lint, unit, simulation and integration tests side by side. The second runs everything that needs a
lab, as a queue of groups (`tests.groups`). Both keep all cores busy, so the cost of a test is its CPU time, not its
waiting time.

Tests that need root run in their own PID and mount namespaces, so killing the check removes their servers. Lint, unit
and simulation tests run without the capabilities to mount or to configure networks.
"""

from __future__ import annotations

import os
import sys
import time
from collections import defaultdict
from pathlib import Path

from tests.check.markers import on_demand
from tests.check.parts import LINT, NEEDS_PRIVILEGES, PARTIAL, PARTS
from tests.check.runs import Run, pytest, together
from tests.support.patience import GAUGE, RETRY

FOLDER = Path("build") / "check"  # for the logs
MAX_RETRIES = 3  # tests in one check; more failures than these have a common cause
CLIENT = ("sdk/steersman", "common/steersman_common", "cli/steersman_cli")
CHECKED = (
    *CLIENT,
    "cli/pytest_steersman",
    "control",
    "node",
    "net",
    "lab",
    "installer",
    "examples/controller/website.py",
    "monitoring",
    "bench",
    "steersman_servers.py",
    "scripts/setup_helm.py",
    "scripts/setup_venv.py",
    "scripts/site_hooks.py",
    "tests/check",
    "tests/reference",
)
LINTERS = {
    "formatting": ("ruff", "format", "--check", "--quiet", "."),
    "lint": ("ruff", "check", "--quiet", "."),
    "types": ("mypy", *CHECKED),
    "types on Windows": (
        "mypy",
        "--platform=win32",
        "--no-warn-unreachable",
        "--cache-dir=.mypy_cache/win32",
        "--exclude=machine/(invoker|userfiles)|backup/scheduled",  # used only on Linux
        *CLIENT,
    ),
    "import contract": ("lint-imports", "--no-logo"),
    "shell and JavaScript": ("python", "-m", "tests.check.languages"),
    "test layout": ("python", "-m", "tests.check.layout"),
    "site": ("mkdocs", "build"),  # --quiet would also let broken links pass
}
# The parts of a stage run in parallel. Labs have a separate stage, because even a waiting lab uses CPU time.
STAGES = (("lint", "unit", "sim", "integration"), ("provisioning", "e2e", "kubectl"))


def say(text: str) -> None:
    print(f"\033[1m==>\033[0m {text}", flush=True)


def main(words: list[str]) -> int:
    """Run the targets, each given as `PART=TARGET`, and return the exit code. A `PART` alone was left out."""
    selection: dict[str, list[str]] = defaultdict(list)
    for word in words:
        name, runs_here, target = word.partition("=")
        if runs_here:
            selection[name].append(target)
    began = time.monotonic()
    say(f"the noise gauge says {os.environ[GAUGE]} s; all output is in {FOLDER}/")
    if any(PARTS[name].labs for name in selection if name != LINT):
        from tests.support.claims import clear_abandoned

        clear_abandoned()  # here, because a run cannot see the processes and network namespaces outside its own
    done: list[Run] = []
    for stage in STAGES:
        runs = planned({name: selection[name] for name in stage if name in selection})
        together(runs, began)
        done += runs
    code = summarize(done, retry(done), time.monotonic() - began)
    if left_out := [word for word in words if "=" not in word]:
        print(f"not run: {', '.join(left_out)}: {NEEDS_PRIVILEGES}")
        print(f"To ask only for what runs here: ./check {' '.join(selection)}")
        return code or PARTIAL
    return code


def planned(selection: dict[str, list[str]]) -> list[Run]:
    """Return the runs of a stage. `selection` has the targets of each part."""
    runs = [Run(linter, command, FOLDER) for linter, command in LINTERS.items()] if LINT in selection else []
    parts_by_run: dict[str, list[str]] = defaultdict(list)
    for name in selection:
        if name != LINT:
            parts_by_run["labs" if PARTS[name].labs else name].append(name)
    for run, names in parts_by_run.items():
        part, targets = PARTS[names[0]], [target for name in names for target in selection[name]]
        command = pytest(*targets, *ignored(), *part.options, *part.spread)
        runs.append(Run(run, command, FOLDER, fenced=part.machine, options=part.options, may_retry=part.machine))
    return runs


def ignored() -> list[str]:
    """Return the options that leave out the modules of other suites. pytest still runs a module that is a target."""
    return [f"--ignore={file}" for file in on_demand()]


def retry(runs: list[Run]) -> list[Run]:
    """Run the failed tests once more, alone, unless the check fails whatever their result."""
    failed_runs = [run for run in runs if run.failures or run.broken]
    failures = [failure for run in failed_runs for failure in run.failures.values()]
    if len(failures) > MAX_RETRIES or any(run.broken or not run.may_retry for run in failed_runs):
        return []
    # A teardown examines what all the tests of a fixture left behind, and a crashed worker never got that far.
    # A retry starts with new fixtures, so it could only hide such a failure.
    if any(failure.phases - {"setup", "call"} for failure in failures):
        return []
    retries = []
    for run in failed_runs:
        say(f"once more, alone: {', '.join(run.failures)}")
        command = pytest(*run.failures, *run.options)
        retries.append(Run(f"{run.name}-again", command, run.folder, fenced=run.fenced, environment={RETRY: "1"}))
        together(retries[-1:], time.monotonic())
    return retries


def summarize(runs: list[Run], retries: list[Run], took_s: float) -> int:
    """Print the result of the check, and return its exit code."""
    failures = {test: failure for run in runs for test, failure in run.failures.items()}
    flaky = [test for test in failures if any(test in run.passed and test not in run.failures for run in retries)]
    failed = [f"{run.name} (exit {run.code}): see {run.log}" for run in (*runs, *retries) if run.broken]
    failed += [test for test in failures if test not in flaky]
    for test in flaky:
        say(f"flaky: {test} failed, and passed when it was run alone. Its failure:")
        print(failures[test].log)
    say(f"{'failed' if failed else 'passed'} after {took_s:.0f} s")
    for run in (*runs, *retries):
        if closing := run.closing():
            print(closing)
    for test in flaky:
        print(f"flaky: {test}")
    for description in failed:
        print(f"failed: {description}")
    return 1 if failed else 0


if __name__ == "__main__":
    try:
        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:
        sys.exit("check: interrupted")
