"""The runbooks on a lost node and its volume, with a backup schedule under the real systemd unit.

The tests follow each other.
"""

from __future__ import annotations

import json
import re

import pytest

from steersman_lab.drill.applications import pod
from tests.e2e.raised import eventually
from tests.provisioning.administrator import Administrator
from tests.provisioning.commands import await_output, everywhere, fails, switch_off, switch_on
from tests.provisioning.plays import Site
from tests.provisioning.shop import Shop
from tests.support.manual import runbook
from tests.support.restic import make_cheap

pytestmark = [pytest.mark.release, pytest.mark.timeout(3600), pytest.mark.usefixtures("cluster")]
HOSTS = (1, 1)
BACKUP = "RESTIC_PASSWORD=test RESTIC_REPOSITORY=/mnt/backups steer backup"
SET = f"{BACKUP} schedule set @daily --keep 1"
AGENT_LOG = "journalctl -u steersman-node"
# An installed member refuses to do this. One that was started by hand keeps --initial-cluster, and may lose its record.
START_EMPTY_CLUSTER = """
systemctl stop steersman-control
rm -r /var/lib/steersman/control/raft /etc/steersman/pki/membership.json
echo STEERSMAN_MEMBERS=--initial-cluster={member} >/etc/steersman/first-start
systemctl start steersman-control
"""


@pytest.fixture(scope="module")
def cluster(site: Site, admin: Administrator, shop: Shop) -> None:
    _, node = everywhere(site)
    created = json.loads(shop.steer(f"cluster init --registry-mirror registry.lab={site.lab.mirror} -o json"))
    admin.on(node, created["join"]["command"])
    shop.deploy(node)


def rejoin(admin: Administrator) -> None:
    control, node = everywhere(admin.site)
    screen = admin.follow(control, runbook("recover.md", "A node cannot rejoin"))
    (command,) = re.findall(r"echo .* cluster join .*", screen)
    # An attempt to connect while the cluster was starting counts as a heartbeat, and takes the name for one lease.
    eventually(lambda: admin.on(node, command), "the node joins", every=2)


def test_a_directory_is_refused_until_the_unit_may_write_to_it(site: Site, admin: Administrator) -> None:
    control, _ = everywhere(site)
    assert "ReadWritePaths" in fails(site, control, SET)

    admin.follow(control, runbook("backup.md", "A directory on installed machines"))
    await_output(site, control, "steer get nodes", "Ready")
    site.on(control, "mv /usr/bin/restic /usr/bin/restic.off")
    assert "apt install restic" in fails(site, control, SET)
    site.on(control, "mv /usr/bin/restic.off /usr/bin/restic")
    site.on(control, SET)
    make_cheap(site.lab.shared / "backups", "test")
    site.on(control, f"{BACKUP} verify && {BACKUP} schedule run")
    assert site.on(control, f"{BACKUP} list").count("Complete") == 1


def test_a_dead_nodes_application_returns_with_the_backups_data(site: Site, admin: Administrator, shop: Shop) -> None:
    control, node = everywhere(site)
    diagnosis = runbook("recover.md", "Recover a lost node or disk")
    admin.follow(control, diagnosis)
    shop.write("newer")
    switch_off(site, node)
    await_output(site, control, "steer get nodes", "NotReady")
    assert node.name in admin.follow(control, diagnosis, code=1)
    admin.follow(control, runbook("recover.md", "A node is lost"), {"node-2": node.name})
    shop.await_rows("saved")


def test_the_claim_is_switched_to_the_returned_nodes_copy(site: Site, admin: Administrator, shop: Shop) -> None:
    control, node = everywhere(site)
    switch_on(site, node)
    await_output(site, control, "steer volume list", "Orphaned")
    names = {"pvc-3f2a": shop.volume(), "node-2": node.name}
    admin.follow(control, runbook("recover.md", "Switch a claim to a returned node's copy"), names)
    shop.await_rows("newer")


def test_a_deleted_node_rejoins_with_its_volume(site: Site, admin: Administrator, shop: Shop) -> None:
    _, node = everywhere(site)
    shop.steer(f"delete node {node.name}")
    await_output(site, node, AGENT_LOG, "was revoked")
    rejoin(admin)
    shop.steer(f"wait node/{node.name} --for=condition=Ready")
    shop.await_rows("newer")


def test_a_node_joins_a_different_cluster_which_adopts_its_volume(site: Site, admin: Administrator, shop: Shop) -> None:
    control, node = everywhere(site)
    volume = shop.volume()
    site.on(control, START_EMPTY_CLUSTER.format(member=f"{control.name}={control.at(7444)}"))
    await_output(site, node, AGENT_LOG, "belongs to a different cluster")

    admin.follow(node, runbook("recover-control-plane.md", "Agents refuse a different cluster"))
    rejoin(admin)
    shop.steer("create namespace shop")
    names = {"pvc-3f2a": volume, "node-2": node.name}
    admin.follow(control, runbook("recover.md", "Orphaned volumes"), names)
    shop.apply(
        pod(
            "reader",
            volumes=[{"name": "data", "persistentVolumeClaim": {"claimName": "recovered"}}],
            container={"volumeMounts": [{"name": "data", "mountPath": "/data"}]},
        )
    )
    await_output(site, control, "steer exec reader -n shop -- cat /data/rows", "newer\n")
