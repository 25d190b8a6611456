"""The `./check` command: installs what is missing, runs the steps of a tier, and prints the result."""

from __future__ import annotations

import argparse
import itertools
import os
import pwd
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from typing import Final

from tests.check import needs, release, running, tiers
from tests.check.machine import NEEDS_PRIVILEGES, ROOT, is_privileged, needs_root, say
from tests.check.running import Kind, Step

INCOMPLETE: Final = 3  # the exit code if nothing failed, but tests were left out
IS_SET_UP: Final = "STEERSMAN_TEST_IS_SET_UP"  # tells this program that it has restarted itself in .venv
NAMES: Final = ("lint", "commit", "release")
DESCRIPTION: Final = f"""\
Install what is missing, and run linters and tests. Other options go to pytest, such as --seed, --scale and -k.

  ./check                    the merge tier, which CI runs: lint, and the tests without the marker `release`
  ./check lint               the linters
  ./check commit             the commit tier, like `pytest -n 2`
  ./check release            every test, part by part
  ./check PATH…              all tests of these directories, files or FILE::TEST

Tests outside tests/unit and tests/sim need root. Up to three of them may fail once, and are then reported as flaky.
The exit code is {INCOMPLETE} if nothing failed, but root was missing, or a release lacked something that a test needs.
See docs/internals/testing.md."""


def parse(argv: Sequence[str], directory: Path) -> argparse.Namespace:
    """Return the request, with `names`, `paths` relative to the clone, and pytest's `options`."""
    parser = argparse.ArgumentParser(
        "./check",
        "./check [lint] [commit] | release | PATH… [options]",
        DESCRIPTION,
        formatter_class=argparse.RawDescriptionHelpFormatter,
        allow_abbrev=False,
    )
    mode = parser.add_argument_group("options of release").add_mutually_exclusive_group()
    mode.add_argument("--part", type=int, metavar="N", help="only this part, which takes 30 minutes unless it is last")
    mode.add_argument("--list", action="store_true", help="show the parts, and the needs that this machine lacks")
    mode.add_argument("--record", action="store_true", help="write the measured durations to tests/durations.json")
    words = list(itertools.takewhile(lambda word: not word.startswith("-"), argv))
    request, options = parser.parse_known_args(argv[len(words) :])
    request.options = options
    request.names = {word for word in words if word in NAMES}
    request.paths = []
    for word in words:
        if word not in NAMES:
            request.paths.append(_test_path(word, directory) or parser.error(f"{word} is not a path under tests/"))
    for previous, word in itertools.pairwise(["", *options]):
        if (word in NAMES or word.startswith("tests/")) and previous not in ("-m", "-k", "--ignore", "--deselect"):
            parser.error(f"put {word} before the options")
    if "release" in request.names and len(words) > 1:
        parser.error("release takes no other tier or path")
    if "release" not in request.names and (request.part is not None or request.list or request.record):
        parser.error("--part, --list and --record are options of ./check release")
    if request.record and not release.MEASURED.exists():
        parser.error("this clone has measured nothing: run ./check release --part 2 first")
    return request


def _test_path(word: str, directory: Path) -> str | None:
    file, separator, test = word.partition("::")
    for path in ((directory / file).resolve(), (ROOT / file).resolve()):
        if path.exists() and path.is_relative_to(ROOT / "tests"):
            return f"{path.relative_to(ROOT)}{separator}{test}"
    return None


def set_up(request: argparse.Namespace) -> None:
    """Install what the request needs. The merge tier installs Debian's packages in a step, beside the linters."""
    runs_release = "release" in request.names and not (request.list or request.record)
    needs_servers = runs_release or any(needs_root(path) for path in request.paths)
    if needs_servers and not is_privileged():
        sys.exit(f"check: {NEEDS_PRIVILEGES}")
    commands = [["scripts/setup", "--dev" if needs_servers else "--python"]]
    if runs_release and (
        packages := needs.missing_packages()
    ):  # before any test: bare hosts run on this machine's files
        commands.append([*needs.INSTALL_PACKAGES, *packages])
    if any(subprocess.run(command, check=False).returncode for command in commands):
        sys.exit("check: the set-up failed, so nothing was checked. Fix the error above and run ./check again.")


