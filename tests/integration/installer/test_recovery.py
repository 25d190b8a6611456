"""`steer cluster recover --apply` and `steer cluster restore`, with real logs, keys and restic, and modelled servers."""

from __future__ import annotations

import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

from steersman.v1 import cluster_pb2 as pb
from steersman_control.ca import files
from steersman_control.ca.files import PkiFolder
from steersman_control.member.joining import has_log
from steersman_control.store import recovery
from steersman_control.store.rebase import REVISION_GAP
from steersman_installer import quorum, units
from steersman_installer.host import InstallError
from steersman_installer.peers import Peer
from steersman_installer.units import MEMBER
from tests.integration.installer.machine import ADDRESS, NAME, OTHERS
from tests.integration.installer.recovering import RecoveringMachine, status
from tests.interruptions import Result, Scenario, interrupt_each_step

INIT = f"init --name {NAME} --address {ADDRESS}"
RESTORE = f"restore --yes --repo backups --password-file password --name {NAME} --address {ADDRESS}"


@pytest.fixture
def machine(tmp_path: Path) -> RecoveringMachine:
    machine = RecoveringMachine(tmp_path / "machine")
    machine.create()
    return machine


def only_survivor(machine: RecoveringMachine) -> None:
    machine.steer(INIT)
    machine.write_log("old")


def recovered_elsewhere(machine: RecoveringMachine) -> None:
    only_survivor(machine)
    recovered = status("second", ["second"], cluster_id="new", leader="second", revision=REVISION_GAP)
    machine.peers = (Peer(f"{OTHERS['second']}:7443", recovered),)
    with machine.model() as model:
        model.cluster.addresses = {"second": OTHERS["second"]}


def lost_its_log(machine: RecoveringMachine) -> None:
    machine.steer(INIT)
    machine.back_up(pki=machine.layout.pki)
    shutil.rmtree(machine.layout.member_data / "raft")


@pytest.mark.sample(1)
@pytest.mark.timeout(3600)
@pytest.mark.parametrize(
    ("before", "line"),
    [
        pytest.param(only_survivor, "recover", id="recover"),
        pytest.param(recovered_elsewhere, "recover", id="rejoin"),
        pytest.param(RecoveringMachine.back_up, RESTORE, id="restore"),
        pytest.param(lost_its_log, RESTORE, id="restore-in-place"),
    ],
)
def test_an_interrupted_command_keeps_the_old_log_and_can_be_repeated(
    machine: RecoveringMachine, before: Callable[[RecoveringMachine], None], line: str
) -> None:
    before(machine)
    layout, foundings = machine.layout, machine.read().foundings
    template = shutil.copytree(machine.root, machine.root.with_name("template"), symlinks=True)

    def logs() -> set[bytes]:
        return {path.read_bytes() for path in layout.member_data.glob("raft*/snapshot-*")}

    old_logs = logs()

    def check(_: Result | None) -> None:
        assert old_logs <= logs()
        assert machine.read().foundings == foundings
        assert foundings or has_log(layout.member_data) or not (layout.pki / "ca.crt").exists()

    def state() -> object:
        check(None)
        log = recovery.inspect(layout.member_data)
        assert log.state.get("/precious")
        assert log.membership.cluster_id != "old"
        names = sorted(path.name for directory in (layout.member_data, layout.run) for path in directory.iterdir())
        keys = PkiFolder(layout.pki).shared_files()
        return machine.read(), log.voters, log.revision, names, keys, layout.unit(MEMBER).read_text()

    @contextmanager
    def prepare() -> Iterator[Scenario]:
        shutil.rmtree(machine.root)
        shutil.copytree(template, machine.root, symlinks=True)
        yield Scenario(machine.command(line), state, check, machine.env)

    assert interrupt_each_step(prepare, sample=2)


