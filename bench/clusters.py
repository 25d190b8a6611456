"""Runs three Steersman members or three etcd members as processes on loopback, for the same workloads.

Both use the same timeouts, mutual TLS and fsync. The client sends serialized gRPC requests and does not decode the
responses, because it shares two cores with the servers that it measures.
"""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import os
import signal
import subprocess
import sys
from abc import ABC, abstractmethod
from collections.abc import AsyncIterator
from pathlib import Path
from typing import Any, ClassVar, Final, cast

import grpc
import grpc.aio
import msgspec

from bench.harness import CLOCK
from steersman.transport import CHANNEL_OPTIONS, credentials
from steersman.v1 import cluster_pb2
from steersman.v1 import objects_pb2 as pb
from steersman_control.ca import files
from steersman_control.raft.interface import RaftConfig
from steersman_control.store.etcd import rpc_pb2 as epb

VALUE: Final = "x" * 1024
STEER_CONTROL: Final = str(Path(sys.executable).with_name("steer-control"))
CONFIG_MAP: Final = pb.Type(kind="ConfigMap", api_version="v1")
NODES: Final = 3
CALLS_PER_VISIT: Final = 20
OUR_PORT, ETCD_PORT = 18400, 18500  # the first port of each cluster
START_TIMEOUT_S: Final = 60.0
FAST_RECONNECT: Final = (*CHANNEL_OPTIONS, ("grpc.max_reconnect_backoff_ms", 100))


class Cluster(ABC):
    """A cluster of three member processes, numbered 0 to 2."""

    name: str

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.pki = directory / "pki"
        self.ca = directory / "ca"
        files.create_ca(self.ca, CLOCK)
        files.create_member(self.pki, self.ca, "bench", ["127.0.0.1"], CLOCK)
        files.create_user(self.pki, self.ca, "admin", ["system:masters"], CLOCK)
        self.processes: dict[int, subprocess.Popen[bytes]] = {}

    @abstractmethod
    def argv(self, member: int) -> list[str]:
        """The command line that starts a member."""

    @abstractmethod
    def address(self, member: int) -> str:
        """Return a member's address for clients."""

    @abstractmethod
    def put(self, name: str) -> bytes:
        """The request that writes an object of 1 KB."""

    @abstractmethod
    def get(self, name: str) -> bytes:
        """Return the request for a linearizable read of an object."""

    @abstractmethod
    def list(self, limit: int) -> bytes:
        """The request that lists the objects, in one answer."""

    @abstractmethod
    def count(self, listed: bytes) -> int:
        """The number of objects in the response to `list`."""

    @abstractmethod
    async def leader(self) -> int:
        """The member that is the leader."""

    @abstractmethod
    def watch(self, channel: grpc.aio.Channel) -> AsyncIterator[None]:
        """Watch all objects. Yield once when the watch is established, and then for each notification of writes."""

    methods: ClassVar[dict[str, str]]

    def start(self, member: int) -> None:
        """Start a member's process."""
        with (self.directory / f"log-{member}").open("ab") as log:
            self.processes[member] = subprocess.Popen(self.argv(member), stdout=log, stderr=log)

    def kill(self, member: int) -> None:
        """Kill a member with SIGKILL."""
        process = self.processes.pop(member)
        process.send_signal(signal.SIGKILL)
        process.wait()

    def stop(self) -> None:
        """Kill all members."""
        for member in list(self.processes):
            self.kill(member)

    def channel(self, member: int) -> grpc.aio.Channel:
        """A connection to a member, as the administrator."""
        tls = credentials(self.pki / "ca.crt", self.pki / "admin.crt", self.pki / "admin.key")
        return grpc.aio.secure_channel(self.address(member), tls, options=FAST_RECONNECT)

    def method(self, channel: grpc.aio.Channel, operation: str) -> Any:
        """A unary method: bytes in, bytes out."""
        return channel.unary_unary(self.methods[operation])

    async def serving(self, member: int) -> None:
        """Wait until a member answers a linearizable read."""
        deadline = CLOCK.monotonic() + START_TIMEOUT_S
        async with self.channel(member) as channel:
            while True:
                try:
                    await self.method(channel, "list")(self.list(1), timeout=1.0)
                except grpc.aio.AioRpcError as error:
                    if CLOCK.monotonic() > deadline:
                        raise RuntimeError(f"{self.name} does not serve: {error.details()}") from None
                    await asyncio.sleep(0.01)
                else:
                    return

    async def writable(self) -> None:
        """Wait until a new cluster accepts writes, which needs the leader to create the namespaces."""
        deadline = CLOCK.monotonic() + START_TIMEOUT_S
        async with self.channel(0) as channel:
            while True:
                try:
                    await self.method(channel, "put")(self.put(fresh("first")), timeout=1.0)
                except grpc.aio.AioRpcError as error:
                    if CLOCK.monotonic() > deadline:
                        raise RuntimeError(f"{self.name} takes no writes: {error.details()}") from None
                    await asyncio.sleep(0.05)
                else:
                    return

    def memory_mb(self, member: int) -> float:
        """A member's resident memory."""
        pages = int(Path(f"/proc/{self.processes[member].pid}/statm").read_text().split()[1])
        return pages * os.sysconf("SC_PAGE_SIZE") / (1 << 20)


