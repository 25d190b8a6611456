"""Each refusal about volume data suggests a command that helps."""

from __future__ import annotations

import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman import ApiError
from steersman.document import Document
from steersman_common.volumes import local
from steersman_storage.volumes.orphaned import VolumeError
from tests.e2e.advice import follow
from tests.e2e.datahistories.cluster import LAB_FLAGS, SmallDiskLab
from tests.e2e.datahistories.steps.applications import CHART
from tests.e2e.labs import raised
from tests.e2e.raised import BUSYBOX, Lab, eventually, pod
from tests.e2e.sampledata import Claim, file_names, repository_flags, write_file
from tests.interruptions import run
from tests.peers.kubectl.versions import newest

pytestmark = pytest.mark.release

FROM_TRASH = "volumes.trash: steer volume restore {} --claim {}-{}"


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("dr", 1, 2, tmp_path_factory.mktemp("lab"), *LAB_FLAGS) as started:
        yield started


@pytest.fixture(scope="module", autouse=True)
def cluster(lab: Lab) -> SmallDiskLab:
    return SmallDiskLab(lab)


@pytest.fixture
def claim(lab: Lab, namespace: str) -> Claim:
    return Claim(lab, namespace)


@pytest.fixture
def flags(tmp_path: Path) -> tuple[str, ...]:
    return repository_flags(tmp_path)


def refusal(lab: Lab, *arguments: str) -> str:
    result = lab.run(*arguments)
    assert result.returncode == 1, result
    return " ".join((result.stdout + result.stderr).split())


def back_up(lab: Lab, flags: tuple[str, ...]) -> Document:
    return json.loads(lab.run("backup", "create", "-o", "json", *flags).stdout)


def files(lab: Lab, namespace: str, name: str) -> list[str]:
    eventually(lambda: lab.client.get("pvc", name, namespace)["status"]["phase"] == "Bound", "the claim is bound")
    volume = lab.client.get("pv", lab.client.get("pvc", name, namespace)["spec"]["volumeName"])
    node = volume["metadata"]["annotations"][local.SELECTED_NODE]
    return lab.client.call(lambda client: file_names(client, node, volume))


def files_from_trash(lab: Lab, namespace: str, output: str) -> list[str]:
    return files(lab, namespace, eventually(lambda: follow(lab, output, FROM_TRASH), "the data is in the trash")[4])


def start_pod(lab: Lab, claim: Claim) -> None:
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim.name}}]
    mounts = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    script = "trap exit TERM; sleep 999 & wait"
    lab.apply(pod("user", script, volumes=volumes, container=mounts), namespace=claim.namespace)


def event(lab: Lab, namespace: str, text: str) -> str:
    return eventually(
        lambda: [e["message"] for e in lab.client.list("events", namespace) if text in e["message"]], text
    )[0]


def lose(lab: Lab, claim: Claim) -> str:
    path = claim.volume["spec"]["local"]["path"]
    lab.on(claim.source, f"rm -r {path}")
    return eventually(
        lambda: lab.client.get("pv", claim.volume_name)["metadata"]["annotations"].get(local.PROBLEM_MESSAGE),
        "a report",
    )


def test_no_pod_starts_on_a_half_finished_overwrite(lab: Lab, namespace: str, claim: Claim, flags: tuple) -> None:
    other, restore = Claim(lab, namespace), ("backup", "restore", "-n", namespace, *flags)
    back_up(lab, flags)
    steps = lab.run("backup", "restore", "--control-plane", f"{flags[1]}-keys", *flags).stderr
    follow(lab, steps, "admin.backup: steer backup restore {} --all", *flags)
    for each in (claim, other):
        each.write(each.source, "newer")
    assert "--keep-changes" in refusal(lab, *restore)
    lab.steer(*restore, "--keep-changes")
    assert run([*restore, "--overwrite"], lab.environment, target="kill at send volume_end #4").status < 0
    start_pod(lab, claim)
    message = event(lab, namespace, "a mix")
    assert "a mix" in refusal(lab, *restore)
    follow(lab, message, "volumes.data: steer annotate pvc {} {}-")
    lab.wait_ready(namespace, "user")
    follow(lab, refusal(lab, *restore, "--overwrite"), "volumes.usage: steer delete {}")
    moved = lab.run(*restore, "--overwrite", "--to", claim.target)
    assert (moved.returncode, claim.files(claim.target), other.files(claim.target)) == (0, ["rows"], ["rows"]), moved
    assert "cannot be undone" in refusal(lab, "undo", f"pvc/{other.name}", "-n", namespace, "--yes")
    assert "Orphaned" not in lab.steer("volume", "list")
    assert files_from_trash(lab, namespace, moved.stderr)
    start_pod(lab, claim)
    lab.wait_ready(namespace, "user")
    lab.steer(*restore)


