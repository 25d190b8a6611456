"""The drill `restore-backup`: a namespace is deleted with its volume, and restored from a backup.

The backup goes to a temporary repository and has only the drill's volume, so no other volume is frozen. The rows are
random and are written from outside the pod, so only a restore can bring them back.
"""

from __future__ import annotations

import tempfile
from pathlib import Path
from typing import Final

from steersman import Client, streams
from steersman.clock import SystemClock, SystemEntropy
from steersman.types import Pod
from steersman_cli.machine.progress import Progress
from steersman_common.clusterimages.cluster_registry import ClusterRegistry
from steersman_lab import cluster
from steersman_lab.drill.lostdisk import POD, ROWS, database, eventually
from steersman_lab.drill.verdict import Promise, Verdict
from steersman_lab.topology import LabError, Topology
from steersman_storage.backup.contents import catalog, livecopies
from steersman_storage.backup.repository.restic import BackupError, Restic
from steersman_storage.backup.restoring.restore import Restorer
from steersman_storage.backup.restoring.restoreplan import RestoreOptions
from steersman_storage.backup.saving.create import Creator
from steersman_storage.backup.verifying import verification

NAME: Final = "restore-backup"
MAX_FREEZE_S: Final = 60
FILE: Final = "/data/orders"
CLOCK = SystemClock()


class _Steps:
    """Shows the steps of a backup as the drill's progress."""

    def __init__(self, progress: Progress) -> None:
        self._progress = progress

    def begin(self, step: str, total_bytes: int | None = None) -> None:  # noqa: ARG002
        self._progress(step)

    def advance(self, count: int) -> None:
        """Do nothing, because the drill's volume is too small to need a progress bar."""

    def warn(self, message: str) -> None:
        self._progress(f"warning: {message}")


def judge(written: list[str], restored: list[str], problems: list[str]) -> tuple[Promise, ...]:
    """Evaluate the drill. `problems` are the errors from creating, verifying and restoring the backup."""
    intact = sum(before == after for before, after in zip(written, restored, strict=False))
    return (
        Promise(
            "the backup is verified and restored",
            not problems,
            "; ".join(problems) or "without errors",
            {"problems": problems},
        ),
        Promise(
            "the pod starts with its data", restored == written, f"{intact} of {len(written)} rows", {"rows": intact}
        ),
    )


def _drill(
    topology: Topology, client: Client, restic: Restic, namespace: str, image: str, progress: Progress
) -> Verdict:
    def shell(script: str, stdin: bytes | None = None) -> list[str]:
        result = client.call(lambda api: streams.run(api, POD, ["sh", "-c", script], namespace=namespace, stdin=stdin))
        return result.stdout.decode().split()

    def is_running() -> bool:
        return client.get(Pod, POD, namespace).ready

    def is_deleted() -> bool:
        owners = {
            volume["spec"].get("claimRef", {}).get("namespace") for volume in client.list("persistentvolumes").items
        }
        return namespace not in owners and all(
            d["metadata"]["name"] != namespace for d in client.list("namespaces").items
        )

    client.apply([database(image)], namespace=namespace, check=True)
    if not eventually(is_running):
        raise LabError(f"the drill's pod did not start: steer why -n {namespace} pod/{POD}")
    rows = [SystemEntropy().token(32) for _ in range(ROWS)]
    shell(f"cat >{FILE}", "\n".join(rows).encode())
    progress(f"a StatefulSet has {ROWS} random rows in its volume")

    steps, fault = _Steps(progress), f"the namespace {namespace} is deleted with its volume"
    with ClusterRegistry.of(cluster.access(topology)) as registry:
        manifest, _ = client.call(
            lambda api: Creator(api, registry, restic, topology.name, steps, MAX_FREEZE_S, namespace).run()
        )
        client.delete("namespaces", namespace)
        if not eventually(is_deleted):
            raise LabError(f"the drill's namespace was not deleted: steer why namespace/{namespace}")
        progress(fault)
        began = CLOCK.monotonic()
        backup = catalog.open_backup(restic, manifest.id)
        failures = [*livecopies.defects(manifest), *verification.verify(restic, manifest.id, steps).problems]
        failures += client.call(
            lambda api: Restorer(api, registry, backup, steps, RestoreOptions()).namespace(namespace, "")
        ).failed
    restored = shell(f"cat {FILE}") if not failures and eventually(is_running) else []
    promises = judge(rows, restored, [f"{failure.what}: {failure.reason}" for failure in failures])
    return Verdict(NAME, topology.name, fault, round(CLOCK.monotonic() - began, 1), False, promises)


def run(topology: Topology, client: Client, namespace: str, image: str, progress: Progress) -> Verdict:
    with tempfile.TemporaryDirectory() as directory:
        password_file = Path(directory, "password")
        password_file.write_text(SystemEntropy().token(32))
        try:
            restic = Restic(str(Path(directory, "repository")), password_file, ("--no-cache",))
            return _drill(topology, client, restic, namespace, image, progress)
        except BackupError as error:
            raise LabError(str(error)) from None
