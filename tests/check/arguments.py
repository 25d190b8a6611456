"""The command line of `./check`. This runs before the set-up, so it needs only the standard library."""

from __future__ import annotations

import argparse
import os
import random
import sys
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final

from tests.check import changed, passes
from tests.check.markers import on_demand
from tests.check.parts import LINT, NAMES, NEEDS_PRIVILEGES, PARTIAL, PARTS, ROOT, is_privileged, part_of
from tests.check.steps import new_seed
from tests.check.suites import SUITES, Suite

SOAK: Final = "soak"
SOAK_MINUTES: Final = 60.0
EPILOG: Final = f"""\
Without arguments, this runs the suite `default`.
Its parts are {", ".join(NAMES)}. Lint, unit and sim need nothing but Python;
the others make network namespaces and containers, and need root. Without those privileges they are left out,
and the exit code is {PARTIAL} if the rest passes.
Up to three failed tests with real servers are run once more, alone. If they pass then, they are reported as flaky.
Lint, unit, sim and the soak are never retried, nor is a failure in a fixture's teardown.

Examples:
  ./check lint unit
  ./check backup ipv6                   only these suites
  ./check cel ~/cases                   a suite that takes a path
  ./check --all --resume --minutes 20   one piece of a release's test
  ./check --record ../candidate         take that clone's passes into the table
  ./check soak --minutes 240            the suites that add depth, with new seeds
  ./check soak ageing fuzz --seed 17

How to write tests that keep this quick: docs/internals/testing.md."""


@dataclass(slots=True)
class Request:
    """What to run: either `suites`, or the targets of some `parts`.

    Attributes:
        left_out: parts that need privileges which this process lacks.
        notes: what the user should know about the selection.
        record_from: the clone whose passes go into the committed table. Nothing runs then.
        minutes: the time after which no step starts. The soak also stops its running steps then.
    """

    parts: dict[str, list[str]] = field(default_factory=dict)
    suites: list[Suite] = field(default_factory=list)
    left_out: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    skip_slow: bool = True
    only_list: bool = False
    record_from: Path | None = None
    is_soak: bool = False
    resume: bool = False
    seed: int = 0
    minutes: float = 0.0

    @property
    def needs_machine(self) -> bool:
        """Whether the tests need Debian's packages, and root is there to install them."""
        if self.suites:
            return any("root" in suite.all_needs() for suite in self.suites) and is_privileged()
        return any(name != LINT and PARTS[name].machine for name in self.parts)


def from_command_line() -> Request:
    return parse(sys.argv[1:], Path(os.environ.get("STEERSMAN_TEST_DIRECTORY", ".")))


