"""A cluster from before the previous release is refused, and the way through that release works.

Its node is switched off while the control plane is upgraded twice, and returns with the oldest version. Here only the
agent stops, so that the test can also see that the node's container outlives every step.
"""

from __future__ import annotations

import pytest

from steersman.version import VERSION
from steersman_common.cluster import versions
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_installer.upgradecheck.table import NAMES
from tests.e2e.raised import eventually
from tests.provisioning.plays import COMMAND_S, Site
from tests.provisioning.upgrades.archives import ARCHIVE, released
from tests.support.releases import RELEASES

HOSTS = (1, 1)
pytestmark = [
    pytest.mark.xdist_group("releases"),
    pytest.mark.release,
    pytest.mark.needs("history"),
    pytest.mark.timeout(1800),
]
TOO_OLD = next(version for version in RELEASES if versions.is_too_old(versions.Build.parse(version)))
THROUGH = f"First upgrade to {PREVIOUS_RELEASE}"


def test_a_node_that_returns_is_refused_until_it_goes_through_the_previous_release(site: Site) -> None:
    (control,), (node,) = site.topology.controls, site.topology.workers
    old, previous = released(TOO_OLD), released(PREVIOUS_RELEASE)
    site.leave_out_monitoring()
    site.must_play(str(old / "ansible/site.yml"), steersman_release=str(old / ARCHIVE))
    site.unpack("previous", archive=previous / ARCHIVE)
    site.unpack("new")
    site.steer("run", "sleeper", "--image=busybox", "--", "sleep", "86399")
    site.steer("wait", "pod/sleeper", "--for=condition=Ready", "--timeout=120s")
    process = site.on(node, "pgrep -f '^sleep 86399'")

    def installed(host) -> str:
        return site.on(host, "head -n 1 /opt/steersman/current/VERSION").strip()

    for arguments in (["upgrade.yml"], ["site.yml", "--check"], ["site.yml", "--limit=nodes"]):
        played = site.play(*arguments, ignore_checks="all")
        assert THROUGH in played.one_line
        assert not any(played.changed.values())
    assert THROUGH in site.on(control, "! /opt/new/bin/steer cluster upgrade --ignore-check=all 2>&1")
    assert installed(control) == TOO_OLD

    site.on(node, "systemctl stop steersman-node")
    site.on(control, "/opt/previous/bin/steer cluster upgrade")
    site.steer("wait", f"node/{node.name}", "--for=condition=Ready=Unknown", "--timeout=120s")
    played = site.must_play("site.yml", "--limit=control", ignore_checks=sorted(NAMES))
    assert "will be refused if it returns" in played.one_line
    assert installed(control) == VERSION

    site.on(node, "systemctl start steersman-node")
    log = "journalctl -u steersman-node --no-pager"
    eventually(lambda: THROUGH in site.on(node, log), "the agent shows the refusal", within=COMMAND_S, every=1)
    events = ("get", "events", "-A", "--field-selector=reason=AgentTooOld")
    eventually(lambda: THROUGH in site.steer(*events), "the node has an event", within=COMMAND_S, every=1)
    assert THROUGH in site.on(node, "! /opt/new/bin/steer cluster upgrade 2>&1")

    site.on(node, "/opt/previous/bin/steer cluster upgrade")
    site.must_play("site.yml")
    assert installed(node) == VERSION
    assert site.on(node, "pgrep -f '^sleep 86399'") == process
