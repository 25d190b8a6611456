"""site.yml reports what is wrong with a host or the inventory, before it changes anything."""

from __future__ import annotations

import copy

import pytest

from tests.provisioning.ansibles import each_ansible
from tests.provisioning.plays import PLAY_S, Site

pytestmark = [pytest.mark.timeout(3 * PLAY_S), each_ansible]
HOSTS = (1, 1)
TAKEN = "172.29.0.50"  # an address that two hosts have


@pytest.mark.release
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


@pytest.mark.release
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
