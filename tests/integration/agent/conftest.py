"""A control plane of one member with a store in memory and real gRPC, and agents whose runtime and network are fakes."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Awaitable, Callable
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from steersman.client import AsyncClient
from steersman.clock import SystemClock, SystemEntropy
from steersman.errors import ApiError
from steersman.transport import GrpcTransport, credentials
from steersman.types import Pod
from steersman_control.api.authentication.revocation import Revocations
from steersman_control.api.context import ApiContext
from steersman_control.api.grpc.server import BootstrapServer, GrpcServer
from steersman_control.api.handlers import Handlers
from steersman_control.api.leadership import Leadership
from steersman_control.api.local import LocalTransport
from steersman_control.ca.files import PkiFolder, create_ca, create_member, create_user
from steersman_control.ca.identity import member
from steersman_control.ca.tokens import JoinTokens
from steersman_control.sessions import servicers
from steersman_control.sessions.heartbeats import Heartbeats
from steersman_control.sessions.service import SessionService
from steersman_control.sessions.settings import SessionSettings
from steersman_control.store.local import LocalStore
from steersman_node.agent.agent import Agent
from steersman_node.controlplane.credentials import IdentityFile
from steersman_node.controlplane.enrolment import Enrolment
from steersman_node.host import mounts
from steersman_node.runtime.interface import Container
from steersman_node.settings.agent import AgentConfig
from tests.support.chain import grpc_chain
from tests.support.fake_runtime import FakeRuntime
from tests.support.patience import PATIENCE_S, Backoff
from tests.support.ports import free_run


async def eventually(condition: Callable[[], Any], what: str = "the condition", seconds: float = PATIENCE_S) -> Any:
    """Wait for a condition, synchronous or not; ApiError counts as not yet."""
    deadline = asyncio.get_running_loop().time() + seconds
    backoff = Backoff(0.01)
    while True:
        try:
            found = condition()
            if isinstance(found, Awaitable):
                found = await found
            if found:
                return found
        except ApiError as error:
            found = error
        assert asyncio.get_running_loop().time() < deadline, f"{what} did not come true: {found}"
        await asyncio.sleep(backoff.next_pause())


class FakePodNetwork:
    def __init__(self) -> None:
        self.cidr = ""
        self.attached: dict[str, str] = {}
        self.view: Any = None

    async def start(self, pod_cidr: str) -> None:
        if self.cidr not in ("", pod_cidr) and self.attached:  # as `PodNetwork` does
            raise OSError(f"this node uses the pod CIDR {self.cidr} and has pods attached")
        self.cidr = pod_cidr

    async def attach(self, pod_uid: str, netns_path: str, ip: str, _ports: Any, _second_ip: str = "") -> None:
        self.attached[pod_uid] = ip

    async def detach(self, pod_uid: str) -> None:
        self.attached.pop(pod_uid, None)

    async def retain(self, pod_uids: list[str]) -> tuple[str, ...]:
        gone = [uid for uid in self.attached if uid not in pod_uids]
        for uid in gone:
            del self.attached[uid]
        return tuple(gone)

    underlay = None

    async def self_test(self, _paths: object) -> None:
        return

    async def sync(self, view: Any) -> None:
        self.view = view

    async def set_ranges(self, *_ranges: Any) -> None:
        pass

    async def protect(self, _protection: Any) -> None:
        pass

    async def apply_policies(self, policies: Any) -> None:
        self.policies = policies

    async def stop(self) -> None:
        return


class Plane:
    """One member, whose nodes hold a lease of so many seconds."""

    def __init__(self, root: Path, lease_s: float) -> None:
        self.lease_s = lease_s
        self.clock, self.entropy = SystemClock(), SystemEntropy()
        self.pki = PkiFolder(root / "pki")
        self.authority = create_ca(root / "ca", self.clock)
        create_member(root / "pki", root / "ca", "control-1", ["127.0.0.1"], self.clock)
        create_user(root / "users", root / "ca", "admin", ["system:masters"], self.clock)
        self.users = root / "users"
        self.use_store(None)
        self.port = free_run(3)  # agents find the port to join at two above it
        self.address = f"127.0.0.1:{self.port}"
        self.advertised = ""  # the address for sessions, if it differs
        self.leader = ""
        self.leading: asyncio.Task[None] | None = None

    def use_store(self, store: LocalStore | None, api_clock: Any = None) -> None:
        """Serve this store, or an empty one, from the next `start` on."""
        self.store = store or LocalStore(self.clock)
        context = ApiContext(
            self.store,
            Leadership("control-1", alone=True),
            api_clock or self.clock,
            self.entropy,
            dynamic_admission=tuple,
        )
        self.handlers = Handlers(context)
        self.client = AsyncClient(LocalTransport(self.handlers, member("control-1")), actor="test")
        self.tokens = JoinTokens(self.store, self.clock, self.entropy)
        self.heartbeats = Heartbeats(self.clock)

    def leader_address(self) -> str:
        return self.leader

    def member_addresses(self) -> list[str]:
        return [self.advertised or self.address]

    def member_address(self, _name: str) -> str:
        return self.address

    def leader_channel(self) -> None:
        return None

    def member_names(self) -> list[str]:
        return ["control-1"]

    async def issue_token(self, *_: object) -> tuple[str, int]:
        raise ApiError("MethodNotAllowed", "this control plane issues no tokens")

    async def review_access(self, *_: object) -> Any:
        raise ApiError("MethodNotAllowed", "this control plane reviews no requests")

    async def start(self) -> None:
        for name in ("default", "kube-system"):
            await self.client.apply({"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": name}}, check=True)
        self.revocations = Revocations(self.store, Leadership("control-1", alone=True))
        self._following = asyncio.ensure_future(self.revocations.follow())
        self.sessions = SessionService(
            self.client,
            self.store,
            self.heartbeats,
            self.authority,
            self.tokens,
            self,
            self.clock,
            self.entropy,
            SessionSettings(lease_s=self.lease_s, heartbeat_s=min(0.5, self.lease_s / 20)),
            pki=self.pki,
            issue_token=self.issue_token,
            take_samples=None,
            count_requests=int,
        )
        chain = grpc_chain(self.store, self.clock, revocations=self.revocations)
        services = (
            servicers.NodeGateway(self.sessions, review_access=lambda *request: self.review_access(*request)).service,  # noqa: PLW0108 - tests replace it
            servicers.Streams(self.sessions, admit=AsyncMock()).service,
        )
        self.server = GrpcServer(self.address, self.pki, chain, services)
        self.bootstrap = BootstrapServer(f"127.0.0.1:{self.port + 2}", self.pki, chain, self.sessions.bootstrap.service)
        await self.server.start()
        await self.bootstrap.start()
        self.lead()
        self.token = (await self.tokens.create()).token

    def lead(self) -> None:
        self.leading = asyncio.ensure_future(self.sessions.lead())

    async def resign(self) -> None:
        assert self.leading is not None
        self.leading.cancel()
        await asyncio.gather(self.leading, return_exceptions=True)

    async def stop(self) -> None:
        self._following.cancel()
        await self.resign()
        await self.server.stop(0.1)
        await self.bootstrap.stop(0.1)

    def user(self, name: str = "admin") -> AsyncClient:
        """A client over the wire."""
        files = self.users
        return AsyncClient(
            GrpcTransport(
                [self.address], credentials(self.pki.ca_certificate, files / f"{name}.crt", files / f"{name}.key")
            )
        )

    async def run_pod(
        self, name: str, node: str = "node-1", annotations: dict[str, str] | None = None, **spec: Any
    ) -> Pod:
        """Create a pod that is bound to a node."""
        containers = spec.pop("containers", [{"name": "main", "image": "busybox"}])
        body = {
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {"name": name, "namespace": "default", "annotations": annotations or {}},
            "spec": {"nodeName": node, "containers": containers, **spec},
        }
        return Pod.from_dict(await self.client.create(body))

    async def pod(self, name: str) -> Pod:
        return await self.client.get(Pod, name, "default")

    async def ready(self, name: str) -> Pod | None:
        pod = await self.pod(name)
        return pod if pod.ready else None


class Host:
    """One node: what outlives its agent, and the agent."""

    def __init__(self, plane: Plane, root: Path, name: str) -> None:
        self.plane = plane
        self.name = name
        self.data = root / name
        self.data.mkdir()
        self.kubelet_dir: Path | None = None
        self.runtime = FakeRuntime(plane.clock, images=("busybox",))
        self.network = FakePodNetwork()
        self.task: asyncio.Task[None] | None = None

    async def start(self, token: str | None = None, ca_hash: str | None = None) -> None:
        plane = self.plane
        enrolment = self.enrolment = Enrolment(IdentityFile(self.data), plane.clock, plane.entropy)
        self.identity = await enrolment.enrol(
            self.name, [plane.address], plane.token if token is None else token, ca_hash or plane.authority.hash
        )
        self.agent = Agent(
            AgentConfig(self.name, "127.0.0.1", self.data, kubelet_dir=self.kubelet_dir),
            self.runtime,
            lambda _facts: self.network,
            plane.member_addresses(),
            enrolment.connect,
            plane.clock,
            plane.entropy,
            save_members=enrolment.save_members,
        )
        self.task = asyncio.ensure_future(self.agent.run())

    async def kill(self) -> None:
        if self.task is not None:
            self.task.cancel()
            await asyncio.gather(self.task, return_exceptions=True)
            self.task = None

    async def running(self) -> list[Container]:
        return [c for c in await self.runtime.containers() if c.running]


@pytest.fixture
async def plane(tmp_path: Path, request: pytest.FixtureRequest) -> AsyncIterator[Plane]:
    plane = Plane(tmp_path, getattr(request, "param", PATIENCE_S))
    await plane.start()
    yield plane
    await plane.stop()


@pytest.fixture
async def host(plane: Plane, tmp_path: Path) -> AsyncIterator[Host]:
    host = Host(plane, tmp_path, "node-1")
    await host.start()
    yield host
    await host.kill()
    mounts.unmount(host.data / "secrets")


@pytest.fixture
def until() -> Any:
    return eventually