@pytest.mark.parametrize(
    ("other", "error"),
    [
        (status("b", leader="c"), "has quorum, and c is its leader"),
        (status("b", "abcde", last_index=10), "b has a more recent log"),
        (status("b", cluster_id="empty", leader="b"), "runs another cluster with the same keys"),
    ],
)
def test_a_recovery_is_refused_if_another_member_knows_better(other: pb.ClusterStatus, error: str) -> None:
    with pytest.raises(InstallError, match=error):
        quorum.choose(status("a", "abcde"), [Peer("b:7443", other)])


@pytest.mark.parametrize(
    ("behind", "ahead"),
    [
        ({"term": 9, "last_log_term": 2}, {"term": 2, "last_log_term": 2, "last_index": 10}),
        ({"last_log_term": 2, "last_index": 20}, {"last_log_term": 3}),
    ],
)
def test_the_last_entry_decides_which_log_is_more_recent(behind: Any, ahead: Any) -> None:
    a, b = status("a", "abcde", **behind), status("b", "abcde", **ahead)
    with pytest.raises(InstallError, match="b has a more recent log"):
        quorum.choose(a, [Peer("b:7443", b)])
    assert quorum.choose(b, [Peer("a:7443", a)]) is None


def test_a_recovery_is_refused_only_if_more_than_half_of_the_voters_have_survived() -> None:
    others = [Peer("b:7443", status("b")), Peer("learner:7443", status("learner"))]
    assert quorum.choose(status("a", "abcd"), others) is None
    with pytest.raises(InstallError, match=r"a majority of the voters has survived \(a, b\)"):
        quorum.choose(status("a", "abc"), others)


@pytest.mark.release
def test_a_learner_recovers_alone_and_other_learners_are_dropped(machine: RecoveringMachine) -> None:
    machine.steer(INIT)
    machine.write_log("old", frozenset([NAME, "third"]))
    assert "May be lost" in machine.steer("recover").output
    log = recovery.inspect(machine.layout.member_data)
    assert (log.voters, list(log.membership.addresses)) == ([NAME], [NAME])


@pytest.mark.release
def test_a_repeated_restore_continues_with_its_own_backup(machine: RecoveringMachine) -> None:
    machine.back_up("1")
    machine.steer(RESTORE, interrupt="kill at volumes #1")
    machine.back_up("2")
    assert "from an unfinished restore of 1" in machine.steer(f"{RESTORE} 2", status=1).output
    machine.steer(RESTORE)
    assert machine.read().cluster.objects["Volume", "data"] == "1"
    assert "already been restored" in machine.steer(f"{RESTORE} 1").output
    assert "from a finished restore of 1" in machine.steer(RESTORE, status=1).output


def test_a_restore_replaces_no_log_and_no_keys(machine: RecoveringMachine) -> None:
    pki = PkiFolder(machine.layout.pki)
    only_survivor(machine)
    machine.back_up("1")
    machine.back_up("2", pki.path)
    assert "already has a cluster's data" in machine.steer(RESTORE, status=1).output
    recovery.set_aside(machine.layout.member_data)
    assert "the keys of another cluster" in machine.steer(f"{RESTORE} 1", status=1).output
    new, old = files.change_keys(pki.path, (), rotate=True)
    files.change_keys(pki.path, (), drop=old.id)
    machine.steer(RESTORE)
    assert [key.id for key in pki.keys()] == [new.id, old.id]  # noqa: SIM118


@pytest.mark.release
def test_a_backup_without_flags_is_restored_only_with_its_address_ranges(machine: RecoveringMachine) -> None:
    node = {"apiVersion": "v1", "kind": "Node", "metadata": {"name": "n"}, "spec": {"podCIDR": "10.200.1.0/24"}}
    services = {"apiVersion": "", "kind": "ServiceCIDR", "metadata": {"name": "kubernetes"}}
    machine.back_up(objects=[node, services | {"spec": {"cidrs": ["10.97.0.0/16"]}}])
    assert "pass the old cluster's --cluster-cidr" in machine.steer(RESTORE, status=1).output
    assert "does not have the servers' flags" in machine.steer(f"{RESTORE} --cluster-cidr 10.200.0.0/16").output
    assert units.installed_flags(machine.layout, MEMBER).get("--service-cidr") == "10.97.0.0/16"