def test_the_servers_guard_a_volume_that_is_in_use(lab: Lab, namespace: str, claim: Claim) -> None:
    claim.annotate({local.MOVING_TO: claim.target})
    start_pod(lab, claim)
    follow(lab, event(lab, namespace, "being moved"), "volumes.local: steer annotate pv {} {}-")
    lab.wait_ready(namespace, "user")
    with pytest.raises(ApiError, match="uses the volume"):
        claim.annotate({local.MOVING_TO: claim.target})
    new = claim.volume | {"metadata": claim.volume["metadata"] | {"uid": ""}}
    with pytest.raises(VolumeError, match="another command has created"):
        lab.client.call(lambda client: write_file(client, claim.source, new, "other"))
    lab.client.delete("pv", claim.volume_name)
    lab.client.patch("pv", claim.volume_name, {"metadata": {"finalizers": [local.FINALIZER]}}, format="merge")
    eventually(lambda: claim.volume_name not in str(lab.client.get("nodes", claim.source)), "the node has acted")
    assert "rows" in lab.in_pod(namespace, "user", "ls /data")
    lab.steer("delete", "-n", namespace, "pod/user", f"pvc/{claim.name}")
    eventually(lambda: claim.copies()[0].status == "Orphaned", "the data is orphaned")
    follow(lab, refusal(lab, *claim.command), "volumes.moving: steer volume adopt {}")
    assert files(lab, namespace, claim.name) == ["rows"]


def test_the_way_into_the_trash_and_back(lab: Lab, namespace: str, claim: Claim, tmp_path: Path) -> None:
    def wait_for_trash() -> None:
        eventually(lambda: not claim.copies(), "the volume is in the trash")

    follow(lab, refusal(lab, "volume", "delete", claim.volume_name), "volumes.orphaned: steer delete pvc {}")
    wait_for_trash()
    follow(lab, refusal(lab, "volume", "adopt", claim.name, "-n", namespace), "admin.volume: steer volume restore {}")
    lab.client.delete("pvc", claim.name, namespace)
    wait_for_trash()
    annotations = claim.volume["metadata"]["annotations"] | {local.ADOPTED: claim.volume_name}
    with pytest.raises(ApiError) as refused:
        lab.client.create(claim.volume | {"metadata": {"name": claim.volume_name, "annotations": annotations}})
    follow(lab, refused.value.message, "admission.volumedata: steer volume restore {}")
    (tmp_path / "config").write_text(lab.steer("kubeconfig"))
    kubectl = [newest().path, "--kubeconfig", tmp_path / "config", "-n", namespace, "delete", "pvc", "--all"]
    assert files_from_trash(lab, namespace, subprocess.check_output(kubectl, stderr=subprocess.STDOUT, text=True))
    subprocess.run(kubectl, check=True)
    wait_for_trash()
    restore = ("volume", "restore", claim.volume_name, "--claim", "back", "-n", f"{namespace}-new")
    follow(lab, refusal(lab, *restore), "volumes.trash: steer create namespace {}")
    lab.steer(*restore)
    assert files(lab, f"{namespace}-new", "back") == ["rows"]


