"""An owner's journey: a cluster with everything turned on, through what owners do and suffer, judged from outside.

Three members and three nodes run monitoring with a receiver and a heartbeat, scheduled backups, and the applications of
`applications.py` and `shop/` under a few requests a second. The dashboard is open. Each round runs several of the steps in
`steps/` at the same time, and prefers pairs of steps that have not met yet. `verdict.py` lists the harms.

Alerts have their real intervals, because their times are among the promises. Those of the autoscalers' windows, the
backups, the CronJob and node pressure are shortened.

A seed repeats the choices, but not the timing. The timeline, the covered pairs and the hosts' logs are kept in
build/journey. As root:

    python -m tests.e2e.journey --seed 7 --minutes 30               # in a lab
    python -m tests.e2e.journey --seed 7 --minutes 30 --installed   # on three hosts that are each a member and a node
    python -m tests.e2e.journey --seed 8 --tried build/journey/*/pairs.json   # prefer the pairs that are left
    python -m tests.e2e.journey --seed 7 --steps short_cut+burst drain        # two rounds of these steps

With `--releases`, a small cluster runs only the Compose project of `shop/`, without monitoring and backups. Its users ship
one release after the other, and nodes are drained and switched off meanwhile:

    python -m tests.e2e.journey --seed 7 --releases 100

To judge another commit, check that out in a second clone, and put these tests over its own: `git checkout BRANCH -- tests`.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from pathlib import Path

from tests.e2e.compose import exampleimages
from tests.e2e.journey import steps  # noqa: F401 - registers them
from tests.e2e.journey.cluster import InstalledCluster, LabCluster
from tests.e2e.journey.plan import STEPS, pairs_of, possible_pairs
from tests.e2e.journey.run import Options, travel
from tests.e2e.raised import ROOT

MODULE = "tests.e2e.journey"
MIN_FREE_SHARE = 0.18  # of the machine's disk, which has the images. Below 15%, its true alerts would count as harms


def round_of(text: str) -> list[str]:
    names = text.split("+")
    if unknown := set(names) - STEPS.keys():
        raise argparse.ArgumentTypeError(f"there is no step {min(unknown)}: use {', '.join(sorted(STEPS))}")
    if conflicts := pairs_of(names) - possible_pairs(STEPS):
        raise argparse.ArgumentTypeError(f"{' and '.join(min(conflicts))} cannot share a round")
    return names


def parse() -> argparse.Namespace:
    formatter = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(f"python -m {MODULE}", description=__doc__, formatter_class=formatter)
    parser.add_argument("--seed", type=int, required=True)
    parser.add_argument("--minutes", type=float, default=30, help="how long new rounds begin")
    parser.add_argument("--installed", action="store_true", help="use installed hosts instead of a lab")
    parser.add_argument("--releases", type=int, default=0, metavar="N", help="run only the shop, for so many releases")
    parser.add_argument("--steps", type=round_of, nargs="+", default=[], metavar="STEP+STEP", help="only these rounds")
    parser.add_argument("--tried", type=Path, nargs="+", default=[], metavar="FILE", help="earlier runs' pairs.json")
    parser.add_argument("--on-switch", nargs=2, help=argparse.SUPPRESS)  # the hosts' name, and the journey's directory
    return parser.parse_args()


def start_hosts(arguments: argparse.Namespace) -> int:
    """Run the journey in a second process, so that all its threads and commands are in the switch's namespace."""
    disk = shutil.disk_usage("/var/lib")
    if not arguments.releases and disk.free < MIN_FREE_SHARE * disk.total:
        sys.exit(f"the disk of /var/lib would raise alerts: free {MIN_FREE_SHARE:.0%} of it")
    kind = "installed" if arguments.installed else "lab"
    directory = ROOT / "build" / "journey" / f"{time.strftime('%Y%m%d-%H%M%S')}-{arguments.seed}-{kind}"
    directory.mkdir(parents=True)
    print(f"timeline and logs: {directory}", flush=True)
    exampleimages.download()
    with (InstalledCluster if arguments.installed else LabCluster).hosts(
        directory, is_small=bool(arguments.releases)
    ) as topology:
        command = ["nsenter", f"--net=/run/netns/{topology.switch}", "setpriv", "--pdeathsig", "KILL"]
        command += [sys.executable, "-m", MODULE, *sys.argv[1:], "--on-switch", topology.name, str(directory)]
        with subprocess.Popen(command, process_group=0, stdin=subprocess.DEVNULL) as journey:
            try:
                return journey.wait()
            except KeyboardInterrupt:
                journey.terminate()
                journey.wait()
                raise


def run_on_switch(arguments: argparse.Namespace) -> int:
    name, directory = arguments.on_switch
    tried = {(first, second) for file in arguments.tried for first, second in json.loads(file.read_text())}
    cluster = (InstalledCluster if arguments.installed else LabCluster)(name, Path(directory))
    try:
        cluster.open()
        options = Options(arguments.seed, arguments.minutes, arguments.steps, tried, arguments.releases)
        return 0 if travel(cluster, options) else 1
    finally:
        cluster.close()


def main() -> int:
    arguments = parse()
    os.environ.setdefault("GOGC", "400")  # as in tests/conftest.py
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # reports so far, and removes the hosts
    try:
        return run_on_switch(arguments) if arguments.on_switch else start_hosts(arguments)
    except KeyboardInterrupt:
        return 128 + signal.SIGINT


if __name__ == "__main__":
    sys.exit(main())
