"""reboot.yml on three hosts that are members and nodes, under load from outside. The tests follow each other.

A host's systemd shuts down as usual, but its last unit only writes a file, because the kernel is this machine's. A thread
then cuts the host's power and boots it again. The updates come from a repository on the host's own disk.
"""

from __future__ import annotations

import json
import os
import signal
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import pytest
import yaml

from steersman_lab import hosts
from steersman_lab.drill.applications import deployment, pod, service
from steersman_lab.topology import SEGMENT, Host
from tests.e2e.raised import eventually
from tests.provisioning.plays import COMMAND_S, PLAY_S, Site
from tests.support.manual import runbook

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600)]
HOSTS = (3, 0)
PLAYBOOK = "reboot.yml"
BALANCER = Host("balancer", "node", str(SEGMENT[240]))
HARMLESS_REBOOT = """
set -e; cd /etc/systemd/system; mkdir systemd-reboot.service.d systemd-binfmt.service.d
printf '[Unit]\\nSuccessAction=none\\n[Service]\\nType=oneshot\\nExecStart=/bin/touch /halted\\n' \\
  >systemd-reboot.service.d/lab.conf
printf '[Service]\\nExecStop=\\n' >systemd-binfmt.service.d/lab.conf
systemctl daemon-reload
test "$(systemctl show -P SuccessAction systemd-reboot.service)" = none
"""
OFFER_UPDATE = """
set -e; mkdir -p /opt/updates /tmp/package/DEBIAN; cd /opt/updates
for version in 1 2; do
  printf 'Package: greeting\\nVersion: %s\\nArchitecture: all\\nMaintainer: test\\nDescription: test\\n' \\
    $version >/tmp/package/DEBIAN/control
  dpkg-deb --build /tmp/package greeting-$version.deb
done
dpkg --install greeting-1.deb
{ cat /tmp/package/DEBIAN/control; echo Filename: ./greeting-2.deb; echo Size: $(stat -c %s greeting-2.deb)
  echo SHA256: $(sha256sum <greeting-2.deb | cut -d' ' -f1); } >Packages
echo 'deb [trusted=yes] file:/opt/updates ./' >/etc/apt/sources.list
"""


class Firmware:
    """Boots each host that has shut down for a reboot, unless it is `broken`."""

    def __init__(self, site: Site) -> None:
        self.site = site
        self.reboots: list[str] = []
        self.broken: set[str] = set()
        self.stop = threading.Event()

    def run(self) -> None:
        topology = self.site.topology
        while not self.stop.wait(0.2):
            for host in topology.controls:
                halted = topology.host_directory(host) / "written/halted"
                if halted.exists():
                    hosts.kill(topology, host)
                    halted.unlink()
                    self.reboots.append(host.name)
                    if host.name not in self.broken:
                        self.boot(host)

    def boot(self, host: Host) -> None:
        self.site.lab.boot(host)
        self.site.lab.wait(host)


def apply(site: Site, *objects: dict[str, Any]) -> None:
    file = site.home / "objects.json"
    file.write_text(json.dumps({"apiVersion": "v1", "kind": "List", "items": objects}))
    site.steer("apply", "-f", str(file))


def items(site: Site, *query: str) -> list[dict[str, Any]]:
    return json.loads(site.steer("get", *query, "-o", "json"))["items"]


def cordoned(site: Site) -> list[str]:
    return [node["metadata"]["name"] for node in items(site, "nodes") if node["spec"].get("unschedulable")]


def nodes_of(site: Site, app: str) -> list[str]:
    return sorted(replica["spec"]["nodeName"] for replica in items(site, "pods", "-l", f"app={app}"))


def names(site: Site) -> list[str]:
    return [host.name for host in site.topology.controls]


