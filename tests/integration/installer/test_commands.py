"""The installer's commands when they are interrupted, repeated, or run on a host that has lost its data."""

from __future__ import annotations

import re
import shutil
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from unittest.mock import patch

import pytest

from steersman_common.annotations import AGENT_RESTARTED_AT
from steersman_common.cluster.versions import PREVIOUS_RELEASE
from steersman_control.ca.certificates import server_names
from steersman_control.ca.files import PkiFolder
from steersman_installer import units, userconfig
from steersman_installer.commands.upgradecheck import Checks
from steersman_installer.host import Host
from steersman_installer.units import AGENT, MEMBER
from tests.integration.installer.machine import ADDRESS, ISOLATED, NAME, OTHERS, SECOND_ADDRESS, Machine
from tests.interruptions import Result, Scenario, interrupt_each_step, run
from tests.unit.installer.checks import LOST, checks, with_shrunk_volume

INIT = f"init --name {NAME} --address {ADDRESS}"
JOIN = f"join {OTHERS['second']} --name {NAME} --address {ADDRESS} --token-file token"
MOVE = f"init --address {SECOND_ADDRESS}"
UNINSTALL = "uninstall --yes --keep-volumes -o json"
ROLLBACK = "upgrade --rollback"
NEW_FLAGS = f"{INIT} --node-flag=--pod-max-pids=5000 --control-flag=--snapshot-interval=1h"
FIRST_RESTART = "kill at systemctl restart #1"


@pytest.fixture
def machine(tmp_path: Path) -> Machine:
    machine = Machine(tmp_path / "machine")
    machine.create()
    return machine


def add_other_members(machine: Machine) -> None:
    with machine.model() as model:
        model.cluster.addresses |= OTHERS


def first_of_three(machine: Machine) -> None:
    machine.steer(INIT)
    add_other_members(machine)


def upgraded(machine: Machine) -> None:
    first_of_three(machine)
    machine.steer("upgrade v2.tgz")


def reconfigured(machine: Machine) -> None:
    upgraded(machine)
    machine.steer(NEW_FLAGS)


def stop_member(machine: Machine, *, lose_data: bool = False) -> None:
    with machine.model() as model:
        del model.running[MEMBER]
    if lose_data:
        shutil.rmtree(machine.layout.member_data / "raft")


def removed_without_data(machine: Machine) -> None:
    first_of_three(machine)
    stop_member(machine, lose_data=True)
    with machine.model() as model:
        model.cluster.remove_member(NAME)


def releases(machine: Machine) -> tuple[str, str]:
    """The release that both servers run, and the one to roll back to."""
    running = machine.read().running
    assert running[MEMBER] == running[AGENT] == machine.layout.current.resolve().name
    return running[MEMBER], machine.layout.previous.resolve().name


def state(machine: Machine) -> object:
    def describe(path: Path) -> object:
        if path.is_symlink():
            return path.readlink()
        is_stable = path.suffix == ".service" or path.name in ("first-start", "config.yaml", "firewall")
        return oct(path.stat().st_mode), re.sub(r"sha256:\w+", "", path.read_text()) if is_stable else ""

    paths = (path for path in machine.root.rglob("*") if path.is_symlink() or path.is_file())
    return machine.read(), {str(path.relative_to(machine.root)): describe(path) for path in paths}


