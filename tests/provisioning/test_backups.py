"""The runbooks on backups and restores, on one installed host. The tests follow each other."""

from __future__ import annotations

import json
import re
import shutil
from pathlib import Path

import pytest

from steersman_lab.topology import Host
from tests.provisioning.administrator import USER, Administrator
from tests.provisioning.commands import await_output, give, switch_off, switch_on
from tests.provisioning.plays import Site
from tests.provisioning.shop import Shop, claim_spec
from tests.provisioning.snapshots import restore_snapshot
from tests.support.manual import runbook
from tests.support.restic import make_cheap

pytestmark = [
    pytest.mark.release,
    pytest.mark.needs("minio"),
    pytest.mark.timeout(3600),
    pytest.mark.usefixtures("cluster"),
]
HOSTS = (1, 0)
S3_KEY = "only-a-test"
SERVE_S3 = f"""
set -e
chmod +x /opt/minio
echo 127.0.0.1 s3.example.com >>/etc/hosts
mkdir /opt/certificates
cd /opt/certificates
openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=s3 -addext subjectAltName=DNS:s3.example.com \\
  -keyout private.key -out public.crt
cat public.crt >>/etc/ssl/certs/ca-certificates.crt
systemd-run -E HOME=/root -E MINIO_UPDATE=off -E MINIO_BROWSER=off -E MINIO_ROOT_USER={S3_KEY} \\
  -E MINIO_ROOT_PASSWORD={S3_KEY} /opt/minio server --certs-dir $PWD --address 127.0.0.1:443 /opt/s3
"""


@pytest.fixture(scope="module")
def host(site: Site) -> Host:
    return site.topology.controls[0]


@pytest.fixture(scope="module")
def cluster(site: Site, shop: Shop, host: Host) -> None:
    shop.steer(f"cluster init --registry-mirror registry.lab={site.lab.mirror}")
    shop.deploy(host)
    site.on(host, f"install -d -o {USER} /mnt/backups")


def back_up(shop: Shop) -> str:
    return json.loads(shop.steer("backup create -o json"))["id"]


def statuses(shop: Shop) -> dict[str, str]:
    """The status of each backup by its ID, oldest first."""
    rows = shop.steer("backup list").splitlines()[1:]
    return {row.split()[0]: re.findall("Complete|Partial|Damaged", row)[0] for row in rows}


def restore_deleted_claim(shop: Shop) -> None:
    shop.stop()
    shop.steer("delete pvc data-db-0 -n shop")
    shop.admin.follow(shop.host, runbook("restore.md", "Restore one claim"))
    shop.start()


def find_archive(shop: Shop, backup: str) -> tuple[dict[str, str], bool]:
    """The names for the blocks that extract the claim's archive, and whether that is incremental."""
    table = shop.admin.follow(shop.host, runbook("restore.md", "Restore files without Steersman"), {"ID": backup})
    (snapshot,) = re.findall(r"^[0-9a-f]{8}(?= )", table, re.MULTILINE)
    (volume,) = re.findall(r"/(pvc-\S+)\.tar", table)
    return {"SNAPSHOT": snapshot, "pvc-…": volume}, "layers=" in table


def test_a_deleted_claim_is_restored_from_the_first_backup(admin: Administrator, shop: Shop, host: Host) -> None:
    admin.follow(host, runbook("backup.md", "Create a backup"))
    make_cheap(admin.site.lab.shared / "backups", admin.on(host, "cat ~/backup-password").strip())
    admin.on(host, "unset RESTIC_PASSWORD_FILE RESTIC_REPOSITORY")
    shop.write("later")

    assert "Complete" in admin.follow(host, runbook("restore.md", "Restore a claim or a namespace"))
    restore_deleted_claim(shop)
    shop.await_rows("saved")
    assert shop.steer("exec db-0 -n shop -- cat /data/checkpoint") == "-U postgres -c CHECKPOINT\n"


