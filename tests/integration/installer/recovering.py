"""A modelled machine for `steer cluster recover` and `steer cluster restore`.

Its member's log, its keys and its backups are real files. Two more things are modelled than in `machine.py`: the
statuses of the other members, and the restore of images and volumes.
"""

from __future__ import annotations

import asyncio
import json
import shutil
import zlib
from hashlib import sha256
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

import click
import msgspec

from steersman import snapshots
from steersman.v1 import cluster_pb2 as pb
from steersman_control.ca.files import PkiFolder
from steersman_control.member.joining import has_log
from steersman_control.raft.messages import Membership, SnapshotMeta
from steersman_control.store import recovery
from steersman_control.store.interface import Cause, Put, Txn
from steersman_control.store.mvcc import Mvcc
from steersman_installer import restore
from steersman_installer.commands import cluster as cli
from steersman_installer.commands import recovery as recovery_cli
from steersman_installer.host import InstallError
from steersman_installer.peers import Peer
from steersman_installer.units import MEMBER
from steersman_storage.backup.contents import catalog
from steersman_storage.backup.repository.restic import Restic
from steersman_storage.backup.restoring.restore import Outcome
from tests.integration.installer.machine import ADDRESS, NAME, OTHERS, FakeClient, Machine, Model
from tests.interruptions.steps import INJECTED, Injector
from tests.support.restic import create_repository

ALL = {NAME: ADDRESS, **OTHERS}


def stored_state() -> Mvcc:
    puts = [
        Put(f"/cluster/members/{name}", json.dumps({"grpc": f"{address}:7443", "rest": ""}).encode())
        for name, address in ALL.items()
    ]
    state = Mvcc()
    state.apply(Txn((*puts, Put("/precious", b"{}")), Cause(0, "test")), 1)
    return state


def status(name: str, voters: Any = ALL, *, last_index: int = 9, **fields: Any) -> pb.ClusterStatus:
    members = [pb.Member(name=voter, role=pb.Member.FOLLOWER, match_index=last_index) for voter in voters]
    return pb.ClusterStatus(**{"cluster_id": "old", "answering_member": name, "members": members} | fields)


class RecoveringMachine(Machine):
    """Its member has a real log. `peers` are the other members that respond."""

    peers: tuple[Peer, ...] = ()

    def write_log(self, cluster_id: str, learners: frozenset[str] = frozenset()) -> None:
        shutil.rmtree(self.layout.member_data / "raft")
        addresses = {name: f"{address}:7444" for name, address in ALL.items()}
        membership = Membership(frozenset(ALL) - learners, learners, addresses, cluster_id)
        recovery.begin(self.layout.member_data, SnapshotMeta(9, 1, membership), stored_state().snapshot())

    def start(self, model: Model, unit: str) -> None:
        had_log = has_log(self.layout.member_data)
        super().start(model, unit)
        if unit == MEMBER and not had_log and NAME in model.cluster.learners:
            self.write_log("new", frozenset([NAME]))
        elif unit == MEMBER and had_log and recovery.inspect(self.layout.member_data).voters == [NAME]:
            model.cluster = FakeClient({NAME: ADDRESS}, objects=model.cluster.objects)

    def install_fakes(self) -> None:
        super().install_fakes()
        patch("steersman_installer.peers.running", self._running_peers).start()
        patch.object(restore, "_restore_data", self._restore_data).start()
        cli.restore = recovery_cli.restore
        cli.recover = click.command("recover")(lambda: recovery_cli.recover(yes=True, timeout_s=300, output=""))

    def _running_peers(self, _host: object, addresses: dict[str, str]) -> list[Peer]:
        """Return the statuses of the members at these addresses."""
        with Injector.current.simulated("Status", InstallError(INJECTED), reads=True):
            model = self.read()
            has_rejoined = self.peers and model.is_ready(MEMBER) and NAME in model.cluster.addresses
            if NAME in addresses and has_rejoined:
                return [Peer("", status(NAME, cluster_id="new", leader="second"))]
            return [peer for peer in self.peers if peer.address in addresses.values()]

    def _restore_data(
        self, _host: object, backup: catalog.Backup, *_more: Any, **_options: Any
    ) -> tuple[Outcome, list[str]]:
        """Record which backup the volumes came from."""
        with Injector.current.simulated("volumes", InstallError(INJECTED)), self.model() as model:
            model.cluster.objects["Volume", "data"] = backup.manifest.id
        return Outcome(backup.manifest.id), []

    def back_up(self, backup_id: str = "1", pki: Path | None = None, objects: Any = ()) -> None:
        """Add a backup as an earlier release made it, without the servers' flags."""
        if not (self.root / "backups").exists():
            create_repository(self.root / "backups", "secret")
            (self.root / "password").write_text("secret")
        contents = {f"pki/{name}": key for name, key in PkiFolder(pki or self.root / "ca").shared_files().items()}
        contents |= {
            catalog.STATE: snapshot_file(self.root / f"{backup_id}.snapshot"),
            catalog.OBJECTS: msgspec.json.encode(objects),
        }
        manifest = catalog.Manifest(backup_id, "shop", f"2026-01-0{backup_id}T00:00:00Z", "1")
        catalog.finish(
            Restic(str(self.root / "backups"), self.root / "password", ["--no-cache"]), manifest, contents, Mock()
        )


def snapshot_file(path: Path) -> bytes:
    async def parts() -> Any:
        chunks = list(stored_state().snapshot())
        yield pb.SnapshotPart(
            header=pb.SnapshotHeader(format=snapshots.FORMAT, cluster_id="old", revision=1, keys=4, records=4)
        )
        for number, data in enumerate(chunks):
            yield pb.SnapshotPart(chunk=pb.SnapshotChunk(number=number, data=data, crc32=zlib.crc32(data)))
        content = b"".join(chunks)
        yield pb.SnapshotPart(
            trailer=pb.SnapshotTrailer(chunks=len(chunks), bytes=len(content), sha256=sha256(content).digest())
        )

    asyncio.run(snapshots.save(parts(), path))
    return path.read_bytes()
