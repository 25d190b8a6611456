"""A cluster on bare hosts by one play: it works, a second run changes nothing, and what is wrong with a host is reported
before it is touched.
"""

from __future__ import annotations

import copy
from pathlib import Path

import pytest

from tests.e2e.raised import eventually
from tests.provisioning.plays import PLAY_S, ROOT, Played, Site

pytestmark = pytest.mark.timeout(3 * PLAY_S)
HOSTS = (1, 1)
GUESTBOOK = str(ROOT / "examples" / "guestbook")
TAKEN = "172.29.0.50"  # an address that two hosts have


@pytest.mark.slow
def test_what_is_wrong_with_a_host_is_reported_before_anything_is_changed(site: Site) -> None:
    control, node = (*site.topology.controls, *site.topology.workers)
    site.on(control, "mkdir /etc/other && echo 'other 0123456789ab' >/etc/other/cluster")
    site.on(control, """echo 'printf Welcome; trap "echo Goodbye" EXIT' >.bashrc""")  # surrounds all output
    right = site.inventory
    site.inventory = copy.deepcopy(right)
    site.inventory["all"]["children"]["control"]["hosts"][control.name]["steersman_address"] = TAKEN
    # Other directories than those of the cluster that the other tests install.
    site.inventory["all"]["vars"] |= {"steersman_etc": "/etc/other", "steersman_home": "/opt/other"}
    for host in (control, node):
        site.on(host, f"ip address add {TAKEN}/24 dev eth0")
    try:
        result = site.play("site.yml", common_kernel_min="99.0", common_disk_min_mib=10**9, common_clock_limit_s=-1)
    finally:
        site.inventory = right
        for host in (control, node):
            site.on(host, f"ip address delete {TAKEN}/24 dev eth0")
        site.on(control, "rm -r /etc/other .bashrc")

    assert result.code != 0
    assert set(result.changed.values()) == {0}
    for host in (control, node):
        assert f"{host.name}: its kernel " in result.one_line
    for problem in ("is older than 99.0", "its clock is ", "MiB are required", "the cluster other 0123456789ab"):
        assert problem in result.one_line
    assert f"on its network also has the address {TAKEN}" in result.one_line
    assert site.on(node, "ls -d /opt/other /etc/other 2>/dev/null || true") == ""


@pytest.mark.slow
def test_a_wrong_inventory_and_an_unreachable_host_are_named(site: Site) -> None:
    right = site.inventory
    try:
        site.inventory = copy.deepcopy(right)
        hosts = site.inventory["all"]["children"]["nodes"]["hosts"]
        hosts["node-2"] = dict(hosts["node-1"])
        result = site.play("site.yml", "--limit", "node-2")
        assert "node-2: another host of the inventory has the address" in result.one_line
        hosts["node-2"] = {"ansible_host": "172.29.0.199", "steersman_address": "172.29.0.199"}
        result = site.play("site.yml", "--timeout", "3", "--limit", "nodes")
        assert result.code != 0
        assert result.failed["node-2"] == 1
        assert set(result.changed.values()) == {0}
    finally:
        site.inventory = right


@pytest.fixture(scope="module")
def installed(site: Site) -> None:
    site.must_play("site.yml")


@pytest.fixture(scope="module")
def deployed(site: Site, installed: None) -> Played:
    return site.must_play("deploy-app.yml", app=GUESTBOOK)


@pytest.mark.usefixtures("installed")
@pytest.mark.slow
def test_one_play_makes_a_cluster(site: Site) -> None:
    nodes = site.steer("get", "nodes", "-o", "name").split()
    assert nodes == ["node/node-1"]
    assert "--initial-cluster" not in site.on(site.topology.controls[0], "cat /etc/steersman/first-start")


@pytest.mark.slow
@pytest.mark.usefixtures("installed")
def test_a_second_run_changes_nothing(site: Site) -> None:
    again = site.must_play("site.yml")
    assert set(again.changed.values()) == {0}, again.output


@pytest.mark.slow
def test_an_application_is_deployed_and_left_alone_when_nothing_changed(site: Site, deployed: Played) -> None:
    assert deployed.changed["localhost"] == 1
    assert "3/3" in site.steer("get", "deployments", "frontend")
    assert site.must_play("deploy-app.yml", app=GUESTBOOK).changed["localhost"] == 0
    missing = site.play("deploy-app.yml", app=str(Path("/no/such/app")))
    assert missing.code != 0
    assert "Not found: /no/such/app" in missing.one_line


@pytest.mark.usefixtures("deployed")
@pytest.mark.slow
def test_an_ingress_is_served_with_what_the_release_holds(site: Site) -> None:
    site.steer("create", "ingress", "guestbook", "--rule", "guestbook.example/*=frontend:80")
    ask = f"curl -s -m 5 -H 'Host: guestbook.example' http://{site.topology.workers[0].address}/ || true"
    eventually(lambda: "Welcome" in site.on(site.topology.controls[0], ask), "the guestbook opens", every=0.5)
    site.steer("delete", "ingress", "guestbook")


@pytest.mark.usefixtures("installed")
@pytest.mark.slow
def test_prometheus_finds_and_reaches_everything(site: Site) -> None:
    site.await_scraped()


@pytest.mark.usefixtures("installed")
@pytest.mark.slow
def test_a_policy_is_simulated_and_sandboxed_under_the_unit(site: Site, tmp_path: Path) -> None:
    (tmp_path / "reader.py").write_text(
        "from steersman.policies import validate\n"
        "validate('configmaps')(lambda configmap: open('/etc/steersman/pki/ca.key').read())\n"
    )
    # Landlock answers EACCES. Without it, the seccomp filter would answer EPERM.
    with pytest.raises(AssertionError, match=r"fails on configmaps: .*Permission denied: '/etc/steersman/pki/ca\.key'"):
        site.steer("policy", "apply", str(tmp_path / "reader.py"))


@pytest.mark.usefixtures("installed")
@pytest.mark.slow
def test_units_are_hardened(site: Site) -> None:
    """What systemd says of them, from 0 (sealed) to 10 (open). An agent mounts, makes namespaces and enters them:
    little can be taken from it.
    """
    for host, unit, most in (
        (site.topology.controls[0], "steersman-control", 2.0),
        (site.topology.workers[0], "steersman-node", 9.6),
    ):
        verdict = site.on(host, f"systemd-analyze security --no-pager {unit}").strip().splitlines()[-1]
        print(verdict)
        assert float(verdict.split("level for")[1].split(": ")[1].split()[0]) <= most, verdict
