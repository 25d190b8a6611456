"""A user with sudo who types the blocks of the runbooks into a terminal on bare hosts, and confirms each question."""

from __future__ import annotations

import re
import shlex
import subprocess
from collections.abc import Mapping
from pathlib import PurePosixPath

import pytest

from steersman_lab.topology import Host
from tests.provisioning.commands import STEER, everywhere
from tests.provisioning.plays import COMMAND_S, Site
from tests.support.manual import Block
from tests.support.reader import BLOCK_SCRIPT

USER = "admin"
CREATE_ACCOUNT = f"""
set -e
useradd --create-home --base-dir /var/lib --shell /bin/bash {USER}
echo '{USER} ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/{USER}
cp -r .ssh ~{USER}
echo 'export TERM=dumb PATH=$PATH:{PurePosixPath(STEER).parent}' >~{USER}/.terminal
chown -R {USER}: ~{USER}
"""
# Readers replace these names and addresses with their own. A test may replace nothing else.
EXAMPLES = (
    "…",
    "812",
    "a=HOST:7444,b=HOST:7444,c=HOST:7444",
    "control-3",
    "DIRECTORY",
    "FILE",
    "ID",
    "node-2",
    "pvc-…",
    "pvc-3f2a",
    "SNAPSHOT",
    "uploads",
)
QUESTION = b"[y/N]: "


class Administrator:
    """Has one terminal on each host, whose variables and working directory carry over from block to block."""

    def __init__(self, site: Site) -> None:
        self.site = site

    def create_accounts(self) -> None:
        self.site.unpack("package")
        for host in everywhere(self.site):
            self.site.on(host, CREATE_ACCOUNT)

    def on(self, host: Host, script: str, code: int = 0) -> str:
        """Run the test's own commands, without a terminal, and return their standard output."""
        command = self._ssh(host, script, terminal=False)
        done = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
        assert done.returncode == code, f"on {host.name}: {script}: {done.stdout}{done.stderr}"
        return done.stdout

    def follow(self, host: Host, block: Block, names: Mapping[str, str] | None = None, code: int = 0) -> str:
        """Type a block with `names` in place of its examples, and return what the terminal shows.

        The block stops at the first command that fails, and must end with the exit code `code`.
        """
        script = block.text
        for example, name in (names or {}).items():
            assert example in EXAMPLES
            script, count = re.subn(rf"(?<![\w-]){re.escape(example)}(?![\w-])", name, script)
            assert count, f"{block.place} does not have the example {example}"
        returned, screen = self._type(host, script)
        print(f"{block.place} on {host.name}", script, screen, sep="\n")
        if returned != code:
            pytest.fail(f"{block.place}: exit code {returned} instead of {code}\n{script}\n{screen}", pytrace=False)
        return screen

    def _type(self, host: Host, script: str) -> tuple[int, str]:
        screen = b""
        command = self._ssh(host, script, terminal=True)
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0) as ssh:
            assert ssh.stdin
            assert ssh.stdout
            while output := ssh.stdout.read(65536):
                screen += output
                if screen.endswith(QUESTION):
                    ssh.stdin.write(b"y\n")
        return ssh.returncode, screen.decode().replace("\r", "")

    def _ssh(self, host: Host, script: str, *, terminal: bool) -> list[str]:
        shell = shlex.join(["bash", "-c", BLOCK_SCRIPT.format(text=script)])
        return ["timeout", f"{COMMAND_S:.0f}", *self.site.lab.ssh(host, shell, USER, terminal=terminal)]
