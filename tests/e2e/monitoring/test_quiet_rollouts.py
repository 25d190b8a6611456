"""Ordinary rollouts send no message."""

from __future__ import annotations

import itertools
import time
from pathlib import Path

import pytest

from tests.e2e.monitored.readme import followed
from tests.e2e.raised import ROOT, eventually
from tests.support import depth

MINUTES = depth.scaled(10)
pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("prometheus3"),
    pytest.mark.timeout(MINUTES * 60 + 900),
]

PAUSE_S = 10  # not a multiple of the scrape interval, so that scrapes meet every phase of a rollout
AFTERMATH_S = 120  # a message about the last rollout would arrive within this time
# Each change, and the workload that it rolls out.
CHANGES = (
    (("set", "env", "deployment/frontend", "VERSION=v2"), "deployment/frontend"),
    (("scale", "deployment/frontend", "--replicas", "5"), "deployment/frontend"),
    (("rollout", "restart", "deployment/shop"), "deployment/shop"),
    (("rollout", "undo", "deployment/frontend"), "deployment/frontend"),
    (("rollout", "restart", "deployment/store"), "deployment/store"),
    (("scale", "deployment/frontend", "--replicas", "2"), "deployment/frontend"),
)


def test_ordinary_rollouts_send_no_message(tmp_path: Path) -> None:
    with followed(tmp_path) as cluster:
        lab, receiver = cluster.lab, cluster.receiver
        began = time.time()  # after the README's test message
        lab.steer("apply", "-f", str(ROOT / "examples" / "guestbook"))
        for change, workload in itertools.cycle(CHANGES):
            lab.steer(*change)
            lab.steer("rollout", "status", workload)
            assert receiver.messages_since(began) == []
            if time.time() - began > MINUTES * 60:
                break
            time.sleep(PAUSE_S)
        time.sleep(AFTERMATH_S)
        ended = time.time()
        eventually(lambda: receiver.heartbeats_since(ended), "messages could still be delivered", every=1)
        assert receiver.messages_since(began) == []
