"""Creates the storage backend that a member's flags select: the embedded Raft store, or an external etcd."""

from __future__ import annotations

from typing import TYPE_CHECKING

from prometheus_client import CollectorRegistry

from steersman.clock import Clock, Entropy
from steersman_control.ca.files import PkiFolder
from steersman_control.config.member import EMBEDDED, MemberConfig
from steersman_control.raft.files import UnsyncedFiles
from steersman_control.raft.interface import RaftConfig, StateMachine, TlsFiles
from steersman_control.raft.metrics import RaftMetrics
from steersman_control.raft.node import RaftNode
from steersman_control.store.embedded import EmbeddedStore
from steersman_control.store.encryption import ValueCipher
from steersman_control.store.mvcc import Budget

if TYPE_CHECKING:
    from steersman_control.store.etcd.store import EtcdStore


def backend(
    config: MemberConfig,
    pki: PkiFolder,
    clock: Clock,
    entropy: Entropy,
    registry: CollectorRegistry,
    cipher: ValueCipher,
) -> EmbeddedStore | EtcdStore:
    """Create the store without starting it, and register its metrics in `registry`."""
    budget = Budget(age_s=config.history_age_s, bytes=config.history_bytes)
    if config.store == EMBEDDED:

        def raft(machine: StateMachine) -> RaftNode:
            files = None if config.apiserver.sync_writes else UnsyncedFiles(config.data_dir / "raft")
            metrics = RaftMetrics(registry)
            return RaftNode(_raft_config(config, pki), machine, clock, entropy, files=files, metrics=metrics)

        return EmbeddedStore(raft, clock, budget=budget, registry=registry, cipher=cipher)
    from steersman_control.store.etcd.store import EtcdStore  # noqa: PLC0415 - only with --store etcd://

    address, tls = config.etcd()
    return EtcdStore(
        address,
        tls,
        config.name,
        clock,
        entropy,
        advertise=config.advertised_grpc,
        members=tuple(config.initial_cluster),
        budget=budget,
        registry=registry,
        cipher=cipher,
    )


def _raft_config(config: MemberConfig, pki: PkiFolder) -> RaftConfig:
    # A joining member learns the members from the log; until then it listens only to members of that cluster.
    members = {} if config.join else dict(config.initial_cluster) or {config.name: config.raft_listen}
    return RaftConfig(
        name=config.name,
        data_dir=config.data_dir,
        listen=config.raft_listen,
        members=members,
        peer_hints=config.peer_hints,
        cluster_id=config.cluster_id,
        tls=TlsFiles(pki.ca_certificate, pki.certificate, pki.key),
        snapshot_bytes=config.log_bytes,
        trailing_bytes=config.log_bytes // 8,
    )