def parse(argv: Sequence[str], directory: Path = Path()) -> Request:
    """Return the request, or exit with a usage error. A suite's path is put into this process's environment.

    A path is looked for in the user's `directory` first, and then in the current one.
    """
    parser = argparse.ArgumentParser(
        prog="./check",
        description="Install what is missing, and check formatting, lint, types, the import contract, and the tests.",
        epilog=EPILOG,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument(
        "what",
        nargs="*",
        metavar="soak|SUITE|PART|PATH",
        help="only these suites, parts, or tests: tests/unit/net, FILE::TEST",
    )
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--changed", action="store_true", help="only the tests for the files that changed since main")
    mode.add_argument("--list", action="store_true", help="show the suites, with their tiers, needs and results")
    mode.add_argument("--all", action="store_true", help="the suites that a release must pass; this takes hours")
    mode.add_argument(
        "--record",
        nargs="?",
        const=ROOT,
        type=lambda path: directory / path,
        metavar="CLONE",
        help=f"write the passes of this clone, or of another one, to {passes.COMMITTED}",
    )
    parser.add_argument("--resume", action="store_true", help="skip the steps that have passed on the same content")
    parser.add_argument(
        "--minutes",
        type=float,
        help=f"with --all, start no step after this time; end the soak then (default: {SOAK_MINUTES:g})",
    )
    parser.add_argument("--seed", type=int, help="repeat an earlier run of the soak or of its suites")
    options = parser.parse_intermixed_args(argv)
    options.what = [_located(word, directory) for word in options.what]
    try:
        return _request(options)
    except (ValueError, changed.NoBaseError) as error:
        parser.error(str(error))


def _located(word: str, directory: Path) -> str:
    file, separator, test = word.partition("::")
    if word in (SOAK, *NAMES, *SUITES) or not (directory / file).exists():
        return word
    return f"{directory / file}{separator}{test}"


def _request(options: argparse.Namespace) -> Request:
    words = list(options.what)
    if words and (options.all or options.list or options.record):
        raise ValueError("--all, --list and --record take no suites, parts or paths")
    request = Request(only_list=options.list, record_from=options.record, resume=options.resume)
    request.is_soak = words[:1] == [SOAK]
    if options.minutes is not None:
        if not (request.is_soak or options.all):
            raise ValueError("--minutes limits only --all and the soak")
        if not 0 < options.minutes < float("inf"):
            raise ValueError("--minutes must be a positive number")
        request.minutes = options.minutes
    if request.is_soak:
        request.minutes = request.minutes or SOAK_MINUTES
        request.suites = _named_suites(words[1:]) or [suite for suite in SUITES.values() if suite.is_soak]
    elif options.all:
        request.suites = [suite for suite in SUITES.values() if not suite.is_soak]
    elif any(word in SUITES for word in words):
        request.suites = _named_suites(words)
    if options.seed is not None and not any(suite.is_seeded for suite in request.suites):
        raise ValueError("--seed has no effect here: only suites of the soak take a seed")
    request.seed = new_seed(random.Random()) if options.seed is None else options.seed
    if request.suites and options.changed:
        raise ValueError("--changed selects from parts and paths, not from suites")
    if not (request.suites or request.only_list or request.record_from):
        _select_parts(request, words, only_changed=options.changed)
    return request


def _named_suites(words: Sequence[str]) -> list[Suite]:
    suites = []
    for previous, word in zip(("", *words), words, strict=False):
        if word in SUITES:
            suites.append(SUITES[word])
        elif previous in SUITES and SUITES[previous].argument:
            if not Path(word).exists():
                raise ValueError(f"{previous} takes a path, but {Path(word).absolute()} does not exist")
            os.environ[f"STEERSMAN_{SUITES[previous].argument}"] = str(Path(word).absolute())
        else:
            raise ValueError(f"{word!r} is not a suite (see --list). Run parts and paths in a command of their own")
    return list({suite.name: suite for suite in suites}.values())


def _select_parts(request: Request, words: Sequence[str], *, only_changed: bool) -> None:
    request.parts = chosen(words)
    request.skip_slow = not only_changed and all(word in NAMES for word in words)
    if only_changed:
        files = changed.files()
        tests = changed.affected(files)
        request.notes.append(f"{len(files)} files have changed since main")
        for suite in sorted({on_demand()[test].suite for test in tests if test in on_demand()}):
            request.notes.append(f"the change also concerns a longer suite, which does not run now: ./check {suite}")
        request.parts = narrowed(request.parts, [test for test in tests if test not in on_demand()])
        if not request.parts:
            raise ValueError("none of these tests concerns the changed files")
    if request.needs_machine and not is_privileged():
        request.left_out = [name for name in request.parts if name != LINT and PARTS[name].machine]
        request.parts = {name: targets for name, targets in request.parts.items() if name not in request.left_out}
        if not request.parts:
            raise ValueError(f"{', '.join(request.left_out)}: {NEEDS_PRIVILEGES}")
        request.notes.append(f"leaving out {', '.join(request.left_out)}: {NEEDS_PRIVILEGES}")


def chosen(words: Sequence[str]) -> dict[str, list[str]]:
    """Return the targets to run, by part. Without arguments, all parts are selected.

    Raises:
        ValueError: an argument is neither a part nor a path of tests.
    """
    targets: dict[str, list[str]] = defaultdict(list)
    for word in words or NAMES:
        if word in NAMES:
            targets[word] += [PARTS[word].directory] if word in PARTS else []
            continue
        file, separator, test = word.partition("::")
        if not Path(file).exists():
            raise ValueError(f"{word!r} is not a part ({', '.join(NAMES)}), a suite (see --list) or a path")
        path = Path(file).resolve()
        relative = path.relative_to(ROOT).as_posix() if path.is_relative_to(ROOT) else ""
        if relative == "tests":
            for name, part in PARTS.items():
                targets[name].append(part.directory)
        elif holder := part_of(relative):
            targets[holder.name].append(f"{relative}{separator}{test}")
        elif relative in on_demand():
            raise ValueError(f"{file} runs only with its suite: run ./check {on_demand()[relative].suite}")
        else:
            raise ValueError(f"{word} holds no tests: what changed files can break runs with --changed")
    return {name: targets[name] for name in NAMES if name in targets}


def narrowed(selection: dict[str, list[str]], tests: Sequence[str]) -> dict[str, list[str]]:
    """Return the paths that both the selection and `tests` include. Lint is quick, so it is never restricted."""
    remaining = {LINT: selection[LINT]} if LINT in selection else {}
    for name, targets in selection.items():
        paths = [test for test in tests if any(_includes(target, test) for target in targets)]
        paths += [target for target in targets if any(_includes(test, target) for test in tests)]
        if paths:
            remaining[name] = list(dict.fromkeys(paths))
    return remaining


def _includes(outer: str, inner: str) -> bool:
    return inner == outer or inner.startswith((f"{outer}/", f"{outer}::", f"{outer}["))
