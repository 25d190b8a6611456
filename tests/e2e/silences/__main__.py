"""A short silence stops no application: generated faults in a lab, and a count of the harm that the cluster adds.

Three members and three nodes run Deployments, Jobs and a StatefulSet under a client's load. They get no flags, so they
have an installed cluster's defaults, apart from a lab's thresholds for node pressure. Each seed is one trial: a cut,
one-way cut, packet loss, pause, disk stall or reboot of 5 to 60 seconds, or two that overlap. `verdict.py` lists the
harms and the excuses. It is also a harm if the cluster does not recover, and that ends the run.

Every trial starts with the pods on the same nodes, so a seed can be repeated alone. It does not repeat the timing.
Each trial's timeline and the hosts' logs are kept in build/silences. As root:

    python -m tests.e2e.silences --seed 1000 --faults 60   # the seeds from 1000 on
    python -m tests.e2e.silences --seed 1017 1021          # only these trials
    python -m tests.e2e.silences --seed 1017 --only 2      # only the second fault of a pair
"""

from __future__ import annotations

import argparse
import signal
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from steersman import ApiError
from steersman_lab.registry_images import in_thread
from tests.e2e.injection import give_hosts_own_disks
from tests.e2e.labs import raised
from tests.e2e.raised import ROOT, Lab
from tests.e2e.silences import verdict
from tests.e2e.silences.applications import SERVERS, server_objects
from tests.e2e.silences.ledger import Ledger
from tests.e2e.silences.plan import Fault, generate
from tests.e2e.silences.timeline import timeline
from tests.e2e.silences.trial import Trial
from tests.e2e.timelines import Harm

COMMAND = "python -m tests.e2e.silences"


@contextmanager
def running_servers(lab: Lab) -> Iterator[Ledger]:
    give_hosts_own_disks(lab.topology)
    lab.settle()
    ledger = Ledger()
    stop = threading.Event()
    thread = in_thread(lambda: ledger.serve(lab.topology, stop))
    try:
        for server in SERVERS.values():
            lab.apply(*server_objects(server), namespace=server.name)
        yield ledger
    finally:
        stop.set()
        thread.result()


def report(lab: Lab, trial: Trial, seed: int, directory: Path) -> list[Harm]:
    """Print a trial's outcome, save its timeline, and return its harms."""
    record = trial.record
    harms = verdict.harms(record)
    if trial.unrecovered:
        harms.append(Harm(record.ended, "no recovery", trial.unrecovered))
    events = []
    with suppress(ApiError):
        events = list(lab.client.list("events", "").items)
    text = f"  members: {trial.roles}\n{timeline(record, harms, events)}"
    (directory / f"seed-{seed}.txt").write_text(text)
    requests = f"{len(record.failed_requests)} of {len(record.requests)} requests failed"
    print(f"  {len(harms)} harms in {record.ended - record.began:.0f} s; {requests}", flush=True)
    if harms:
        print(f"{text}  repeat it with: {COMMAND} --seed {seed}", flush=True)
    return harms


def describe(seed: int, faults: list[Fault]) -> str:
    return f"seed {seed}: " + "; ".join(f"at {fault.delay_s} s, {fault}" for fault in faults)


def run(plans: dict[int, list[Fault]]) -> bool:
    """Run the trials in one lab, and return whether they added no harm."""
    began = time.monotonic()
    directory = ROOT / "build" / "silences" / f"{time.strftime('%Y%m%d-%H%M%S')}-{min(plans)}"
    directory.mkdir(parents=True)
    print(f"timelines and logs: {directory}", flush=True)
    harms: dict[int, list[Harm]] = {}
    with raised("s", 3, 3, directory, "--offline", store="embedded") as lab, running_servers(lab) as ledger:
        for seed, faults in plans.items():
            print(describe(seed, faults), flush=True)
            trial = Trial(lab, ledger, seed)
            trial.run(faults)
            harms[seed] = report(lab, trial, seed, directory)
            if trial.unrecovered:
                break
    fault_count = sum(len(plans[seed]) for seed in harms)
    harm_count = sum(map(len, harms.values()))
    print(f"{fault_count} faults in {len(harms)} trials and {time.monotonic() - began:.0f} s added {harm_count} harms")
    for seed, added in harms.items():
        if added:
            print(f"{describe(seed, plans[seed])}: {dict(Counter(harm.kind for harm in added))}")
    return not harm_count


def main() -> int:
    parser = argparse.ArgumentParser(COMMAND, description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--seed", type=int, nargs="+", required=True, help="the seeds of the trials")
    parser.add_argument(
        "--faults", type=int, default=0, help="add the following seeds until there are this many faults"
    )
    parser.add_argument("--only", type=int, choices=(1, 2), help="inject only this fault of each pair")
    parser.add_argument("--list", action="store_true", help="print the faults, and run nothing")
    arguments = parser.parse_args()
    plans = {seed: generate(seed) for seed in arguments.seed}
    while sum(map(len, plans.values())) < arguments.faults:
        seed = max(plans) + 1
        plans[seed] = generate(seed)
    if arguments.only:
        plans = {seed: faults[:1] if arguments.only == 1 else faults[-1:] for seed, faults in plans.items()}
    if arguments.list:
        print(*(describe(seed, faults) for seed, faults in plans.items()), sep="\n")
        return 0
    signal.signal(signal.SIGTERM, signal.default_int_handler)  # removes the faults and the lab
    return 0 if run(plans) else 1


if __name__ == "__main__":
    sys.exit(main())
