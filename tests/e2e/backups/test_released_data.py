"""Backups and trash that a released version wrote are restored whole by this version.

All releases save the cluster's state in a snapshot. Backups of volumes exist since 0.3.0, and the trash since 0.4.0.
Each release is installed from Git's history, so this runs only with STEERSMAN_RELEASED=1.
"""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from node.volumes.transfer.changes import RECENT_S
from steersman.document import Document
from tests.e2e import raised as labs
from tests.e2e.labs import raised
from tests.e2e.raised import BUSYBOX, Lab, eventually
from tests.e2e.sampledata import repository_flags
from tests.support.ports import free_ports
from tests.support.releases import RELEASES, released_steer, releases_since

pytestmark = pytest.mark.skipif(not os.environ.get("STEERSMAN_RELEASED"), reason="set STEERSMAN_RELEASED=1")

FILL = """for d in /image /directory; do cd $d; head -c 300000 /dev/urandom >rows; ln rows hard; ln -s rows soft
chown 70:71 rows; chmod 640 rows; mkdir empty; done; head -c 4096 /dev/urandom >/dev/block; sync /dev/block"""
DESCRIBE = "stat -c '%N %a %u:%g %h %Y' /image/* /directory/*; md5sum /image/rows /directory/rows /dev/block"
STATE = (
    {"kind": "ConfigMap", "data": {"rows": "saved"}},
    {"kind": "Secret", "data": {"password": "b25seSBhIHRlc3Q="}},  # it is stored encrypted
    {
        "kind": "PersistentVolumeClaim",
        "spec": {
            "accessModes": ["ReadWriteOnce"],
            "resources": {"requests": {"storage": "16Mi"}},
            "storageClassName": "local",
        },
    },
)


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


@pytest.mark.parametrize("version", releases_since("0.3.0"))  # earlier versions have only snapshots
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

        old_steer("backup", "restore", "-n", "shop", "--into", "older", *flags)
        assert in_volumes(lab, "older", DESCRIBE) == saved
        lab.steer("backup", "create", *flags)
        lab.steer("backup", "restore", "-n", "shop", "--overwrite", *flags)
        eventually(lambda: len(lab.client.list("trashedvolumes").items) == 3, "the replaced data is in the trash")

        def prune(*more: str) -> int:
            return len(json.loads(lab.steer("backup", "prune", "--keep=1", "-o", "json", *more, *flags))["deleted"])

        has_lineage = version not in ("0.3.0", "0.4.0", "0.5.0")  # otherwise no later copy is known to descend from it
        assert (prune(), prune("--keep-deleted=0s")) == ((1, 0) if has_lineage else (0, 1))

        def descriptions() -> str:
            files = lab.topology.directory.glob("hosts/*/state/volumes/.pvc-*.json")
            volumes = [volume["metadata"]["name"] for volume in lab.client.list("persistentvolumes")]
            return "".join(file.read_text() for file in files if file.stem.lstrip(".") in volumes)

        # An agent of 0.5.0 or older records no writes, so it must not keep a lineage.
        assert "versions" in descriptions()
        lab.command("stop")
        old_steer("lab", "start", "--name", lab.topology.name)
        if not has_lineage:
            eventually(lambda: "versions" not in descriptions(), "the released agents have dropped the lineages")
        assert in_volumes(lab, "copy", DESCRIBE) == saved