def test_compose_deletes_only_into_the_trash(lab: Lab, namespace: str, tmp_path: Path) -> None:
    def compose(volumes: list[str], *arguments: str) -> str:
        service = {"image": BUSYBOX, "command": "sleep 999", "stop_grace_period": "1s"}
        document = {
            "services": {"app": service | {"volumes": [f"{name}:/{name}" for name in volumes]}},
            "volumes": {name: {"driver_opts": {"size": "8Mi"}} for name in volumes},
        }
        (tmp_path / "compose.yaml").write_text(json.dumps(document))
        result = lab.run("-n", namespace, "compose", "-f", str(tmp_path / "compose.yaml"), *arguments)
        assert result.returncode == 0, result
        return result.stdout + result.stderr

    compose(["db", "old"], "up", "--detach", "--wait")
    lab.in_pod(namespace, lab.pods(namespace)[0].name, "touch /db/rows")
    output = compose(["db"], "down", "--volumes")
    follow(lab, output, "releases._removal: steer delete pvc {}")
    assert not lab.client.list("pvc", namespace).items
    assert files_from_trash(lab, namespace, output) == ["rows"]


def test_a_rollback_without_its_data_changes_nothing(lab: Lab, namespace: str, cluster: SmallDiskLab) -> None:
    def upgrade(name: str) -> str:
        return lab.run(
            "package", "upgrade", "--install", "notes", str(CHART), f"--set=claim={name}", "-n", namespace
        ).stderr

    rollback = ("package", "rollback", "notes", "1", "-n", namespace)
    upgrade("a")
    cluster.write(f"{namespace}/a", "saved", long_path=False)
    cluster.stop(f"{namespace}/a")
    lab.client.patch("pvc", "a", {"spec": {"resources": {"requests": {"storage": "10Mi"}}}}, namespace)
    assert "cannot shrink" in refusal(lab, *rollback)
    assert "goes to the trash" in upgrade("b")
    cluster.observe()
    warning = upgrade("a")
    assert "was created again" in refusal(lab, *rollback)
    assert files_from_trash(lab, namespace, warning) == ["rows"]
    upgrade("b")
    assert "--ignore-missing-data" in refusal(lab, *rollback)
    assert "revision 5" in lab.steer(*rollback, "--ignore-missing-data")


def test_missing_data_is_restored_or_given_up(lab: Lab, namespace: str, claim: Claim, flags: tuple) -> None:
    back_up(lab, flags)
    follow(lab, lose(lab, claim), "volumes.local: steer backup restore --claim {}/{}", *flags)
    assert claim.files(claim.source) == ["rows"]
    lose(lab, claim)
    follow(lab, refusal(lab, *claim.command), "volumes.moving: steer backup restore --claim {}", *flags)
    assert claim.files(claim.source) == ["rows"]
    unsaved = Claim(lab, namespace)
    lose(lab, unsaved)
    follow(lab, refusal(lab, "backup", "restore", "--all", *flags), "restoring.restore: steer volume accept-loss {}")
    lose(lab, claim)
    output = refusal(lab, "backup", "restore", back_up(lab, flags)["id"], f"--claim={namespace}/{claim.name}", *flags)
    follow(lab, output, "contents.choice: steer backup restore {} --{}", *flags)
    assert claim.files(claim.source) == ["rows"]
    follow(lab, lose(lab, claim), "volumes.local: steer volume accept-loss {}")
    start_pod(lab, claim)
    lab.wait_ready(namespace, "user")


def test_erased_data_comes_from_a_backup(
    lab: Lab, namespace: str, claim: Claim, cluster: SmallDiskLab, flags: tuple
) -> None:
    back_up(lab, flags)
    restore = ("backup", "restore", "--claim", f"{namespace}/{claim.name}", *flags)
    with cluster.nearly_full(spare_bytes=0):
        assert "not enough free space" in refusal(lab, *restore, "--overwrite")
    lab.steer("annotate", "pv", claim.volume_name, "steersman.io/trash-period=0")
    lab.steer(*restore, "--overwrite")
    assert "its data is erased" in lab.run("delete", "pvc", claim.name, "-n", namespace).stderr
    eventually(lambda: not claim.copies(), "the volume is erased")
    output = refusal(lab, "undo", f"pvc/{claim.name}", "-n", namespace, "--yes")
    follow(lab, output, "undo.volumes: steer backup restore --claim {}/{}", *flags)
    assert files(lab, namespace, claim.name) == ["rows"]
    lab.steer("delete", "pvc", claim.name, "-n", namespace)
    back_up(lab, flags)
    assert "using the older backup" in lab.run(*restore, "--into=old").stderr
    assert files(lab, namespace, "old") == ["rows"]


