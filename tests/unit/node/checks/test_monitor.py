"""What the agent records is what `steer doctor` shows."""

import json
from pathlib import Path

import msgspec

from steersman.clock import ManualClock
from steersman.types import Node
from steersman_common.checks.findings import ok, warning
from steersman_common.checks.health import judge_host_events
from steersman_common.kubelet.events import EventRecorder
from steersman_node.checks.monitor import HostMonitor

PROBLEM = warning("cgroups", "no memory controller: limits fail", "sudo reboot")


def test_a_problem_is_shown_until_a_round_or_a_restarted_agent_no_longer_finds_it(caplog):
    clock, events = ManualClock(), {}

    def store(raw):
        event = json.loads(raw)
        event["message"] = "any wording"
        events[event["metadata"]["name"]] = event

    def agent(name):
        return HostMonitor(Path("/"), lambda: None, EventRecorder(name, clock, store), clock)

    def shown(*names):
        nodes = [msgspec.convert({"metadata": {"name": name}}, Node) for name in names]
        return judge_host_events(list(events.values()), nodes)

    first, second = agent("a"), agent("b")
    for monitor in (first, second, first):
        monitor.report([PROBLEM, ok("disk", "enough")])
        clock.advance(300)
    assert shown("a", "b") == [warning("cgroups", "a, b: no memory controller: limits fail", "sudo reboot")]
    assert len(caplog.records) == 2  # once for each agent
    assert shown("c") == []

    first.report([ok("cgroups", "fine")])
    assert [finding.message for finding in shown("a", "b")] == [f"b: {PROBLEM.message}"]
    agent("b").report([])
    assert shown("a", "b") == []
