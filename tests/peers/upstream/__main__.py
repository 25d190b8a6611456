"""Run Kubernetes' end-to-end tests in an offline lab, and compare their outcomes with tests/peers/upstream/expected.yaml."""

from __future__ import annotations

import argparse
import fcntl
import hashlib
import os
import signal
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

from tests.check.machine import CORES, NEEDS_PRIVILEGES, ROOT, is_privileged, say, source_files
from tests.peers.upstream import cluster, expected, ginkgo, journal, specs
from tests.peers.upstream.report import Report
from tests.peers.upstream.running import BrokenClusterError, Ended, run_specs
from tests.peers.upstream.specs import SETS, SelectionError, Spec

DIRECTORY: Final = ROOT / "build/kubernetes"
LOGS: Final = DIRECTORY / "logs"
JOURNAL: Final = DIRECTORY / "journal.jsonl"
UNEXPECTED: Final = DIRECTORY / "unexpected.txt"
HELP: Final = "tests/peers/upstream/README.md says what the directory must contain"


def parse(argv: Sequence[str]) -> argparse.Namespace:
    sets = "\n".join(f"  {name:12} {about}" for name, about in SETS.items())
    parser = argparse.ArgumentParser(
        prog="python -m tests.peers.upstream",
        description=__doc__,
        epilog=f"sets:\n{sets}",
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("programs", type=lambda text: Path(text).resolve(), help=f"the programs that you built; {HELP}")
    parser.add_argument("sets", nargs="+", metavar="SET|FILE", help="a set, or a file with one spec's name a line")
    parser.add_argument("--match", default="", metavar="TEXT", help="only the specs whose names contain this text")
    parser.add_argument("--seed", type=int, default=1, help="for the order and the storage sample (default: 1)")
    parser.add_argument("--jobs", type=int, default=4 * CORES, help="specs at a time (default: four for each core)")
    parser.add_argument("--list", action="store_true", help="print the names of the specs, and run nothing")
    parser.add_argument(
        "--resume",
        action="store_true",
        help="skip the specs that had their expected outcome on the same content",
    )
    parser.add_argument("--remaining", action="store_true", help="like --resume, but also after the content changed")
    return parser.parse_intermixed_args(argv)


def content_key(programs: Path) -> str:
    """Return a digest of what can affect a spec's outcome: what affects any lab test, and the user's programs."""
    for name in [name for name in os.environ if name.startswith("STEERSMAN_KUBERNETES_")]:
        del os.environ[name]  # they only select specs
    source = [(file, (ROOT / file).stat().st_mtime_ns) for file in source_files()]
    files = [(file.name, file.stat().st_size, file.stat().st_mtime_ns) for file in sorted(programs.rglob("*"))]
    return hashlib.sha256(f"{source} {files}".encode()).hexdigest()[:32]


def run(options: argparse.Namespace, selected: Sequence[Spec], entries: expected.Expected) -> Report:
    programs, content = options.programs, content_key(options.programs)
    earlier = {}
    if options.resume or options.remaining:
        earlier = journal.reusable(JOURNAL, selected, entries, None if options.remaining else content)
        outdated = sum(record.content != content for record in earlier.values())
        say(f"{len(earlier)} specs have already had their expected outcome, {outdated} of them on other content")
    remaining = specs.in_order([spec for spec in selected if spec not in earlier], options.seed)
    if remaining and (missing := cluster.missing_files(programs, remaining)):
        raise FileNotFoundError(f"{programs} lacks {', '.join(missing)}: {HELP}")
    report = Report(selected, entries)
    for spec, record in earlier.items():
        report.take_over(spec, record.outcome)
    if not remaining:
        return report

    def on_end(ended: Ended) -> None:
        journal.append(JOURNAL, journal.Record(ended.spec.name, ended.outcome, round(ended.seconds, 1), content))
        report.add(ended)

    try:
        with cluster.started(programs, remaining, DIRECTORY) as lab:
            say(f"running {len(remaining)} specs, {sum(spec.is_serial for spec in remaining)} of them alone")
            run_specs(
                remaining,
                lambda batch: ginkgo.command(programs, batch, lab.namespace, lab.kubeconfig),
                on_end,
                programs=programs,
                logs=LOGS,
                jobs=options.jobs,
            )
    except (KeyboardInterrupt, BrokenClusterError) as error:
        say(f"stopped: {str(error) or 'interrupted'}. To continue in a new lab, add --resume")
    return report


def main(options: argparse.Namespace) -> int:
    if not is_privileged():
        raise PermissionError(NEEDS_PRIVILEGES)
    if not (options.programs / "e2e.test").is_file():
        raise FileNotFoundError(f"{options.programs} lacks e2e.test: {HELP}")
    entries = expected.load()
    known = ginkgo.list_specs(options.programs)
    selected = specs.select(known, options.sets, options.seed, options.match)
    if options.list:
        print("\n".join(spec.name for spec in selected))
        return 0
    for entry in entries:
        if not any(entry.covers(spec) for spec in known):
            say(f"{expected.FILE.name} lists a spec that this e2e.test does not have: {entry.spec}")
    os.chdir(ROOT)
    LOGS.mkdir(parents=True, exist_ok=True)
    with JOURNAL.open("a") as lock:
        try:
            fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise OSError(f"another run is using {DIRECTORY}: wait for it, or use another clone") from None
        report = run(options, selected, expected.Expected(entries, LOGS))
    print(report.summary())
    if report.unexpected:
        UNEXPECTED.write_text("".join(f"{spec.name}\n" for spec in report.unexpected))
        print(f"To repeat the specs with unexpected outcomes, give {UNEXPECTED} as the set.")
    return 0 if report.has_passed else 1


if __name__ == "__main__":
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, signal.default_int_handler)
    try:
        sys.exit(main(parse(sys.argv[1:])))
    except (SelectionError, OSError, subprocess.CalledProcessError) as error:
        sys.exit(f"kubernetes: {error}")
