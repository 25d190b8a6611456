"""Prometheus metrics of a member's Raft."""

from __future__ import annotations

from collections.abc import Callable, Iterator

from prometheus_client import CollectorRegistry, Counter, Gauge
from prometheus_client.core import GaugeMetricFamily, Metric

from steersman_common.process.histogram import Histogram
from steersman_control.raft.interface import RaftStatus

# From the fastest local disks (0.1 ms) to those that make a leader lose its followers (above 0.5 s).
DISK_BUCKETS_S = (0.0001, 0.0002, 0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0)
COMMIT_BUCKETS_S = (0.0005, 0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 5.0)


class RaftMetrics:
    """A member's Raft metrics. Create one instance per registry."""

    def __init__(self, registry: CollectorRegistry) -> None:
        self.leader_changes = Counter(
            "steersman_raft_leader_changes", "Leader changes seen by this member", registry=registry
        )
        self.commit_index = Gauge(
            "steersman_raft_commit_index", "Index of the last entry known to be committed", registry=registry
        )
        self.applied_index = Gauge("steersman_raft_applied_index", "Index of the last applied entry", registry=registry)
        self.log_entries = Gauge("steersman_raft_log_entries", "Log entries held in memory", registry=registry)
        self.proposals = Counter(
            "steersman_raft_proposals",
            "Proposals made by this member, by outcome",
            ["result"],  # applied, refused (certainly not committed), uncertain
            registry=registry,
        )
        self.commit_seconds = Histogram(
            "steersman_raft_commit_seconds",
            "Time from proposing an entry to applying it on this member",
            buckets=COMMIT_BUCKETS_S,
            registry=registry,
        )
        self.election_timeout_seconds = Gauge(
            "steersman_raft_election_timeout_seconds",
            "Current minimum election timeout. It exceeds the configured value while the disk is slow",
            registry=registry,
        )
        self.save_seconds = Histogram(
            "steersman_raft_save_seconds",
            "Time to write and sync one batch of log entries (one fdatasync)",
            buckets=DISK_BUCKETS_S,
            registry=registry,
        )
        self.saved_entries = Counter("steersman_raft_saved_entries", "Log entries synced to disk", registry=registry)
        self.saved_bytes = Counter(
            "steersman_raft_saved_bytes", "Bytes of log entries synced to disk", registry=registry
        )
        self.disk_failures = Counter(
            "steersman_raft_disk_failures", "Failed writes or syncs of the log", registry=registry
        )
        # Results: confirmed, refused.
        self.barriers = Counter(
            "steersman_raft_barriers", "Read index requests made by this member", ["result"], registry=registry
        )
        # Actions: written, failed, sent, installed.
        self.snapshots = Counter("steersman_raft_snapshots", "Snapshots, by operation", ["action"], registry=registry)
        self.snapshot_bytes = Gauge(
            "steersman_raft_snapshot_bytes", "Size of the latest snapshot written by this member", registry=registry
        )
        self.snapshot_seconds = Gauge(
            "steersman_raft_snapshot_seconds", "Time taken to write a snapshot", registry=registry
        )
        self.foreign_messages = Counter(
            "steersman_raft_foreign_messages",
            "Messages refused because their sender has this cluster's keys, but another cluster ID",
            ["peer"],
            registry=registry,
        )
        self.dropped_messages = Counter(
            "steersman_raft_dropped_messages",
            "Messages dropped because the peer was unreachable or slow",
            ["peer"],
            registry=registry,
        )


class ClusterMetrics:
    """Leadership and peer reachability as this member sees them, on either backend. Collected at scrape time.

    Peers report reachability because a member that is down cannot report it.
    """

    def __init__(self, registry: CollectorRegistry, status: Callable[[], RaftStatus]) -> None:
        self._status = status
        registry.register(self)

    def collect(self) -> Iterator[Metric]:
        """Yield the current Raft metrics. prometheus-client calls this at each scrape."""
        status = self._status()
        is_leader, has_leader = status.leader == status.name, bool(status.leader)
        yield GaugeMetricFamily("steersman_raft_term", "Current Raft term", value=status.term)
        yield GaugeMetricFamily(
            "steersman_raft_is_leader", "1 if this member is the leader, otherwise 0", value=int(is_leader)
        )
        yield GaugeMetricFamily(
            "steersman_raft_has_leader", "1 if this member knows the leader, otherwise 0", value=int(has_leader)
        )
        reachable = GaugeMetricFamily(
            "steersman_raft_member_reachable",
            "1 if the peer is reachable from this member, otherwise 0",
            labels=("member",),
        )
        for member in status.members:
            reachable.add_metric((member.name,), int(member.reachable))
        yield reachable
