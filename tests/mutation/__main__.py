"""Tries mutants of the source files that you name, and prints those that no test catches. This needs root."""

from __future__ import annotations

import argparse
import sys

from tests.check.machine import NEEDS_PRIVILEGES, is_privileged
from tests.mutation import areas, run
from tests.support.closednetwork import call_in_closed_network


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m tests.mutation", description=__doc__)
    parser.add_argument("paths", nargs="+", metavar="PATH", help="source files or directories")
    parser.add_argument("--seed", type=int, default=1)
    parser.add_argument("--size", type=int, default=50, help="of the sample (default: %(default)s)")
    options = parser.parse_args()
    files = [file for file in areas.source_files() if file.startswith(tuple(options.paths))]
    if not files:
        parser.error("nothing to mutate: tests/mutation/areas.py lists the source files")
    if not is_privileged():
        sys.exit(NEEDS_PRIVILEGES)
    call_in_closed_network(run.score, files, options.seed, options.size)


if __name__ == "__main__":
    main()
