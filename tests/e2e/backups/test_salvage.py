"""A damaged backup, salvaged with the real commands. `tests/integration/backup/test_salvage.py` judges the files."""

from __future__ import annotations

import json
import subprocess
import time
from pathlib import Path

import pytest

from steersman.document import annotations_of
from steersman_common.volumes.data import HELD, SALVAGED_FROM
from steersman_node.volumes.transfer.changes import RECENT_S
from tests.e2e.advice import follow
from tests.e2e.raised import Lab, eventually
from tests.e2e.sampledata import repository_flags, scale, start_database
from tests.support.resticdamage import Repository, damage

pytestmark = pytest.mark.release

FILL = "for i in $(seq 10 49); do head -c 250000 /dev/urandom >/data/photo$i; done"
SUMS = "cd /data; md5sum photo*"


def test_a_salvaged_claim_is_held_until_its_owner_accepts_the_loss(lab: Lab, namespace: str, tmp_path: Path) -> None:
    flags, claim = repository_flags(tmp_path), f"{namespace}/data-db-0"

    def backup(*arguments: str) -> subprocess.CompletedProcess[str]:
        return lab.run("backup", *arguments, *flags)

    def annotations(name: str) -> dict[str, str]:
        return annotations_of(lab.client.get("pvc", name, namespace))

    def create() -> str:
        return json.loads(backup("create", "-o", "json").stdout)["id"]

    start_database(lab, namespace)
    saved = set(lab.in_pod(namespace, "db-0", f"{FILL}; {SUMS}").splitlines())
    settled = time.time() + RECENT_S
    eventually(lambda: time.time() > settled, "the files are old enough for the index to name them")
    damaged = create()
    repository = Repository(tmp_path / "repository", "--password-file", str(tmp_path / "password"))
    (index,) = json.loads(repository.run("snapshots", "--json", f"--tag=claim={claim}"))
    (layer,) = (tag.replace("layers=", "layer=") for tag in index["tags"] if tag.startswith("layers="))
    victim = repository.pieces(json.loads(repository.run("snapshots", "--json", f"--tag={layer}"))[0]["id"])[1]
    intact = victim.pack.read_bytes()
    damage(victim)

    refused = backup("restore", "--claim", claim, "--salvage")
    assert (refused.returncode, "already has data" in refused.stderr) == (1, True), refused.stderr
    assert not {HELD, SALVAGED_FROM} & set(annotations("data-db-0"))
    assert "--salvage" in backup("restore", "--claim", claim, "--into", "second").stderr
    assert backup("restore", "--claim", claim, "--into", "second", "--salvage").returncode == 1
    assert {HELD, SALVAGED_FROM} & set(annotations("second")) == {SALVAGED_FROM}
    lab.steer("delete", "pvc", "second", "-n", namespace)

    lab.steer("delete", "statefulset/db", "pod/db-0", "pvc/data-db-0", "-n", namespace, "--ignore-not-found")
    for verb in ("restored", "unchanged"):
        result = backup("restore", "-n", namespace, "--salvage", "-o", "json")
        outcome = json.loads(result.stdout)
        assert (result.returncode, outcome["failed"]) == (1, []), result.stderr
        assert any(item.startswith(f"data of claim {claim}") for item in outcome[verb]), outcome
    eventually(lambda: "salvaged" in str(lab.client.list("events", namespace).items), "the agent refuses the pod")
    assert not lab.ready_pods(namespace)
    assert "lacks files" in lab.run("why", "pod/db-0", "-n", namespace).stdout
    follow(lab, result.stderr, "volumes.data: steer annotate pvc {} {}-")
    lab.wait_count(namespace, "", 1)
    restored = set(lab.in_pod(namespace, "db-0", SUMS).splitlines())
    assert set() < restored < saved
    assert {line.split()[1] for line in saved - restored} <= {loss["path"] for loss in outcome["lost"][0]["files"]}

    # A backup of the salvaged claim does not replace the damaged one, which a repair can still heal.
    create()
    victim.pack.write_bytes(intact)
    assert backup("prune", "--keep=1", "--keep-deleted=0s").returncode == 0
    scale(lab, namespace, 0)
    healed = backup("restore", damaged, "--claim", claim, "--overwrite")
    assert healed.returncode == 0, healed.stderr
    assert SALVAGED_FROM not in annotations("data-db-0")
    scale(lab, namespace, 1)
    assert set(lab.in_pod(namespace, "db-0", SUMS).splitlines()) == saved