@pytest.fixture(scope="module")
def installed(site: Site) -> Iterator[Firmware]:
    """Both replicas of `web` are on the first host, and it has no disruption budget. `db` has a local volume."""
    site.leave_out_monitoring()
    groups = site.inventory["all"]["children"]
    groups["nodes"]["hosts"] = dict(groups["control"]["hosts"])
    site.preload_release()
    site.must_play("site.yml", steersman_load_balancer_addresses=f"{BALANCER.address}/32")
    for host in site.topology.controls:
        site.on(host, HARMLESS_REBOOT + OFFER_UPDATE)

    web = deployment("web", 2, terminationGracePeriodSeconds=7)
    web["spec"]["template"]["spec"]["containers"][0] |= yaml.safe_load(
        runbook("reboots.md", "Keep an application available").text
    )
    balancer = service("web")
    balancer["spec"]["type"] = "LoadBalancer"
    request = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "db"}, "spec": request}
    db = deployment("db", 1, "sleep 86400", volumes=[{"name": "db", "persistentVolumeClaim": {"claimName": "db"}}])
    site.steer("cordon", *names(site)[1:])
    apply(site, web, balancer, claim, db, deployment("workers", 3, "sleep 86400"))
    for name in ("web", "db", "workers"):
        site.steer("rollout", "status", f"deployment/{name}")
    site.steer("uncordon", *names(site)[1:])
    curl = ("curl", "-fm5", "--noproxy", "*", BALANCER.address)
    eventually(lambda: site.run(*curl).returncode == 0, "the load balancer answers", every=1)

    firmware = Firmware(site)
    with ThreadPoolExecutor() as threads:
        running = threads.submit(firmware.run)
        try:
            yield firmware
        finally:
            firmware.stop.set()
        running.result()


@pytest.fixture
def firmware(installed: Firmware) -> Firmware:
    installed.reboots.clear()
    return installed


def test_losses_stop_the_playbook_before_it_changes_a_host(site: Site, firmware: Firmware) -> None:
    apply(site, pod("notes", volumes=[{"name": "drafts", "emptyDir": {}}]))
    site.steer("wait", "pod/notes", "--for=condition=Ready", f"--timeout={COMMAND_S:.0f}s")
    refused = site.play(PLAYBOOK)
    assert refused.code != 0
    assert "default/notes loses the data of its temporary volume drafts" in refused.one_line
    assert "default/notes has no controller" in refused.one_line

    checked = site.must_play(PLAYBOOK, "--check", delete_emptydir_data=True, force=True)
    assert "deployment/db in default is down until control-1 is back" in checked.one_line
    assert (firmware.reboots, cordoned(site)) == ([], [])
    site.steer("delete", "pod", "notes")


def test_all_hosts_are_updated_and_rebooted_without_a_failed_request(site: Site, firmware: Firmware) -> None:
    commands = runbook("reboots.md", "Update and reboot all hosts").text
    with site.load(80, [BALANCER]) as load:
        done = site.run("env", f"ANSIBLE_INVENTORY={site.home}/inventory.yml", "sh", "-ec", commands, timeout=PLAY_S)
    assert done.returncode == 0, (done.stdout + done.stderr)[-6000:]
    assert firmware.reboots == names(site)
    assert load.refused == []
    assert load.answered.total() > 100
    assert {site.on(host, "dpkg-query -Wf '${Version}' greeting") for host in site.topology.controls} == {"2"}
    assert cordoned(site) == []
    assert nodes_of(site, "workers") == names(site)
    assert len(set(nodes_of(site, "web"))) == 2
    assert "reboot-" not in json.dumps([node["metadata"].get("annotations") for node in items(site, "nodes")])


def test_a_host_that_does_not_return_stops_every_run_until_it_is_back(site: Site, firmware: Firmware) -> None:
    first, second, third = names(site)
    firmware.broken = {second}
    with site.load(80, [BALANCER]) as load:
        played = site.play(PLAYBOOK, "--limit", f"{second},{third}", reboot_timeout_s=30, update_packages=False)
        assert played.code != 0
        assert f"Stopped at {second}" in played.one_line
        assert f"the member {second} is not healthy" in site.play(PLAYBOOK, "--limit", first).one_line
        assert (firmware.reboots, cordoned(site)) == ([second], [second])

        firmware.broken = set()
        firmware.boot(site.topology.controls[1])
        site.must_play(PLAYBOOK, "--limit", f"{first},{second}", update_packages=False)
    assert (firmware.reboots, cordoned(site)) == ([second, second, first], [])
    assert load.refused == []


def test_a_repeat_after_an_interruption_uncordons_only_what_the_playbook_cordoned(
    site: Site, firmware: Firmware
) -> None:
    first, second, third = names(site)
    site.steer("cordon", third)
    with site.load(80, [BALANCER]) as load:
        playbook = site.start("ansible-playbook", "-i", str(site.home / "inventory.yml"), PLAYBOOK)
        try:
            eventually(lambda: first in cordoned(site), "the first drain begins", within=COMMAND_S)
        finally:
            os.killpg(playbook.pid, signal.SIGKILL)
            playbook.wait()
        assert (firmware.reboots, cordoned(site)) == ([], [first, third])
        site.must_play(PLAYBOOK, update_packages=False)
    assert (firmware.reboots, cordoned(site)) == ([first, second, third], [third])
    assert sorted(set(nodes_of(site, "web"))) == [first, second]
    assert load.refused == []