class Ours(Cluster):
    """A cluster of three `steer-control` processes."""

    name = "steersman"
    methods: ClassVar[dict[str, str]] = {
        "put": "/steersman.v1.Objects/Create",
        "get": "/steersman.v1.Objects/Get",
        "list": "/steersman.v1.Objects/List",
        "batch": "/steersman.v1.Objects/Batch",
    }

    def __init__(self, directory: Path) -> None:
        super().__init__(directory)
        for member in range(NODES):
            files.create_member(self._member_pki(member), self.ca, f"control-{member}", ["127.0.0.1"], CLOCK)

    def _member_pki(self, member: int) -> Path:
        return self.directory / f"pki-{member}"

    def address(self, member: int) -> str:
        return f"127.0.0.1:{OUR_PORT + 10 * member}"

    def rest_port(self, member: int) -> int:
        return OUR_PORT + 10 * member + 3

    def _raft(self, member: int) -> str:
        return f"127.0.0.1:{OUR_PORT + 10 * member + 1}"

    def argv(self, member: int) -> list[str]:
        initial = ",".join(f"control-{i}={self._raft(i)}" for i in range(NODES))
        return [
            *(STEER_CONTROL, "run"),
            *("--name", f"control-{member}"),
            *("--data-dir", str(self.directory / f"data-{member}")),
            *("--pki-dir", str(self._member_pki(member))),
            *("--initial-cluster", initial),
            *("--raft-listen", self._raft(member)),
            *("--grpc-listen", self.address(member)),
            *("--bootstrap-listen", f"127.0.0.1:{OUR_PORT + 10 * member + 2}"),
            *("--log-level", "WARNING"),
            *("--rest-listen", f"127.0.0.1:{self.rest_port(member)}"),
            *("--advertise-grpc", self.address(member)),
        ]

    @staticmethod
    def create(name: str) -> pb.CreateRequest:
        """The request that creates an object of 1 KB."""
        return pb.CreateRequest(object=pb.Object(json=msgspec.json.encode(config_map(name))))

    def put(self, name: str) -> bytes:
        return self.create(name).SerializeToString()

    def batch(self, names: list[str]) -> bytes:
        """Return one request that creates many objects."""
        return pb.BatchRequest(
            writes=[pb.BatchRequest.Write(create=self.create(name)) for name in names]
        ).SerializeToString()

    def count(self, listed: bytes) -> int:
        return len(msgspec.json.decode(pb.ListResponse.FromString(listed).items))

    def get(self, name: str) -> bytes:
        return pb.GetRequest(type=CONFIG_MAP, namespace="default", name=name).SerializeToString()

    def list(self, limit: int) -> bytes:
        return pb.ListRequest(type=CONFIG_MAP, namespace="default", limit=limit).SerializeToString()

    async def leader(self) -> int:
        for member in self.processes:
            async with self.channel(member) as channel:
                answer = await channel.unary_unary("/steersman.v1.Cluster/Status")(b"", timeout=2.0)
            leader = cluster_pb2.ClusterStatus.FromString(answer).leader.removeprefix("control-")
            if leader.isdecimal() and int(leader) in self.processes:
                return int(leader)
        raise RuntimeError("steersman has no leader")

    async def watch(self, channel: grpc.aio.Channel) -> AsyncIterator[None]:
        revision = pb.ListResponse.FromString(await self.method(channel, "list")(self.list(1))).revision
        request = pb.WatchRequest(type=CONFIG_MAP, namespace="default", revision=revision).SerializeToString()
        call = channel.unary_stream("/steersman.v1.Objects/Watch")(request)
        yield  # no event can be missed from here on, because the watch starts at `revision`
        async for _ in call:
            yield


