"""A lab ages through a seeded sequence of suspends, clock jumps, reboots and new addresses, and heals after each."""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
import time
from collections.abc import Sequence
from pathlib import Path

import pytest

from tests.e2e.cluster.ageing import probe
from tests.e2e.cluster.ageing.events import KINDS, Events, faketime
from tests.e2e.labs import raised
from tests.e2e.raised import ROOT
from tests.support import depth
from tests.support.patience import PATIENCE_S

SEED = 1 + depth.seed()
FIXED_EVENTS = ("new_address", "renewal", "new_interface", "clock_jump")
GENERATED_EVENTS = random.Random(f"kinds {SEED}").choices(KINDS, k=depth.scaled(12))


def start_probe(events: Events) -> subprocess.Popen[str]:
    lab = events.lab
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    environment |= faketime(events.correct_clock) | {"STEERSMAN_CONFIG": f"{lab.config}.probe"}
    argv = lab.switch_argv(sys.executable, "-m", probe.__name__)
    return subprocess.Popen(argv, env=environment, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def assert_heals(process: subprocess.Popen[str], events: Events, number: int) -> None:
    lab, began = events.lab, time.monotonic()
    members = [events.addresses[host] for host in lab.topology.controls]
    print(json.dumps([PATIENCE_S, lab.topology.name, number, events.rollouts, members]), file=process.stdin, flush=True)
    assert process.stdout.readline() == "ok\n", f"event {number} of seed {SEED}: see stderr and {lab.config.parent}"
    print(f"    works after {time.monotonic() - began:.0f} s", flush=True)


@pytest.mark.timeout(15 * PATIENCE_S)
@pytest.mark.release
@pytest.mark.no_retry
@pytest.mark.parametrize(("members", "kinds"), [(1, FIXED_EVENTS), (3, GENERATED_EVENTS)], ids=["fixed", "generated"])
def test_a_cluster_heals_after_every_event(members: int, kinds: Sequence[str], tmp_path: Path) -> None:
    draw = random.Random(SEED)
    pool = f"--control-flag=--load-balancer-addresses={probe.BALANCER}-{probe.BALANCER}"
    with raised("a", members, 2, tmp_path, "--offline", pool) as lab:
        lab.apply(*probe.applications(lab.topology))
        events = Events(lab, draw)
        events.fake_clocks()
        with start_probe(events) as process:
            assert_heals(process, events, 0)
            for number, kind in enumerate(kinds, 1):
                print(f"{number} {kind}: {getattr(events, kind)()}", flush=True)
                assert_heals(process, events, number)