def test_wrong_data_is_replaced_and_stays_in_a_backup(admin: Administrator, shop: Shop, host: Host) -> None:
    older, *_ = statuses(shop)
    shop.write("wrong")
    admin.follow(host, runbook("restore.md", "Replace a claim's data"), {"ID": older})
    shop.await_rows("saved")

    *_, newer = statuses(shop)
    names, is_incremental = find_archive(shop, newer)
    assert is_incremental
    admin.follow(host, runbook("restore.md", "Restore files without Steersman", 2), names | {"DIRECTORY": "layered"})
    assert admin.on(host, "sudo cat layered/rows") == "wrong\n"


def test_a_namespace_is_copied_and_restored(admin: Administrator, shop: Shop, host: Host) -> None:
    shop.write("orders")
    back_up(shop)
    admin.follow(host, runbook("restore.md", "Copy a namespace"))
    shop.await_rows("orders", "copy")

    shop.steer("delete namespace shop copy")
    admin.follow(host, runbook("restore.md", "Restore a namespace"))
    shop.await_rows("orders")


def test_a_mistake_is_undone(admin: Administrator, shop: Shop, host: Host) -> None:
    shop.steer("delete service db -n shop")
    (revision,) = re.findall(r"^\d+", shop.steer("history --limit 1"), re.MULTILINE)
    screen = admin.follow(host, runbook("restore.md", "Undo a mistake"), {"812": revision})
    assert re.search(rf"^{revision} .*service", screen, re.MULTILINE | re.IGNORECASE)
    shop.await_rows("orders")


def test_a_backup_is_complete_once_a_host_path_is_excluded(admin: Administrator, shop: Shop, host: Host) -> None:
    spec = {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "32Mi"}, "hostPath": {"path": "/var/cache/shop"}}
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "cache"}, "spec": spec}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "cache"}}
    shop.apply(volume, claim | {"spec": claim_spec(storageClassName="", volumeName="cache")}, namespace="default")
    shop.steer("wait pvc/cache --for=jsonpath={.status.phase}=Bound")
    shop.steer("backup create", code=1)

    admin.follow(host, runbook("backup.md", "What a backup does not contain"))
    admin.follow(host, runbook("backup.md", "Create a backup", 2))
    assert list(statuses(shop).values())[-2:] == ["Partial", "Complete"]


def test_an_accepted_live_copy_is_restored(admin: Administrator, shop: Shop, host: Host) -> None:
    hook = "pre.hook.backup.velero.io"
    shop.steer(f"annotate pod db-0 -n shop --overwrite {hook}/command=/bin/false {hook}/on-error=Continue")
    shop.write("live")
    shop.steer("backup create", code=1)
    assert list(statuses(shop).values())[-1] == "Partial"
    assert "hook" in admin.follow(host, runbook("backup.md", "A backup has live copies"))

    admin.follow(host, runbook("backup.md", "A backup has live copies", 2), {"uploads": "data-db-0"})
    back_up(shop)
    restore_deleted_claim(shop)
    shop.await_rows("live")


def test_the_files_of_a_whole_archive_are_extracted(admin: Administrator, shop: Shop, host: Host) -> None:
    shop.write("whole")
    inside = f"/var/lib/steersman/volumes/{shop.volume()}/mounted"  # a volume with a mount is not saved incrementally
    admin.site.on(host, f"mount --mkdir -t tmpfs tmpfs {inside}")
    names, is_incremental = find_archive(shop, back_up(shop))
    admin.site.on(host, f"umount {inside}")
    assert not is_incremental
    admin.follow(host, runbook("restore.md", "Restore files without Steersman", 3), names | {"DIRECTORY": "whole"})
    assert admin.on(host, "sudo cat whole/rows") == "whole\n"


