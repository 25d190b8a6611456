"""Run the end-to-end tests of Kubernetes that you select, or continue a run of test_upstream.py."""

from __future__ import annotations

import argparse
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path

from tests.check.machine import NEEDS_PRIVILEGES, is_privileged
from tests.peers.upstream import specs, suite
from tests.peers.upstream.specs import SETS, SelectionError
from tests.support import depth


def parse(argv: Sequence[str]) -> argparse.Namespace:
    sets = "\n".join(f"  {name:12} {about}" for name, about in SETS.items())
    parser = argparse.ArgumentParser(
        prog="python -m tests.peers.upstream",
        description=__doc__,
        epilog=f"sets:\n{sets}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("programs", type=Path, help=f"the programs that you built; {suite.HELP}")
    parser.add_argument("sets", nargs="+", metavar="SET|FILE", help="a set, or a file with one spec's name a line")
    parser.add_argument("--match", default="", metavar="TEXT", help="only the specs whose names contain this text")
    parser.add_argument("--seed", type=int, default=depth.seed(), help="for the order and the storage sample")
    parser.add_argument("--jobs", type=int, default=suite.JOBS, help="specs at a time (default: four for each core)")
    parser.add_argument("--list", action="store_true", help="print the names of the specs, and run nothing")
    parser.add_argument("--remaining", action="store_true", help="skip the specs whose last outcome was as expected")
    return parser.parse_intermixed_args(argv)


def main(options: argparse.Namespace) -> int:
    if not is_privileged():
        raise PermissionError(NEEDS_PRIVILEGES)
    programs = options.programs.resolve()
    selected = specs.select(suite.known_specs(programs), options.sets, options.seed, options.match)
    if options.list:
        print("\n".join(spec.name for spec in selected))
        return 0
    report = suite.run(programs, selected, options.seed, jobs=options.jobs, remaining=options.remaining)
    return 0 if report.has_passed else 1


if __name__ == "__main__":
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main(parse(sys.argv[1:])))
    except (SelectionError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"kubernetes: {error}")
    except KeyboardInterrupt:
        sys.exit("kubernetes: interrupted. To continue in a new lab, add --remaining")
