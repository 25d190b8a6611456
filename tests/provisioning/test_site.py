"""The one installation of plain `./check`: site.yml copies the real archive to a host, which becomes a member and a node.

Keep it cheap. `test_archive.py` has several hosts, other Pythons, and more applications.
"""

from __future__ import annotations

import pytest

from tests.provisioning.ansibles import also_other_ansibles
from tests.provisioning.plays import PLAY_S, Site

pytestmark = [pytest.mark.timeout(3 * PLAY_S), also_other_ansibles]
HOSTS = (1, 0)


@pytest.fixture(scope="module", autouse=True)
def installed(site: Site) -> None:
    site.leave_out_monitoring()
    groups = site.inventory["all"]["children"]
    groups["nodes"]["hosts"] = dict(groups["control"]["hosts"])
    site.must_play("site.yml")


def test_the_cluster_runs_a_pod(site: Site) -> None:
    assert (
        "42"
        in site.steer(
            "run", "sum", "--image=busybox", "--restart=Never", "--attach", "--", "expr", "40", "+", "2"
        ).split()
    )


def test_a_restarted_member_would_not_create_the_cluster_again(site: Site) -> None:
    assert "--initial-cluster" not in site.on(site.topology.controls[0], "cat /etc/steersman/first-start")


@pytest.mark.parametrize(("unit", "most"), [("steersman-control", 2.0), ("steersman-node", 9.6)])
def test_a_unit_is_hardened(site: Site, unit: str, most: float) -> None:
    """systemd rates it from 0 (sealed) to 10 (open). An agent mounts and enters namespaces, so it needs most rights."""
    verdict = site.on(site.topology.controls[0], f"systemd-analyze security --no-pager {unit}").strip().splitlines()[-1]
    assert float(verdict.split("level for")[1].split(": ")[1].split()[0]) <= most, verdict
