"""This version takes over each release's stopped lab with its backups and trash, and restores each release's snapshot.

Each release is installed from Git's history. The quicker tests of stored
data use the samples of tests/compatibility/released_data.py.
"""

from __future__ import annotations

import json
import os
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from steersman.document import Document
from tests.compatibility.released_data import BACKUPS_SINCE, TRASH_SINCE
from tests.e2e.raised import BUSYBOX, STEER, Lab, eventually
from tests.e2e.releasedlab import released_lab
from tests.e2e.sampledata import repository_flags
from tests.support.ports import free_ports
from tests.support.releases import RELEASES, released_steer, releases_since

pytestmark = [pytest.mark.release, pytest.mark.needs("history")]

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
    lab.steer("wait", "pod/user", "-n", namespace, "--for=condition=Ready", "--timeout=2m")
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


@pytest.mark.parametrize("version", releases_since(BACKUPS_SINCE))
def test_released_backups_and_trash_restore_whole(version: str, tmp_path: Path) -> None:
    flags = repository_flags(tmp_path)
    has_trash = version in releases_since(TRASH_SINCE)
    with released_lab(version, 1, tmp_path) as lab:

        def await_trash(what: str) -> list[Document]:
            eventually(lambda: len(lab.get("trashedvolumes")["items"]) == 3, f"{what} in the trash", every=0.5)
            return lab.get("trashedvolumes")["items"]

        def prune(*more: str) -> int:
            return len(json.loads(lab.steer("backup", "prune", "--keep=1", "-o", "json", *more, *flags))["deleted"])

        saved = install(lab, "shop")
        lab.steer("backup", "create", *flags)
        if has_trash:
            deleted = install(lab, "gone")
            lab.steer("delete", "pvc", "--all", "-n", "gone")
            trash = await_trash("the deleted volumes are")
        lab.upgrade()

        assert "data of claim shop/image unchanged" in lab.steer("backup", "restore", "-n", "shop", *flags)
        lab.steer("backup", "restore", "-n", "shop", "--into", "copy", *flags)
        assert in_volumes(lab, "shop", DESCRIBE) == in_volumes(lab, "copy", DESCRIBE) == saved
        if has_trash:
            for trashed in trash:
                lab.steer("volume", "restore", trashed["metadata"]["name"])
            assert in_volumes(lab, "gone", DESCRIBE) == deleted

        lab.steer("backup", "create", *flags)
        lab.steer("backup", "restore", "-n", "shop", "--overwrite", *flags)
        await_trash("the replaced data is")
        has_lineage = version in releases_since("0.6.0")  # otherwise no later copy is known to descend from the backup
        assert (prune(), prune("--keep-deleted=0s")) == ((1, 0) if has_lineage else (0, 1))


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
    old, new = released_steer(RELEASES[version]), STEER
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