@pytest.mark.sample(2)
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("before", "line"),
    [
        pytest.param(lambda _: None, INIT, id="init"),
        pytest.param(removed_without_data, INIT, id="rejoin"),
        pytest.param(add_other_members, JOIN, id="join-node"),
        pytest.param(add_other_members, f"{JOIN} --control", id="join-control"),
        pytest.param(first_of_three, MOVE, id="move"),
        pytest.param(upgraded, "upgrade v3.tgz", id="upgrade"),
        pytest.param(upgraded, "upgrade broken.tgz", id="failing-upgrade"),
        pytest.param(reconfigured, ROLLBACK, id="rollback"),
        pytest.param(first_of_three, UNINSTALL, id="uninstall"),
        pytest.param(lambda machine: machine.steer(INIT), UNINSTALL, id="uninstall-last"),
    ],
)
def test_an_interrupted_command_can_be_repeated(
    machine: Machine, tmp_path: Path, before: Callable[[Machine], object], line: str
) -> None:
    before(machine)
    machine.layout.volumes.mkdir(parents=True)
    (machine.layout.volumes / "pvc-1").write_text("precious")
    shutil.copytree(machine.root, tmp_path / "start", symlinks=True)
    command = machine.command(line, expected_error="was rolled back" if "broken" in line else "")

    def check(result: Result) -> None:
        assert "Traceback" not in result.output
        assert (machine.layout.volumes / "pvc-1").read_text() == "precious"
        for version in machine.layout.releases.glob("v?/VERSION"):
            assert {path.name for path in version.parent.iterdir()} >= {"bin", "COMPILED", "pyvenv.cfg"}
        if result.status == 0 and re.search(r"warning: .*repeat this command", result.output):
            machine.steer(line, status=None)
        if "warning: the cluster was not removed from your configuration" in result.output:
            assert (
                run(
                    partial(userconfig.remove, Host(progress=print), "steersman", "https://127.0.0.1:6443"),
                    machine.env,
                ).status
                == 0
            )

    @contextmanager
    def prepare() -> Iterator[Scenario]:
        shutil.rmtree(machine.root)
        shutil.copytree(tmp_path / "start", machine.root, symlinks=True)
        yield Scenario(command, lambda: state(machine), check, machine.env)

    # Setting the owner or mode of an open temporary file leaves the same state as the steps around it.
    assert interrupt_each_step(prepare, sample=1, where=lambda point: not point.detail.isdigit())


@pytest.mark.parametrize("foreign", [{}, {AGENT_RESTARTED_AT: "2026-01-01T00:00:00Z"}], ids=["own", "operator's"])
def test_a_repeated_upgrade_removes_only_its_own_announcement(machine: Machine, foreign: dict[str, str]) -> None:
    first_of_three(machine)
    machine.steer("upgrade v2.tgz", interrupt="kill at patch #2")
    with machine.model() as model:
        annotations = model.cluster.objects["Node", NAME]["metadata"]["annotations"]
        assert AGENT_RESTARTED_AT in annotations
        annotations |= foreign
    for _ in range(2):
        machine.steer("upgrade v2.tgz")
        assert machine.read().cluster.objects["Node", NAME]["metadata"].get("annotations", {}) == foreign


def test_a_failed_withdrawal_of_the_announcement_is_reported_and_can_be_repeated(machine: Machine) -> None:
    first_of_three(machine)
    machine.steer("upgrade v2.tgz", interrupt="kill at patch #2")
    for fails in (True, False):
        with machine.model() as model:
            model.cluster.can_patch = not fails
        assert ("cannot withdraw the announcement" in machine.steer("upgrade v2.tgz").output) == fails
        assert (AGENT_RESTARTED_AT in str(machine.read().cluster.objects)) == fails


def as_an_earlier_release_left_it(machine: Machine) -> None:
    (machine.layout.pki / "membership.json").unlink()
    machine.layout.first_start.write_text(f"STEERSMAN_MEMBERS=--initial-cluster={NAME}={ADDRESS}:7444\n")


@pytest.mark.parametrize("is_old", [False, True])
def test_the_only_member_does_not_start_over_without_its_data(machine: Machine, is_old: bool) -> None:
    machine.steer(INIT)
    stop_member(machine, lose_data=True)
    if is_old:
        as_an_earlier_release_left_it(machine)
    assert "will not create a second, empty cluster" in machine.steer(INIT, status=1).output
    machine.steer("upgrade v2.tgz", status=1)
    assert machine.read().foundings == 1


