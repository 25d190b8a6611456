"""Runs what `./check` was asked for: queues the steps, records their results, retries failures, and prints the summary.

Tests that need root run in their own PID and mount namespaces, so killing the check removes their servers. Lint, unit
and simulation tests run without the capabilities to mount or to configure networks.

With `--all --minutes`, no step starts after that time. Running steps finish, and failed ones still get their retry.
With `--resume`, the steps that failed earlier run last.

The soak starts with the suites whose last pass is oldest, and skips what has passed on the same content. It retries
nothing, and a step that is unfinished at the time limit is no failure.
"""

from __future__ import annotations

import math
import os
import signal
import sys
import time
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from tests.check import arguments, needs, passes, results, summary
from tests.check.arguments import Request
from tests.check.parts import FOLDER, NEEDS_PRIVILEGES, PARTIAL, RESUME, exit_without_reader, say
from tests.check.recording import Recorder
from tests.check.results import FAILED, FLAKY, PASSED, Content, Result
from tests.check.runs import Run
from tests.check.scheduling import run_steps
from tests.check.steps import Retry, Step, default_steps, soak_steps, suite_steps
from tests.check.suites import DEFAULT, SUITES, Suite
from tests.check.summary import Verdict
from tests.support.patience import GAUGE, RETRY

MAX_RETRIES: Final = 3  # tests of one step, and steps of one check; more failures than these have a common cause
SHORTEST_ROUND_MIN: Final = 2  # of the soak, which plans more rounds than its time allows


class Check:
    """One run of some steps on the current content.

    Attributes:
        carried: the suites that need not run, because a table has their pass on this commit.
    """

    def __init__(self, steps: Sequence[Step], suites: Sequence[Suite]) -> None:
        self.began = time.monotonic()
        self._content = Content()
        self.verdicts = {step: Verdict(step) for step in steps}
        self.recorder = Recorder(suites)
        self.carried: dict[str, passes.Pass] = {}
        self._failed_earlier: set[Step] = set()

    def resume(self, *, also_seeded: bool) -> None:
        """Take over the results of the steps that have passed on this content."""
        for verdict in self.verdicts.values():
            if verdict.step.seed is not None and not also_seeded:
                continue
            result = results.load(self._content.key(verdict.step))
            if result and result.outcome == FAILED:
                self._failed_earlier.add(verdict.step)
            else:
                verdict.result = result
        if earlier := sum(verdict.result is not None for verdict in self.verdicts.values()):
            say(f"{earlier} steps have already passed on this content")

    def carry_over(self, suites: Sequence[Suite]) -> None:
        """Leave out the suites that have passed on this commit, perhaps on another machine, and have not failed since."""
        failed = {step.suite for step in self._failed_earlier}
        for suite in suites:
            if suite.name in self.recorder.earlier and suite.name not in failed and not suite.is_seeded:
                self.carried[suite.name] = self.recorder.earlier[suite.name]
        self.verdicts = {step: verdict for step, verdict in self.verdicts.items() if step.suite not in self.carried}
        # All steps of a suite can have results although it has no pass: add that, or say why not.
        for step in {step.suite: step for step, verdict in self.verdicts.items() if verdict.result}.values():
            self.recorder.update(step, list(self.verdicts.values()))

    def run(self, *, deadline: float = math.inf, last_start: float = math.inf) -> None:
        remaining = [step for step, verdict in self.verdicts.items() if verdict.result is None]
        # Otherwise a step that always fails would use up the time of each limited run.
        remaining.sort(key=lambda step: step in self._failed_earlier)
        for run in run_steps(remaining, self.began, self._record, deadline, last_start):
            if run.was_stopped and run.failures:
                self._record(run)
        failed = [verdict for verdict in self.verdicts.values() if verdict.run and not verdict.run.has_passed]
        if len(failed) <= MAX_RETRIES:
            for verdict in failed:
                self._retry(verdict)

    def _record(self, run: Run) -> None:
        if run.step not in self.verdicts and run.has_passed:  # a prerequisite
            return
        verdict = self.verdicts.setdefault(run.step, Verdict(run.step))
        verdict.run = run
        result = Result(
            PASSED if run.has_passed else FAILED,
            run.took_s,
            len(run.passed),
            run.closing(),
            commit=self.recorder.tested_commit(),
            skipped=len(run.skip_reasons),
            unmet_need=next(filter(needs.is_unmet_need, run.skip_reasons), ""),
        )
        self._save(verdict, result)

    def _save(self, verdict: Verdict, result: Result) -> None:
        verdict.result = result
        key = self._content.key(verdict.step)
        if key == Content().key(verdict.step):
            results.save(key, result)
        self.recorder.update(verdict.step, list(self.verdicts.values()))

    def _retry(self, verdict: Verdict) -> None:
        assert verdict.run
        assert verdict.result
        if not (step := second_attempt(verdict.run)):
            return
        say(f"once more, alone: {', '.join(verdict.run.failures) or verdict.step.title}")
        (verdict.retry,) = run_steps([step], self.began, lambda _: None)
        if verdict.retry.has_passed and verdict.retry.passed >= verdict.run.failures.keys():
            tests = len(verdict.run.passed | verdict.retry.passed)
            commit = verdict.result.commit and self.recorder.tested_commit()
            self._save(verdict, replace(verdict.result, outcome=FLAKY, tests=tests, commit=commit))

    def content_changes(self) -> list[str]:
        """Name what has changed since the start, if that can affect a result."""
        now = Content()
        if all(self._content.key(step) == now.key(step) for step in self.verdicts if not step.reads_documents):
            return []
        return self._content.changed_files(now) or ["the Python packages"]


