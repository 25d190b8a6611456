"""Build a released version, let it run pods, volumes and backups in an offline lab, and pack what it stored.

Only the release's own programs touch the lab. tests/compatibility/released_data.py describes the sample.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

import msgspec

from steersman.document import Document
from steersman_common.cluster import versions
from steersman_lab.topology import STATE_ROOT
from steersman_node.volumes.transfer.changes import RECENT_S
from tests.compatibility import released_data as samples
from tests.compatibility.released_data import Contents, Facts
from tests.support.patience import wait_until
from tests.support.ports import free_ports
from tests.support.releases import RELEASES, ROOT, released_steer
from tests.support.restic import create_repository

LAB: Final = "samples"
NODE: Final = "node-1"
# Left out of a node's directory: images, logs, mounts, other programs' files, and this machine's mount points.
LEFT_OUT: Final = (
    "containerd",
    "images",
    "logs",
    "*.log",
    "volumes",
    "sandboxes",
    "runc",
    "crun",
    "lab",
    ".mount-points",
)
FILL: Final = """
test -d "$1" || { head -c 4096 /dev/urandom >"$1"; sync; exit; }
cd "$1"; mkdir -p empty deep/er; head -c 4096 /dev/urandom >rows; ln rows hard; ln -s rows soft
chown 70:71 rows; chmod 640 rows; echo old >deep/er/removed; echo old >'deep/a name'
dd if=rows of=holes bs=4096 seek=64 2>/dev/null; sync"""
CHANGE: Final = """
test -d "$1" || { head -c 512 /dev/urandom >"$1"; sync; exit; }
cd "$1"; rm deep/er/removed; echo new >>'deep/a name'; echo new >added; sync"""
FINAL_STATES: Final = {
    "web": '"ready": true',
    "restarted": '"restartCount": 1',
    "waiting": "CreateContainerConfigError",
    "succeeded": "Succeeded",
    "failed": "Failed",
}


def _object(api_version: str, kind: str, name: str, **fields: object) -> Document:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


class Recorder:
    """A lab of one release, and the sample that is collected in `directory`."""

    def __init__(self, version: str, directory: Path) -> None:
        self.version = version
        self.program = released_steer(RELEASES[version])
        self.directory = directory
        self.sample = directory / "sample"
        self.facts = Facts()
        self.nodes = [NODE, "node-2"] if self.since(samples.REPLICAS_SINCE) else [NODE]
        self.environment = os.environ | {"STEERSMAN_CONFIG": str(directory / "config.yaml"), "HOME": str(directory)}
        self.claims: dict[str, Document] = {
            "default": {},
            "watched": {"storageClassName": "watched"},
            "block": {"volumeMode": "Block"},
        }
        if self.since("0.4.0"):
            self.claims["reserved"] = {"storageClassName": "reserved"}
        if self.since(samples.REPLICAS_SINCE):
            self.claims["replicated"] = {"storageClassName": "replicated"}

    def since(self, version: str) -> bool:
        return versions.parse(self.version) >= versions.parse(version)

    def steer(self, *arguments: str, stdin: str = "") -> str:
        command = [self.program, *arguments]
        return subprocess.check_output(command, input=stdin, text=True, env=self.environment, cwd=self.directory)

    def lab(self, verb: str, *arguments: str) -> str:
        return self.steer("lab", verb, "--name", LAB, *arguments)

    def get(self, *what: str) -> list[Document]:
        return json.loads(self.steer("get", *what, "-o", "json"))["items"]

    def apply(self, *documents: Document, namespace: str = "default") -> None:
        self.steer("apply", "-n", namespace, "-f", "-", stdin="\n---\n".join(map(json.dumps, documents)))

    def await_ready(self, namespace: str, pod: str) -> None:
        self.steer("wait", "-n", namespace, f"pod/{pod}", "--for=condition=Ready", "--timeout=120s")

    def record(self) -> None:
        self.sample.mkdir()
        grpc_port, rest_port = free_ports(2)
        flags = ["--control=1", f"--nodes={len(self.nodes)}", f"--grpc-port={grpc_port}", f"--rest-port={rest_port}"]
        if self.since("0.3.0"):  # earlier labs are always offline
            flags.append("--offline")
        self.lab("up", *flags)
        try:
            self.start_pods()
            if self.since(samples.VOLUMES_SINCE):
                self.fill_volumes()
                with self.csi_driver():
                    self.steer("apply", "-f", str(samples.DIRECTORY / "csi.yaml"))
                    self.await_ready("default", "csi")
                    self.copy_agent_directory()
                self.copy_volumes()
            else:
                self.copy_agent_directory()
        finally:
            self.lab("down")
        (self.sample / "facts.json").write_bytes(msgspec.json.encode(self.facts))

    def start_pods(self) -> None:
        self.apply(_object("v1", "Namespace", "shop"), _object("v1", "Namespace", "gone"))
        self.steer("apply", "-f", str(samples.DIRECTORY / "pods.yaml"))

        def have_settled() -> bool:
            pods = self.get("pods", "-n", "shop")
            statuses = {pod["metadata"]["name"].split("-")[0]: json.dumps(pod["status"]) for pod in pods}
            return all(state in statuses.get(name, "") for name, state in FINAL_STATES.items())

        wait_until(have_settled, "the pods' final states")
        self.steer("wait", "-n", "shop", "deploy/web", "--for=condition=Available", "--timeout=120s")
        self.await_ready("shop", "restarted")
        self.await_ready("shop", "host-network")

    # --- volumes and backups ---

    def fill_volumes(self) -> None:
        for size in self.claims.keys() & {"watched", "reserved"}:
            fields = {"provisioner": "steersman.io/local", "volumeBindingMode": "WaitForFirstConsumer"}
            self.apply(_object("storage.k8s.io/v1", "StorageClass", size, parameters={"size": size}, **fields))
        self.create_claims("shop")
        self.facts.contents["shop"] = self.write("shop", FILL)
        if self.since(samples.BACKUPS_SINCE):
            self.make_backups()
        if self.since(samples.TRASH_SINCE):
            self.create_claims("gone")
            self.facts.contents["gone"] = self.write("gone", FILL)
            self.steer("delete", "pvc", "--all", "-n", "gone")
            wait_until(lambda: len(self.get("trashedvolumes")) == len(self.claims), "the volumes are in the trash")
        if self.since("0.5.0"):  # which puts replaced data into the trash
            self.steer("backup", "restore", "--claim", "shop/default", "--overwrite")
            wait_until(lambda: len(self.get("trashedvolumes")) > len(self.claims), "the replaced data is in the trash")
        self.start_user("shop")

    def create_claims(self, namespace: str) -> None:
        for name, more in self.claims.items():
            spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "8Mi"}}, **more}
            self.apply(_object("v1", "PersistentVolumeClaim", name, spec=spec), namespace=namespace)

    def start_user(self, namespace: str) -> None:
        self.apply(samples.user_of(self.claims), namespace=namespace)
        self.await_ready(namespace, "user")

    def write(self, namespace: str, script: str) -> Contents:
        """Run a script for each claim of a namespace, in a pod that is gone afterwards."""
        self.start_user(namespace)
        shell = ("exec", "-n", namespace, "user", "--", "sh", "-ec")
        contents = {}
        for name in self.claims:
            self.steer(*shell, script, "write", f"/{name}")
            contents[name] = self.steer(*shell, samples.DESCRIBE, "describe", f"/{name}")
        self.steer(*shell, f"sleep {RECENT_S}")  # a backup reads recent files again the next time
        self.steer("delete", "pod/user", "-n", namespace)
        wait_until(lambda: '"user"' not in json.dumps([pod["metadata"] for pod in self.get("pods", "-A")]), "no pod")
        return contents

    def make_backups(self) -> None:
        """Back up twice, without images. The node keeps the one that its pods use."""
        images = json.loads(self.steer("image", "list", "-o", "json"))["images"]
        self.steer("image", "remove", *(f"{image['name']}:{image['tag']}" for image in images))
        create_repository(self.sample / "repository", samples.PASSWORD)
        self.environment |= {"RESTIC_REPOSITORY": "sample/repository", "RESTIC_PASSWORD": samples.PASSWORD}
        self.back_up()
        self.facts.contents["shop"] = self.write("shop", CHANGE)
        self.back_up()

    def back_up(self) -> None:
        backup = json.loads(self.steer("backup", "create", "-o", "json"))
        self.facts.backups[backup["id"]] = self.facts.contents["shop"]

    # --- the nodes' files ---

    @contextmanager
    def csi_driver(self) -> Iterator[None]:
        """Run the tests' driver on the node. It is no pod, whose record would name this checkout's path."""
        driver = (
            f"{sys.executable} -m tests.support.csi_driver --name files.example.com --node {NODE} --data /run/files"
        )
        script = f"mkdir -p /run/files/volume-1; cd {ROOT}; {driver} & read -r _; kill $!"
        command = [self.program, "lab", "exec", "--name", LAB, NODE, "--", "sh", "-c", script]
        with subprocess.Popen(command, stdin=subprocess.PIPE, env=self.environment):
            yield

    def copy_agent_directory(self) -> None:
        self.facts.pods = self.get("pods", "-A")
        self.facts.node = self.get("nodes")[0]
        ctr = "ctr -n steersman containers"
        script = f'for id in $({ctr} ls -q); do {ctr} info "$id" | tr -d "\\n"; echo; done'
        self.facts.containers = list(map(json.loads, self.lab("exec", NODE, "--", "sh", "-c", script).splitlines()))

        def left_out(directory: str, names: list[str]) -> set[str]:
            special = {
                name for name in names if not (Path(directory, name).is_file() or Path(directory, name).is_dir())
            }
            return special | shutil.ignore_patterns(*LEFT_OUT)(directory, names)

        shutil.copytree(_state(NODE), self.sample / NODE, symlinks=True, ignore=left_out)

    def copy_volumes(self) -> None:
        self.facts.volumes = self.get("persistentvolumes")
        if self.since(samples.REPLICAS_SINCE):
            copies = _state(self.nodes[1]) / "volumes"
            wait_until(lambda: list(copies.glob(".*.failover.json")), "a failover copy")
        if self.since(samples.TRASH_SINCE):
            self.facts.trash = self.get("trashedvolumes")
        for node in self.nodes:
            self.lab("kill", node)
            (self.sample / node).mkdir(exist_ok=True)
            subprocess.run(
                ["cp", "--archive", "--sparse=always", _state(node) / "volumes", self.sample / node], check=True
            )

    def pack(self) -> None:
        archive = samples.archive_of(self.version)
        parts = sorted(path.name for path in self.sample.iterdir())
        command = ["tar", "--create", "--xz", "--sparse", "--sort=name", "--numeric-owner", "--file", archive, *parts]
        subprocess.run(command, cwd=self.sample, check=True)
        print(f"{archive.relative_to(ROOT)}: {archive.stat().st_size:,} bytes")


def _state(node: str) -> Path:
    return STATE_ROOT / LAB / "hosts" / node / "state"


def main() -> None:
    parser = argparse.ArgumentParser("scripts/record-release", description=__doc__)
    parser.add_argument("version", choices=RELEASES)
    version = parser.parse_args().version
    with tempfile.TemporaryDirectory() as directory:
        recorder = Recorder(version, Path(directory))
        recorder.record()
        recorder.pack()


if __name__ == "__main__":
    main()