def test_the_last_release_without_layers_neither_misreads_nor_damages_them(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    old, flags = released_steer(RELEASES["0.7.0"]), repository_flags(tmp_path)
    monkeypatch.setattr(labs, "STEER", old)
    monkeypatch.setattr(labs, "ROOT", old.parents[2])
    with raised("rl", 1, 1, tmp_path, "--offline") as lab:
        monkeypatch.undo()

        def old_steer(*arguments: str, check: bool = True) -> subprocess.CompletedProcess[str]:
            command = [old, *arguments]
            return subprocess.run(
                command, env=lab.environment, cwd=tmp_path, stderr=subprocess.PIPE, text=True, check=check
            )

        def back_up() -> str:
            return json.loads(lab.steer("backup", "create", "-o", "json", *flags))["id"]

        def restored(backup_id: str, namespace: str) -> str:
            lab.steer("backup", "restore", backup_id, "-n", "shop", "--into", namespace, *flags)
            return in_volumes(lab, namespace, DESCRIBE)

        def layers() -> set[str]:
            command = ["restic", *flags[:-1], "--no-cache", "snapshots", "--json", "--tag=steersman-layer"]
            return {snapshot["id"] for snapshot in json.loads(subprocess.check_output(command)) or []}

        def statuses() -> dict[str, str]:
            listed = json.loads(lab.steer("backup", "list", "-o", "json", *flags))["backups"]
            return {backup["id"]: backup["status"] for backup in listed}

        saved = install(lab, "shop")
        plain = back_up()
        assert not layers(), "released agents send plain archives"
        old_steer("backup", "verify", plain, *flags)
        old_steer("lab", "stop", "--name", lab.topology.name)
        lab.command("start")

        in_volumes(lab, "shop", f"sleep {RECENT_S}")
        back_up()
        changed = in_volumes(lab, "shop", f"echo new | tee /image/new /directory/new >/dev/null; {DESCRIBE}")
        incremental, stored = back_up(), layers()
        assert len(stored) == 4
        for arguments in (("verify",), ("restore", "-n", "shop", "--into", "refused"), ("prune", "--keep=1")):
            refusal = old_steer("backup", *arguments, *flags, check=False)
            assert (refusal.returncode, "newer version" in refusal.stderr) == (1, True), refusal.stderr
        assert list(statuses().values()) == ["Complete"] * 3
        assert not lab.client.list("persistentvolumeclaims", "refused").items
        lab.command("stop")
        old_steer("lab", "start", "--name", lab.topology.name)
        assert restored(plain, "plain") == saved

        old_steer("backup", "create", *flags)
        old_steer("backup", "prune", "--keep=2", *flags, check=False)  # it refuses if it has to open a newer backup
        assert (statuses()[incremental], layers()) == ("Complete", stored)
        assert restored(incremental, "incremental") == changed

        old_steer("backup", "prune", "--keep=1", *flags, check=False)
        assert set(statuses().values()) == {"Complete"}
        assert layers() == stored
        lab.steer("backup", "verify", *flags)


class Member:
    """A cluster of one member on the loopback interface. Its methods take the `steer` of the version to run."""

    def __init__(self, steer: Path, directory: Path) -> None:
        self.directory = directory
        self.raft, self.grpc, self.rest, self.bootstrap = (f"127.0.0.1:{port}" for port in free_ports(4))
        self.identity = ["--name=control-1", f"--initial-cluster=control-1={self.raft}"]
        control, keys = steer.with_name("steer-control"), ("--dir=pki", "--ca-dir=ca")
        self.run(control, "pki", "init", "--dir=ca")
        self.run(control, "pki", "member", *keys, "--name=control-1", "--address=127.0.0.1")
        self.run(control, "pki", "user", *keys, "--name=admin", "--group=system:masters")
        cluster = {"members": [self.grpc], "ca": "ca/ca.crt", "certificate": "pki/admin.crt", "key": "pki/admin.key"}
        (directory / "config.yaml").write_text(json.dumps({"current": "old", "clusters": {"old": cluster}}))

    def run(self, *command: str | Path, check: bool = True) -> str:
        environment = os.environ | {"STEERSMAN_CONFIG": str(self.directory / "config.yaml")}
        result = subprocess.run(
            command, cwd=self.directory, env=environment, capture_output=True, text=True, check=False
        )
        assert not (check and result.returncode), result
        return result.stdout

    @contextmanager
    def running(self, steer: Path, data: str) -> Iterator[None]:
        flags = [f"--data-dir={data}", "--pki-dir=pki", f"--raft-listen={self.raft}", f"--rest-listen={self.rest}"]
        flags += [f"--grpc-listen={self.grpc}", f"--advertise-grpc={self.grpc}", f"--bootstrap-listen={self.bootstrap}"]
        command = [steer.with_name("steer-control"), "run", *self.identity, *flags]
        with subprocess.Popen(command, cwd=self.directory) as process:
            try:
                eventually(lambda: "default" in self.run(steer, "get", "namespaces", check=False), "the member answers")
                yield
            finally:
                process.kill()

    def objects(self, steer: Path) -> list[Document]:
        """Return the UID and the content of each object in STATE."""
        objects = []
        for document in STATE:
            stored = json.loads(self.run(steer, "get", document["kind"].lower(), "saved", "-o", "json"))
            objects.append({"uid": stored["metadata"]["uid"], "content": stored.get("data") or stored["spec"]})
        return objects


@pytest.mark.parametrize("version", RELEASES)
def test_a_released_snapshot_restores_whole(version: str, tmp_path: Path) -> None:
    old, new = released_steer(RELEASES[version]), labs.STEER
    member = Member(old, tmp_path)
    documents = [{"apiVersion": "v1", "metadata": {"name": "saved"}, **document} for document in STATE]
    (tmp_path / "state.yaml").write_text("\n---\n".join(map(json.dumps, documents)))
    with member.running(old, "old"):
        member.run(old, "apply", "-f", "state.yaml")
        saved = member.objects(old)
        member.run(old, "cluster", "snapshot", "save", "snapshot")
    member.run(new.with_name("steer-control"), "snapshot", "restore", "snapshot", "--data-dir=new", *member.identity)
    with member.running(new, "new"):
        assert member.objects(new) == saved
