"""Real members that come and go: `steer-control` processes on loopback, begun together, joining later, killed, recovered."""

from __future__ import annotations

import asyncio
import contextlib
import signal
import subprocess
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from steersman import AsyncClient
from steersman.clock import SystemClock
from steersman.errors import ApiError
from steersman.transport import GrpcTransport, credentials
from steersman_control.ca import files
from tests.integration.processes import MemberProcess, steer_control
from tests.support.copies import quick_steer
from tests.support.patience import PATIENCE_S, Backoff


class MemberProcesses:
    """A CA, an administrator, and every member there ever was."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.members: dict[str, MemberProcess] = {}
        files.create_ca(folder / "ca", SystemClock())
        files.create_user(folder, folder / "ca", "admin", ["system:masters"], SystemClock())

    def member(self, name: str) -> MemberProcess:
        if name not in self.members:
            self.members[name] = MemberProcess(name, self.folder)
            files.create_member(self.members[name].pki, self.folder / "ca", name, ["127.0.0.1"], SystemClock())
        return self.members[name]

    def initial(self, *names: str) -> str:
        return ",".join(f"{name}={self.member(name).raft}" for name in names)

    async def begin(self, *names: str) -> None:
        """Start a new cluster of these members and wait for its leader."""
        for name in names:
            self.member(name).start("--initial-cluster", self.initial(*names))
        await self.led(*names)

    async def led(self, *names: str) -> str:
        """Wait until every one of these members serves reads and knows the same leader; answers its name."""
        found: set[str] = set()

        async def one_leader() -> bool:
            found.clear()
            for name in names:
                async with self.client(name) as client:
                    await client.get("namespaces", "default", "")
                    found.add((await client.cluster_status()).leader)
            return len(found) == 1 and "" not in found

        await self.until(one_leader)
        return found.pop()

    def client(self, *names: str) -> AsyncClient:
        trust = credentials(self.folder / "ca" / "ca.crt", self.folder / "admin.crt", self.folder / "admin.key")
        return AsyncClient(GrpcTransport([self.member(name).grpc for name in names], trust))

    def config(self, *names: str) -> Path:
        """A configuration file for the command line."""
        path = self.folder / "config.yaml"
        members = ", ".join(f'"{self.member(name).grpc}"' for name in names)
        path.write_text(
            f"current: test\nclusters:\n  test: {{members: [{members}], ca: ca/ca.crt, certificate: admin.crt, key: admin.key}}\n"
        )
        return path

    def steer(self, *words: str) -> subprocess.CompletedProcess[str]:
        """Run a command line and answer what it said."""
        argv = [str(quick_steer()), "--config", str(self.folder / "config.yaml"), *words]
        return subprocess.run(argv, capture_output=True, text=True, check=False, timeout=PATIENCE_S)

    steer_control = staticmethod(steer_control)

    async def until(self, condition: Callable[[], object], seconds: float = PATIENCE_S) -> None:
        """Wait for a condition, perhaps a coroutine, of other processes, which can only be polled."""
        end, problem = time.monotonic() + seconds, ""
        backoff = Backoff(0.05)
        while True:
            try:
                met = condition()
                if asyncio.iscoroutine(met):
                    met = await met
                if met:
                    return
                problem = "the condition does not hold"
            except ApiError as error:
                problem = f"{error.reason}: {error}"
            if time.monotonic() > end:
                raise AssertionError(f"not within {seconds:g} s: {problem}\n{self.logs()}")
            await asyncio.sleep(backoff.next_pause())

    def logs(self) -> str:
        return "\n".join(f"--- {member.name}\n{member.text()[-3000:]}" for member in self.members.values())

    def stop(self) -> None:
        for member in self.members.values():
            with contextlib.suppress(subprocess.TimeoutExpired):
                member.end(signal.SIGKILL)


@pytest.fixture
def world(tmp_path: Path) -> Iterator[MemberProcesses]:
    found = MemberProcesses(tmp_path)
    try:
        yield found
    finally:
        found.stop()
