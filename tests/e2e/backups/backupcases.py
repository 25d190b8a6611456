"""Situations in which other backup tools have failed their users. `test_backup_new_hosts.py` runs them in a lab."""

from __future__ import annotations

import json
import re
import signal
import subprocess
from pathlib import Path

from steersman.document import Document
from steersman.types import Pod
from steersman_common.volumes.local import PROVISIONER
from steersman_lab.drill.applications import BUSYBOX, stateful_set
from tests.e2e.raised import STEER, Lab, eventually

NAMESPACE, POD = "cases", "app-0"
HOOKS = {
    "pre.hook.backup.velero.io/command": json.dumps(
        ["sh", "-c", "touch /tmp/locked; while [ -e /tmp/slow ]; do sleep 1; done; [ ! -e /tmp/fail ]"]
    ),
    "pre.hook.backup.velero.io/timeout": "10m",
    "post.hook.backup.velero.io/command": json.dumps(["rm", "/tmp/locked"]),
}
READ = "cat /image/rows /directory/rows; head -c 6 /dev/block; stat -c '%u %a' /image"


def document(api_version: str, kind: str, name: str, **fields: object) -> Document:
    return {"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, **fields}


def application() -> list[Document]:
    """A pod with a disk image, a directory and a block volume, whose claims its StatefulSet owns."""
    container = {
        "name": "c",
        "image": BUSYBOX,
        "command": ["sleep", "86400"],
        "volumeMounts": [{"name": name, "mountPath": f"/{name}"} for name in ("image", "directory")],
        "volumeDevices": [{"name": "block", "devicePath": "/dev/block"}],
    }
    app = stateful_set("app", 1, containers=[container])
    app["spec"]["template"]["metadata"]["annotations"] = HOOKS
    app["spec"]["persistentVolumeClaimRetentionPolicy"] = {"whenDeleted": "Delete"}
    claim = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}
    variants = {"image": {}, "directory": {"storageClassName": "plain"}, "block": {"volumeMode": "Block"}}
    app["spec"]["volumeClaimTemplates"] = [
        {"metadata": {"name": name}, "spec": claim | more} for name, more in variants.items()
    ]
    migration = {"restartPolicy": "Never", "containers": [{"name": "c", "image": BUSYBOX, "command": ["true"]}]}
    service = {"type": "LoadBalancer", "externalTrafficPolicy": "Local", "ports": [{"port": 18099, "nodePort": 32555}]}
    version = {"name": "v1", "served": True, "storage": True, "schema": {"openAPIV3Schema": {"type": "object"}}}
    definition = {
        "group": "example.com",
        "scope": "Namespaced",
        "names": {"plural": "widgets", "kind": "Widget"},
        "versions": [version],
    }
    plain = {"provisioner": PROVISIONER, "parameters": {"size": "watched"}, "volumeBindingMode": "WaitForFirstConsumer"}
    return [
        document("v1", "Namespace", NAMESPACE),
        document("apiextensions.k8s.io/v1", "CustomResourceDefinition", "widgets.example.com", spec=definition),
        document("storage.k8s.io/v1", "StorageClass", "plain", **plain),
        document("batch/v1", "Job", "migration", spec={"template": {"spec": migration}}),
        document("v1", "Service", "web", spec=service),
        app,
    ]


