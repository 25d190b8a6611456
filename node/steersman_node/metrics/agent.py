"""The agent's own Prometheus metrics."""

from __future__ import annotations

from prometheus_client import CollectorRegistry, Counter, Gauge, Histogram

from steersman_node.metrics.probes import ProbeMetrics

START_BUCKETS = (0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1, 2, 5, 10, 30, 60)
LAG_BUCKETS = (0.01, 0.05, 0.1, 0.25, 0.5, 1, 2, 5, 10, 30)


class NodeMetrics:
    """The agent's metrics. The containers' probe metrics have a separate registry."""

    def __init__(self) -> None:
        self.of_containers = ProbeMetrics()
        registry = self.registry = CollectorRegistry()
        self.phase = Histogram(
            "steersman_node_pod_start_phase_seconds",
            (
                "Duration in seconds of each phase of pod startup: sandbox, network, volumes, pull, start, total "
                "(from assignment until all containers are running)."
            ),
            ("phase",),
            buckets=START_BUCKETS,
            registry=registry,
        )
        for phase in ("volumes", "total"):
            self.phase.labels(phase)  # a rate misses the first increase of a new series
        self.pulls = Counter(
            "steersman_node_image_pulls_total", "Image pulls by outcome.", ("outcome",), registry=registry
        )
        self.pods = Gauge(
            "steersman_node_pods", "Number of pods on this node, by state.", ("state",), registry=registry
        )
        self.failover_copy_ages = Gauge(
            "steersman_node_failover_copy_age_seconds",
            "Age of the confirmed failover copy of each replicated volume on this node.",
            ("namespace", "persistentvolumeclaim"),
            registry=registry,
        )
        self.restarts = Counter(
            "steersman_node_container_restarts_total", "Number of container restarts.", registry=registry
        )
        self.terminations = Counter(
            "kubelet_terminated_containers_total",
            "Number of container terminations.",
            ("container_type", "exit_code", "reason"),
            registry=registry,
        )
        self.user_namespace_starts = Counter(
            "kubelet_started_user_namespaced_pods_total",
            "Number of attempts to start a pod with a user namespace.",
            registry=registry,
        )
        self.user_namespace_errors = Counter(
            "kubelet_started_user_namespaced_pods_errors_total",
            "Number of failed attempts to start a pod with a user namespace.",
            registry=registry,
        )
        self.probes = Counter(
            "steersman_node_probes_total", "Probes by kind and outcome.", ("kind", "outcome"), registry=registry
        )
        self.session = Gauge(
            "steersman_node_session_up", "1 while the session with the control plane is up.", registry=registry
        )
        self.sessions = Counter(
            "steersman_node_sessions_total", "Number of sessions established with the control plane.", registry=registry
        )
        self.heartbeat = Histogram(
            "steersman_node_heartbeat_seconds", "Round-trip time of heartbeats in seconds.", registry=registry
        )
        self.loop_lag = Histogram(
            "steersman_node_event_loop_lag_seconds",
            "Delay of the agent's event loop in seconds, sampled twice a second. Heartbeats and probes are equally late.",
            buckets=LAG_BUCKETS,
            registry=registry,
        )
        self.disk_wait = Gauge(
            "steersman_node_disk_wait_seconds",
            "Number of seconds for which the disk of the agent's data directory has not responded.",
            registry=registry,
        )
        self.reports = Counter(
            "steersman_node_status_reports_total",
            "Number of pod statuses reported to the control plane.",
            registry=registry,
        )
        self.certificate_ends = Gauge(
            "kubelet_certificate_manager_client_expiration_seconds",
            "Expiry time of the node's certificate, in seconds since the Unix epoch.",
            registry=registry,
        )
        self.fenced = Counter(
            "steersman_node_fenced_pods_total",
            "Number of pods stopped because the node's lease expired.",
            registry=registry,
        )