def test_a_corrupt_repository_is_repaired(admin: Administrator, shop: Shop, host: Host) -> None:
    shop.write("repaired")
    shop.steer("exec db-0 -n shop -- dd if=/dev/urandom of=/data/table bs=1M count=4")
    damaged = back_up(shop)
    pack = max(admin.site.lab.shared.glob("backups/data/*/*"), key=lambda path: path.stat().st_size)
    with pack.open("r+b") as file:
        file.seek(2**21)
        file.write(bytes(64))
    shop.steer("backup verify", code=1)
    admin.on(host, "unset RESTIC_PASSWORD_FILE RESTIC_REPOSITORY")

    admin.follow(host, runbook("restore.md", "Repair a backup repository"))
    assert pack.name[:8] in admin.follow(host, runbook("restore.md", "2. Remove corrupt files"), code=1)
    admin.on(host, f"mv /mnt/backups/data/{pack.name[:2]}/{pack.name} .")
    admin.follow(host, runbook("restore.md", "3. Rebuild the index"))
    admin.follow(host, runbook("restore.md", "4. Make a backup"))
    for command in re.findall(r"`(restic .*?forget .*?)`", admin.on(host, f"steer backup verify {damaged} 2>&1 || :")):
        admin.on(host, command)
    shop.steer("backup verify")

    restore_deleted_claim(shop)
    shop.await_rows("repaired")


def test_the_control_plane_starts_from_the_files_of_a_backup(admin: Administrator, shop: Shop, host: Host) -> None:
    """The claim has got a new volume since the last backup, so the restored state points to an outdated one."""
    newer = shop.volume()
    shop.write("newer")
    shop.steer("delete service db -n shop")
    admin.follow(host, runbook("recover-control-plane.md", "Restore to a lab, with Ansible or by hand"))
    admin.on(host, "for file in ca.key encryption-keys.json; do sudo cmp {restored,/etc/steersman}/pki/$file; done")
    restore_snapshot(admin, [host], "restored/state.snapshot")

    await_output(admin.site, host, "steer describe pod db-0 -n shop", f"in the orphaned volume {newer}")
    admin.follow(host, runbook("recover.md", "Pods wait after a snapshot was restored"))
    shop.await_rows("repaired")


def test_missing_data_is_restored_after_a_prune_or_given_up(admin: Administrator, shop: Shop, host: Host) -> None:
    def lose_data() -> None:
        name = shop.volume()
        volumes = admin.site.topology.host_directory(host) / "steersman/volumes"
        switch_off(admin.site, host)
        shutil.rmtree(volumes / name)
        for file in volumes.glob(f"*{name}*"):
            file.unlink()
        switch_on(admin.site, host)
        await_output(admin.site, host, "steer get pvc data-db-0 -n shop -o yaml", "DataMissing")

    before = statuses(shop)
    admin.follow(host, runbook("backup.md", "Delete old backups"))
    assert statuses(shop).keys() < before.keys()

    lose_data()
    assert "Missing" in admin.follow(host, runbook("recover.md", "Recover a volume"))
    admin.follow(host, runbook("recover.md", "A claim's data is missing"))
    shop.await_rows("repaired")

    lose_data()
    admin.follow(host, runbook("recover.md", "A claim's data is missing", 2))
    shop.await_rows("curl: (22) The requested URL returned error: 404")


def test_a_scheduled_backup_is_restored_from_s3(admin: Administrator, shop: Shop, host: Host) -> None:
    give(admin.site, host, "minio", Path(str(shutil.which("minio"))).read_bytes())
    admin.site.on(host, SERVE_S3)
    await_output(admin.site, host, "curl -fsS https://s3.example.com/minio/health/cluster && echo serves", "serves")
    shop.write("scheduled")
    admin.follow(host, runbook("backup.md", "Scheduled backups"), {"…": S3_KEY})
    assert statuses(shop), "the first repository's password is kept"

    shop.write("later")
    admin.on(host, "export RESTIC_REPOSITORY=s3:https://s3.example.com/backups")
    restore_deleted_claim(shop)
    shop.await_rows("scheduled")
