"""The evidence of a night's failures outlasts the history, the events and the leader."""

from __future__ import annotations

import re
import shlex
from pathlib import Path

import pytest

from steersman.types import Job, Node
from tests.e2e.labs import assert_no_traceback, raised
from tests.e2e.raised import BUSYBOX, Lab, deployment, eventually

pytestmark = pytest.mark.release

FLAGS = ("--control-flag=--history-age=60s", "--control-flag=--event-ttl=20s")
WEB = 'if [ -n "$BAD" ]; then echo "ledger $((6000 + 789)) is corrupt"; exit 1; fi; trap exit TERM; sleep 999 & wait'
REPORT = 'echo "no rows for day $((300 + 65))"; exit 3'


def crash_a_release_and_roll_it_back(lab: Lab) -> None:
    lab.steer("set", "env", "deployment/web", "BAD=1")
    eventually(lambda: "CrashLoopBackOff" in lab.steer("get", "pods"), "the release crashes")
    lab.steer("rollout", "undo", "deployment/web")
    lab.steer("rollout", "status", "deployment/web")
    lab.wait_count("default", "app=web", 1)


def fail_a_nightly_job(lab: Lab) -> None:
    container = {"name": "report", "image": BUSYBOX, "command": ["sh", "-c", REPORT]}
    template = {"spec": {"restartPolicy": "Never", "containers": [container]}}
    job = {"spec": {"backoffLimit": 0, "ttlSecondsAfterFinished": 0, "template": template}}
    spec = {"schedule": "0 3 29 2 *", "jobTemplate": job}
    lab.apply({"apiVersion": "batch/v1", "kind": "CronJob", "metadata": {"name": "nightly"}, "spec": spec})
    lab.steer("create", "job", "tonight", "--from", "cronjob/nightly")
    eventually(lambda: not lab.client.list(Job, "default").items, "the Job fails and is deleted")


def reboot(lab: Lab, node: str) -> None:
    lab.command("kill", node)
    lab.wait(Node, node, lambda state: not state.ready)
    lab.command("start", node)
    lab.settle()


def has_expired(lab: Lab, revision: int) -> bool:
    lab.steer("annotate", "namespace", "default", f"written={lab.revision()}", "--overwrite")  # writes drop old history
    has_warnings = lab.client.list("events", "default", fields="type=Warning")
    return not has_warnings and lab.client.moment().oldest_revision > revision


def test_two_commands_show_what_failed_and_why(tmp_path: Path) -> None:
    with raised("m", 3, 1, tmp_path, *FLAGS) as lab:
        lab.apply(deployment("web", 1, WEB))
        lab.wait_count("default", "app=web", 1)
        assert "No problem" in lab.steer("why", "--since", "12h")
        (node,) = lab.nodes
        crash_a_release_and_roll_it_back(lab)
        fail_a_nightly_job(lab)
        reboot(lab, node)
        revision = lab.revision()
        eventually(lambda: has_expired(lab, revision), "the history and the events expire", within=180, every=2)
        leader = lab.leader()
        lab.command("kill", leader)
        lab.leader(other_than=leader)

        listing = lab.steer("why", "--since", "12h")
        assert "CrashLooping" in lab.steer("why", "deployment/web", "--since", "12h")
        rows = {words[-1]: line for line in listing.splitlines() if (words := re.findall(r"^\d.* (\w+/\S+)", line))}
        assert rows.keys() == {"deployment/web", "cronjob/nightly", f"node/{node}"}
        assert "CrashLooping" in rows["deployment/web"]
        assert "Failed" in rows["cronjob/nightly"]
        assert "Rebooted" in rows[f"node/{node}"]
        assert "ongoing" not in listing
        assert "admin changed deployment/web" in listing
        assert "BackOff" in listing
        commands = [shlex.split(command) for command in re.findall(r"Log: +steer (.*)", listing)]
        logs = [eventually(lambda words=words: lab.steer(*words), "the node answers") for words in commands]
        assert logs == ["no rows for day 365\n", "ledger 6789 is corrupt\n"]
        assert_no_traceback(lab)
