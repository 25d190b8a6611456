"""One file comes back from a backup, and another cluster shares the repository."""

from __future__ import annotations

import base64
from copy import copy
from dataclasses import replace
from typing import Final

from steersman import config
from steersman.testing import local_cluster
from tests.e2e.journey.applications import CLAIMS
from tests.e2e.journey.opening import KEPT_BACKUPS
from tests.e2e.journey.owner import Owner
from tests.e2e.journey.plan import PRUNES, step
from tests.e2e.journey.record import NOTES
from tests.e2e.journey.steps import data

FILE: Final = "uploads/März 17.pdf"
FILE_BYTES: Final = 600


def _in_notes(owner: Owner, script: str) -> None:
    file = owner.cluster.directory / "compose.yaml"
    owner.steer("compose", "-f", str(file), "exec", "-T", NOTES.name, "sh", "-ec", f"cd /data; {script}")


def _upload(owner: Owner, contents: bytes) -> None:
    _in_notes(owner, f"mkdir -p uploads; echo {base64.b64encode(contents).decode()} | base64 -d >'{FILE}'; sync -f .")


@step(NOTES.name, PRUNES, delay_s=20)
def fetch_file(owner: Owner) -> None:
    """A file is overwritten, and backed up again. The owner wants the earlier one, and the notes keep running."""
    versions = {}
    for _ in range(2):
        _upload(owner, contents := owner.random.randbytes(FILE_BYTES))
        versions[owner.data("backup", "create")["id"]] = contents
    _in_notes(owner, "rm -rf uploads")
    for backup, contents in versions.items():
        target = owner.cluster.directory / "fetched" / backup
        source = ("--claim", CLAIMS[NOTES], "--path", FILE)
        owner.steer("backup", "fetch", backup, *source, "--to", str(target), "--overwrite")
        if [path.read_bytes() for path in target.rglob("*") if path.is_file()] != [contents]:
            owner.harm("wrong bytes", f"{FILE} of backup {backup}")


@step(PRUNES, delay_s=45)
def foreign_prune(owner: Owner) -> None:
    """A second cluster of the same name keeps only its newest backup. Our schedule may prune meanwhile."""
    owner.steer("backup", "create")  # so that we have more than it keeps
    before = data.own_backups(owner)
    with local_cluster(nodes=0) as second:
        name = config.load(second.kubeconfig).name
        second.kubeconfig.write_text(second.kubeconfig.read_text().replace(name, before[-1]["cluster"]))
        cluster = copy(owner.cluster)
        cluster.environment = owner.cluster.environment | {"STEERSMAN_CONFIG": str(second.kubeconfig)}
        neighbour = Owner(replace(owner.journey, cluster=cluster), "the second cluster", owner.random)
        older, newer = (neighbour.data("backup", "create")["id"] for _ in range(2))
        neighbour.steer("backup", "prune", "--keep", "1")
    left = {backup["id"] for backup in owner.data("backup", "list")["backups"]}
    if older in left or newer not in left:
        owner.harm("wrong prune", "the second cluster has not kept exactly its newest backup")
    earlier = {backup["id"] for backup in before if backup["status"] == "Complete"}
    later = {backup["id"] for backup in data.own_backups(owner)}
    if lost := earlier.intersection(sorted(earlier | later)[-KEPT_BACKUPS:]) - later:
        owner.give_up("lost backups", f"another cluster's prune has deleted {sorted(lost)}")
    owner.steer("backup", "verify", data.complete_backups(owner)[-1]["id"])
