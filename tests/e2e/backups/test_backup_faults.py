"""Backups of real volumes under faults, and Compose after a restore."""

from __future__ import annotations

import json
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

import pytest

from steersman.clock import SystemEntropy
from steersman.types import Node
from steersman_lab.drill.applications import BUSYBOX
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.repository.restic import Restic
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, eventually
from tests.e2e.sampledata import database, repository_flags, scale, start_database
from tests.interruptions import Result, Scenario, interrupt_each_step, run

pytestmark = pytest.mark.release


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("bf", 1, 2, tmp_path_factory.mktemp("steersman"), "--offline") as started:
        for image in json.loads(started.steer("image", "list", "-o", "json"))["images"]:
            if "busybox" not in image["name"]:  # every backup reads all images
                started.run("image", "rm", f"{image['name']}:{image['tag']}")
        yield started


@pytest.fixture(autouse=True)
def earlier_databases_are_gone(lab: Lab) -> None:
    """A backup covers all namespaces, and is partial if a pod disappears before its hooks have run."""
    eventually(lambda: not lab.client.list("pods", fields="metadata.name=db-0").items, "the earlier test's pod is gone")


def test_compose_carries_on_and_removes_a_copy_without_the_original(lab: Lab, tmp_path: Path) -> None:
    flags, file = repository_flags(tmp_path), tmp_path / "compose.yaml"
    service = {"image": BUSYBOX, "command": "sleep 9999", "stop_grace_period": "1s", "volumes": ["data:/data"]}
    project = {"name": "notes", "services": {"db": service}, "volumes": {"data": {}}}

    def compose(*words: str, namespace: str = "notes") -> str:
        file.write_text(json.dumps(project))
        return lab.steer("-n", namespace, "compose", "-f", str(file), *words)

    service["environment"] = {"OLD": "old"}
    compose("up", "-d", "--wait")
    compose("exec", "-T", "db", "sh", "-c", "echo saved >/data/rows")
    lab.steer("backup", "create", *flags)
    lab.steer("delete", "namespace", "notes")
    lab.steer("backup", "restore", "-n", "notes", *flags)
    (pod,) = lab.wait_count("notes", "", 1)
    compose("up", "-d", "--wait")
    lab.steer("backup", "restore", "-n", "notes", "--into", "notes-copy", *flags)
    compose("down", "-v", namespace="notes-copy")
    assert not lab.client.list("deployments", "notes-copy").items
    assert [current.uid for current in lab.pods("notes")] == [pod.uid]
    service["environment"] = {"NEW": "new"}
    compose("up", "-d", "--wait")
    assert compose("exec", "-T", "db", "sh", "-c", "echo $OLD$NEW; cat /data/rows") == "new\nsaved\n"
    lab.steer("backup", "restore", "--claim", "notes/data", "--into", "kept", *flags)
    compose("down", "-v")
    assert "deletionTimestamp" not in lab.client.get("pvc", "kept", "notes")["metadata"]
    lab.steer("delete", "namespace", "notes")


def test_an_interrupted_backup_lists_nothing_incomplete(lab: Lab, namespace: str, tmp_path: Path) -> None:
    start_database(lab, namespace)

    @contextmanager
    def prepare() -> Iterator[Scenario]:
        with tempfile.TemporaryDirectory(dir=tmp_path) as directory:
            flags = repository_flags(Path(directory))
            restic = Restic(flags[1], Path(flags[3]), ("--no-cache",))

            def state() -> list[str]:
                backup = catalog.open_backup(restic, catalog.LATEST)
                assert all(b"".join(backup.read(part)) for part in backup.manifest.parts)
                return [volume.claim for volume in backup.manifest.volumes if volume.claim.startswith(namespace)]

            def check(_result: Result) -> None:
                lab.in_pod(namespace, "db-0", "date >/data/not-frozen")
                if any(
                    backup.status == catalog.COMPLETE for backup in catalog.summaries(restic.snapshots(catalog.TAG))
                ):
                    assert state()

            yield Scenario(["backup", "create", *flags], state, check, lab.environment | {"TMPDIR": directory})

    assert interrupt_each_step(
        prepare, where=lambda point: point.step != "read Objects.List" or point.occurrence % 20 == 1
    )


