"""Runs suites one step after the other, and records each step that passes, so that a run can be resumed.

A suite whose needs are missing is reported as not run. A step fails if all its tests were skipped, and its log is in
`build/check/SUITE/`. `--resume` skips the steps that have passed on the same commit, with the same uncommitted changes.
"""

from __future__ import annotations

import os
import re
import subprocess
import sys
import time
from pathlib import Path

from tests.check import needs, plan, results
from tests.check.parts import PARTIAL, PARTS
from tests.check.results import FAILED, PASSED, Result
from tests.check.runs import Run, pytest, together
from tests.check.suites import DEFAULT, SUITES, Suite, is_test_path

LONG_TEST_S = 12 * 3600  # a suite's settings can turn one test into thousands of cases


def main(suites: list[Suite], *, resume: bool) -> int:
    """Run the suites whose needs are met, print a line for each suite, and return the exit code."""
    lines, code = [], 0
    for suite in suites:
        if missing := needs.missing(suite.all_needs()):
            lines.append(f"not run: {suite.name}: {missing}")
            plan.say(lines[-1])
            code = code or PARTIAL
            continue
        result = run_suite(suite, resume=resume)
        if result.outcome == PASSED:
            lines.append(f"passed: {suite.name} at {result.revision}, in {result.seconds:.0f} s")
        else:
            lines += [f"failed: {suite.name}: {step}" for step in suite.all_steps() if step not in result.passed_steps]
            code = 1
    plan.say(f"results; all output is in {plan.FOLDER}/")
    print("\n".join(lines))
    return code


def run_suite(suite: Suite, *, resume: bool) -> Result:
    result, last = Result(results.revision()), results.load().get(suite.name)
    # A run with other settings, such as fewer seeds, must not stand in for the full suite.
    environment = _environment(suite)
    for name, usual in suite.settings.items():
        if (value := environment[f"STEERSMAN_{name}"]) != usual:
            result.revision += f" {name}={value}"
    if resume and last and last.revision == result.revision:
        result.passed_steps = last.passed_steps
    results.save(suite.name, result)
    remaining = [step for step in suite.all_steps() if step not in result.passed_steps]
    if remaining and _install_tool(suite):
        for step in remaining:
            plan.say(f"{suite.name}: {step}")
            began = time.monotonic()
            if _run_step(suite, step, environment):
                result.passed_steps[step] = time.monotonic() - began
                results.save(suite.name, result)
    result.outcome = PASSED if result.passed_steps.keys() >= set(suite.all_steps()) else FAILED
    results.save(suite.name, result)
    return result


def _environment(suite: Suite) -> dict[str, str]:
    defaults = {f"STEERSMAN_{name}": value for name, value in suite.settings.items()}
    if suite.settings:
        defaults["PYTEST_TIMEOUT"] = str(LONG_TEST_S)
    tool = f"{Path.cwd()}/.tools/suites/{suite.name}/bin:" if suite.tool else ""
    path = f"{tool}{Path(sys.executable).parent}:{os.environ['PATH']}"
    return {**defaults, **os.environ, "PATH": path, "STEERSMAN_OFFLINE": "1"}


def _install_tool(suite: Suite) -> bool:
    if suite.tool is None:
        return True
    (python, requirement), directory = suite.tool, f".tools/suites/{suite.name}"
    command = f"{python} -m venv --clear --without-pip {directory} && pip --python {directory} install '{requirement}'"
    run = Run("install", ("bash", "-c", command), plan.FOLDER / suite.name)
    together([run], time.monotonic())
    return run.code == 0


def _run_step(suite: Suite, step: str, environment: dict[str, str]) -> bool:
    """Return whether the step passed. Tests run in one process and are not retried, because many follow each other."""
    if step.startswith(DEFAULT):  # it reports its own progress, and writes its own logs
        return subprocess.run(step.split(), env=environment, check=False).returncode == 0
    name = re.sub(r"\W+", "-", step.removesuffix(".py")).strip("-")
    run = Run(name, ("bash", "-c", step), plan.FOLDER / suite.name, script=True, environment=environment)
    if is_test_path(step):
        part = PARTS.get(step.split("/")[1])
        run.command = pytest(step, *plan.ignored(), *(part.options if part else ()))
        if step.startswith("examples/"):  # these import their neighbours, as a user's tests do
            run.command += ("--import-mode=prepend",)
        run.fenced = part is not None and part.machine
        if part and part.labs:
            from tests.support.claims import clear_abandoned

            clear_abandoned()
    together([run], time.monotonic())
    if is_test_path(step) and run.code == 0 and not run.passed:
        print(f"{step}: every test was skipped: see {run.log}")
        return False
    return not (run.failures or run.broken)


if __name__ == "__main__":
    try:
        sys.exit(main([SUITES[word] for word in sys.argv[1:] if word in SUITES], resume="--resume" in sys.argv))
    except KeyboardInterrupt:
        sys.exit("check: interrupted. To continue, repeat the command with --resume.")
