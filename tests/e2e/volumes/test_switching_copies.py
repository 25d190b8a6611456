"""`steer volume adopt` switches stopped claims to the copies on a returned node, and keeps the replaced copies."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from uuid import uuid4

import pytest

from steersman.document import Document, annotations_of
from steersman.types import Node
from steersman_common.volumes import local
from steersman_common.volumes.data import HELD, data_id
from steersman_lab.drill.applications import BUSYBOX, deployment
from steersman_storage.volumes.orphaned import CLAIMS, VOLUMES
from tests.e2e.advice import advised, follow
from tests.e2e.labs import raised
from tests.e2e.raised import Lab, eventually
from tests.e2e.sampledata import Claim, database, repository_flags, scale
from tests.interruptions import Scenario, interrupt_each_step, run

pytestmark = [pytest.mark.release, pytest.mark.timeout(900)]

ADOPT = "volumes.copies: steer volume adopt {} --node={} --claim {}"
BETWEEN_CLAIMS = "kill at Objects.Create #3"
POINTS = (
    "kill at Objects.Delete #1",  # the first volume has no finalizers
    "kill at Objects.Create #2",  # the first claim has no volume
    BETWEEN_CLAIMS,
    "lost-reply at Objects.Create #4",
    "kill at Objects.Create #4",  # the second claim has no volume
)


@pytest.fixture(scope="module")
def lab(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Lab]:
    with raised("sw", 1, 2, tmp_path_factory.mktemp("lab"), "--offline") as started:
        started.steer("volume", "trash", "--period", "0")
        yield started


def switch_advice(text: str) -> str:
    return text.partition("To switch ")[2].partition("To get it")[0]


def test_a_database_switches_to_a_returned_node_and_back(lab: Lab, namespace: str, tmp_path: Path) -> None:
    """The claim `data` is restored from a backup, and the claim `wal` starts empty, with another data ID."""
    flags, document, (lost, other) = repository_flags(tmp_path), database(), lab.nodes
    templates = document["spec"]["volumeClaimTemplates"]
    templates.append({**templates[0], "metadata": {"name": "wal"}})
    document["spec"]["template"]["spec"]["containers"][0]["volumeMounts"].append({"name": "wal", "mountPath": "/wal"})

    def write(row: str) -> None:
        lab.in_pod(namespace, "db-0", f"echo {row} | tee -a /data/rows /wal/rows; sync /data/rows /wal/rows")

    def rows() -> list[list[str]]:
        scale(lab, namespace, 1)
        return [lab.in_pod(namespace, "db-0", f"cat /{name}/rows").split() for name in ("data", "wal")]

    def identities() -> list[tuple[str, str]]:
        claims = lab.client.list(CLAIMS, namespace).items
        return [(c["metadata"]["uid"], data_id(lab.client.get(VOLUMES, c["spec"]["volumeName"]))) for c in claims]

    lab.steer("cordon", other)
    lab.apply(document, namespace=namespace)
    lab.wait_count(namespace, "", 1)
    lab.steer("uncordon", other)
    write("saved")
    lab.steer("backup", "create", *flags)
    write("unsaved")
    before = identities()
    scale(lab, namespace, 0)
    lab.command("kill", lost)
    lab.steer("delete", "node", lost)
    lab.steer("backup", "restore", "--claim", f"{namespace}/data-db-0", *flags)
    lab.steer("volume", "accept-loss", "wal-db-0", "-n", namespace)
    scale(lab, namespace, 1)
    write("since")
    recovered = identities()
    lab.command("start", lost)
    eventually(lambda: any(node.name == lost and node.ready for node in lab.client.list(Node)), "the node is back")

    def events() -> list[str]:
        return [e["message"] for e in lab.client.list("events", namespace) if e["reason"] == local.OTHER_COPY_FOUND]

    command = advised(switch_advice(eventually(events, "the event about the other copy")[0]), ADOPT)
    for arguments in (("why", "pvc/data-db-0", "-n", namespace), ("volume", "list")):
        result = lab.run(*arguments)
        assert " ".join(command) in " ".join((result.stdout + result.stderr).split())
    assert "Stop the pod first" in lab.run(*command).stderr

    scale(lab, namespace, 0)
    output = lab.steer(*command)
    lab.steer(*command)
    assert (rows(), identities()) == ([["saved", "unsaved"], ["saved", "unsaved"]], before)

    scale(lab, namespace, 0)
    follow(lab, output, ADOPT)
    assert (rows(), identities()) == ([["saved", "since"], ["since"]], recovered)


class Application:
    """A stopped Deployment with two claims. Their volumes have the file `rows`, and copies have the file `returned`."""

    def __init__(self, lab: Lab, namespace: str, copies: int = 2) -> None:
        self.lab, self.namespace = lab, namespace
        self.claims = [Claim(lab, namespace), Claim(lab, namespace)]
        first = self.claims[0]
        self.source, self.target, self.env = first.source, first.target, first.env
        for claim in self.claims[:copies]:
            claim.write(self.target, "returned")
        volumes = [
            {"name": f"v{index}", "persistentVolumeClaim": {"claimName": claim.name}}
            for index, claim in enumerate(self.claims)
        ]
        document = deployment(f"app-{uuid4()}", 0, containers=[{"name": "c", "image": BUSYBOX}], volumes=volumes)
        lab.apply(document, namespace=namespace)

    def command(self, node: str) -> list[str]:
        first = self.claims[0]
        return ["volume", "adopt", first.volume_name, "--node", node, "--claim", first.name, "-n", self.namespace]

    def homes(self) -> list[str]:
        volumes = {volume["metadata"]["name"]: volume for volume in self.lab.client.list(VOLUMES)}
        return [annotations_of(volumes.get(claim.volume_name)).get(local.SELECTED_NODE, "") for claim in self.claims]

    def assert_no_pod_gets_a_mix(self, _result: object) -> None:
        is_held = [HELD in annotations_of(claim.get()) for claim in self.claims]
        assert all(is_held) or self.homes() in ([self.source] * 2, [self.target] * 2)

    def state(self) -> list[Document]:
        states = []
        for claim in self.claims:
            state = claim.state()
            state["annotations"] = state["annotations"].keys() & {local.MOVING_TO, local.JOURNAL}
            states.append(state | {"held": HELD in annotations_of(claim.get()), "homes": self.homes()})
        return states


@contextmanager
def switching(lab: Lab, namespace: str) -> Iterator[Scenario]:
    application = Application(lab, namespace)
    command = application.command(application.target)
    yield Scenario(command, application.state, application.assert_no_pod_gets_a_mix, application.env)


def test_an_interrupted_switch_holds_all_claims_and_can_be_repeated(lab: Lab, namespace: str) -> None:
    interrupt_each_step(partial(switching, lab, namespace), sample=2, always=POINTS)


def test_an_interrupted_switch_can_be_taken_back(lab: Lab, namespace: str) -> None:
    application = Application(lab, namespace)
    before = application.state()
    assert run(application.command(application.target), application.env, target=BETWEEN_CLAIMS).status < 0
    assert application.homes() == [application.target, application.source]
    lab.steer(*application.command(application.source))
    assert application.state() == before


def test_claims_of_one_pod_are_not_split(lab: Lab, namespace: str) -> None:
    application = Application(lab, namespace, copies=1)
    command, (first, second) = application.command(application.target), application.claims
    refusal = lab.run(*command)
    assert (refusal.returncode, application.homes()) == (1, [application.source] * 2)
    follow(lab, refusal.stderr, "volumes.adoption: steer volume move {} --to {}")
    assert f"{second.name} keeps its present data" in lab.run(*command).stderr
    assert application.homes() == [application.target] * 2
    assert [first.files(application.source), first.files(application.target)] == [["rows"], ["returned"]]