@pytest.mark.parametrize("moves", [False, True], ids=["new claim", "other node"])
def test_an_interrupted_restore_leaves_one_volume_with_the_data(
    lab: Lab, namespace: str, tmp_path: Path, moves: bool
) -> None:
    start_database(lab, namespace)
    flags = repository_flags(tmp_path)
    lab.steer("backup", "create", *flags)
    (tmp_path / "marked").mkdir()
    marked = repository_flags(tmp_path / "marked")
    lab.in_pod(namespace, "db-0", "echo to-be-overwritten >/data/marker")
    lab.steer("backup", "create", *marked)

    def contains(copy, text: str) -> bool:
        return bool(lab.on(copy["node"], f"grep -rl {text} {copy['path']}* || [ $? = 1 ]"))

    @contextmanager
    def prepare() -> Iterator[Scenario]:
        name = f"copy-{SystemEntropy().token(6)}"
        command = ["backup", "restore", "--claim", f"{namespace}/data-db-0", "--into", name]
        if moves:
            lab.steer(*command, *marked, "--to=node-1")

        places_of_old_data = {("node-2", "Trashed")}

        def check(interrupted: Result) -> None:
            if "to node-2 did not finish" in interrupted.output:
                places_of_old_data.add(("node-1", "Orphaned"))

        def settled_copies():
            listed = json.loads(lab.steer("volume", "list", "-o", "json"))["volumes"]
            copies = [v for v in listed if v["claim"] == f"{namespace}/{name}"]
            old = [v for v in copies if (v["node"], v["status"]) in places_of_old_data]
            current = [v for v in copies if v not in old]
            assert ([v["node"] for v in current], bool(old)) == (["node-2"], moves), copies
            return *current, *old

        def state() -> object:
            eventually(
                lambda: lab.client.get("pvc", name, namespace)["status"]["phase"] == "Bound", "a bound claim", 10
            )
            volume, *old = eventually(settled_copies, "one volume, and any overwritten data")
            assert contains(volume, "saved")
            assert not contains(volume, "to-be-overwritten")
            assert any(contains(copy, "to-be-overwritten") for copy in old) == moves
            return volume["status"], lab.client.get("pv", volume["name"])["spec"]["persistentVolumeReclaimPolicy"]

        yield Scenario(
            [*command, *flags, "--to=node-2", *["--overwrite"] * moves],
            state,
            check,
            env=lab.environment,
            already_done="already has data",
        )
        lab.run("delete", "pvc", name, "-n", namespace, "--wait=false")

    assert interrupt_each_step(prepare)


def test_a_restore_never_overwrites_the_trash(lab: Lab, namespace: str, tmp_path: Path) -> None:
    volume, flags = start_database(lab, namespace), repository_flags(tmp_path)
    lab.steer("backup", "create", *flags)
    spec = lab.client.get("pvc", "data-db-0", namespace)["spec"] | {"resources": {"requests": {"storage": "1Mi"}}}
    lab.steer("delete", "-n", namespace, "statefulset/db", "pvc/data-db-0")
    eventually(lambda: volume not in str(lab.client.list("pv").items), "the volume is in the trash")
    too_small = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "data-db-0"}, "spec": spec}
    lab.apply(too_small, namespace=namespace)
    restore = ("backup", "restore", "--claim", f"{namespace}/data-db-0", "--overwrite", *flags)
    assert "in the trash" in lab.run(*restore).stderr
    lab.steer("delete", "-n", namespace, "pvc/data-db-0")
    lab.steer(*restore)
    assert lab.client.get("trashedvolumes", volume)


def test_pruning_keeps_the_last_copy_of_a_claim_that_came_back(lab: Lab, namespace: str, tmp_path: Path) -> None:
    volume, flags = start_database(lab, namespace), repository_flags(tmp_path)
    lab.steer("backup", "create", *flags)
    lab.steer("delete", "-n", namespace, "statefulset/db", "pvc/data-db-0")
    eventually(lambda: volume not in str(lab.client.list("pv").items), "the volume is in the trash")
    lab.steer("backup", "create", *flags)
    assert lab.steer("backup", "prune", "--keep=1", "--keep-deleted=0", *flags) == "", "the data is in the trash"
    lab.steer("volume", "restore", volume)
    assert lab.steer("backup", "prune", "--keep=1", "--keep-deleted=0", *flags) == ""


def test_doctor_reports_a_live_copy_until_the_next_consistent_one(lab: Lab, namespace: str, tmp_path: Path) -> None:
    start_database(lab, namespace)
    flags, hook = repository_flags(tmp_path), "pre.hook.backup.velero.io"
    lab.steer(
        "annotate", "-n", namespace, "pod/db-0", "--overwrite", f"{hook}/command=false", f"{hook}/on-error=Continue"
    )
    assert not json.loads(lab.run("backup", "create", "-o", "json", *flags).stdout)["consistent"]
    assert f"{namespace}/data-db-0 is a live copy" in lab.run("doctor").stdout
    lab.steer("annotate", "-n", namespace, "pod/db-0", f"{hook}/command-")
    lab.steer("backup", "create", *flags)
    assert "live copy" not in lab.run("doctor").stdout


