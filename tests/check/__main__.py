"""The `./check` command: runs the default checks, selected parts, tests or suites, or the tests that a change can break."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path
from typing import NoReturn

from tests.check import changed, needs, results
from tests.check.markers import on_demand
from tests.check.parts import LINT, NAMES, NEEDS_PRIVILEGES, PARTIAL, PARTS, ROOT, is_privileged
from tests.check.suites import SUITES

EPILOG = f"""\
Without arguments, this runs the suite `default`.
Its parts are {", ".join(NAMES)}. Lint, unit and sim need nothing but Python;
the others make network namespaces and containers, and need root. Without those privileges they are left out,
and the exit code is {PARTIAL} if the rest passes.
Up to three failed tests with real servers are run once more, alone. If they pass then, they are reported as flaky.
Lint, unit and sim are never retried, nor is a failure in a fixture's teardown.
How to write tests that keep this quick: docs/internals/testing.md."""


def main() -> None:
    """Parse the command line, install missing dependencies, and run the selected checks."""
    os.chdir(ROOT)
    parser = argparse.ArgumentParser(
        prog="./check",
        description="Install what is missing, and check formatting, lint, types, the import contract, and the tests.",
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "what",
        nargs="*",
        metavar="SUITE|PART|PATH",
        help="only these suites, parts, or tests: tests/unit/net, FILE::TEST",
    )
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument(
        "--changed", action="store_true", help="only what the files changed since main can break, by their imports"
    )
    mode.add_argument("--list", action="store_true", help="show the suites, with their needs, durations and results")
    mode.add_argument("--all", action="store_true", help="run every suite; this takes many hours")
    parser.add_argument("--resume", action="store_true", help="skip the steps of suites that passed on the same files")
    options = parser.parse_args()
    if options.list:
        print(listing())
        return
    if suites := [*SUITES] if options.all else [word for word in options.what if word in SUITES]:
        if options.changed or options.what != ([] if options.all else suites):
            parser.error("choose one of: --all, some suites, or some parts and paths with or without --changed")
        machine = any("root" in SUITES[name].all_needs() for name in suites) and is_privileged()
        set_up_and_run("ondemand", [*suites, *(["--resume"] if options.resume else [])], machine=machine)
    if options.resume:
        parser.error("--resume needs --all or a suite")
    try:
        selection = chosen(options.what)
        if options.changed:
            selection = narrowed(selection, changed.affected(changed.files()))
    except (ValueError, changed.NoBaseError) as error:
        parser.error(str(error))

    root_parts = [name for name in selection if name != LINT and PARTS[name].machine]
    left_out = root_parts if root_parts and not is_privileged() else []
    if left_out:
        selection, root_parts = {name: selection[name] for name in selection if name not in left_out}, []
        if not selection:
            parser.error(f"{', '.join(left_out)}: {NEEDS_PRIVILEGES}")
        print(f"\033[1m==>\033[0m leaving out {', '.join(left_out)}: {NEEDS_PRIVILEGES}", flush=True)
    words = [f"{name}={target}" for name, targets in selection.items() for target in targets or ("",)]
    set_up_and_run("plan", [*words, *left_out], machine=bool(root_parts))


def set_up_and_run(module: str, words: list[str], *, machine: bool) -> NoReturn:
    """Install what is missing, with Debian's packages if `machine`, and continue in a module of this package."""
    began = time.monotonic()
    if subprocess.run(["scripts/setup", "--dev" if machine else "--python"], check=False).returncode:
        sys.exit("check: the set-up failed, so nothing was checked. Fix the error above and run ./check again.")
    print(f"\033[1m==>\033[0m installed after {time.monotonic() - began:.0f} s", flush=True)
    # Continue with the virtual environment's Python, which has the installed packages.
    python = ".venv/bin/python"
    os.execv(python, [python, "-m", f"tests.check.{module}", *words])


def listing() -> str:
    """Return the table of suites, and how to get the needs that this machine lacks."""
    rows = [("SUITE", "NEEDS", "DURATION", "LAST RESULT", "TESTS")]
    for name, suite in SUITES.items():
        last = results.load().get(name)
        duration = f"{last.seconds / 60:.1f} min here" if last and last.outcome == results.PASSED else suite.duration
        result = f"{last.outcome} at {last.revision}" if last else "-"
        rows.append((name, ",".join(suite.all_needs()) or "-", duration, result, suite.about))
    widths = [max(map(len, column)) for column in zip(*rows, strict=True)]
    lines = ["  ".join(map(str.ljust, row, widths)).rstrip() for row in rows]
    names = sorted({name for suite in SUITES.values() for name in suite.all_needs()})
    lines += ["", f"The parts of default also run alone: {', '.join(NAMES)}."]
    lines += [f"Missing here: {name}: {needs.NEEDS[name].remedy}" for name in names if not needs.is_met(name)]
    return "\n".join(lines)


def chosen(words: list[str]) -> dict[str, list[str]]:
    """Return the targets to run, by part. Without arguments, all parts are selected.

    Raises:
        ValueError: an argument is neither a part nor a path of tests.
    """
    targets: dict[str, list[str]] = defaultdict(list)
    for word in words or NAMES:
        if word in NAMES:
            targets[word] += PARTS[word].targets if word in PARTS else ()
            continue
        path = Path(word.split("::")[0])
        if not path.exists():
            raise ValueError(f"{word!r} is not a part ({', '.join(NAMES)}), a suite (see --list) or a path")
        segments = path.resolve().relative_to(ROOT).parts if path.resolve().is_relative_to(ROOT) else ()
        if segments == ("tests",):
            for name, part in PARTS.items():
                targets[name] += part.targets
        elif len(segments) > 1 and segments[0] == "tests" and segments[1] in PARTS:
            targets[segments[1]].append(word)
        else:
            raise ValueError(f"{word} holds no tests: what changed files can break runs with --changed")
    return {name: targets[name] for name in NAMES if name in targets}


def narrowed(selection: dict[str, list[str]], tests: list[str]) -> dict[str, list[str]]:
    """Restrict a selection to these test files. Lint is quick, so it is never restricted."""
    tests = [test for test in tests if test not in on_demand()]
    remaining = {LINT: selection[LINT]} if LINT in selection else {}
    for name, targets in selection.items():
        if name != LINT:
            matching = [
                test for test in tests if any(Path(test).is_relative_to(target.split("::")[0]) for target in targets)
            ]
            if matching:
                remaining[name] = matching
    return remaining


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("check: interrupted")
