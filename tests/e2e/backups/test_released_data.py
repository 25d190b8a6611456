"""Backups and trash that a released version wrote are restored whole by this version.

Each release is installed from Git's history, so this runs only with STEERSMAN_RELEASED=1.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest

from tests.e2e import raised as labs
from tests.e2e.labs import raised
from tests.e2e.raised import BUSYBOX, ROOT, Lab, eventually
from tests.e2e.sampledata import repository_flags
from tests.support.releases import RELEASES, releases_since

pytestmark = pytest.mark.skipif(not os.environ.get("STEERSMAN_RELEASED"), reason="set STEERSMAN_RELEASED=1")

FILL = """for d in /image /directory; do cd $d; head -c 300000 /dev/urandom >rows; ln rows hard; ln -s rows soft
chown 70:71 rows; chmod 640 rows; mkdir empty; done; head -c 4096 /dev/urandom >/dev/block; sync /dev/block"""
DESCRIBE = "stat -c '%N %a %u:%g %h %Y' /image/* /directory/*; md5sum /image/rows /directory/rows /dev/block"


def released_steer(commit: str) -> Path:
    checkout = ROOT / "build/released" / f"{commit}-source"
    if not checkout.exists():
        subprocess.run(["git", "clone", "--quiet", "--no-checkout", ROOT, checkout], check=True)
    subprocess.run(["git", "-C", checkout, "checkout", "--quiet", commit], check=True)
    subprocess.run([Path(sys.executable).resolve(), checkout / "scripts/setup_venv.py", "base"], check=True)
    return checkout / ".venv/bin/steer"


def in_volumes(lab: Lab, namespace: str, script: str) -> str:
    container = {
        "name": "c",
        "image": BUSYBOX,
        "command": ["sleep", "999"],
        "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ("image", "directory")],
        "volumeDevices": [{"name": "block", "devicePath": "/dev/block"}],
    }
    volumes = [{"name": name, "persistentVolumeClaim": {"claimName": name}} for name in ("image", "directory", "block")]
    spec = {"terminationGracePeriodSeconds": 1, "containers": [container], "volumes": volumes}
    lab.apply({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "user"}, "spec": spec}, namespace=namespace)
    lab.wait_ready(namespace, "user")
    output = lab.in_pod(namespace, "user", script)
    lab.steer("delete", "pod/user", "-n", namespace)
    return output


def install(lab: Lab, namespace: str) -> str:
    lab.steer("create", "namespace", namespace)
    watched = {
        "provisioner": "steersman.io/local",
        "parameters": {"size": "watched"},
        "volumeBindingMode": "WaitForFirstConsumer",
    }
    lab.apply({"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "watched"}, **watched})
    for name, more in {
        "image": {},
        "directory": {"storageClassName": "watched"},
        "block": {"volumeMode": "Block"},
    }.items():
        spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}, **more}
        lab.apply(
            {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec},
            namespace=namespace,
        )
    return in_volumes(lab, namespace, f"{FILL}; {DESCRIBE}")


@pytest.mark.parametrize("version", releases_since("0.3.0"))  # earlier versions have no backups
def test_released_backups_and_trash_restore_whole(
    version: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, flags, has_trash = released_steer(RELEASES[version]), repository_flags(tmp_path), version != "0.3.0"
    monkeypatch.setattr(labs, "STEER", old)
    monkeypatch.setattr(labs, "ROOT", old.parents[2])
    with raised("rd", 1, 2, tmp_path, "--offline") as lab:
        monkeypatch.undo()

        def old_steer(*arguments: str) -> None:
            subprocess.run([old, *arguments], env=lab.environment, cwd=tmp_path, check=True)

        saved = install(lab, "shop")
        lab.steer("volume", "move", "image", "directory", "block", "-n", "shop")
        assert "Orphaned" not in lab.steer("volume", "list")
        old_steer("backup", "create", *flags)
        in_volumes(lab, "shop", FILL)
        mixed = lab.run("backup", "restore", "-n", "shop", "--overwrite", *flags)
        keeps_replaced_data = version not in ("0.3.0", "0.4.0")
        assert (mixed.returncode, "too old to keep" not in mixed.stderr) == (0, keeps_replaced_data), mixed.stderr
        if keeps_replaced_data:
            eventually(lambda: len(lab.client.list("trashedvolumes").items) == 3, "the replaced data is in the trash")
            lab.steer("delete", "trashedvolumes", "--field-selector", "spec.namespace=shop")
        if has_trash:
            deleted = install(lab, "gone")
            lab.steer("delete", "pvc", "--all", "-n", "gone")
            eventually(lambda: len(lab.client.list("trashedvolumes").items) == 3, "the volumes are in the trash")
        old_steer("lab", "stop", "--name", lab.topology.name)
        lab.command("start")

        assert "data of claim shop/image unchanged" in lab.steer("backup", "restore", "-n", "shop", *flags)
        lab.steer("backup", "restore", "-n", "shop", "--into", "copy", *flags)
        assert in_volumes(lab, "shop", DESCRIBE) == in_volumes(lab, "copy", DESCRIBE) == saved
        if has_trash:
            for trashed in lab.client.list("trashedvolumes"):
                lab.steer("volume", "restore", trashed["metadata"]["name"])
            assert in_volumes(lab, "gone", DESCRIBE) == deleted

        lab.steer("backup", "create", *flags)
        old_steer("backup", "restore", "-n", "shop", "--overwrite", *flags)
        eventually(lambda: len(lab.client.list("trashedvolumes").items) == 3, "the replaced data is in the trash")
        assert len(json.loads(lab.steer("backup", "prune", "--keep=1", "-o", "json", *flags))["deleted"]) == 1

        def descriptions() -> str:
            files = lab.topology.directory.glob("hosts/*/state/volumes/.pvc-*.json")
            volumes = [volume["metadata"]["name"] for volume in lab.client.list("persistentvolumes")]
            return "".join(file.read_text() for file in files if file.stem.lstrip(".") in volumes)

        # An agent of 0.5.0 or older records no writes, so it must not keep a lineage.
        assert "versions" in descriptions()
        lab.command("stop")
        old_steer("lab", "start", "--name", lab.topology.name)
        if version in ("0.3.0", "0.4.0", "0.5.0"):
            eventually(lambda: "versions" not in descriptions(), "the released agents have dropped the lineages")
        assert in_volumes(lab, "copy", DESCRIBE) == saved