def test_init_on_a_joined_host_without_its_data_rejoins(machine: Machine) -> None:
    add_other_members(machine)
    machine.steer(f"{JOIN} --control")
    stop_member(machine, lose_data=True)
    assert f"steer cluster remove {NAME}" in machine.steer(INIT, status=1).output
    with machine.model() as model:
        model.cluster.remove_member(NAME)
    machine.steer(INIT)
    assert (machine.read().foundings, machine.read().cluster.members().voters) == (0, 3)


def test_init_after_an_interrupted_join_founds_nothing(machine: Machine) -> None:
    add_other_members(machine)
    machine.steer(f"{JOIN} --control", interrupt="kill at sync #1")
    machine.steer(INIT)
    assert (machine.read().foundings, machine.read().cluster.members().voters) == (0, 3)


def with_a_lost_feature(command: Callable[[], int]) -> int:
    with (
        patch.object(Checks, "on_control_host", lambda self: checks(*self.ignored)),
        patch.object(Checks, "before_host"),  # the older release has taken over by then
        with_shrunk_volume(),
    ):
        return command()


@pytest.mark.sample(1)
@pytest.mark.parametrize("command", [ROLLBACK, "upgrade v1.tgz"])
def test_the_checks_stop_a_return_to_an_older_release(machine: Machine, command: str, monkeypatch) -> None:
    upgraded(machine)
    version = machine.layout.previous / "VERSION"
    version.write_text(version.read_text().replace("1.0", PREVIOUS_RELEASE, 1))
    plain = Machine.command
    monkeypatch.setattr(Machine, "command", lambda *arguments: partial(with_a_lost_feature, plain(*arguments)))
    assert LOST in machine.steer(command, status=1).output
    assert releases(machine) == ("v2", "v1")
    output = machine.steer(f"{command} --ignore-check shrunk-volumes").output
    assert "--ignore-check=" not in output, "the older release's steer would refuse the name"
    assert releases(machine)[0] == "v1"


def test_a_second_rollback_changes_nothing(machine: Machine) -> None:
    upgraded(machine)
    machine.steer(ROLLBACK)
    assert "already runs" in machine.steer(ROLLBACK).output
    assert releases(machine) == ("v1", "v1")  # so the installer of an earlier release also stays there


@pytest.mark.sample(1)
@pytest.mark.parametrize(
    ("interrupted", "point", "then", "expected"),
    [
        ("upgrade broken.tgz", FIRST_RESTART, "upgrade broken.tgz", ("v2", "v1")),
        ("upgrade broken.tgz", FIRST_RESTART, "upgrade v3.tgz", ("v3", "v2")),
        ("upgrade broken.tgz", "kill at systemctl restart #2", ROLLBACK, ("v2", "v2")),
        (ROLLBACK, FIRST_RESTART, ROLLBACK, ("v1", "v1")),
    ],
)
def test_the_last_working_release_is_remembered(
    machine: Machine, interrupted: str, point: str, then: str, expected: tuple[str, str]
) -> None:
    upgraded(machine)
    machine.steer(interrupted, interrupt=point)
    machine.steer(then, status=int("broken" in then))
    assert releases(machine) == expected
    assert ("Lease", "steersman-upgrade") not in machine.read().cluster.objects


def test_a_forced_uninstall_removes_the_voter_of_a_member_that_is_down(machine: Machine) -> None:
    first_of_three(machine)
    stop_member(machine)
    with machine.model() as model:
        model.cluster.can_drain = False
    assert '"clusterDeleted": false' in machine.steer(f"{UNINSTALL} --force").output
    assert machine.read().cluster.addresses == OTHERS


def test_a_forced_uninstall_names_the_voter_that_it_could_not_remove(machine: Machine) -> None:
    first_of_three(machine)
    stop_member(machine)
    with machine.model() as model:
        model.others_are_up = False
    assert "--force" in machine.steer(UNINSTALL, status=1).output
    output = machine.steer(f"{UNINSTALL} --force").output
    assert '"clusterDeleted": false' in output
    assert '"voterRemains": true' in output
    assert f"steer cluster remove {NAME}" in output


