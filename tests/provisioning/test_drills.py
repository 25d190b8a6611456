"""`steer drill` on provisioned hosts, through SSH."""

from __future__ import annotations

import json
import shlex
import subprocess

import pytest

from steersman_lab.commands.drill import FAULTS
from tests.e2e.raised import eventually
from tests.provisioning.plays import ROOT, Site

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600)]
HOSTS = (3, 2)
DATA = "/var/lib/steersman/control"
HOST_FAULTS = [fault for fault in FAULTS if "Labs only" not in FAULTS[fault]]
TRACES = (
    "ip rule | grep -E '^[12]:'; systemctl list-timers --all | grep drill;"
    f"ls -d /run/steersman-drill {DATA}/drill-filler /run/systemd/system/*/drill.conf 2>/dev/null; true"
)
SIGNS = {  # that some host shows while a fault lasts
    "quorum-loss": "[ -d " + DATA + " ] && ! systemctl is-active -q steersman-control",
    "partition": "! ip route get 172.29.0.101 || ! ip route get 172.29.0.102",
    "kill-node": "[ ! -d " + DATA + " ] && ! ctr -n steersman tasks list | grep RUNNING",
    "slow-disk": "grep -x 0.5 /run/steersman-drill/setting",
    "full-disk": f"[ $(df --output=avail {DATA} | tail -n 1) = 0 ]",
    "clock-jump": "grep libfaketime /proc/$(systemctl show -P MainPID steersman-control)/maps",
}


@pytest.fixture(scope="module", autouse=True)
def made(site: Site) -> None:
    """The cluster; members have small disks of their own, because this machine's must not be filled."""
    site.leave_out_monitoring()
    site.preload_release()
    for host in site.topology.controls:
        site.on(host, f"mkdir -p {DATA} && mount -t tmpfs -o size=256m,mode=0700 tmpfs {DATA}")
    site.must_play("site.yml")


def drill(site: Site, *arguments: str) -> subprocess.Popen[str]:
    *ssh, _, _ = site.lab.ssh(site.topology.controls[0], "")
    shared = ("-oControlMaster=auto", "-oControlPersist=10", f"-oControlPath={site.home}/%h")
    steer = (str(ROOT / ".venv/bin/steer"), "--config", str(site.secrets / "config.yaml"))
    argv = site.lab.inside(*steer, "drill", "--ssh", shlex.join([*ssh, *shared, "root@{address}"]), *arguments)
    return subprocess.Popen(argv, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)


def await_fault(running: subprocess.Popen[str]) -> None:
    output = ""
    while ", for " not in output:
        line = running.stderr.readline()
        assert line, output
        output += line


def everywhere(site: Site, script: str) -> str:
    return "".join(site.on(host, script) for host in (*site.topology.controls, *site.topology.workers))


def test_nothing_is_done_without_consent(site: Site) -> None:
    running = drill(site, "kill-node")
    assert "--yes" in running.communicate()[1]
    assert running.returncode == 1
    assert "drill-" not in site.steer("get", "namespaces")


@pytest.mark.parametrize("fault", HOST_FAULTS)
def test_promises_hold_and_nothing_is_left(site: Site, fault: str) -> None:
    running = drill(site, fault, "--for", "20s", "--yes", "-o", "json")
    await_fault(running)
    shown = everywhere(site, f"if ({SIGNS[fault]}) >/dev/null 2>&1; then echo yes; fi")
    verdict, errors = running.communicate()
    assert running.returncode == 0, verdict + errors
    promises = json.loads(verdict)["promises"]
    print([one["words"] for one in promises])
    assert shown
    assert promises[1]["figures"] == {"places": 1}
    assert everywhere(site, TRACES) == ""


def test_hosts_heal_by_themselves_when_the_drill_is_killed(site: Site) -> None:
    running = drill(site, "partition", "--for", "10s", "--yes")
    await_fault(running)
    running.kill()
    running.communicate()
    assert "blackhole" in everywhere(site, TRACES)
    eventually(lambda: everywhere(site, TRACES) == "", "the fault is undone", within=600, every=10)