class Etcd(Cluster):
    """A cluster of three processes of Debian's etcd."""

    name = "etcd"
    methods: ClassVar[dict[str, str]] = {
        "put": "/etcdserverpb.KV/Put",
        "get": "/etcdserverpb.KV/Range",
        "list": "/etcdserverpb.KV/Range",
    }
    prefix = b"/core/configmaps/default/"

    def address(self, member: int) -> str:
        return f"127.0.0.1:{ETCD_PORT + 10 * member}"

    def _peer(self, member: int) -> str:
        return f"https://127.0.0.1:{ETCD_PORT + 10 * member + 1}"

    def argv(self, member: int) -> list[str]:
        tls = [
            f"--{prefix}{name}={self.pki / file}"
            for prefix in ("", "peer-")
            for name, file in (("cert-file", "member.crt"), ("key-file", "member.key"), ("trusted-ca-file", "ca.crt"))
        ]
        client = f"https://{self.address(member)}"
        # etcd gets the same timeouts as Steersman.
        defaults = {field.name: cast(float, field.default) for field in dataclasses.fields(RaftConfig)}
        heartbeat = int(defaults["tick_s"] * defaults["heartbeat_ticks"] * 1000)
        election = int(defaults["tick_s"] * defaults["election_ticks"] * 1000)
        return [
            "/usr/bin/etcd",
            *("--name", f"m{member}"),
            *("--data-dir", str(self.directory / f"data-{member}")),
            *("--listen-client-urls", client),
            *("--advertise-client-urls", client),
            *("--listen-peer-urls", self._peer(member)),
            *("--initial-advertise-peer-urls", self._peer(member)),
            *("--initial-cluster", ",".join(f"m{i}={self._peer(i)}" for i in range(NODES))),
            *("--heartbeat-interval", str(heartbeat)),
            *("--election-timeout", str(election)),
            *tls,
            "--client-cert-auth",
            "--peer-client-cert-auth",
            *("--log-level", "error"),
        ]

    def put(self, name: str) -> bytes:
        return epb.PutRequest(key=self.prefix + name.encode(), value=VALUE.encode()).SerializeToString()

    def count(self, listed: bytes) -> int:
        return len(epb.RangeResponse.FromString(listed).kvs)

    def get(self, name: str) -> bytes:
        return epb.RangeRequest(key=self.prefix + name.encode()).SerializeToString()

    def list(self, limit: int) -> bytes:
        return epb.RangeRequest(key=self.prefix, range_end=self.prefix[:-1] + b"0", limit=limit).SerializeToString()

    async def leader(self) -> int:
        for member in self.processes:
            async with self.channel(member) as channel:
                answer = await channel.unary_unary("/etcdserverpb.Maintenance/Status")(b"", timeout=2.0)
            status = epb.StatusResponse.FromString(answer)
            if status.leader == status.header.member_id:
                return member
        raise RuntimeError("etcd has no leader")

    async def watch(self, channel: grpc.aio.Channel) -> AsyncIterator[None]:
        request = epb.WatchCreateRequest(key=self.prefix, range_end=self.prefix[:-1] + b"0")
        call = channel.stream_stream("/etcdserverpb.Watch/Watch")()
        await call.write(epb.WatchRequest(create_request=request).SerializeToString())
        while (await call.read()) is not grpc.aio.EOF:
            yield


_numbers = itertools.count()


def member_for(client: int, clients: int, call: int) -> int:
    """Choose the member for a client's call. A single client visits all in turn, because the leader answers sooner."""
    return (client if clients > 1 else call // CALLS_PER_VISIT) % NODES


def config_map(name: str) -> dict[str, Any]:
    """An object of 1 KB."""
    return {
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": {"name": name, "namespace": "default"},
        "data": {"value": VALUE},
    }


def fresh(label: str) -> str:
    """A name not used before."""
    return f"{label}-{next(_numbers)}"
