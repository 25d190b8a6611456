"""`./check`: everything, some parts of it, some tests, or what a change can break."""

from __future__ import annotations

import argparse
import os
import subprocess
import sys
import time
from collections import defaultdict
from pathlib import Path

from tests.check import changed
from tests.check.parts import LINT, NAMES, PARTS, ROOT

EPILOG = f"""\
The parts are {", ".join(NAMES)}. Lint, unit and sim need nothing but Python;
the others make network namespaces and containers, and need root.
Up to three failed tests with real servers are run once more, alone. If they pass then, they are reported as flaky.
Lint, unit and sim are never retried, nor is a failure in a fixture's teardown.
How to write tests that keep this quick: docs/internals/testing.md."""


def main() -> None:
    """Do what the command line asks for."""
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
        wanted = chosen(options.what)
        if options.changed:
            wanted = narrowed(wanted, changed.affected(changed.files()))
    except (ValueError, changed.NoBaseError) as error:
        parser.error(str(error))

    machine = [name for name in wanted if name != LINT and PARTS[name].machine]
    if machine and os.geteuid() != 0:
        others = " ".join(name for name in wanted if name not in machine)
        also = f"; without root: ./check {'--changed ' * options.changed}{others}" if others else ""
        parser.error(
            f"{', '.join(machine)}: these tests make network namespaces and containers: run them as root{also}"
        )
    began = time.monotonic()
    if subprocess.run(["scripts/setup", "--dev" if machine else "--python"], check=False).returncode:
        sys.exit("check: the set-up failed, so nothing was checked. Fix the error above and run ./check again.")
    print(f"\033[1m==>\033[0m installed after {time.monotonic() - began:.0f} s", flush=True)
    # What was just installed is for the environment's own Python.
    python = ".venv/bin/python"
    words = [f"{name}={target}" for name, targets in wanted.items() for target in targets or ("",)]
    os.execv(python, [python, "-m", "tests.check.plan", *words])


def chosen(words: list[str]) -> dict[str, list[str]]:
    """Part -> what of it to run; nothing named is everything.

    Raises:
        ValueError: a word is neither a part nor a path of tests.
    """
    found: dict[str, list[str]] = defaultdict(list)
    for word in words or NAMES:
        if word in NAMES:
            found[word] += PARTS[word].targets if word in PARTS else ()
            continue
        path = Path(word.split("::")[0])
        if not path.exists():
            raise ValueError(f"{word!r} is neither a part ({', '.join(NAMES)}) nor a path of tests")
        inside = path.resolve().relative_to(ROOT).parts if path.resolve().is_relative_to(ROOT) else ()
        if inside == ("tests",):
            for name, part in PARTS.items():
                found[name] += part.targets
        elif len(inside) > 1 and inside[0] == "tests" and inside[1] in PARTS:
            found[inside[1]].append(word)
        else:
            raise ValueError(f"{word} holds no tests: what changed files can break runs with --changed")
    return {name: found[name] for name in NAMES if name in found}


def narrowed(wanted: dict[str, list[str]], tests: list[str]) -> dict[str, list[str]]:
    """Of these parts, what is in these test files; lint is whole, and quick."""
    kept = {LINT: wanted[LINT]} if LINT in wanted else {}
    for name, targets in wanted.items():
        if name != LINT:
            found = [
                test for test in tests if any(Path(test).is_relative_to(target.split("::")[0]) for target in targets)
            ]
            if found:
                kept[name] = found
    return kept


if __name__ == "__main__":
    try:
        main()
    except KeyboardInterrupt:
        sys.exit("check: interrupted")
