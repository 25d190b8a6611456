"""Envoy's configuration for routes whose requests wait for a pod (`Route.hold`).

Each backend of such a route has a cluster of its own, so that it shares no limit with another route. `availability`
decides the backend's `Phase`. Two mechanisms hold requests:

- The gate (`gate`) pauses a request before Envoy forwards it, and so works for a body of any size. It costs a call to
  the agent, and is therefore configured only while no pod is ready.
- Retries catch the requests that arrive after a pod has gone, and before the agent knows. They repeat only what no pod
  has received. Envoy does not retry in a cluster without endpoints, so the cluster gets one that refuses connections.
  They last about as long as the limit. A route with its own retry settings makes only its own number of attempts.

The gate is in the route's own filter chain, which runs after logins, allow lists and rate limits.

Further rules:

- A pod gets its stop signal a second after its deletion, so that no proxy still uses it.
- Requests keep waiting while the agent restarts. A request whose client leaves is dropped.
- A refused request gets 503 with `Retry-After`, or gRPC's `UNAVAILABLE`.
- If connections to a ready pod begin to time out, as when the network between two nodes fails, a request can wait until
  the route's idle timeout.
- If traffic is split by weight, only the share of a backend without pods waits. A canary Ingress has the settings of
  its main Ingress.
- Requests do not wait for mirrors, `auth-url` servers or Services of type ExternalName.
"""

from __future__ import annotations

import math
import re
from collections.abc import Iterable, Mapping
from enum import Enum, auto
from pathlib import Path
from types import MappingProxyType
from typing import Final

from msgspec.structs import asdict, replace

from steersman.types.proxy import Backend, Route, TextMatch
from steersman_node.envoy import clusters
from steersman_node.envoy.api import cluster_pb2, core_pb2, endpoint_pb2, route_pb2
from steersman_node.envoy.clusters import HeldBackend
from steersman_node.envoy.resources import PREFIX, duration
from steersman_node.envoy.waiting import REQUESTS, flood_prefix

GATE: Final = "gate"  # the gate's cluster
SOCKET: Final = "gate.sock"
# The gRPC metadata that Envoy sends the gate with each request.
ROUTE_KEY: Final = "steersman-route"
CLUSTER_KEY: Final = "steersman-cluster"
SECONDS_KEY: Final = "steersman-seconds"
MONITOR_KEY: Final = "steersman-monitor"
GATE_HEADERS: Final = ("content-length", "content-type", "upgrade", "user-agent")  # the request headers that it gets
GRACE_S: Final = 5.0  # how much longer than the limit Envoy waits for the gate's answer
NO_POD: Final = "no_healthy_upstream"  # how Envoy marks its response for a cluster without endpoints
RETRY_AFTER_S: Final = 5
# Envoy itself refuses what exceeds this rate, so that a flood cannot keep the agent busy with refusals.
GATE_CALLS_PER_S: Final = 250
GATE_BURST: Final = 2 * REQUESTS.route
MIN_BACKOFF_S: Final = 0.05
MAX_BACKOFF_S: Final = 1.0
MAX_RETRYING: Final = 100  # requests for each backend; retries cost Envoy processor time, which other routes need
MAX_RETRIED_BODY: Final = 1 << 20  # bytes
NOT_A_SOCKET: Final = "/dev/null"


class Phase(Enum):
    """What happens to the requests for a backend."""

    FORWARDING = auto()  # it has a pod, and failed connections are retried
    HOLDING = auto()  # it has no pod, and requests wait in the gate
    FAILING = auto()  # waiting is pointless, and requests are treated as on any other route


Phases = Mapping[str, Phase]  # by the name of the cluster
NO_PHASES: Final[Phases] = MappingProxyType({})


def backends_of(route: Route) -> tuple[Backend, ...]:
    """Return the backends that a route forwards to. If it holds requests, its Services are `HeldBackend`s."""
    if not route.hold:
        return route.backends
    return tuple(
        HeldBackend(**asdict(backend), route=route.name, own_retries=route.retries is not None)
        if backend.service and backend.weight
        else backend
        for backend in route.backends
    )


def held_clusters(route: Route) -> dict[str, HeldBackend]:
    """Return the backends whose requests may wait, by the name of their cluster."""
    if not route.hold:
        return {}
    held = (backend for backend in backends_of(route) if isinstance(backend, HeldBackend))
    return {clusters.cluster_name(backend): backend for backend in held}


def cluster_names(routes: Iterable[Route]) -> tuple[str, ...]:
    """Return the clusters whose phases affect these routes."""
    return tuple(dict.fromkeys(name for route in routes for name in held_clusters(route)))


# --- routes ---


