"""`steer` runs itself through the real sudo, for users with different rules, with and without a terminal.

The command deletes a lab that does not exist, which needs root and little time.
"""

from __future__ import annotations

import json
import os
import pty
import select
import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager, suppress

import pytest

from tests.e2e.hosts.workstation import UID, USER, Workstation, workstation
from tests.e2e.raised import STEER
from tests.support.patience import PATIENCE_S

PASSWORD = "correct-horse"
PROMPT = "type the password"
CTRL_C = "\x03"
DOWN = f"{STEER} lab down --name absent"
WITH_PASSWORD = f"{USER} ALL=(ALL) ALL"


class Terminal:
    """The user's end of a shell's controlling terminal."""

    def __init__(self, descriptor: int, shell: subprocess.Popen[bytes]) -> None:
        self._descriptor, self._shell = descriptor, shell
        self.screen = ""

    def answer_prompt(self, keys: str) -> None:
        while PROMPT not in self.screen:
            assert self._read(), self.screen
        os.write(self._descriptor, keys.encode())

    def interrupt_prompt(self) -> None:
        """Press Ctrl-C until sudo reacts. It misses a signal that arrives between its prompt and its read."""
        deadline = time.monotonic() + PATIENCE_S
        self.answer_prompt(CTRL_C)
        while not select.select([self._descriptor], [], [], 2)[0]:
            assert time.monotonic() < deadline, self.screen
            self.answer_prompt(CTRL_C)

    def exit_code(self) -> int:
        while self._read():
            pass
        return self._shell.wait(PATIENCE_S)

    def _read(self) -> bool:
        assert select.select([self._descriptor], [], [], PATIENCE_S)[0], self.screen
        with suppress(OSError):  # the other end is closed
            self.screen += os.read(self._descriptor, 4096).decode(errors="replace")
            return True
        return False


@contextmanager
def typed(station: Workstation, line: str) -> Iterator[Terminal]:
    ours, theirs = pty.openpty()
    command = station.command("setsid", "--ctty", "--wait", "bash", "-c", line, SUDO_PROMPT=PROMPT)
    with subprocess.Popen(command, stdin=theirs, stdout=theirs, stderr=theirs) as shell:
        os.close(theirs)
        try:
            yield Terminal(ours, shell)
        finally:
            os.close(ours)


@pytest.fixture(scope="module")
def station() -> Iterator[Workstation]:
    with workstation() as station:
        station.world.run("sh", "-c", f'usermod --password "$(openssl passwd -6 {PASSWORD})" {USER}')
        yield station


def set_sudoers(station: Workstation, *lines: str) -> None:
    lines = ("Defaults timestamp_timeout=0", *lines)
    station.world.run("sh", "-c", f'printf "%s\\n" "$@" >/etc/sudoers.d/{USER}', "sh", *lines)


def test_the_reason_and_the_prompt_go_to_the_terminal_while_input_and_output_are_pipes(station: Workstation) -> None:
    set_sudoers(station, WITH_PASSWORD)
    with typed(station, f"set -o pipefail; true | {DOWN} -o json | cat >result.json") as terminal:
        terminal.answer_prompt(f"{PASSWORD}\n")
        assert terminal.exit_code() == 0, terminal.screen
    assert terminal.screen.startswith("This command needs root, because a lab uses network namespaces")
    assert json.loads((station.home / "result.json").read_text())["state"] == "deleted"


@pytest.mark.release
def test_ctrl_c_at_the_prompt_ends_the_command_without_a_traceback(station: Workstation) -> None:
    set_sudoers(station, WITH_PASSWORD)
    with typed(station, DOWN) as terminal:
        terminal.interrupt_prompt()
        assert terminal.exit_code() != 0
    assert "Traceback" not in terminal.screen


def test_a_user_who_may_not_use_sudo_sees_the_command_and_gets_an_error(station: Workstation) -> None:
    set_sudoers(station, "Defaults !mail_no_user")
    with typed(station, DOWN) as terminal:
        terminal.answer_prompt(f"{PASSWORD}\n")
        assert terminal.exit_code() == 1
    assert f"sudo {DOWN}" in terminal.screen


@pytest.mark.release
def test_a_rule_for_steer_alone_is_enough(station: Workstation) -> None:
    set_sudoers(station, f"{USER} ALL=(root) NOPASSWD: {STEER} lab *")
    with typed(station, f"no_proxy=localhost STEERSMAN_OFFLINE=1 {DOWN}") as terminal:
        assert terminal.exit_code() == 0, terminal.screen


@pytest.mark.release
def test_without_a_terminal_the_exact_command_is_printed_if_sudo_needs_a_password(station: Workstation) -> None:
    set_sudoers(station, WITH_PASSWORD)
    refused = station.run(*DOWN.split())
    assert (refused.returncode, refused.stdout) == (1, "")
    assert refused.stderr.endswith(f"Run:\n  sudo {DOWN}\n")


@pytest.mark.release
def test_the_users_relative_configuration_is_changed_and_stays_theirs(station: Workstation) -> None:
    set_sudoers(station, f"{USER} ALL=(ALL) NOPASSWD: ALL", 'Defaults env_keep += "HOME XDG_CACHE_HOME"')
    configuration = "current: absent\nclusters: {absent: {ca: /var/lib/steersman/lab/absent/pki/ca.crt}}\n"
    station.output("sh", "-c", "cat >mine.yaml", stdin=configuration)
    station.output(*DOWN.split(), STEERSMAN_CONFIG="mine.yaml")
    assert "absent" not in (station.home / "mine.yaml").read_text()
    assert {path.lstat().st_uid for path in station.home.rglob("*")} == {UID}
