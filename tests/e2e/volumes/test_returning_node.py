"""A node is switched off and deleted, its claims are restored elsewhere, and then it comes back with its data."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NamedTuple

import pytest

from tests.e2e.advice import follow
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, eventually, pod
from tests.e2e.sampledata import repository_flags

pytestmark = pytest.mark.release

NODE = "node-1"


class Outage(NamedTuple):
    """The lab after the outage, and what the commands said while the node was deleted."""

    lab: Lab
    check: str
    removal: str
    restore: str
    repository_flags: Sequence[str]


def refusal(lab: Lab, *arguments: str) -> str:
    result = lab.run(*arguments)
    assert result.returncode == 1, result
    return " ".join((result.stdout + result.stderr).split())


def in_claim(lab: Lab, claim: str, script: str) -> str:
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim}}]
    mounts = {"volumeMounts": [{"name": "data", "mountPath": "/data"}]}
    user = pod("user", "trap exit TERM; sleep 999 & wait", volumes=volumes, container=mounts)
    lab.apply(user, namespace="default")
    lab.wait_ready("default", "user")
    output = lab.in_pod("default", "user", f"{script}; sync /data/*")
    lab.steer("delete", "pod/user")
    return output


@pytest.fixture(scope="module")
def outage(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Outage]:
    """Only the claim `changed` was written after the backup. The claim `deleted` is in the trash."""
    directory = tmp_path_factory.mktemp("lab")
    flags = repository_flags(directory)
    with raised("rn", 1, 2, directory, "--offline") as lab:
        lab.steer("cordon", "node-2")
        for name in ("changed", "unchanged", "deleted"):
            spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"}}}
            claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}
            lab.apply(claim, namespace="default")
            in_claim(lab, name, "echo old >/data/rows")
        lab.steer("uncordon", "node-2")
        lab.steer("backup", "create", *flags)
        in_claim(lab, "changed", "echo new >/data/rows")
        lab.steer("delete", "pvc/deleted")
        eventually(lambda: lab.client.list("trashedvolumes").items, "the volume is in the trash")
        lab.command("kill", NODE)
        lab.steer("delete", "node", NODE)
        check = refusal(lab, "volume", "check-removal", NODE)
        removal = refusal(lab, "lab", "remove-host", "--name", lab.topology.name, NODE)
        restore = refusal(lab, "volume", "restore", "deleted")
        for name in ("changed", "unchanged"):
            lab.steer("backup", "restore", "--claim", name, *flags)
        lab.command("start", NODE)
        eventually(lambda: lab.steer("volume", "list").count("Orphaned") >= 2, "the node is back")
        yield Outage(lab, check, removal, restore, flags)


def test_the_removal_of_a_deleted_node_is_refused_for_all_its_volumes(outage: Outage) -> None:
    for message in (outage.check, outage.removal):
        assert all(f"claim default/{name}," in message for name in ("changed", "unchanged", "deleted"))


def test_a_restore_from_the_trash_succeeds_only_when_the_node_is_back(outage: Outage) -> None:
    assert "not in the cluster" in outage.restore
    eventually(lambda: outage.lab.run("volume", "restore", "deleted").returncode == 0, "the node confirms the data")


def test_newer_data_is_adopted(outage: Outage) -> None:
    lab = outage.lab
    assert "may be the newest" in refusal(lab, "volume", "delete", "changed")
    assert f"{NODE} has newer data" in " ".join(lab.steer("why", "pvc/changed").split())
    output = refusal(lab, "volume", "move", "changed", "--to", NODE)
    assert "volume delete" not in output
    arguments = follow(lab, output, "volumes.copies: steer volume adopt {} --node={} --claim {}")
    assert in_claim(lab, arguments[arguments.index("--claim") + 1], "cat /data/rows") == "new\n"


def test_adopted_data_reaches_the_node_of_its_claim_through_a_backup(outage: Outage) -> None:
    lab, flags = outage.lab, outage.repository_flags
    (adopted,) = (
        claim["metadata"]["name"] for claim in lab.client.list("pvc", "default") if NODE in claim["metadata"]["name"]
    )
    output = refusal(lab, "volume", "move", adopted, "--to", "node-2")
    lab.steer("backup", "create", *flags)
    arguments = follow(lab, output, "volumes.moving: steer backup restore --claim {} --into {} --to {}", *flags)
    copies = (arguments[arguments.index("--into") + 1], "changed")
    assert [in_claim(lab, claim, "cat /data/rows") for claim in copies] == ["new\n", "old\n"]


def test_older_data_can_be_erased(outage: Outage) -> None:
    lab, move = outage.lab, ("volume", "move", "unchanged", "--to", NODE)
    in_claim(lab, "unchanged", "echo later >/data/rows")
    assert "may be the newest" not in refusal(lab, "volume", "delete", "unchanged")
    assert "is an earlier copy" in refusal(lab, *move)
    lab.steer("volume", "delete", "unchanged", "--yes")
    lab.steer(*move)
    assert in_claim(lab, "unchanged", "cat /data/rows") == "later\n"
