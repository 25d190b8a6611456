"""Holding loses no request, and delivers none twice: generated rounds in a lab, judged by the applications' records.

Three members and two nodes run the applications of `applications.py`, without monitoring. Clients send GETs, small and
large POSTs, WebSockets and gRPC to both nodes, and some of them leave early. Each seed is one round: a redeploy, crash,
drain, sleep or flood, perhaps while an agent or the leader is killed. `verdict.py` lists the harms and the excuses.

A seed repeats the choices, but not the timing. The pods' records and the hosts' logs are kept in build/holding. As root:

    python -m tests.e2e.holding --seed 1000 --rounds 30   # the seeds from 1000 on, which have every combination
    python -m tests.e2e.holding --seed 1017 1021          # only these rounds
"""

from __future__ import annotations

import argparse
import resource
import signal
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path

from steersman import ApiError
from steersman_lab import cluster as labs
from tests.e2e import timelines
from tests.e2e.compose.comparison import write_archive
from tests.e2e.holding import applications, verdict
from tests.e2e.holding.record import LEAVING, Record
from tests.e2e.holding.rounds import PERIOD_S, Round, generate
from tests.e2e.journey.cluster import LabCluster
from tests.e2e.labs import raised
from tests.e2e.raised import ROOT, Lab

MODULE = "tests.e2e.holding"
FLAGS = (
    "--offline",
    "--no-images",
    f"--control-flag=--autoscaler-sync-period={PERIOD_S}s",
    f"--node-flag=--metrics-interval={PERIOD_S}s",
)


def report(lab: Lab, record: Record, began: float, file: Path) -> bool:
    """Print a round's outcome, save its requests, and return whether it was free of harms."""
    harms = verdict.harms(record)
    held = ", ".join(f"{count} × {kind}" for kind, count in sorted(verdict.held(record).items())) or "none"
    failed = [request for request in record.requests if request.error and request.kind not in LEAVING]
    print(
        f"  {len(harms)} harms in {time.time() - began:.0f} s; {len(failed)} of {len(record.requests)} requests failed"
    )
    print(f"  held: {held}")
    for note in record.notes:
        print(f"  {note}")
    entries = list(timelines.summarize(harms))
    for event in record.events:
        entries.append((event.began, f"{event.action} of {event.subject}, for {event.ended - event.began:.1f} s"))
    with suppress(ApiError):
        entries += timelines.event_entries(lab.client.list("events", "").items)
    if harms:
        print(timelines.render(entries, began, time.time()), end="")
    for request in record.requests:
        outcome = f"{request.error or 'answered'} after {request.ended - request.began:.1f} s"
        entries.append((request.began, f"{request.id} {request.kind} to {request.app} at {request.entry}: {outcome}"))
    file.write_text(timelines.render(entries, began, time.time()))
    return not harms


def run_on_switch(name: str, directory: Path, seeds: list[int]) -> int:
    _, max_files = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (max_files, max_files))  # for the flood
    lab = LabCluster(name, directory)
    lab.connect(labs.access(lab.topology))
    lab.apply(*applications.objects())
    failed = []
    for seed in seeds:
        print(f"seed {seed}: {generate(seed)}")
        began = time.time()
        trial = Round(lab, seed)
        has_recovered = True
        try:
            trial.run()
        except AssertionError as error:
            trial.record.harms.append(timelines.Harm(time.time(), "no recovery", str(error)))
            has_recovered = False
        if not report(lab, trial.record, began, directory / f"seed-{seed}.txt"):
            failed.append(str(seed))
        if not has_recovered:
            break
    if failed:
        print(f"repeat the failed rounds with: python -m {MODULE} --seed {' '.join(failed)}")
    return 1 if failed else 0


def start_lab(seeds: list[int]) -> int:
    """Run the rounds in a second process, so that all threads of the clients are in the switch's namespace."""
    directory = ROOT / "build" / "holding" / f"{time.strftime('%Y%m%d-%H%M%S')}-{seeds[0]}"
    directory.mkdir(parents=True)
    print(f"timelines and logs: {directory}", flush=True)
    with raised("h", 3, 2, directory, *FLAGS, store="embedded") as lab:
        archive = lab.topology.directory / "image.tar"
        write_archive(archive, {applications.IMAGE: applications.image()})
        lab.steer("image", "load", str(archive))
        command = [sys.executable, "-u", "-m", MODULE, *sys.argv[1:], "--on-switch", lab.topology.name, str(directory)]
        return subprocess.run(lab.switch_argv("setpriv", "--pdeathsig", "KILL", *command), check=False).returncode


def main() -> int:
    formatter = argparse.RawDescriptionHelpFormatter
    parser = argparse.ArgumentParser(f"python -m {MODULE}", description=__doc__, formatter_class=formatter)
    parser.add_argument("--seed", type=int, nargs="+", required=True, help="the seeds of the rounds")
    parser.add_argument("--rounds", type=int, default=0, help="add the following seeds until there are this many")
    parser.add_argument("--on-switch", nargs=2, help=argparse.SUPPRESS)  # the lab's name, and the run's directory
    arguments = parser.parse_args()
    seeds = arguments.seed
    while len(seeds) < arguments.rounds:
        seeds.append(max(seeds) + 1)
    if arguments.on_switch:
        name, directory = arguments.on_switch
        return run_on_switch(name, Path(directory), seeds)
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # removes the lab
    return start_lab(seeds)


if __name__ == "__main__":
    sys.exit(main())
