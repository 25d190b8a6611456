"""One running Envoy, and how an agent finds those that earlier agents started.

An Envoy's command line says everything about it, so there is no record that could be out of date. Each Envoy has an
admin socket of its own in `run/`, and the kernel says which process listens there.
"""

from __future__ import annotations

import asyncio
import http.client
import json
import os
import signal
import socket
import struct
from contextlib import closing, suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Final

from steersman_node.host.isolation import in_thread

STOP_S: Final = 5.0
RETRY_S: Final = 0.1
ADMIN_TIMEOUT_S: Final = 10.0
OWN_SETTINGS: Final = "--config-yaml"  # the flag whose JSON is merged into bootstrap.json
UNNAMED: Final = "admin"  # the name of an Envoy that version 0.5.0 or older started
NAME_HEADER: Final = "steersman-envoy"  # the gRPC metadata with which an Envoy names itself
_CREDENTIALS: Final = struct.Struct("iII")  # pid, uid, gid


@dataclass(frozen=True, slots=True)
class Envoy:
    """An Envoy process.

    Attributes:
        name: identifies its admin socket and its xDS stream.
        fingerprint: identifies its program, sandbox and bootstrap configuration; "" if an earlier version started it.
    """

    folder: Path
    pid: int
    name: str = UNNAMED
    fingerprint: str = ""

    @property
    def admin_socket(self) -> Path:
        return admin_socket(self.folder, self.name)

    @property
    def is_running(self) -> bool:
        is_child = False
        with suppress(ChildProcessError):  # an earlier agent started it
            is_child = os.waitpid(self.pid, os.WNOHANG)[0] == 0
        arguments = _arguments(self.pid)
        if is_child and not any(arguments):
            return True  # the command line is briefly empty while the launcher execs Envoy
        return _described_by(self.folder, self.pid, arguments) == self

    @property
    def runs_as_root(self) -> bool:
        """Whether it has no sandbox: an earlier version started it, or the host cannot provide one."""
        in_launcher = _arguments(self.pid)[1:3] != ["-c", str(self.folder / "bootstrap.json")]
        try:
            return not in_launcher and "\nUid:\t0\t" in Path(f"/proc/{self.pid}/status").read_text()
        except OSError:
            return False

    async def ask(self, path: str, *, method: str = "GET") -> bytes:
        """Return a page of its admin interface. Raises OSError."""
        return await in_thread(_ask_admin, self.admin_socket, method, path)

    async def listeners(self) -> set[str]:
        """Return the names of its active listeners. Raises OSError."""
        return {line.partition("::")[0] for line in (await self.ask("/listeners")).decode().split()}

    async def stop(self) -> None:
        """End the process and its connections, and wait until its ports are free."""
        for number in (signal.SIGTERM, signal.SIGKILL):
            if self.is_running:
                with suppress(ProcessLookupError):
                    os.kill(self.pid, number)
            for _ in range(round(STOP_S / RETRY_S)):
                if not self.is_running:
                    await in_thread(partial(self.admin_socket.unlink, missing_ok=True))
                    return
                await asyncio.sleep(RETRY_S)


def admin_socket(folder: Path, name: str) -> Path:
    return folder / "run" / f"{name}.sock"


def _arguments(pid: int) -> list[str]:
    try:
        return os.fsdecode(Path(f"/proc/{pid}/cmdline").read_bytes()).split("\0")
    except OSError:
        return []


def identify(folder: Path, pid: int) -> Envoy | None:
    """Return the Envoy of this folder that has this pid, or None if the process is something else."""
    return _described_by(folder, pid, _arguments(pid))


def _described_by(folder: Path, pid: int, arguments: list[str]) -> Envoy | None:
    if str(folder / "bootstrap.json") not in arguments:
        return None
    if OWN_SETTINGS not in arguments:
        return Envoy(folder, pid)
    try:
        metadata = json.loads(arguments[arguments.index(OWN_SETTINGS) + 1])["node"]["metadata"]
        return Envoy(folder, pid, metadata["name"], metadata["fingerprint"])
    except (ValueError, LookupError, TypeError):
        return Envoy(folder, pid)


def find_all(folder: Path) -> set[Envoy]:
    """Return the Envoys that listen on an admin socket."""
    envoys = set()
    for path in folder.glob("run/*.sock"):
        with suppress(OSError):
            envoy = identify(folder, _listener_of(path))
            if envoy is not None and envoy.admin_socket == path:  # Envoy can put anything into that directory
                envoys.add(envoy)
    return envoys


def remove_dead_sockets(folder: Path) -> None:
    """Remove the admin sockets of Envoys that have exited."""
    for path in folder.glob("run/*.sock"):
        try:
            _listener_of(path)
        except ConnectionRefusedError:
            path.unlink(missing_ok=True)
        except OSError:
            continue


def _listener_of(path: Path) -> int:
    """Return the pid of the process that listens on a Unix socket. Raises OSError."""
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM | socket.SOCK_NONBLOCK) as probe:
        probe.connect(str(path))
        credentials = probe.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    return int(_CREDENTIALS.unpack(credentials)[0])


def _ask_admin(admin: Path, method: str, path: str) -> bytes:
    """Send one request to an admin socket. This uses http.client, because aiohttp would cost the agent 6 MB."""
    with closing(http.client.HTTPConnection("envoy")) as connection:
        connection.sock = socket.socket(socket.AF_UNIX)
        connection.sock.settimeout(ADMIN_TIMEOUT_S)
        connection.sock.connect(str(admin))
        try:
            connection.request(method, path)
            response = connection.getresponse()
            body = response.read()
        except http.client.HTTPException as error:
            raise OSError(f"Envoy's admin interface: {error!r}") from error
    if response.status != http.client.OK:
        raise OSError(f"Envoy's admin interface: {path} returned {response.status} {response.reason}")
    return body
