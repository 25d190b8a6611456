"""Playbooks that need hosts fail without them, with the real Ansible.

The tag selects no task but those that always run, and `false` stands in for ssh, so nothing is changed.
"""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from typing import NamedTuple

import pytest
import yaml

ANSIBLE = Path(__file__).resolve().parents[3] / "ansible"
LOCAL_PLAYBOOKS = ("backup.yml", "deploy-app.yml")
PLAYBOOKS = sorted({path.name for path in ANSIBLE.glob("*.yml") if "inventory" not in path.name} - {*LOCAL_PLAYBOOKS})
VALID = "[control]\ncontrol-1\n[nodes]\nnode-1\nnode-2\n[monitoring]\n[others]\nprinter\n"


class Played(NamedTuple):
    code: int
    output: str

    @property
    def passed_check(self) -> bool:
        return self.output.count("PLAY [") > 1


def play(home: Path, playbook: str, *arguments: str, cwd: Path | None = None, **sources: str) -> Played:
    """Run a playbook with one inventory file for each of `sources`. By default, ansible.cfg is not read."""
    command = ["ansible-playbook", str(ANSIBLE / playbook), "--check", "--tags=none", "--connection=ssh", *arguments]
    for name, text in sources.items():
        (home / name).write_text(text)
        command.append(f"--inventory={home / name}")
    done = subprocess.run(
        command,
        cwd=cwd or home,
        env={**os.environ, "HOME": str(home), "LC_ALL": "C.UTF-8", "ANSIBLE_SSH_EXECUTABLE": "false"},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
        check=False,
    )
    return Played(done.returncode, " ".join(done.stdout.split()))


def assert_refused(played: Played, reason: str) -> None:
    assert played.code != 0, played.output
    assert reason in played.output
    assert "PLAY [" not in played.output


@pytest.mark.parametrize("playbook", PLAYBOOKS)
def test_a_playbook_that_needs_hosts_starts_with_the_check(playbook: str) -> None:
    first_play = yaml.safe_load((ANSIBLE / playbook).read_text())[0]
    assert "query('steersman_required_hosts'" in first_play["hosts"]


@pytest.mark.release
@pytest.mark.parametrize("playbook", PLAYBOOKS)
def test_a_missing_inventory_is_named(tmp_path: Path, playbook: str) -> None:
    played = play(tmp_path, playbook, "-i", str(tmp_path / "missing.yml"), cwd=ANSIBLE)
    assert_refused(played, "missing.yml does not exist")


@pytest.mark.release
@pytest.mark.parametrize(
    ("sources", "reason"),
    [
        pytest.param({"hosts": "all:\n  children: [\n"}, "hosts cannot be parsed", id="broken YAML"),
        pytest.param({"hosts": f"{VALID}[storage\n"}, "hosts cannot be parsed", id="INI that breaks after its hosts"),
        pytest.param({"hosts": VALID, "more": "[nodes\n"}, "more cannot be parsed", id="one of two"),
        pytest.param({"hosts": ""}, 'no host in the group "control"', id="empty"),
        pytest.param({"hosts": VALID.replace("[control]", "[masters]")}, "has hosts in masters", id="no control"),
    ],
)
def test_a_wrong_inventory_is_refused_with_the_reason(tmp_path: Path, sources: dict[str, str], reason: str) -> None:
    assert_refused(play(tmp_path, "reboot.yml", **sources), reason)


@pytest.mark.release
def test_a_broken_file_in_an_inventory_directory_is_named(tmp_path: Path) -> None:
    (directory := tmp_path / "inventory").mkdir()
    (directory / "hosts").write_text(VALID)
    (directory / "more.yml").write_text("nodes: [\n")
    assert_refused(play(tmp_path, "reboot.yml", "-i", str(directory)), "more.yml cannot be parsed")


@pytest.mark.release
@pytest.mark.parametrize(
    ("playbook", "limit", "reason"),
    [
        ("site.yml", "printer", "leaves no host of control, nodes, monitoring or storage"),
        ("join-node.yml", "control", "leaves no host of nodes"),
        ("restore.yml", "control", "leaves out localhost"),
        ("drain-and-remove-node.yml", "node-1", "leaves out localhost"),
        ("drain-and-remove-node.yml", "node-2,localhost", "leaves no host of node-1"),
    ],
)
def test_a_limit_that_skips_a_needed_play_is_refused(tmp_path: Path, playbook: str, limit: str, reason: str) -> None:
    assert_refused(play(tmp_path, playbook, "--limit", limit, "-e", "host=node-1", hosts=VALID), reason)


@pytest.mark.release
@pytest.mark.parametrize(
    ("playbook", "limit"),
    [
        ("site.yml", "nodes"),
        ("join-node.yml", "node-2"),
        ("reboot.yml", "!control-1"),
        ("upgrade.yml", "all"),
        ("rotate-certs.yml", "node-2,localhost"),
        ("restore.yml", "control,localhost"),
        ("drain-and-remove-node.yml", "node-1,localhost"),
    ],
)
def test_a_valid_limit_and_empty_optional_groups_pass(tmp_path: Path, playbook: str, limit: str) -> None:
    played = play(tmp_path, playbook, "--limit", limit, "-e", "host=node-1", hosts=VALID)
    assert played.passed_check, played.output


@pytest.mark.release
@pytest.mark.parametrize(("other_groups", "warns"), [("", False), ("[node]\nnode-1\n", True)])
def test_a_cluster_without_nodes_passes(tmp_path: Path, other_groups: str, warns: bool) -> None:
    played = play(tmp_path, "reboot.yml", hosts=f"[control]\ncontrol-1\n{other_groups}")
    assert played.code == 0, played.output
    assert ('no group "nodes", but has hosts in node' in played.output) == warns


@pytest.mark.release
@pytest.mark.parametrize(
    "arguments", [("backup.yml",), ("deploy-app.yml",), ("site.yml", "--syntax-check"), ("site.yml", "--list-tasks")]
)
def test_local_playbooks_and_syntax_checks_need_no_inventory(tmp_path: Path, arguments: tuple[str, ...]) -> None:
    played = play(tmp_path, *arguments, "-i", str(tmp_path / "missing.yml"), cwd=ANSIBLE)
    assert played.code == 0, played.output