def check(request: argparse.Namespace) -> int:
    if "release" in request.names:
        return check_release(request)
    if request.names or request.paths:
        steps = tiers.lint() if "lint" in request.names else []
        steps += tiers.commit(request.options) if "commit" in request.names else []
        return run([steps + tiers.paths(request.paths, request.options)])
    if is_privileged():
        return run([tiers.merge(request.options)])
    say(f"leaving out the tests with servers: {NEEDS_PRIVILEGES}. To ask only for the rest, run ./check lint commit")
    return run([tiers.lint() + tiers.commit(request.options)], is_complete=False)


def check_release(request: argparse.Namespace) -> int:
    parts = tiers.release_parts(request.options)
    if request.record:
        release.record()
    elif request.list:
        print("part 1: lint, tests/unit and tests/sim")
        for number, modules in enumerate(release.parts(), start=2):
            print(*(f"part {number}: {module}" for module in modules), sep="\n")
        print(f"part {len(parts)}: the tests with the marker unbounded")
        print(*(f"This machine lacks {name}: {remedy}" for name, remedy in needs.unmet().items()), sep="\n")
    elif request.part is None:
        return run(parts, is_release=True)
    elif 1 <= request.part <= len(parts):
        say(f"part {request.part} of {len(parts)}")
        return run([parts[request.part - 1]], is_release=True)
    else:
        sys.exit(f"check: there is no part {request.part}. The parts are 1 to {len(parts)}.")
    return 0


def run(parts: Sequence[Sequence[Step]], *, is_complete: bool = True, is_release: bool = False) -> int:
    """Run one part after the other, and return the exit code. The output ends with pytest's closing lines."""
    began = time.monotonic()
    for part in parts:
        _take_down_abandoned_labs(part)
        try:
            running.run(part)
        finally:
            _take_down_abandoned_labs(part)
    steps = [step for part in parts for step in part]
    findings = [line for step in steps for line in step.findings() if is_release or not line.startswith("not run: ")]
    failed = [step for step in steps if step.process and not step.has_passed]
    if failed:
        word, code = "failed", 1
    elif not is_complete or any(line.startswith("not run: ") for line in findings):
        word, code = "incomplete", INCOMPLETE
    else:
        word, code = "passed", 0
    if logged := [step for step in steps if step.is_logged]:
        say(f"{word} after {time.monotonic() - began:.0f} s; all output is in {running.LOGS}/")
        findings += [f"failed: {step.name}: see {step.log}" for step in failed if step.is_logged]
        for line in (*findings, *filter(None, (step.closing() for step in logged))):
            print(line, flush=True)
    return code


def _take_down_abandoned_labs(steps: Sequence[Step]) -> None:
    """This happens here, because a step cannot see the processes and network namespaces outside its own."""
    if any(step.kind is Kind.SERVERS for step in steps):
        from tests.support.claims import clear_abandoned  # the set-up installs what it imports

        clear_abandoned()


def main() -> int:
    os.chdir(ROOT)
    request = parse(sys.argv[1:], Path(os.environ.get("STEERSMAN_TEST_DIRECTORY", ".")))
    programs = ROOT / ".venv/bin"
    if not os.environ.pop(IS_SET_UP, None):
        os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # cached bytecode speeds up every later process
        if not os.environ.get("HOME"):  # without it, Helm writes its cache into the current directory
            with suppress(KeyError):
                os.environ["HOME"] = pwd.getpwuid(os.getuid()).pw_dir
        set_up(request)
        environment = os.environ | {IS_SET_UP: "1", "PATH": f"{programs}:{os.environ['PATH']}"}
        python = f"{programs}/python"
        os.execve(python, [python, "-m", "tests.check", *sys.argv[1:]], environment)
    from tests.support.patience import GAUGE  # measures the machine while it is idle

    if not (request.list or request.record):
        say(f"the noise gauge says {os.environ[GAUGE]} s")
    return check(request)


if __name__ == "__main__":
    # A program that was started in the background ignores SIGINT, and so would the steps.
    for signal_number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(signal_number, signal.default_int_handler)
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit("check: interrupted")
    except BrokenPipeError:
        os._exit(128 + signal.SIGPIPE)  # as other programs do. A normal exit would flush, and fail again.
