"""The disk images of 0.9.0 open and become directories, and a rollback to 0.9.0 mounts the new and the moved volumes.

That release is installed from Git's history.
"""

from __future__ import annotations

import json
import subprocess
from pathlib import Path

import pytest

from steersman_common.volumes import failover, local
from tests.e2e import raised as labs
from tests.e2e.advice import advised
from tests.e2e.labs import raised
from tests.e2e.raised import BUSYBOX, Lab, eventually
from tests.e2e.sampledata import repository_flags
from tests.support.releases import RELEASES, released_steer

pytestmark = [pytest.mark.release, pytest.mark.needs("history")]

NODE, OTHER_NODE = "node-1", "node-2"
FILL = (
    "head -c 300000 /dev/urandom >rows; ln -f rows hard; ln -sf rows soft; chown 70:71 rows .; chmod 640 rows; sync ."
)
DESCRIBE = "stat -c '%N %a %u:%g %h %Y' *; stat -c '%a %u:%g' .; md5sum rows"
GIB = 1 << 30


def create_claim(lab: Lab, namespace: str, name: str, size: str = "2Gi", storage_class: str = "local") -> None:
    metadata = {"name": name, "annotations": {local.SELECTED_NODE: NODE}}
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": storage_class}
    spec["resources"] = {"requests": {"storage": size}}
    claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": spec}
    lab.apply(claim, namespace=namespace)


def start_pods(lab: Lab, namespace: str, claims: list[str]) -> None:
    """Start a pod for each claim, which has the claim's name and works in its volume."""
    mounts = [{"name": "data", "mountPath": "/data"}]
    container = {"name": "c", "image": BUSYBOX, "command": ["sleep", "9999"], "workingDir": "/data"}
    for name in claims:
        spec = {
            "terminationGracePeriodSeconds": 1,
            "containers": [container | {"volumeMounts": mounts}],
            "volumes": [{"name": "data", "persistentVolumeClaim": {"claimName": name}}],
        }
        lab.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name}, "spec": spec}, namespace=namespace)
    for name in claims:
        lab.wait_ready(namespace, name)


def in_volumes(lab: Lab, namespace: str, claims: list[str], script: str) -> dict[str, str]:
    start_pods(lab, namespace, claims)
    outputs = {name: lab.in_pod(namespace, name, script) for name in claims}
    lab.steer("delete", "pods", "--all", "-n", namespace)
    return outputs


def volume_of(lab: Lab, claim: str) -> dict:
    return lab.client.get("persistentvolumes", lab.client.get("pvc", claim, "shop")["spec"]["volumeName"])


def images_of(lab: Lab, claim: str) -> list[Path]:
    name = volume_of(lab, claim)["metadata"]["name"]
    return list(lab.topology.directory.glob(f"hosts/*/state/volumes/*{name}*.img"))


def fixes(lab: Lab) -> list[str]:
    """Return the commands that `steer doctor` prints for volumes. It must still exit with 0."""
    findings = json.loads(lab.steer("doctor", "--only", "cluster", "-o", "json"))["findings"]
    return sorted(finding["fix"] for finding in findings if finding["check"] == "volumes")


def move_command(claim: str) -> str:
    return f"steer volume move {claim} --to {NODE} -n shop"


def test_volumes_keep_their_data_through_an_upgrade_a_move_and_a_rollback(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, flags = released_steer(RELEASES["0.9.0"]), repository_flags(tmp_path)
    monkeypatch.setattr(labs, "STEER", old)
    monkeypatch.setattr(labs, "ROOT", old.parents[2])
    with raised("rv", 1, 2, tmp_path, "--offline") as lab:
        monkeypatch.undo()

        def old_steer(*arguments: str) -> None:
            subprocess.run([old, *arguments], env=lab.environment, cwd=tmp_path, check=True)

        lab.steer("create", "namespace", "shop")
        sizes = {"converted": "2Gi", "moved": "2Gi", "small": "16Mi", "trashed": "2Gi"}
        for name, size in sizes.items():
            create_claim(lab, "shop", name, size)
        claims = list(sizes)
        saved = in_volumes(lab, "shop", claims, f"{FILL}; {DESCRIBE}")
        eventually(lambda: fixes(lab) == list(map(move_command, claims)), "a released agent vouches for no image")
        convert = advised(fixes(lab)[0], "doctor.volumes: steer volume move {} --to {}")
        assert "too old" in lab.run(*convert).stderr
        old_steer("backup", "create", *flags)
        old_steer("delete", "pvc", "trashed", "-n", "shop")
        eventually(lambda: lab.client.list("trashedvolumes").items, "the volume is in the trash")

        old_steer("lab", "stop", "--name", lab.topology.name)
        lab.command("start")
        lab.steer("volume", "restore", "trashed", "-n", "shop")
        lab.steer("backup", "restore", "-n", "shop", "--into", "copy", *flags)
        assert in_volumes(lab, "copy", claims, DESCRIBE) == saved
        start_pods(lab, "shop", claims)
        assert {name: lab.in_pod("shop", name, DESCRIBE) for name in claims} == saved
        assert fixes(lab) == [move_command(name) for name in ("converted", "moved", "trashed")]
        assert "Stop the pod first" in lab.run(*convert).stderr
        lab.steer("delete", "pods", "--all", "-n", "shop")

        lab.steer("cordon", NODE)
        assert f"is now a directory on {NODE}" in lab.steer(*convert)
        assert f"is already on {NODE}" in lab.steer(*convert)
        lab.steer("uncordon", NODE)
        lab.steer("volume", "move", "moved", "--to", OTHER_NODE, "-n", "shop")
        assert (fixes(lab), images_of(lab, "converted"), images_of(lab, "moved")) == ([move_command("trashed")], [], [])
        assert in_volumes(lab, "shop", claims, DESCRIBE) == saved

        create_claim(lab, "shop", "new")
        create_claim(lab, "shop", "replicated", "8Gi", failover.CLASS)
        claims += ["new", "replicated"]
        changed = in_volumes(lab, "shop", claims, f"{FILL}; {DESCRIBE}")
        assert images_of(lab, "new") == []

        lab.command("stop")
        old_steer("lab", "start", "--name", lab.topology.name)
        assert in_volumes(lab, "shop", claims, DESCRIBE) == changed
        assert in_volumes(lab, "copy", list(sizes), DESCRIBE) == saved
        (size,) = in_volumes(lab, "shop", ["replicated"], "echo $(($(stat -f -c '%b * %S' .)))").values()
        assert int(size) >= 8 * GIB
        assert volume_of(lab, "replicated")["metadata"]["annotations"][local.ACTUAL_CAPACITY] == "8Gi"
