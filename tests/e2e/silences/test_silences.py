"""A short silence stops no application: generated faults in a lab, and a count of the harm that the cluster adds.

Three members and three nodes run Deployments, Jobs and a StatefulSet under a client's load. They get no flags, so they
have an installed cluster's defaults, apart from a lab's thresholds for node pressure. Each seed is one trial: a cut,
one-way cut, packet loss, pause, disk stall or reboot of 5 to 60 seconds, or two that overlap. `verdict.py` lists the
harms and the excuses. It is also a harm if the cluster does not recover.

Every trial starts with the pods on the same nodes, so a seed can be repeated alone. It does not repeat the timing.
Each trial's timeline and the hosts' logs are kept in build/silences.

    ./check tests/e2e/silences -s --seed 1000 --scale 20
"""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import suppress

import pytest

from steersman import ApiError
from steersman_lab.registry_images import in_thread
from tests.e2e.injection import give_hosts_own_disks
from tests.e2e.labs import raised
from tests.e2e.raised import Lab
from tests.e2e.silences import verdict
from tests.e2e.silences.applications import SERVERS, server_objects
from tests.e2e.silences.ledger import Ledger
from tests.e2e.silences.plan import generate
from tests.e2e.silences.timeline import timeline
from tests.e2e.silences.trial import Trial
from tests.e2e.timelines import Harm, new_directory
from tests.support import depth

pytestmark = [pytest.mark.release, pytest.mark.no_retry]

FIXED_SEEDS = (31, 50, 11)  # a short pause, disk stall and reboot


@pytest.fixture(scope="module")
def lab() -> Iterator[Lab]:
    with raised("s", 3, 3, new_directory("silences"), "--offline") as started:
        give_hosts_own_disks(started.topology)
        started.settle()
        yield started


@pytest.fixture(scope="module")
def ledger(lab: Lab) -> Iterator[Ledger]:
    """Start the servers, and the ledger to which they report."""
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


@pytest.mark.parametrize("seed", dict.fromkeys([*FIXED_SEEDS, *depth.seeds(2)]).keys())
def test_the_cluster_adds_no_harm_to_a_short_fault(lab: Lab, ledger: Ledger, seed: int) -> None:
    faults = generate(seed)
    for fault in faults:
        print(f"at {fault.delay_s} s, {fault}")
    trial = Trial(lab, ledger, seed)
    trial.run(faults)

    record = trial.record
    harms = verdict.harms(record)
    if trial.unrecovered:
        harms.append(Harm(record.ended, "no recovery", trial.unrecovered))
    events = []
    with suppress(ApiError):
        events = list(lab.client.list("events", "").items)
    text = f"  members: {trial.roles}\n{timeline(record, harms, events)}"
    lab.config.with_name(f"seed-{seed}.txt").write_text(text)
    print(f"{len(record.failed_requests)} of {len(record.requests)} requests failed")
    assert not harms, text