class Cases:
    def __init__(self, lab: Lab, directory: Path) -> None:
        self.lab = lab
        self.flags = ("--repo", str(directory / "cases"))

    def backup(self, *arguments: str, code: int = 0) -> str:
        result = self.lab.run("backup", *arguments, *self.flags)
        assert result.returncode == code, f"{arguments}: exit {result.returncode}: {result.stdout}{result.stderr}"
        return result.stdout + result.stderr

    def has_its_data(self, namespace: str = NAMESPACE) -> None:
        output = eventually(lambda: self.lab.in_pod(namespace, POD, READ), f"{POD} runs in {namespace}", every=1)
        assert output == "saved\nsaved\nsaved\n65534 700\n", output

    def scale(self, replicas: int) -> None:
        self.lab.client.patch("statefulsets", "app", {"spec": {"replicas": replicas}}, NAMESPACE)
        eventually(lambda: len(self.lab.pods(NAMESPACE, "app=app")) == replicas, f"{replicas} pods")

    def node(self) -> str:
        return self.lab.client.get(Pod, POD, NAMESPACE).spec.node_name

    def prepare(self) -> None:
        self.lab.apply(*application(), namespace=NAMESPACE)
        eventually(
            lambda: self.lab.apply(document("example.com/v1", "Widget", "w"), namespace=NAMESPACE) is None,
            "widgets are served",
        )
        write = "echo saved | tee /image/rows /directory/rows /dev/block; chown 65534 /image; chmod 700 /image"
        eventually(lambda: self.lab.in_pod(NAMESPACE, POD, write), "the pod runs", every=1)
        self.lab.steer("wait", "-n", NAMESPACE, "job/migration", "--for=condition=Complete", "--timeout=5m")

    def post_hook_runs_after_a_failure_and_after_sigterm(self) -> None:
        self.lab.in_pod(NAMESPACE, POD, "touch /tmp/fail")
        assert "is partial" in self.backup("create", code=1)
        assert self.lab.in_pod(NAMESPACE, POD, "rm /tmp/fail; ls /tmp; touch /tmp/slow") == ""
        with subprocess.Popen(
            [STEER, "backup", "create", *self.flags], env=self.lab.environment, stderr=subprocess.DEVNULL
        ) as steer:
            eventually(lambda: "locked" in self.lab.in_pod(NAMESPACE, POD, "ls /tmp"), "the pre hook runs", every=1)
            steer.send_signal(signal.SIGTERM)
        assert self.lab.in_pod(NAMESPACE, POD, "rm /tmp/slow; ls /tmp") == ""
        assert "pre-backup hook" in self.backup("restore", "--claim", f"{NAMESPACE}/image-{POD}", code=1)
        assert "Warning" not in self.backup("create")
        assert [entry["status"] for entry in json.loads(self.backup("list", "-o", "json"))["backups"]] == [
            "Partial",
            "Complete",
        ]

    def restoring_over_a_namespace_that_exists_changes_nothing(self) -> None:
        output = self.backup("restore", "--namespace", NAMESPACE)
        assert "service/web unchanged" in output
        assert " restored" not in output, output

    def a_copy_gets_new_ports_keeps_its_claims_and_repeats_no_job(self) -> None:
        self.lab.steer("delete", "crd", "widgets.example.com")
        assert "new node ports" in self.backup("restore", "--namespace", NAMESPACE, "--into", "copy")
        self.has_its_data("copy")
        client = self.lab.client
        owners = {
            ref["uid"] for claim in client.list("pvc", "copy").items for ref in claim["metadata"]["ownerReferences"]
        }
        assert owners == {client.get("statefulsets", "app", "copy")["metadata"]["uid"]}
        assert not client.list("pods", "copy", labels="job-name").items
        assert client.get("example.com/v1/Widget", "w", "copy")
        client.delete("namespaces", "copy")

    def overwriting_needs_stopped_pods_and_can_be_repeated(self) -> None:
        self.lab.in_pod(NAMESPACE, POD, "echo newer | tee /image/rows /directory/rows /dev/block")
        assert "Stop the pod first" in self.backup(
            "restore", "--claim", f"{NAMESPACE}/block-{POD}", "--overwrite", code=1
        )
        self.scale(0)
        self.backup("restore", "--claim", f"{NAMESPACE}/image-{POD}", "--overwrite")
        self.backup("restore", "--namespace", NAMESPACE, "--overwrite")
        self.scale(1)
        self.has_its_data()

    def missing_data_is_restored_by_the_command_that_the_claim_names(self) -> None:
        node, claim = self.node(), f"directory-{POD}"
        self.scale(0)
        self.lab.on(
            node,
            f"rm -r /var/lib/steersman/volumes/{self.lab.client.get('pvc', claim, NAMESPACE)['spec']['volumeName']}",
        )
        self.scale(1)
        conditions = eventually(
            lambda: self.lab.client.get("pvc", claim, NAMESPACE)["status"].get("conditions"), "DataMissing"
        )
        self.backup(*conditions[0]["message"].split("`")[3].split()[2:])
        self.has_its_data()

    def a_node_with_data_is_retired(self) -> None:
        node = self.node()
        self.lab.steer("drain", node, "--ignore-daemonsets", "--force")
        self.lab.steer("volume", "move", "--from", node)
        self.has_its_data()
        refusal = self.lab.run("volume", "check-removal", node).stderr
        trashed = re.findall(r"(pvc-\S+) \(Trashed,", refusal)  # by the earlier cases
        assert trashed, refusal
        for name in trashed:
            self.lab.steer("volume", "delete", name, "--node", node, "--yes")
        self.lab.command("remove-host", node)
        self.has_its_data()


def run(lab: Lab, directory: Path) -> None:
    cases = Cases(lab, directory)
    cases.prepare()
    for case in (
        cases.post_hook_runs_after_a_failure_and_after_sigterm,
        cases.restoring_over_a_namespace_that_exists_changes_nothing,
        cases.a_copy_gets_new_ports_keeps_its_claims_and_repeats_no_job,
        cases.overwriting_needs_stopped_pods_and_can_be_repeated,
        cases.missing_data_is_restored_by_the_command_that_the_claim_names,
        cases.a_node_with_data_is_retired,
    ):
        case()
        print(f"ok: {case.__name__.replace('_', ' ')}", flush=True)
