"""The runbooks that recover and restore the control plane, and their commands' refusals. The tests follow each other."""

from __future__ import annotations

import json

import pytest

from steersman_lab.topology import Host
from tests.e2e.compose.comparison import write_images
from tests.provisioning.administrator import Administrator
from tests.provisioning.commands import (
    STEER,
    TRACES,
    await_output,
    everywhere,
    fails,
    give,
    join,
    switch_off,
    switch_on,
)
from tests.provisioning.plays import Site
from tests.provisioning.snapshots import restore_snapshot
from tests.support.manual import runbook
from tests.support.restic import create_repository

pytestmark = [
    pytest.mark.release,
    pytest.mark.timeout(3600),
    pytest.mark.parametrize("site", ["ipv4", "ipv6"], indirect=True),
    pytest.mark.usefixtures("cluster"),
]
HOSTS = (3, 2)  # the last host is a spare
RECOVER = "steer cluster recover --apply"
RESTORE = f"RESTIC_PASSWORD=secret {STEER} cluster restore --repo /mnt/backups"
LOG = "/var/lib/steersman/control/raft"
CONTAINERS = "pgrep -x sleep"


def database(name: str, node: Host) -> bytes:
    """A StatefulSet that runs one of the cluster's own images, on `node` if that exists."""
    mounts = [{"name": "data", "mountPath": "/data"}]
    container = {"name": "db", "image": "cases.test/app:latest", "command": ["sleep", "86400"], "volumeMounts": mounts}
    container["envFrom"] = [{"secretRef": {"name": "login"}}]
    on_node = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [node.name]}]}
    preferred = {"preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": on_node}]}
    pod = {"containers": [container], "affinity": {"nodeAffinity": preferred}, "terminationGracePeriodSeconds": 1}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "32Mi"}}}
    spec = {
        "selector": {"matchLabels": {"app": name}},
        "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
        "volumeClaimTemplates": [{"metadata": {"name": "data"}, "spec": claim}],
    }
    return json.dumps(
        {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": name}, "spec": spec}
    ).encode()


def await_data(site: Site, host: Host, **rows: str) -> None:
    for name, content in rows.items():
        await_output(
            site, host, f"steer exec {name}-0 -- sh -c 'echo $password $(cat /data/rows)'", f"hidden {content}"
        )


@pytest.fixture(scope="module")
def cluster(site: Site, admin: Administrator) -> None:
    """Three control hosts and a node, a volume on the first host and one on the node, and a backup."""
    first, second, third, node, _ = everywhere(site)
    pod_range = "fd00:200::/56" if site.topology.ip_family == "ipv6" else "10.200.0.0/16"
    options = (
        f"--registry-mirror docker.io={site.lab.mirror} --cluster-cidr {pod_range} --control-flag=--history-age=4h"
    )
    created = json.loads(admin.on(first, f"steer cluster init --cluster-name shop {options} -o json"))
    for host in (second, third):
        admin.on(host, join(site, created["joinControl"]["token"], "--control"))
    site.on(node, join(site, created["join"]["token"]))
    write_images(site.topology.host_directory(first) / "opt/images.tar")
    site.on(first, "steer image load /opt/images.tar")
    site.on(first, "steer create secret generic login --from-literal password=hidden")
    for name, host in (("lost", first), ("kept", node)):
        site.on(first, f"steer apply -f {give(site, first, f'{name}.json', database(name, host))}")
        await_output(site, first, f"steer exec {name}-0 -- sh -c 'echo saved | tee /data/rows'", "saved\n")
        assert host.name in site.on(first, f"steer get pod {name}-0 -o wide")
    create_repository(site.lab.shared / "backups", "secret")
    site.on(first, "RESTIC_PASSWORD=secret steer backup create --repo /mnt/backups")
    for host in everywhere(site):
        admin.on(host, "echo secret >~/backup-password")
    site.on(first, "steer exec kept-0 -- sh -c 'echo newer >/data/rows'")


def test_both_commands_refuse_while_the_cluster_runs(site: Site) -> None:
    first, _, _, node, spare = everywhere(site)
    assert "the cluster has quorum" in fails(site, first, f"{RECOVER} --yes")
    assert "not a control host" in fails(site, node, f"{RECOVER} --yes")
    assert "already has a cluster's data" in fails(site, first, f"{RESTORE} --yes")
    assert "the cluster is still running" in fails(site, spare, f"{RESTORE} --yes")
    assert site.on(spare, TRACES) == ""


def test_one_survivor_recovers_the_cluster_and_no_container_restarts(site: Site, admin: Administrator) -> None:
    first, second, third, node, spare = everywhere(site)
    containers = site.on(node, CONTAINERS)
    switch_off(site, first, second)
    await_output(site, third, "steer cluster recover", "No leader")
    assert "has survived" in fails(site, spare, f"{RESTORE} --yes")
    assert "pass --yes" in fails(site, third, RECOVER)
    admin.follow(third, runbook("recover-control-plane.md", "Quorum is lost"))
    await_data(site, third, kept="newer")
    assert site.on(node, CONTAINERS) == containers
    repeated = json.loads(site.on(third, f"{RECOVER} -o json"))
    assert (repeated["changed"], repeated["keptLogs"]) == (False, [f"{LOG}.before-1"])


def test_lost_members_that_come_back_are_reported_and_join_with_the_same_command(site: Site) -> None:
    first, second, third, _, _ = everywhere(site)
    site.on(third, "steer create configmap after-recovery")
    for host in (first, second):
        switch_on(site, host)
    await_output(site, third, RECOVER, "runs a second cluster")
    assert "a second cluster may be running" in site.on(third, "journalctl -u steersman-control")
    for host in (first, second):
        print(site.on(host, f"{RECOVER} --yes 2>&1"))
        site.on(host, "steer get configmap after-recovery")
    await_output(site, first, "steer cluster members -o json", '"well": 3')
    await_data(site, first, lost="saved", kept="newer")


def test_the_first_member_is_replaced_as_the_manual_says(site: Site, admin: Administrator) -> None:
    first, _, third, _, _ = everywhere(site)
    site.on(first, f"systemctl stop steersman-control; truncate --size 9 {LOG}/*; systemctl start steersman-control")
    await_output(site, third, "steer cluster members -o json", '"well": 2')
    admin.follow(third, runbook("recover-control-plane.md", "Replace a member"), {"control-3": first.name})
    admin.follow(first, runbook("recover-control-plane.md", "Replace a member", 2))
    site.on(first, "steer get configmap after-recovery")
    await_output(site, third, "steer cluster members -o json", '"well": 3')


def test_a_snapshot_brings_back_deleted_objects_and_keeps_the_volumes(site: Site, admin: Administrator) -> None:
    first = site.topology.controls[0]
    site.on(first, "steer create job report --image cases.test/app -- true")
    admin.follow(first, runbook("recover-control-plane.md", "Snapshots"), {"FILE": "saved.snapshot"})
    site.on(first, "steer delete job report")
    restore_snapshot(admin, site.topology.controls, "saved.snapshot")
    await_output(site, first, "steer cluster members -o json", '"well": 3')
    # A test cannot fill the store's 2 GiB, so this only shows that the command finds Jobs.
    assert "report" in admin.follow(first, runbook("recover-control-plane.md", "The store is full"))
    await_data(site, first, lost="saved", kept="newer")


def test_a_restore_at_a_new_address_keeps_the_surviving_node_and_its_newer_data(
    site: Site, admin: Administrator
) -> None:
    *controls, node, spare = everywhere(site)
    containers = site.on(node, CONTAINERS)
    switch_off(site, *controls)
    assert "pass --yes" in fails(site, spare, RESTORE)
    restore = runbook("recover-control-plane.md", "Restore a whole cluster")
    assert "the restore is incomplete" in admin.follow(spare, restore, code=1)
    errors = fails(site, spare, f"{RESTORE} --delete-missing-nodes -o json >/opt/result")
    assert f"node {node.name} was not deleted" in errors
    site.on(node, json.loads(site.on(spare, "cat /opt/result"))["join"]["command"])
    admin.follow(spare, restore)
    result = json.loads(site.on(spare, f"{RESTORE} -o json"))
    assert (result["cluster"], result["missingNodes"]) == ("shop", [])
    await_data(site, spare, lost="saved", kept="newer")
    assert site.on(node, CONTAINERS) == containers
    assert "--history-age 4h" in site.on(spare, "systemctl cat steersman-control")


def test_one_command_restores_everything_when_all_machines_are_lost(site: Site) -> None:
    first, _, _, node, spare = everywhere(site)
    switch_off(site, node, spare)
    switch_on(site, first)
    site.on(first, "steer cluster uninstall --force --yes --delete-volumes --timeout 10s")
    print(site.on(first, f"{RESTORE} --yes --delete-missing-nodes 2>&1"))
    await_data(site, first, lost="saved", kept="saved")


def test_the_only_control_host_is_restored_in_place_after_it_has_lost_its_log(site: Site) -> None:
    first = site.topology.controls[0]
    site.on(first, "RESTIC_PASSWORD=secret steer backup create --repo /mnt/backups")
    site.on(first, "steer exec kept-0 -- sh -c 'echo newest >/data/rows'")
    containers = site.on(first, CONTAINERS)
    site.on(first, f"systemctl stop steersman-control && rm -r {LOG} && systemctl start steersman-control")
    site.on(first, f"{RESTORE} --yes")
    await_data(site, first, lost="saved", kept="newest")
    assert site.on(first, CONTAINERS) == containers
