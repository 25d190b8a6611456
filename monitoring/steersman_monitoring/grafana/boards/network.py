"""The dashboards of the pod network and of routes."""

from __future__ import annotations

from typing import Final

from steersman_monitoring.grafana import panels, queries
from steersman_monitoring.grafana.boards import pods
from steersman_monitoring.grafana.panels import Board, Label, Panel, Value, counted, graph, number, table
from steersman_monitoring.grafana.queries import (
    AGENTS,
    IN_NAMESPACE,
    NO_VALUE,
    PROXIES,
    or_zero_line,
    otherwise,
    p99,
    rate,
)

OF_PODS: Final = f'pod!="", {IN_NAMESPACE}'
NO_PODS: Final = "No pods are running"


def _endpoints(state: str) -> str:
    return f"max by (namespace, endpoint) (kube_endpoint_address_{state}{{{IN_NAMESPACE}}})"


NETWORK: Final = Board(
    "network",
    "Network",
    variables=pods.NAMESPACE_VARIABLE,
    rows=(
        (
            table(
                "Services",
                _endpoints("available"),
                (
                    pods.NAMESPACE_COLUMN,
                    Label("Service", "endpoint"),
                    Value("Ready endpoints", _endpoints("available"), colors=panels.NEEDS_ONE),
                    Value("Endpoints not ready", _endpoints("not_ready"), colors=panels.ANY_IS_SUSPECT),
                ),
                "A Service without ready endpoints refuses connections.",
                empty="There are no Services.",
                height=9,
            ),
        ),
        (
            graph(
                "Received by pods",
                {"{{namespace}}/{{pod}}": rate("container_network_receive_bytes_total", "namespace, pod", OF_PODS)},
                panels.BYTES_PER_SECOND,
                empty=NO_PODS,
            ),
        ),
        (
            graph(
                "Sent by pods",
                {"{{namespace}}/{{pod}}": rate("container_network_transmit_bytes_total", "namespace, pod", OF_PODS)},
                panels.BYTES_PER_SECOND,
                empty=NO_PODS,
            ),
        ),
        (
            graph(
                "Dropped packets",
                {
                    "received": rate("container_network_receive_packets_dropped_total", where=OF_PODS),
                    "sent": rate("container_network_transmit_packets_dropped_total", where=OF_PODS),
                },
                panels.PACKETS_PER_SECOND,
                empty=NO_PODS,
            ),
            graph(
                "Pods: network setup latency, p99",
                {"{{node}}": p99("steersman_network_attach_seconds", "node")},
                panels.SECONDS,
                empty="No pod started in this time range",
            ),
        ),
        (
            graph(
                "DNS: queries",
                {"{{rcode}}": or_zero_line(rate("steersman_dns_queries_total", "rcode"), "rcode", AGENTS)},
                counted("queries/s"),
                stacked=True,
            ),
            graph(
                "DNS: query latency, p99",
                {"{{node}}": p99("steersman_dns_seconds", "node")},
                panels.SECONDS,
                empty="No queries in this time range",
            ),
        ),
        (
            graph(
                "Services: changes",
                {"{{node}}": rate("steersman_proxy_services_changed_total", "node")},
                counted("changes/s"),
            ),
            graph(
                "Services: rule sync latency, p99",
                {"{{node}}": p99("steersman_proxy_sync_seconds", "node")},
                panels.SECONDS,
                empty="No Service changed in this time range",
            ),
        ),
    ),
)

OF_ROUTE: Final = 'envoy_route=~"$route"'
BACKENDS: Final = 'envoy_cluster_name=~".+/.+"'  # NAMESPACE/SERVICE_PORT, which leaves out the proxy's own clusters
ANSWERS: Final = "envoy_vhost_route_upstream_rq"
FAILED_SHARE: Final = "(max(cluster:failed_requests:ratio_rate1m) >= 0)"
PROXY_DOWN: Final = -2  # a result that the panel shows in words
NO_REQUESTS: Final = "No route received requests in this time range"


def _of_backends(counter: str) -> str:
    """Return a backend counter's rate. Envoy exports each counter only after its first event."""
    by = "envoy_cluster_name"
    known = rate("envoy_cluster_upstream_cx_total", by, BACKENDS)
    return f"({rate(f'envoy_cluster_upstream_{counter}', by, BACKENDS)} or 0 * {known})"


def failed_requests(details: str = "") -> Panel:
    """Show the share of all routes' requests that failed. It is unknown while a node's proxy is down."""
    share = otherwise(f"{FAILED_SHARE} * {queries.scraped(PROXIES)}", PROXIES, NO_VALUE)
    return number(
        "Failed requests",
        f"{PROXY_DOWN} * group(steersman_envoy_up == 0) or {share}",
        panels.ERROR_RATE,
        panels.RATIO,
        "Requests to all routes that got a server error (5xx), or whose client gave up waiting.",
        words={NO_VALUE: ("No requests", panels.NEUTRAL), PROXY_DOWN: ("Proxy down", panels.BAD)},
        details=details,
    )