def test_a_deleted_namespace_comes_from_an_older_backup(lab: Lab, flags: tuple) -> None:
    lab.steer("create", "namespace", "deleted")
    claim = Claim(lab, "deleted")
    back_up(lab, flags)
    lab.steer("delete", "namespace", "deleted")
    back_up(lab, flags)
    output = refusal(lab, "backup", "restore", "-n", "deleted", *flags)
    follow(lab, output, "restoring.sources: steer backup restore {} --namespace={}", *flags)
    assert files(lab, "deleted", claim.name) == ["rows"]
    lab.steer("delete", "namespace", "deleted")


def test_a_live_copy_is_reported_until_it_is_accepted(lab: Lab, namespace: str, claim: Claim, flags: tuple) -> None:
    start_pod(lab, claim)
    lab.wait_ready(namespace, "user")
    hook = "pre.hook.backup.velero.io"
    lab.steer("annotate", "-n", namespace, "pod/user", f"{hook}/command=false", f"{hook}/on-error=Continue")
    assert "has only a live copy" in refusal(lab, "backup", "create", *flags)
    why = ("why", f"pvc/{claim.name}", "-n", namespace)
    follow(lab, " ".join(lab.run(*why).stdout.split()), "backups.results: steer annotate pvc {} {}=true")
    assert "live copy" not in lab.run(*why).stdout


def test_an_administrator_completes_an_undo(lab: Lab, namespace: str, claim: Claim) -> None:
    lab.steer("create", "rolebinding", "alice", "--clusterrole=edit", "--user=alice", "-n", namespace)
    lab.client.patch("pv", claim.volume_name, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    lab.steer("--as=alice", "delete", "pvc", claim.name, "-n", namespace)
    output = refusal(lab, "--as=alice", "undo", f"pvc/{claim.name}", "-n", namespace, "--yes")
    follow(lab, output, "undo.volumes: steer patch pv {} -p {}")
    assert files(lab, namespace, claim.name) == ["rows"]


def test_a_deleted_retained_volume_is_recreated(lab: Lab, namespace: str, claim: Claim) -> None:
    volume = claim.volume_name
    lab.client.patch("pv", volume, {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
    lab.steer("delete", "pvc", claim.name, "-n", namespace)
    lab.steer("delete", "pv", volume)
    output = refusal(lab, "undo", f"pvc/{claim.name}", "-n", namespace, "--yes")
    follow(lab, output, "undo.volumes: steer undo pv/{}")
    assert files(lab, namespace, claim.name) == ["rows"]


def test_a_node_is_emptied_and_then_lost(lab: Lab, cluster: SmallDiskLab) -> None:
    cluster.clear()
    claim = Claim(lab, "default")
    claim.write(claim.target, "other")
    assert "may be the newest" in refusal(lab, *claim.command)
    lab.steer("volume", "delete", claim.volume_name, "--node", claim.target, "--yes")
    output = refusal(lab, "volume", "check-removal", claim.source)
    follow(lab, output, "volumes.removal: steer drain {} --ignore-daemonsets")
    follow(lab, output, "volumes.removal: steer volume move --from {}")
    lab.steer("volume", "check-removal", claim.source)
    claim.annotate({local.MOVED_FROM: f"{claim.source}/uid"})
    lab.command("kill", claim.source)
    follow(lab, refusal(lab, *claim.command), "volumes.moving: steer annotate pv {} {}-")
    lab.steer(*claim.command)
    eventually(lambda: "NotReady" in lab.steer("get", "nodes"), "the node is lost", every=2)
    follow(lab, refusal(lab, "volume", "move", "--from", claim.source), "volumes.placement: steer delete node {}")
    assert claim.files(claim.target) == ["rows"]