def test_uninstalling_a_replaced_host_leaves_its_successor_of_the_same_name_alone(machine: Machine) -> None:
    add_other_members(machine)
    machine.steer(f"{JOIN} --control")
    with machine.model() as model:
        model.cluster.addresses[NAME] = "127.0.0.14"
        model.cluster.register_node("127.0.0.14")
    machine.steer(UNINSTALL)
    assert machine.read().cluster == model.cluster


def configuration(machine: Machine) -> dict[str, str]:
    paths = (*machine.layout.units.iterdir(), *machine.layout.pki.glob("join-*.json"))
    return {path.name: path.read_text() for path in paths}


@pytest.mark.sample(1)
@pytest.mark.parametrize("point", ["", FIRST_RESTART])
def test_a_rollback_restores_the_flags_and_files_of_the_earlier_release(machine: Machine, point: str) -> None:
    first_of_three(machine)
    machine.steer(INIT)
    unit = machine.layout.unit(AGENT)
    unit.write_text(unit.read_text().replace("OOMScoreAdjust=-999", "OOMScoreAdjust=-900"))
    before = configuration(machine)
    machine.steer("upgrade v2.tgz", interrupt=point)
    machine.steer("upgrade v2.tgz")
    machine.steer(NEW_FLAGS)
    if point:
        machine.steer(ROLLBACK, interrupt=point)
    assert "undoes your changes to --pod-max-pids" in machine.steer(ROLLBACK).output
    assert configuration(machine) == before
    machine.steer(ROLLBACK)
    assert configuration(machine) == before


def test_a_failed_rollback_keeps_the_newer_flags(machine: Machine) -> None:
    reconfigured(machine)
    before = configuration(machine)
    machine.steer(ROLLBACK, interrupt=FIRST_RESTART)
    failed = machine.steer(ROLLBACK, interrupt="fail at systemctl restart #1", status=None)
    assert "the rollback failed" in failed.output
    assert (releases(machine), configuration(machine)) == (("v2", "v1"), before)


def test_a_rollback_does_not_turn_security_settings_off(machine: Machine) -> None:
    upgraded(machine)
    machine.steer(f"{NEW_FLAGS} --control-flag=--encrypt-pod-traffic --profile hardened")
    machine.steer(ROLLBACK)
    for name in (f"{MEMBER}.service", "join-member.json"):
        assert "--encrypt-pod-traffic" in configuration(machine)[name]
        assert "hardened" in configuration(machine)[name]
        assert "--snapshot-interval" not in configuration(machine)[name]


def test_a_rollback_restores_the_system_files(machine: Machine, tmp_path: Path) -> None:
    first_of_three(machine)
    sysctls, networks = machine.root / "sysctls", tmp_path / "systemd/network"
    networks.mkdir(parents=True)
    for content in ("before the first upgrade", "before the second"):
        sysctls.write_text(content)
        machine.steer("upgrade v2.tgz")
        sysctls.write_text("newer")
        assert list(networks.iterdir())
        machine.steer(ROLLBACK)
        assert (sysctls.read_text(), list(networks.iterdir())) == (content, [])


def test_a_firewall_that_cannot_be_read_does_not_stop_an_upgrade(machine: Machine) -> None:
    first_of_three(machine)
    result = machine.steer("upgrade v2.tgz", interrupt="fail at firewall-cmd #1", status=None)
    assert "cannot check whether the firewall" in result.output
    assert releases(machine) == ("v2", "v1")


def test_the_ip_family_must_fit_the_address_and_cannot_change(machine: Machine) -> None:
    for arguments in (f"init --name {NAME} --address fd00::11", f"{INIT} --ip-family ipv6"):
        assert "the hosts of this cluster use" in machine.steer(arguments, status=1).output
    machine.steer(f"{INIT} --ip-family dual")
    assert re.search(r"--ip-family\W+dual", machine.layout.unit(MEMBER).read_text())
    assert "--ip-family cannot be changed" in machine.steer(f"{INIT} --ip-family ipv4", status=1).output


