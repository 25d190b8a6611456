"""Cluster administration with the etcd backend: members can be listed and leadership transferred, but not added.

Members store no state, so any host with etcd's address and a certificate is a member while it runs. Snapshots and
etcd's own membership are managed with etcd's tools. The error for such a request gives the command to run, with this
member's addresses and files.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import NoReturn

from steersman_control.raft.interface import MembershipError, MemberStatus, RaftError, RaftStatus
from steersman_control.raft.messages import SnapshotMeta
from steersman_control.store.etcd.client import EtcdClient
from steersman_control.store.etcd.election import Election
from steersman_control.store.etcd.maintenance import EtcdMaintenance, EtcdServer
from steersman_control.store.etcd.mirror import Follower
from steersman_control.store.interface import ElsewhereError, Store, StoreError


class EtcdAdministration:
    """Cluster administration for the etcd backend.

    See `steersman_control.store.backend.Administration`.

    Args:
        expected: names of members that are shown even while they do not run.
        etcdctl: the etcdctl command line for this host, for error messages.
    """

    def __init__(
        self,
        name: str,
        expected: tuple[str, ...],
        store: Store,
        client: EtcdClient,
        follower: Follower,
        election: Election,
        maintenance: EtcdMaintenance,
        etcdctl: str,
    ) -> None:
        self._name = name
        self._expected = expected
        self._store = store
        self._client = client
        self._follower = follower
        self._election = election
        self._maintenance = maintenance
        self._etcdctl = etcdctl

    def status(self) -> RaftStatus:
        """The members as etcd shows them; the fields for Raft's log indexes hold revisions."""
        state, running = self._election.state, self._election.members
        problem = self._follower.problem or self._election.problem
        members = tuple(
            MemberStatus(
                name=name,
                address=running[name].address if name in running else "",
                role="leader" if name == state.leader else "follower",
                match=0,
                reachable=name in running,
                problem=problem if name == self._name else "",
            )
            for name in sorted({self._name, *self._expected, *running})
        )
        revision, compacted = self._store.revision, self._store.compacted
        return RaftStatus(
            name=self._name,
            cluster_id=self._client.cluster_id,
            role="leader" if self._election.is_leader else "follower",
            term=state.term,
            leader=state.leader,
            commit=revision,
            applied=revision,
            first_index=compacted + 1,
            last_index=revision,
            snapshot_index=compacted,
            members=members,
            problem=problem,
        )

    @property
    def addresses(self) -> dict[str, str]:
        """Name -> gRPC address of the members that run."""
        return {name: presence.address for name, presence in self._election.members.items()}

    async def transfer_leadership(self, to: str) -> None:
        """Transfer leadership to another member. See `Election.transfer`."""
        await self._election.transfer(to)

    async def add_member(self, name: str, address: str) -> NoReturn:
        """Raise MembershipError, because members join automatically."""
        raise MembershipError(
            f"{name} at {address} does not need to be added, because the cluster uses etcd: start it with the same "
            "--store, and it joins automatically"
        )

    async def promote_member(self, name: str) -> NoReturn:
        """Raise MembershipError, because members do not vote."""
        raise MembershipError(
            f"{name} does not need to be promoted, because the cluster uses etcd and its members do not vote"
        )

    async def remove_member(self, name: str) -> NoReturn:
        """Raise MembershipError, because members leave automatically."""
        raise MembershipError(
            f"{name} does not need to be removed, because the cluster uses etcd: stop it, and it leaves automatically"
        )

    def snapshot(self) -> tuple[SnapshotMeta, Iterator[bytes]]:
        """Raise ElsewhereError with the etcdctl command that saves a snapshot."""
        raise ElsewhereError(
            f"the cluster uses etcd: back it up with `{self._etcdctl} snapshot save FILE` on the host of "
            f"{self._name}. Verify the file with `etcdctl snapshot status FILE` and restore it with `etcdctl snapshot "
            "restore FILE` (`etcdutl` since etcd 3.5). Also back up encryption-keys.json, in a separate place"
        )

    async def purge(self) -> None:
        """Re-encrypt the stored values. See `EtcdMaintenance.rewrite`. Raises RaftError."""
        try:
            await self._maintenance.rewrite()
        except StoreError as error:
            raise RaftError(str(error)) from error

    async def key_ids(self, identities: Sequence[str]) -> set[str]:
        """The IDs of the encryption keys in use. See `EtcdMaintenance.key_ids`."""
        return await self._maintenance.key_ids(identities)

    async def servers(self) -> list[EtcdServer]:
        """The status of the etcd servers. See `EtcdMaintenance.servers`."""
        return await self._maintenance.servers()
