"""The `steer` commands that the dashboard can run, for changes that have no forecast and no undo.

The dashboard names an entry of `COMMANDS` and fills in its parameters. It cannot add flags, so it reaches neither local
files nor other credentials. Each command runs in a process of its own, without a shell.
"""

from __future__ import annotations

import asyncio
import signal
import sys
from asyncio.subprocess import DEVNULL, PIPE, Process
from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any, Final

from steersman.errors import bad_request
from steersman_cli.framework.session import Session
from steersman_common.text.shell import shell_join

# Command templates. The parameter of a positional argument is required. A flag is left out if its parameter is empty.
COMMANDS: Final = {
    "pull-image": "image pull {image} --namespace={namespace}",
    "tag-image": "image tag {image} {tag} --namespace={namespace}",
    "remove-image": "image remove {image} --namespace={namespace}",
    "roll-back-release": "package rollback {name} {revision} --namespace={namespace}",
    "uninstall-release": "package uninstall {name} --keep-history --namespace={namespace}",
    "create-backup": "backup create",
    "run-backup-schedule": "backup schedule run",
    "verify-backup": "backup verify {backup}",
    "restore-backup": "backup restore {backup} --namespace={namespace} --claim={claim} --into={into}",
    "restore-volume": "volume restore {volume} --claim={claim} --namespace={namespace}",
    "erase-volume": "volume delete {volume} --yes --namespace={namespace}",
    "add-user": "user add {name} --role={role} --namespace={namespace}",
    "revoke-user": "user revoke {name}",
}
OUTPUT_LIMIT: Final = 64 << 10  # the last bytes of each stream that are kept
POLL_S: Final = 1.0  # how long a request for the state waits for the command to exit


def arguments_of(command: str, parameters: Mapping[str, str]) -> list[str]:
    """Fill in a command of the table. Raises ApiError.

    >>> arguments_of("restore-volume", {"volume": "pvc-1", "namespace": "a b"})
    ['volume', 'restore', 'pvc-1', '--namespace=a b']
    """
    if command not in COMMANDS:
        raise bad_request(f"this version of steer cannot run {command!r} for the dashboard: upgrade steer")
    arguments = []
    for word in COMMANDS[command].split():
        prefix, _, parameter = word.removesuffix("}").partition("{")
        value = parameters.get(parameter, "") if parameter else ""
        if value.startswith("-") or not value.isprintable():
            raise bad_request(f"the {parameter} must not start with a hyphen or contain control characters")
        if not prefix and not value:
            raise bad_request(f"the {parameter} is required")
        if value or not parameter:
            arguments.append(prefix + value)
    return arguments


def command_line(arguments: Sequence[str]) -> str:
    return shell_join(["steer", *arguments])


async def start_steer(session: Session, arguments: Sequence[str]) -> Process:
    """Start `steer` with the session's cluster and identity."""
    flags = [f"--{name}={value}" for name, value in (("config", session.config), ("cluster", session.cluster)) if value]
    flags += [
        f"--as{header.removeprefix('impersonate').removesuffix('-user')}={value}" for header, value in session.acting
    ]
    words = ("-P", "-u", "-m", "steersman_cli", *flags, *arguments)
    # Without the terminal, the command cannot wait for a password there, and gets no second SIGINT from Ctrl-C.
    return await asyncio.create_subprocess_exec(
        sys.executable, *words, stdin=DEVNULL, stdout=PIPE, stderr=PIPE, start_new_session=True
    )


class Run:
    """A started command. It continues if the browser leaves, and is interrupted when `steer ui` stops."""

    def __init__(self, process: Process) -> None:
        self._process = process
        self._stdout, self._stderr = bytearray(), bytearray()
        self._task = asyncio.create_task(self._follow())

    @property
    def has_exited(self) -> bool:
        return self._task.done()

    def interrupt(self) -> None:
        """Act like Ctrl-C, so that the command cleans up and says what state it leaves."""
        with suppress(ProcessLookupError):
            self._process.send_signal(signal.SIGTERM if sys.platform == "win32" else signal.SIGINT)

    async def state(self) -> dict[str, Any]:
        """The output so far, and the exit code or None."""
        await asyncio.wait([self._task], timeout=POLL_S)
        return {
            "stdout": self._stdout.decode(errors="replace"),
            "stderr": self._stderr.decode(errors="replace"),
            "exitCode": self._process.returncode if self.has_exited else None,
        }

    async def stop(self) -> str:
        """Interrupt the command, and return its messages once it has exited."""
        self.interrupt()
        await self._task
        return self._stderr.decode(errors="replace")

    async def _follow(self) -> None:
        await asyncio.gather(_tail(self._process.stdout, self._stdout), _tail(self._process.stderr, self._stderr))
        await self._process.wait()


async def _tail(stream: asyncio.StreamReader | None, output: bytearray) -> None:
    assert stream is not None
    while chunk := await stream.read(OUTPUT_LIMIT):
        output += chunk
        del output[:-OUTPUT_LIMIT]