def test_components_are_disabled_only_in_a_new_cluster(machine: Machine) -> None:
    machine.steer(f"{INIT} --disable traefik")
    assert re.search(r"--disable\W+traefik", machine.layout.unit(MEMBER).read_text())
    machine.steer(f"{INIT} --disable traefik")
    assert "steer cluster components" in machine.steer(f"{INIT} --disable traefik,servicelb", status=1).output


def test_failed_upgrades_do_not_pile_up_releases(machine: Machine) -> None:
    upgraded(machine)
    machine.steer("upgrade v3.tgz", interrupt="fail at systemctl restart #1", status=None)
    machine.steer("upgrade broken.tgz", status=1)
    assert {path.name for path in machine.layout.releases.iterdir()} == {*releases(machine)} == {"v1", "v2"}


@pytest.mark.parametrize("role", ["", "--no-agent"])
def test_an_external_address_that_is_added_later_gets_into_the_certificate(machine: Machine, role: str) -> None:
    machine.steer(f"{INIT} {role}")
    assert "restarted the member" in machine.steer(f"{INIT} --node-external-ip 203.0.113.11").output
    assert "203.0.113.11" in server_names(PkiFolder(machine.layout.pki).certificate.read_bytes())
    assert "restarted the member" not in machine.steer(INIT).output


@pytest.mark.parametrize("call", ["members #1", "members #2", "create_join_token #1", "create_join_token #3"])
def test_init_repeats_a_call_that_fails_after_the_member_is_ready(machine: Machine, call: str) -> None:
    result = run(machine.command(INIT), machine.env, target=f"fail at {call}")
    assert result.status == 0, result.output


def flags_and_rules(machine: Machine) -> str:
    """The flags of both servers, and the firewall's rules."""
    flags = (units.installed_flags(machine.layout, unit) or () for unit in (MEMBER, AGENT))
    return " ".join((*(str(flag) for server in flags for flag in server), *machine.read().firewall))


def test_a_moved_host_stays_at_its_new_address(machine: Machine) -> None:
    machine.steer(f"{INIT} --node-flag=--kubelet-listen={ADDRESS}:10250")
    machine.steer("upgrade v2.tgz")
    for line in (MOVE, "init", ROLLBACK, "upgrade v3.tgz"):
        machine.steer(line)
        assert ADDRESS not in flags_and_rules(machine)
        assert f"--kubelet-listen={SECOND_ADDRESS}:10250" in flags_and_rules(machine)
        assert f'destination address="{SECOND_ADDRESS}"' in flags_and_rules(machine)


def test_a_node_moves_with_join(machine: Machine) -> None:
    add_other_members(machine)
    machine.steer(JOIN)
    machine.steer(f"{JOIN} --address {SECOND_ADDRESS}")
    assert ADDRESS not in flags_and_rules(machine)


def test_init_without_an_address_finishes_a_killed_move(machine: Machine) -> None:
    first_of_three(machine)
    machine.steer(MOVE, interrupt=FIRST_RESTART)
    machine.steer("init")
    assert ADDRESS not in flags_and_rules(machine)


def test_a_host_does_not_move_to_an_address_that_the_others_cannot_reach(machine: Machine) -> None:
    first_of_three(machine)
    before = state(machine)
    assert f"{OTHERS['third']} cannot exchange packets" in machine.steer(f"init --address {ISOLATED}", status=1).output
    assert state(machine) == before


def test_a_host_moves_back_if_its_member_does_not_start(machine: Machine) -> None:
    first_of_three(machine)
    before = sorted(flags_and_rules(machine).split())
    result = run(machine.command(MOVE), machine.env, target="fail at systemctl restart #1")
    assert (result.status, f"back at {ADDRESS}" in result.output) == (1, True)
    assert sorted(flags_and_rules(machine).split()) == before
