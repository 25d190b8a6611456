"""A lab ages through a seeded sequence of suspends, clock jumps, reboots and new addresses, and heals after each.

STEERSMAN_AGEING is the number of events, or their kinds separated by commas. See docs/internals/testing.md.
"""

from __future__ import annotations

import json
import os
import random
import subprocess
import sys
import time
from pathlib import Path

import pytest

from tests.e2e.cluster.ageing import probe
from tests.e2e.cluster.ageing.events import KINDS, Events, faketime
from tests.e2e.labs import raised
from tests.e2e.raised import ROOT
from tests.support.patience import PATIENCE_S

EVENTS = os.environ.get("STEERSMAN_AGEING", "new_address,renewal,new_interface,clock_jump")
SEED = int(os.environ.get("STEERSMAN_AGEING_SEED", "1"))
MEMBERS = int(os.environ.get("STEERSMAN_E2E_MEMBERS", "1"))
LIMIT_S = float(os.environ.get("STEERSMAN_AGEING_LIMIT", PATIENCE_S))
COUNT = int(EVENTS) if EVENTS.isdecimal() else len(EVENTS.split(","))


def start_probe(events: Events) -> subprocess.Popen[str]:
    lab = events.lab
    environment = {name: value for name, value in os.environ.items() if not name.lower().endswith("_proxy")}
    environment |= faketime(events.correct_clock) | {"STEERSMAN_CONFIG": f"{lab.config}.probe"}
    argv = lab.switch_argv(sys.executable, "-m", probe.__name__)
    return subprocess.Popen(argv, env=environment, cwd=ROOT, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def assert_heals(process: subprocess.Popen[str], events: Events, number: int, limit_s: float) -> None:
    lab, began = events.lab, time.monotonic()
    members = [events.addresses[host] for host in lab.topology.controls]
    print(json.dumps([limit_s, lab.topology.name, number, events.rollouts, members]), file=process.stdin, flush=True)
    assert process.stdout.readline() == "ok\n", f"event {number} of seed {SEED}: see stderr and {lab.config.parent}"
    print(f"    works after {time.monotonic() - began:.0f} s", flush=True)


@pytest.mark.timeout((COUNT + 3) * PATIENCE_S)
@pytest.mark.release
def test_a_cluster_heals_after_every_event(tmp_path: Path) -> None:
    draw = random.Random(SEED)
    pool = f"--control-flag=--load-balancer-addresses={probe.BALANCER}-{probe.BALANCER}"
    with raised("a", MEMBERS, 2, tmp_path, "--offline", pool, store="embedded") as lab:
        lab.apply(*probe.applications(lab.topology))
        events = Events(lab, draw)
        events.fake_clocks()
        with start_probe(events) as process:
            assert_heals(process, events, 0, PATIENCE_S)
            for number in range(1, COUNT + 1):
                kind = draw.choice(KINDS) if EVENTS.isdecimal() else EVENTS.split(",")[number - 1]
                print(f"{number} {kind}: {getattr(events, kind)()}", flush=True)
                assert_heals(process, events, number, LIMIT_S)
