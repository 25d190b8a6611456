"""The `./check` command: runs all checks, selected parts or tests, or the tests that a change can break."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

from tests.check import changed
from tests.check.parts import LINT, NAMES, NEEDS_PRIVILEGES, PARTIAL, PARTS, ROOT, is_privileged

EPILOG = f"""\
The parts are {", ".join(NAMES)}. Lint, unit and sim need nothing but Python;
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
        description="Install what is missing, and check formatting, lint, types, the import contract, and all tests.",
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "what", nargs="*", metavar="PART|PATH", help="only these parts, or tests: tests/unit/net, FILE::TEST"
    )
    parser.add_argument(
        "--changed", action="store_true", help="only what the files changed since main can break, by their imports"
    )
    options = parser.parse_args()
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
    began = time.monotonic()
    if subprocess.run(["scripts/setup", "--dev" if root_parts else "--python"], check=False).returncode:
        sys.exit("check: the set-up failed, so nothing was checked. Fix the error above and run ./check again.")
    print(f"\033[1m==>\033[0m installed after {time.monotonic() - began:.0f} s", flush=True)
    # Continue with the virtual environment's Python, which has the installed packages.
    python = ".venv/bin/python"
    words = [f"{name}={target}" for name, targets in selection.items() for target in targets or ("",)]
    os.execv(python, [python, "-m", "tests.check.plan", *words, *left_out])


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
            raise ValueError(f"{word!r} is neither a part ({', '.join(NAMES)}) nor a path of tests")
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