def test_many_volumes_of_one_node_are_overwritten_together(lab: Lab, namespace: str, tmp_path: Path) -> None:
    document, flags, names = database(), repository_flags(tmp_path), [f"v{number}" for number in range(39)]
    templates, (container,) = (
        document["spec"]["volumeClaimTemplates"],
        document["spec"]["template"]["spec"]["containers"],
    )
    templates += [templates[0] | {"metadata": {"name": name}} for name in names]
    container["volumeMounts"] += [{"name": name, "mountPath": f"/{name}"} for name in names]
    lab.apply(document, namespace=namespace)
    lab.wait_count(namespace, "", 1)
    scale(lab, namespace, 0)
    lab.steer("backup", "create", *flags)
    assert lab.steer("backup", "restore", "-n", namespace, "--overwrite", *flags).count("data of claim") == 40


def test_a_volume_and_its_adopted_copy_never_share_their_data(lab: Lab, namespace: str, tmp_path: Path) -> None:
    volume, flags = start_database(lab, namespace), repository_flags(tmp_path)
    home = lab.pods(namespace)[0].spec.node_name
    (other,) = {"node-1", "node-2"} - {home}
    scale(lab, namespace, 0)
    lab.steer("backup", "create", *flags)
    restore = ("backup", "restore", "-n", namespace, "--overwrite", *flags)
    move = ["volume", "move", volume, "--to", other]
    assert run(move, lab.environment, target="kill at Objects.Create #3").status < 0  # before the old copy is deleted
    lab.steer("annotate", "pv", volume, "steersman.io/moved-from-")
    lab.steer("volume", "adopt", volume, "--claim", "copy", "-n", namespace)
    assert "choose another node" in lab.run(*restore, "--to", home).stderr
    lab.steer("delete", "pvc/copy", "-n", namespace)
    eventually(lambda: lab.client.get("pv", f"{volume}-{home}")["status"]["phase"] == "Released", "a released copy")
    lab.steer("volume", "delete", f"{volume}-{home}", "--yes")
    lab.steer("volume", "move", volume, "--to", home)
    scale(lab, namespace, 1)
    assert lab.in_pod(namespace, "db-0", "cat /data/rows") == "saved\n"


def leave_an_unfinished_deletion(lab: Lab, namespace: str, node: str, flags: Sequence[str]) -> str:
    """Make an orphan on a node, interrupt its deletion, and return its name."""
    lab.steer("backup", "restore", "--claim", f"{namespace}/data-db-0", "--into=orphan", "--to", node, *flags)
    volume: str = lab.client.get("pvc", "orphan", namespace)["spec"]["volumeName"]
    lab.client.patch("pv", volume, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    lab.steer("delete", "-n", namespace, "pvc/orphan")
    lab.steer("delete", "pv", volume)
    assert run(["volume", "delete", volume, "--yes"], lab.environment, target="kill at Objects.Patch #1").status == -9
    return volume


def test_the_data_of_a_lost_node_comes_from_the_last_backup_that_has_it(
    lab: Lab, namespace: str, tmp_path: Path
) -> None:
    start_database(lab, namespace)
    flags, node = repository_flags(tmp_path), lab.pods(namespace)[0].spec.node_name
    lab.steer("backup", "create", *flags)
    orphan = leave_an_unfinished_deletion(lab, namespace, node, flags)
    lab.command("kill", node)
    lab.client.delete(Node, node)
    partial = json.loads(lab.run("backup", "create", "-o", "json", *flags).stdout)
    assert partial["status"] == catalog.PARTIAL
    assert f"volume {orphan}" in [entry["what"] for entry in partial["skipped"]]
    assert lab.run("backup", "restore", partial["id"], "--all", *flags).returncode == 1
    restore = ["backup", "restore", "--all", *flags]
    for point in ("receive exit #1", "Objects.Delete #2"):  # after the transfer, and after the switch
        assert run(restore, lab.environment, target=f"kill at {point}").status == -9
    lab.steer(*restore)
    eventually(lambda: any(pod.spec.node_name != node for pod in lab.ready_pods(namespace)), "a new pod")
    assert lab.in_pod(namespace, "db-0", "cat /data/rows") == "saved\n"