ROUTE_REQUESTS: Final = f"sum by (envoy_route) (envoy_route:requests:rate1m{{{OF_ROUTE}}})"
ROUTE_ERRORS: Final = f"sum by (envoy_route) (envoy_route:failed_requests:rate1m) / ({ROUTE_REQUESTS} > 0)"
ROUTE_LATENCY: Final = f"({p99('envoy_vhost_route_upstream_rq_time', 'envoy_route', OF_ROUTE)}) / 1000"
ANY_RATE: Final = panels.Colors(panels.GOOD, {0.001: panels.BAD})
BACKEND: Final = "{{envoy_cluster_name}}"
HELD_BY: Final = "namespace, ingress, httproute, grpcroute"
HELD_ROUTE: Final = "{{namespace}}/{{ingress}}{{httproute}}{{grpcroute}}"
HOLD_REFUSALS: Final = rate("steersman_ingress_hold_refused_total", f"{HELD_BY}, reason")

ROUTES: Final = Board(
    "routes",
    "Routes",
    variables={"route": f"label_values({ANSWERS}, envoy_route)"},
    rows=(
        (failed_requests(),),
        (
            table(
                "Routes",
                ROUTE_REQUESTS,
                (
                    Label("Route", "envoy_route", width=300),
                    Value("Requests", ROUTE_REQUESTS, panels.REQUESTS_PER_SECOND),
                    Value("Failed", ROUTE_ERRORS, panels.RATIO, colors=panels.ERROR_RATE),
                    Value("Latency, p99", ROUTE_LATENCY, panels.SECONDS),
                ),
                "Requests that never reached a pod, because its node is down, are counted only by backend.",
                empty="No route has received a request.",
                source=queries.scraped(PROXIES),
            ),
            table(
                "Backends",
                _of_backends("cx_total"),
                (
                    Label("Backend", "envoy_cluster_name", width=300),
                    Value("Not reached", _of_backends("rq_cancelled"), panels.REQUESTS_PER_SECOND, colors=ANY_RATE),
                    Value(
                        "Failed connections", _of_backends("cx_connect_fail"), counted("failures/s"), colors=ANY_RATE
                    ),
                ),
                "Not reached: the client gave up while the proxy was connecting to a pod.",
                empty="No backend has received a request.",
                source=queries.scraped(PROXIES),
            ),
        ),
        (
            graph(
                "Failed requests over time",
                {"all routes": FAILED_SHARE, "{{envoy_route}}": ROUTE_ERRORS},
                panels.RATIO,
                "Requests that got a server error (5xx), or whose client gave up waiting.",
                empty=NO_REQUESTS,
            ),
        ),
        (
            graph(
                "Requests that never reached a pod, by backend",
                {BACKEND: _of_backends("rq_cancelled")},
                panels.REQUESTS_PER_SECOND,
                "The client gave up while the proxy was connecting, usually because the pod's node is down.",
                empty=NO_REQUESTS,
            ),
            graph(
                "Failed connections, by backend",
                {BACKEND: _of_backends("cx_connect_fail")},
                counted("failures/s"),
                "A pod refused the proxy's connection, or did not answer.",
                empty=NO_REQUESTS,
            ),
        ),
        (
            graph(
                "Requests",
                {"{{envoy_route}}": ROUTE_REQUESTS},
                panels.REQUESTS_PER_SECOND,
                stacked=True,
                empty=NO_REQUESTS,
            ),
            graph(
                "Requests by status code",
                {"{{envoy_response_code}}": rate(ANSWERS, "envoy_response_code", OF_ROUTE)},
                panels.REQUESTS_PER_SECOND,
                stacked=True,
                empty=NO_REQUESTS,
            ),
        ),
        (
            graph("Request latency, p99", {"{{envoy_route}}": ROUTE_LATENCY}, panels.SECONDS, empty=NO_REQUESTS),
            graph(
                "Retries",
                {"{{envoy_route}}": f"{rate(f'{ANSWERS}_retry', 'envoy_route', OF_ROUTE)} or 0 * {ROUTE_REQUESTS}"},
                panels.REQUESTS_PER_SECOND,
                empty=NO_REQUESTS,
            ),
        ),
        (
            graph(
                "Requests waiting for a pod",
                {HELD_ROUTE: f"sum by ({HELD_BY}) (steersman_ingress_waiting_requests)"},
                counted("requests"),
                "Requests wait while an application wakes or restarts. A short wait can fall between two scrapes.",
                empty="No route holds requests",
            ),
            graph(
                "Wait for a pod, p99",
                {HELD_ROUTE: p99("steersman_ingress_wait_duration_seconds", HELD_BY)},
                panels.SECONDS,
                empty="No request waited in this time range",
            ),
            graph(
                "Refused instead of waiting",
                {f"{HELD_ROUTE}: {{{{reason}}}}": f"{HOLD_REFUSALS} > 0"},
                panels.REQUESTS_PER_SECOND,
                "timeout: no pod became ready. stopped: the workload is stopped. changed: the route has changed. "
                "requests, memory: too many requests or uploads were waiting.",
                empty="No request was refused in this time range",
            ),
        ),
        (
            graph(
                "Ejected pods (outlier detection)",
                {
                    BACKEND: f"max by (envoy_cluster_name) (envoy_cluster_outlier_detection_ejections_active{{{BACKENDS}}})"
                    f" or 0 * {_of_backends('cx_total')}"
                },
                counted("pods"),
                "Mesh backends that failed several times in a row, on the node that has ejected the most.",
                empty=NO_REQUESTS,
            ),
            graph(
                "Rejected by the circuit breaker",
                {BACKEND: _of_backends("rq_pending_overflow")},
                panels.REQUESTS_PER_SECOND,
                empty=NO_REQUESTS,
            ),
        ),
    ),
)
