"""Runs a command that needs root again, through sudo.

A command calls `require_root` before it changes anything, asks a question or reads standard input. `steer` catches the
exception and replaces its process with sudo, so the streams, the working directory, signals and the exit code are sudo's.

sudo gets only the command line. A sudoers rule for `steer` alone is therefore enough, and no variable appears in sudo's
log. `invoker` finds the user's settings afterwards.
"""

from __future__ import annotations

import os
import re
import shutil
import signal
import site
import subprocess
import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final, NoReturn

import click

from steersman._children import module_command
from steersman_common.text.shell import shell_join

_DESCRIPTOR: Final = re.compile(r"(--[a-z-]+=)?/(?:dev|proc/self)/fd/(\d+)")


class NeedsRootError(click.ClickException):
    """The command must run as root. It has done nothing so far."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"this command needs root, because {reason}")


def is_root() -> bool:
    return sys.platform != "win32" and os.geteuid() == 0


def require_root(reason: str) -> None:
    """Raise NeedsRootError unless this process runs as root. `reason` follows the word "because"."""
    if not is_root():
        raise NeedsRootError(reason)


def command_line(*arguments: str) -> str:
    """Return the command that runs this `steer` as root, for the user to paste."""
    return shell_join(["sudo", *_program(), *arguments])


def run_again(error: NeedsRootError, arguments: Sequence[str]) -> NoReturn:
    """Replace this process with sudo and this `steer`. Raises ClickException, which names the command to run instead.

    Without a terminal, sudo is used only if it needs no password.
    """
    if sys.platform != "linux":
        raise error
    program, pasted = _program(), command_line(*arguments)
    if Path(__file__).is_relative_to(site.getusersitepackages()):
        raise click.ClickException(
            f"{error.message}. Root cannot import what `pip install --user` has installed: install Steersman in a "
            "virtual environment"
        )
    sudo, started = shutil.which("sudo"), " ".join([*program, *arguments])
    # If sudo has started this very command, it does not give root, and another attempt would repeat forever.
    if sudo is None or os.environ.get("SUDO_COMMAND") == started:
        problem = "sudo is not installed" if sudo is None else "sudo did not give it"
        as_root = shell_join(["env", f"SUDO_UID={os.getuid()}", *program, *arguments])  # for `invoker`
        raise click.ClickException(f"{error.message}, and {problem}. Run this as root:\n  {as_root}")
    # Some sudoers files keep HOME and XDG_CACHE_HOME, and root's programs would put their caches there.
    flags = ["-H"]
    environment = {name: value for name, value in os.environ.items() if name != "XDG_CACHE_HOME"}
    if not _has_terminal():
        if not _needs_no_password(sudo):
            raise click.ClickException(
                f"{error.message}, and there is no terminal for sudo to ask for a password. Run:\n  {pasted}"
            )
        flags.append("-n")
    click.echo(f"{error.message[0].upper()}{error.message[1:]}. Running: {pasted}", err=True)
    sys.stdout.flush()
    for number in (signal.SIGPIPE, signal.SIGXFSZ):  # Python ignores them, and programs inherit that
        signal.signal(number, signal.SIG_DFL)
    command = [sudo, *flags, "--", *program, *map(_through_proc, arguments)]
    os.execve(sudo, command, environment | {"SUDO_COMMAND": started})  # noqa: S606


def _program() -> list[str]:
    """Return this `steer` with its full path, because sudo has a PATH of its own.

    The path that the user called comes first, with its links unresolved, because a sudoers rule may name it.
    """
    for path in (Path(sys.argv[0]).absolute(), Path(sys.executable).with_name("steer")):
        if path.name == "steer" and path.is_file() and os.access(path, os.X_OK):
            return [str(path)]
    return module_command("steersman_cli")


def _has_terminal() -> bool:
    """Whether somebody can type a password. sudo reads it from /dev/tty, so standard input may be a pipe."""
    if not any(map(os.isatty, (0, 1, 2))):
        return False
    try:
        os.close(os.open("/dev/tty", os.O_RDWR))
    except OSError:
        return False
    return True


def _needs_no_password(sudo: str) -> bool:
    probe = subprocess.run([sudo, "-n", "true"], stdin=subprocess.DEVNULL, capture_output=True, check=False)
    return probe.returncode == 0


def _through_proc(argument: str) -> str:
    """Keep the path of a shell's `<(…)` valid. sudo closes the descriptor for the command, but keeps its own copy."""
    match = _DESCRIPTOR.fullmatch(argument)
    if match is None or int(match[2]) <= 2 or not Path("/proc/self/fd", match[2]).exists():
        return argument
    return f"{match[1] or ''}/proc/{os.getpid()}/fd/{match[2]}"
