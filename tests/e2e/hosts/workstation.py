"""A user with sudo on the workstation of a test world, and the labs that they start there."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory

from steersman_lab.uplink.nodes import IMAGE_CACHE
from tests.e2e.raised import ROOT, STEER
from tests.support.claims import Claim, clear_abandoned, own_name
from tests.support.patience import PATIENCE_S
from tests.world import World

USER, UID = "tester", 61234
LOGIN_FILES = 256  # the soft limit of open files; lower than a real login's, so that a test reaches it quickly
# The workstation's /etc is its own, so the account exists only there.
ACCOUNT = f"""
echo "{USER}:x:{UID}:{UID}::$1:/bin/sh" >>/etc/passwd
echo "{USER}:x:{UID}:" >>/etc/group
echo "{USER}:*:20000::::::" >>/etc/shadow
echo "{USER} ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers.d/{USER}
install -d -o {UID} -g {UID} -m 700 "$1"
mkdir -p {IMAGE_CACHE}; mount -n -t tmpfs -o mode=700 cache {IMAGE_CACHE}
mkdir -p ~root/.steersman; mount -n -t tmpfs -o mode=700 config ~root/.steersman  # sudo also registers labs for root
"""


class Workstation:
    def __init__(self, world: World, home: Path, cleanup: ExitStack) -> None:
        self.world, self.home, self._cleanup = world, home, cleanup

    def command(self, *argv: str | Path, **variables: str) -> list[str]:
        """The command line that runs a program as the user, with a login's environment and `variables`."""
        environment = {"HOME": self.home, "PATH": f"{self.home}/bin:/usr/local/bin:/usr/bin:/bin", **variables}
        become = ("setpriv", f"--reuid={UID}", f"--regid={UID}", "--clear-groups", "env", "--ignore-environment")
        assignments = (f"{name}={value}" for name, value in environment.items())
        return self.world.command(["prlimit", f"--nofile={LOGIN_FILES}:", *become, *assignments, *argv], cwd=self.home)

    def run(self, *argv: str | Path, stdin: str = "", **variables: str) -> subprocess.CompletedProcess[str]:
        command = self.command(*argv, **variables)
        return subprocess.run(command, input=stdin, capture_output=True, text=True, check=False, timeout=2 * PATIENCE_S)

    def output(self, *argv: str | Path, stdin: str = "", **variables: str) -> str:
        """What a program prints; it must succeed."""
        done = self.run(*argv, stdin=stdin, **variables)
        assert done.returncode == 0, f"{shlex.join(map(str, argv))}: exit {done.returncode}: {done.stdout}{done.stderr}"
        return done.stdout

    def new_lab(self) -> str:
        """The name for a lab that is deleted in the end."""
        name = own_name("w")
        self._cleanup.callback(Claim(name).release)
        self._cleanup.callback(self.output, "sudo", STEER, "lab", "down", "--name", name)
        return name

    def lab_up(self, name: str, *flags: str, **variables: str) -> dict:
        """`steer lab up`; returns the lab's status."""
        return json.loads(self.output(STEER, "lab", "up", "--name", name, *flags, "-o", "json", **variables))


@contextmanager
def workstation() -> Iterator[Workstation]:
    clear_abandoned()
    with TemporaryDirectory(prefix="workstation-") as temporary, ExitStack() as cleanup:
        directory = Path(temporary)
        directory.chmod(0o755)
        world = cleanup.enter_context(World.create(directory / "world"))
        world.run("sh", "-ec", ACCOUNT, "sh", directory / "home")
        for number, path in enumerate((ROOT, Path(sys.executable).resolve())):
            _let_everybody_reach(world, path, directory / f"overlay-{number}")
        yield Workstation(world, directory / "home", cleanup)


def _let_everybody_reach(world: World, path: Path, overlay: Path) -> None:
    """The checkout or its Python may be below a private directory. Open the way in an overlay, inside the world only."""
    closed = [parent for parent in (path, *path.parents) if parent.stat().st_mode & 0o5 != 0o5]
    if closed:
        script = (
            'mkdir "$1"; mount -n -t tmpfs changes "$1"; mkdir "$1/upper" "$1/work"; '
            'mount -n -t overlay -o "lowerdir=$2,upperdir=$1/upper,workdir=$1/work" open "$2"; shift; chmod o+rx "$@"'
        )
        world.run("sh", "-ec", script, "sh", overlay, *reversed(closed))
