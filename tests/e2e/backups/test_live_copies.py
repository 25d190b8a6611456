"""A claim that gets a live copy is held. A pre-backup hook that fails makes the copies live, whatever the disk."""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from steersman.document import annotations_of
from steersman_common.backups.results import ACCEPT_LIVE
from steersman_common.volumes.data import FROM_LIVE_COPY, HELD
from tests.e2e.advice import follow
from tests.e2e.raised import Lab, eventually
from tests.e2e.sampledata import repository_flags, scale, start_database

pytestmark = pytest.mark.release

CLAIM = "data-db-0"
HOOK = "pre.hook.backup.velero.io"


class Shop:
    """A database with a consistent backup, whose later copies are live."""

    def __init__(self, lab: Lab, namespace: str, directory: Path) -> None:
        self.lab = lab
        self.namespace = namespace
        self.flags = repository_flags(directory)
        start_database(lab, namespace)
        self.consistent = self.create()["id"]
        failing = (f"{HOOK}/command=false", f"{HOOK}/on-error=Continue")
        lab.steer("annotate", "-n", namespace, "pod/db-0", "--overwrite", *failing)

    def backup(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return self.lab.run("backup", *arguments, *self.flags)

    def create(self) -> dict:
        result = self.backup("create", "-o", "json")
        manifest = json.loads(result.stdout)
        assert result.returncode == (0 if manifest["status"] == "Complete" else 1), result.stderr
        return manifest

    def restore_claim(self, backup_id: str, *flags: str) -> subprocess.CompletedProcess[str]:
        return self.backup("restore", backup_id, "--claim", f"{self.namespace}/{CLAIM}", *flags)

    def hold(self, claim: str = CLAIM) -> str | None:
        return annotations_of(self.lab.client.get("pvc", claim, self.namespace)).get(HELD)


@pytest.fixture
def shop(lab: Lab, namespace: str, tmp_path: Path) -> Shop:
    eventually(lambda: not lab.client.list("pods", fields="metadata.name=db-0").items, "the earlier test's pod is gone")
    return Shop(lab, namespace, tmp_path)


def test_no_pod_starts_on_a_live_copy_until_its_owner_releases_the_claim(lab: Lab, namespace: str, shop: Shop) -> None:
    live = shop.create()
    assert live["status"] == "Partial"
    lab.steer("delete", "statefulset/db", "pod/db-0", f"pvc/{CLAIM}", "-n", namespace, "--ignore-not-found")
    for _attempt in range(2):
        result = shop.backup("restore", live["id"], "-n", namespace)
        assert result.returncode == 1, result.stderr
    eventually(lambda: "live copy" in str(lab.client.list("events", namespace).items), "the agent refuses the pod")
    assert not lab.ready_pods(namespace)
    assert shop.create()["status"] == "Partial", "the held files do not pass for a backup either"

    follow(lab, result.stderr, "volumes.data: steer annotate pvc {} {}-")
    lab.wait_count(namespace, "", 1)
    assert lab.in_pod(namespace, "db-0", "cat /data/rows").strip() == "saved"
    assert shop.restore_claim(live["id"], "--keep-changes").returncode == 0
    assert shop.hold() is None


def test_a_second_claim_and_its_clone_are_held(lab: Lab, namespace: str, shop: Shop) -> None:
    assert shop.restore_claim(shop.create()["id"], "--into", "second").returncode == 1
    spec = {
        "accessModes": ["ReadWriteOnce"],
        "resources": {"requests": {"storage": "16Mi"}},
        "dataSource": {"kind": "PersistentVolumeClaim", "name": "second"},
    }
    clone = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "clone"}, "spec": spec}
    lab.apply(clone, namespace=namespace)
    eventually(lambda: lab.client.get("pvc", "clone", namespace)["status"]["phase"] == "Bound", "the clone is bound")
    assert [shop.hold(claim) for claim in (CLAIM, "second", "clone")] == [None, FROM_LIVE_COPY, FROM_LIVE_COPY]


def test_an_overwrite_sets_the_hold_and_a_consistent_copy_ends_it(lab: Lab, namespace: str, shop: Shop) -> None:
    live = shop.create()["id"]
    assert shop.restore_claim(live, "--overwrite").returncode == 1
    assert shop.hold() is None, "the claim is in use, and has kept its data"
    scale(lab, namespace, 0)
    assert shop.restore_claim(live, "--overwrite").returncode == 1
    assert shop.hold() == FROM_LIVE_COPY
    assert shop.restore_claim(shop.consistent, "--overwrite").returncode == 0
    assert shop.hold() is None


def test_an_accepted_live_copy_is_complete_and_not_held(lab: Lab, namespace: str, shop: Shop) -> None:
    lab.steer("annotate", "-n", namespace, f"pvc/{CLAIM}", f"{ACCEPT_LIVE}=true")
    accepted = shop.create()
    assert (accepted["status"], accepted["consistent"]) == ("Complete", False)
    assert shop.restore_claim(accepted["id"], "--into", "second").returncode == 0
    assert shop.hold("second") is None