def second_attempt(run: Run) -> Step | None:
    """Return the step that shows whether a failure is flaky, or None if the failure stands."""
    # A teardown examines what all the tests of a fixture left behind, and a crashed worker never got that far.
    # A retry starts with new fixtures, so it could only hide such a failure.
    if run.step.retry is Retry.NOTHING or (run.step.targets and run.problem):
        return None
    if any(failure.phases - {"setup", "call"} for failure in run.failures.values()):
        return None
    step = replace(run.step, name=f"{run.step.name} again", after=None)
    if step.retry is Retry.STEP:
        return step
    if len(run.failures) > MAX_RETRIES:
        return None
    return replace(step, targets=tuple(run.failures), workers=1, environment={**step.environment, RETRY: "1"})


def main(request: Request) -> int:
    """Run the request, and return the exit code."""
    missing = {suite.name: text for suite in request.suites if (text := needs.missing(suite.all_needs()))}
    check = Check(planned(request, missing), request.suites or [SUITES[DEFAULT]])
    say(f"the noise gauge says {os.environ[GAUGE]} s; all output is in {FOLDER}/")
    if any(step.seed is not None for step in check.verdicts):
        say(f"the seed is {request.seed}; --seed {request.seed} repeats this run")
    if request.resume or request.is_soak:
        check.resume(also_seeded=request.resume)
        check.carry_over(request.suites)
        os.environ[RESUME] = "1"
    missing = {name: text for name, text in missing.items() if name not in check.carried}
    for name, text in missing.items():
        say(f"not run: {name}: {text}")
    has_servers = any(step.servers for step in check.verdicts)
    try:
        if has_servers:
            take_down_abandoned_labs()
        limit = check.began + 60 * request.minutes if request.minutes else math.inf
        check.run(deadline=limit if request.is_soak else math.inf, last_start=limit)
    finally:
        if has_servers:
            take_down_abandoned_labs()
    return conclude(request, check, missing)


def planned(request: Request, missing: dict[str, str]) -> list[Step]:
    if not request.suites:
        return default_steps(request.parts, skip_slow=request.skip_slow, set_up=request.needs_machine)
    suites = [suite for suite in request.suites if suite.name not in missing]
    last_passes = passes.latest()
    if request.is_soak:
        return soak_steps(suites, request.seed, math.ceil(request.minutes / SHORTEST_ROUND_MIN), last_passes)
    # Long suites start first, so that no core is idle at the end. One that was never measured may be long.
    suites.sort(
        key=lambda suite: last_passes[suite.name].minutes if suite.name in last_passes else math.inf, reverse=True
    )
    steps = [step for suite in suites for step in suite_steps(suite, request.seed)]
    # Steps with workers fill the machine, so they come before those that would hold a part of it for long.
    return sorted(steps, key=lambda step: step.servers and step.workers == 1)


def take_down_abandoned_labs() -> None:
    """This happens here, because a run cannot see the processes and network namespaces outside its own."""
    if os.geteuid() == 0:
        from tests.support.claims import clear_abandoned

        clear_abandoned()


def report_passes(recorder: Recorder) -> None:
    for obstacle in dict.fromkeys(recorder.refused.values()):
        suites = [suite for suite, reason in recorder.refused.items() if reason == obstacle]
        say(f"not for the table: {', '.join(suites)}: {obstacle}")
    if recorder.recorded:
        say(f"for ./check --record: {', '.join(sorted(recorder.recorded))} passed on {recorder.commit}")


def conclude(request: Request, check: Check, missing: dict[str, str]) -> int:
    verdicts, took_s = list(check.verdicts.values()), time.monotonic() - check.began
    outcomes = {verdict.result.outcome for verdict in verdicts if verdict.result}
    # The soak plans more than its time allows.
    unfinished = 0 if request.is_soak else sum(verdict.result is None for verdict in verdicts)
    is_partial = bool(missing or request.left_out or unfinished or not (outcomes or check.carried))
    if unfinished and request.minutes:
        say(f"{unfinished} steps have not started. To continue, repeat the command with --resume")
    if changes := check.content_changes():
        say("files changed during the run, so its results are not those of one content: repeat it with --resume")
        for name in changes:
            print(f"changed: {name}")
        is_partial |= bool(request.suites)
    summary.print_flaky_failures(verdicts)
    report_passes(check.recorder)
    word = "failed" if FAILED in outcomes else "incomplete" if is_partial else "passed"
    say(f"{word} after {took_s:.0f} s; the noise gauge said {os.environ[GAUGE]} s")
    if request.suites:
        summary.print_problems(verdicts)
        summary.print_table(request.suites, verdicts, missing, check.carried)
    else:
        summary.print_closing_lines(verdicts)
        summary.print_problems(verdicts)
    if request.left_out:
        print(f"not run: {', '.join(request.left_out)}: {NEEDS_PRIVILEGES}")
        print(f"To ask only for what runs here: ./check {' '.join(request.parts)}")
    if FAILED in outcomes:
        return 1
    return PARTIAL if is_partial else 0


if __name__ == "__main__":
    # A program that was started in the background ignores SIGINT, and so would the steps.
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    try:
        code = main(arguments.from_command_line())
        sys.stdout.flush()
        sys.exit(code)
    except KeyboardInterrupt:
        sys.exit("check: interrupted. To continue, repeat the command with --resume.")
    except passes.TableError as error:
        sys.exit(f"check: {error}")
    except BrokenPipeError:
        exit_without_reader()
