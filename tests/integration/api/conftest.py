"""Real members: `steer-control run` processes on loopback, with certificates of their own CA."""

from __future__ import annotations

import contextlib
import ssl
import urllib.request
from collections.abc import Iterator
from pathlib import Path

import pytest

from steersman import AsyncClient
from steersman.clock import SystemClock, SystemEntropy
from steersman.transport import GrpcTransport, credentials
from steersman_control.ca import files
from tests.integration.processes import MemberProcess
from tests.support.patience import PATIENCE_S, wait_until
from tests.support.ports import free_ports

TOKEN = "abcdef.0123456789abcdef"


class AskedMember(MemberProcess):
    """A member of a control plane that begins with all its members, asked over REST."""

    def __init__(self, name: str, folder: Path, ports: list[int], cluster: str) -> None:
        super().__init__(name, folder, ports)
        self.folder = folder
        self._cluster = cluster

    def argv(self, *more: str) -> list[str]:
        token = str(self.folder / "token")
        return super().argv("--initial-cluster", self._cluster, "--initial-join-token-file", token, *more)

    def ready(self) -> bool:
        with contextlib.suppress(OSError):
            return self.ask("/readyz")[0] == 200
        return False

    def answers(self) -> bool:
        with contextlib.suppress(OSError):
            return self.ask("/version")[0] == 200
        return False

    def tls(self, user: str = "") -> ssl.SSLContext:
        """A client's context, with a user's certificate or none."""
        tls = ssl.create_default_context(cafile=str(self.folder / "ca" / "ca.crt"))
        if user:
            tls.load_cert_chain(str(self.folder / f"{user}.crt"), str(self.folder / f"{user}.key"))
        return tls

    def ask(self, path: str, user: str = "") -> tuple[int, str]:
        """GET over REST, with a user's certificate or none."""
        tls = self.tls(user)
        try:
            with urllib.request.urlopen(f"https://{self.rest}{path}", context=tls, timeout=PATIENCE_S) as answer:
                return answer.status, answer.read().decode()
        except urllib.error.HTTPError as error:
            return error.code, error.read().decode()


class ControlPlane:
    """Members of one cluster, and clients of it."""

    def __init__(self, folder: Path, size: int) -> None:
        self.folder = folder
        self.namespace = "default"
        clock = SystemClock()
        self.authority = files.create_ca(folder / "ca", clock)
        ports = free_ports(4 * size)
        names = [f"control-{number + 1}" for number in range(size)]
        cluster = ",".join(f"{name}=127.0.0.1:{ports[4 * n]}" for n, name in enumerate(names))
        self.members = [AskedMember(name, folder, ports[4 * n : 4 * n + 4], cluster) for n, name in enumerate(names)]
        for member in self.members:
            files.create_member(folder / member.name, folder / "ca", member.name, ["127.0.0.1"], clock)
        self.user("admin", "system:masters")
        self.user("alice", "dev")
        (folder / "token").write_text(TOKEN + "\n")

    def user(self, name: str, group: str) -> None:
        files.create_user(self.folder, self.folder / "ca", name, [group], SystemClock())

    def start(self) -> None:
        """Start the members that do not run."""
        for member in self.members:
            if not member.runs:
                member.start()
        wait_until(lambda: all(member.ready() for member in self.members), self.logs)

    def stop(self) -> None:
        for member in self.members:
            member.end()

    def logs(self) -> str:
        return "\n".join(member.text()[-4_000:] for member in self.members)

    def client(self, user: str = "admin", *members: AskedMember) -> AsyncClient:
        found = credentials(self.folder / "ca" / "ca.crt", self.folder / f"{user}.crt", self.folder / f"{user}.key")
        return AsyncClient(
            GrpcTransport([member.grpc for member in members or self.members], found), namespace=self.namespace
        )


@pytest.fixture(scope="module")
def control(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    """One member, shared by a module's tests."""
    plane = ControlPlane(tmp_path_factory.mktemp("api"), 1)
    try:
        plane.start()
        yield plane
    finally:
        plane.stop()


@pytest.fixture(scope="module")
def members(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ControlPlane]:
    """Three members, shared by a module's tests."""
    plane = ControlPlane(tmp_path_factory.mktemp("api"), 3)
    try:
        yield plane
    finally:
        plane.stop()


@pytest.fixture
async def three(members: ControlPlane) -> ControlPlane:
    """Three members, all of them running, whatever the test before did to them; clients use a namespace of the test's own."""
    members.start()
    members.namespace = f"t-{SystemEntropy().token(6).lower()}"
    async with members.client() as client:
        await client.create(
            {"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": members.namespace}}, timeout=PATIENCE_S
        )
    return members
