from ipaddress import IPv4Network

import pytest

from steersman_common.checks.findings import error, ok, skipped, warning
from steersman_lab import preflight
from steersman_lab.topology import LabError, Topology
from steersman_node.checks import addresses


def test_warnings_are_progress_and_errors_stop_the_lab(monkeypatch):
    findings = [ok("a", "fine"), skipped("b", "unknown"), warning("c", "tight", "loosen")]
    monkeypatch.setattr(preflight, "findings", lambda _: findings)
    lines = []
    preflight.check(Topology(), lines.append)
    assert lines == ["warning: tight. Fix: loosen"]
    findings += [error("d", "broken", "repair"), error("e", "absent", "install")]
    with pytest.raises(LabError, match=r"broken\. Fix: repair\n  absent\. Fix: install"):
        preflight.check(Topology(), lines.append)


def test_the_recommended_flags_end_the_overlap_with_a_vpn():
    routes = [addresses.Route(IPv4Network("10.0.0.0/8"), "tun0")]
    overlaps = addresses.judge(routes, preflight.ranges(Topology(), routes))
    assert [finding.status for finding in overlaps] == ["warning", "warning"]
    flags = tuple(word.removeprefix("--control-flag=") for finding in overlaps for word in finding.fix.split()[3:])
    moved = preflight.ranges(Topology(control_flags=flags), routes)
    assert addresses.judge(routes, moved)[0].status == "ok"
    assert not moved[0].network.overlaps(moved[1].network)