def monitor_route(route: Route) -> Route:
    """Narrow a route to the requests of uptime monitors. They only read, so an answer from the proxy loses no write."""
    paths = "|".join(re.escape(path) for path in route.monitor_paths)
    headers = (
        TextMatch(name=":method", value="GET|HEAD", kind="regex"),
        TextMatch(name=":path", value=rf"(?:{paths})(?:\?.*)?", kind="regex"),
    )
    return replace(route, match=replace(route.match, headers=(*route.match.headers, *headers)))


def retry_until_limit(policy: route_pb2.RetryPolicy, route: Route) -> None:
    """Extend the default retry policy, so that it lasts about as long as the route's limit."""
    policy.num_retries.value += _attempts(route)
    policy.retry_back_off.base_interval.CopyFrom(duration(MIN_BACKOFF_S))
    policy.retry_back_off.max_interval.CopyFrom(duration(MAX_BACKOFF_S))


def _attempts(route: Route) -> int:
    return math.ceil(route.hold / (MAX_BACKOFF_S / 2))  # Envoy's back-off is random, between zero and the maximum


def idle_timeout(route: Route) -> float:
    """Return the idle timeout while the gate is on. A waiting request has no traffic, but is not idle."""
    return max(route.idle_timeout, route.hold + 2 * GRACE_S) if route.idle_timeout else 0.0


def retry_after() -> core_pb2.HeaderValueOption:
    """Return the header for the 503s of Envoy and the gate. Envoy leaves out a header whose value is empty."""
    value = f"%CEL(response.code_details == '{NO_POD}' ? '{RETRY_AFTER_S}' : '')%"
    return core_pb2.HeaderValueOption(
        header=core_pb2.HeaderValue(key="retry-after", value=value),
        append_action=core_pb2.HeaderValueOption.ADD_IF_ABSENT,
    )


def flood_filter(route: Route) -> dict[str, object]:
    """Return the filter that limits the rate of calls to the gate."""
    always = {"default_value": {"numerator": 100}}
    config = {
        "@type": f"{PREFIX}envoy.extensions.filters.http.local_ratelimit.v3.LocalRateLimit",
        "stat_prefix": flood_prefix(route.name),
        "status": {"code": "ServiceUnavailable"},
        "token_bucket": {"max_tokens": GATE_BURST, "tokens_per_fill": GATE_CALLS_PER_S, "fill_interval": "1s"},
        "filter_enabled": always,
        "filter_enforced": always,
        "response_headers_to_add": [{"header": {"key": "retry-after", "value": str(RETRY_AFTER_S)}}],
    }
    return {"name": "steersman.flood", "typed_config": config}


def gate_filter(route: Route, cluster: str, *, is_monitor: bool) -> dict[str, object]:
    """Return the filter that makes a request wait for the gate's answer.

    Envoy repeats the call if the agent restarts. Without any answer, the request goes on to the retries.
    """
    seconds = min(route.hold, route.timeout or math.inf)
    metadata = {
        ROUTE_KEY: route.name,
        CLUSTER_KEY: cluster,
        SECONDS_KEY: str(seconds),
        MONITOR_KEY: str(is_monitor),
    }
    config = {
        "@type": f"{PREFIX}envoy.extensions.filters.http.ext_proc.v3.ExternalProcessor",
        "grpc_service": {
            "envoy_grpc": {"cluster_name": GATE},
            "initial_metadata": [{"key": key, "value": value} for key, value in metadata.items()],
            "retry_policy": {
                "retry_on": "connect-failure,refused-stream,reset,cancelled,unavailable",
                "num_retries": 2 * _attempts(route),
                "retry_back_off": {"base_interval": f"{MIN_BACKOFF_S}s", "max_interval": f"{MAX_BACKOFF_S}s"},
            },
        },
        "failure_mode_allow": True,
        "message_timeout": f"{seconds + GRACE_S:.3f}s",
        "forward_rules": {"allowed_headers": {"patterns": [{"exact": name} for name in GATE_HEADERS]}},
        "processing_mode": {"response_header_mode": "SKIP"},
    }
    return {"name": "steersman.gate", "typed_config": config}


# --- clusters ---


def gate_cluster(folder: Path) -> cluster_pb2.Cluster:
    """Return the gate's cluster. With the agent's cluster, waiting requests would use up the streams that xDS needs."""
    return clusters.local(GATE, folder / SOCKET, http2=True)


def limit_retries(cluster: cluster_pb2.Cluster, backend: Backend) -> None:
    if isinstance(backend, HeldBackend) and not backend.own_retries:
        cluster.circuit_breakers.thresholds[0].max_retries.value = MAX_RETRYING


def refusing_assignment(name: str) -> endpoint_pb2.ClusterLoadAssignment:
    """Return an endpoint list in which every connection fails at once."""
    return clusters.pipe_assignment(name, Path(NOT_A_SOCKET))
