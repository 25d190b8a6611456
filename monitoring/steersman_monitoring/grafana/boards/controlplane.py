"""The dashboards of the control plane and of the scheduler."""

from __future__ import annotations

from typing import Final

from steersman_monitoring.grafana import panels, queries
from steersman_monitoring.grafana.boards import pods
from steersman_monitoring.grafana.panels import Board, Colors, Label, Panel, Value, counted, graph, number, table
from steersman_monitoring.grafana.queries import MEMBERS, STATE, or_zero_line, otherwise, p99, rate

MEMBER: Final = "{{member_name}}"
SCRAPED: Final = 'up{job="apiserver"}'
LEADING: Final = "max by (instance) (steersman_raft_is_leader)"
# Followers do not talk to each other, so only a leader knows who is reachable. Without one, Prometheus' scrapes count.
SEEN_BY_LEADER: Final = f"max by (member) (steersman_raft_member_reachable and on (instance) {LEADING} == 1)"
REACHABLE: Final = f"(sum({SEEN_BY_LEADER}) or sum(max by (instance) ({SCRAPED})))"
CONFIGURED: Final = (
    f"(count(group by (member) (steersman_raft_member_reachable)) or count(group by (instance) ({SCRAPED})))"
)
# A reason's series starts with its first refusal, which `increase` would miss. A restarted member counts from zero.
REFUSALS: Final = "steersman_scheduler_refusals_total"
RECENT_REFUSALS: Final = f"{REFUSALS} - {REFUSALS} offset 10m >= 0 or {REFUSALS}"
DAY_S: Final = 86400
NO_WRITES: Final = "No writes in this time range"
NO_SCHEDULING: Final = "No pod was scheduled in this time range"


def member_numbers(details: str = "") -> tuple[Panel, ...]:
    """Count the members that are reachable, and those that are not."""
    return (
        number(
            "Members reachable",
            f"{queries.NO_VALUE} * count(({REACHABLE} > 0) <= {CONFIGURED} / 2) or {REACHABLE}",
            panels.NEEDS_ONE,
            words={queries.NO_VALUE: ("No quorum", panels.BAD)},
            details=details,
        ),
        number("Members down", f"clamp_min({CONFIGURED} - {REACHABLE}, 0)", panels.ANY_IS_BAD, details=details),
    )


def _of_members(query: str) -> str:
    return f'max by (member) (label_replace({query}, "member", "$1", "member_name", "(.*)"))'


def _member_table() -> Panel:
    members = f"group by (member) (steersman_raft_member_reachable or {_of_members(SCRAPED)})"
    has_leader = _of_members("steersman_raft_has_leader")
    role = f"{has_leader} + {_of_members('steersman_raft_is_leader')} or {members} * {queries.NO_VALUE}"
    words: panels.Words = {
        queries.NO_VALUE: ("Does not answer", panels.BAD),
        0: ("Has no leader", panels.BAD),
        1: ("Follower", panels.GOOD),
        2: ("Leader", panels.GOOD),
    }
    columns = (
        Label("Member", "member"),
        Value("Status", role, words=words),
        Value("Revision", _of_members("steersman_store_revision")),
        Value("Memory used", _of_members('process_resident_memory_bytes{job="apiserver"}'), panels.BYTES),
        Value("Uptime", "time() - " + _of_members('process_start_time_seconds{job="apiserver"}'), panels.SECONDS),
    )
    return table(
        "Members", members, columns, "`steer cluster status` shows more.", empty="No member is known.", height=6
    )


NUMBERS: Final = (
    number("Leaders", f"sum({LEADING})", panels.NEEDS_ONE),
    *member_numbers(),
    number("Term", "max(steersman_raft_term)", panels.INFORMATION, description="The term rises with each election."),
    number(
        "Store quota used",
        "max(steersman_store_live_bytes / steersman_store_quota_bytes)",
        panels.FULLNESS,
        panels.RATIO,
    ),
    number(
        "Server error rate (5xx)",
        otherwise(f"(cluster:apiserver_request_errors:ratio_rate5m >= 0) * on () {queries.scraped(MEMBERS)}", MEMBERS),
        panels.ERROR_RATE,
        panels.RATIO,
        "In the last 5 minutes.",
    ),
    number(
        "Next certificate expiry",
        "min(steersman_certificate_expiration_seconds) - time()",
        Colors(panels.BAD, {30 * DAY_S: panels.GOOD}),
        panels.SECONDS,
        "Of the members' certificates and the CA.",
    ),
)

CONTROL_PLANE: Final = Board(
    "control-plane",
    "Control plane",
    rows=(
        NUMBERS[:3],
        NUMBERS[3:],
        (_member_table(),),
        (
            graph(
                "API: requests by verb",
                {"{{verb}}": rate("apiserver_request_total", "verb")},
                panels.REQUESTS_PER_SECOND,
                stacked=True,
            ),
            graph(
                "API: requests by code",
                {"{{code}}": rate("apiserver_request_total", "code")},
                panels.REQUESTS_PER_SECOND,
                stacked=True,
            ),
        ),
        (
            graph(
                "API: request latency, p99",
                {"{{verb}}": p99("apiserver_request_duration_seconds", "verb", 'verb!~"WATCH|CONNECT"')},
                panels.SECONDS,
                empty="No requests in this time range",
            ),
            graph(
                "API: requests in flight",
                {
                    "{{request_kind}}": "sum by (request_kind) (apiserver_current_inflight_requests)",
                    "watches and streams": "sum(apiserver_longrunning_requests)",
                },
                counted("requests"),
            ),
        ),
        (
            graph(
                "Raft: log sync latency, p99",
                {MEMBER: p99("steersman_raft_save_seconds", "member_name")},
                panels.SECONDS,
                "Each batch of entries is synced to disk before it is acknowledged.",
                empty=NO_WRITES,
            ),
            graph(
                "Raft: commit latency, p99",
                {MEMBER: p99("steersman_raft_commit_seconds", "member_name")},
                panels.SECONDS,
                empty=NO_WRITES,
            ),
        ),
        (
            graph(
                "Raft: proposals",
                {"{{result}}": rate("steersman_raft_proposals_total", "result")},
                counted("proposals/s"),
                empty=NO_WRITES,
            ),
            graph(
                "Raft: entries behind the leader",
                {MEMBER: "scalar(max(steersman_raft_commit_index)) - steersman_raft_applied_index"},
                counted("entries"),
                "Members are scraped at different moments, so a small number is normal.",
            ),
        ),
        (
            graph(
                "Store: size",
                {"live objects": "max(steersman_store_live_bytes)", "history": "max(steersman_store_history_bytes)"},
                panels.BYTES,
                stacked=True,
            ),
            graph(
                "Store: revisions",
                {"revisions": "max(rate(steersman_store_revision[$__rate_interval]))"},
                counted("revisions/s"),
                "Changes to the cluster's state.",
            ),
        ),
        (
            graph("Store: watchers", {MEMBER: "steersman_store_watchers"}, counted("watchers")),
            graph(
                "Controllers: work queue depth",
                {"{{name}}": or_zero_line("sum by (name) (workqueue_depth) > 0", "name", MEMBERS)},
                counted("keys"),
            ),
        ),
        (
            graph(
                "Controllers: reconcile time, p99",
                {"{{controller}}": p99("steersman_controller_reconcile_seconds", "controller")},
                panels.SECONDS,
                empty="No controller worked in this time range",
            ),
        ),
        (
            graph(
                "Controllers: writes",
                {
                    "{{controller}}": or_zero_line(
                        f"{rate('steersman_controller_writes_total', 'controller')} > 0", "controller", MEMBERS
                    )
                },
                counted("writes/s"),
                stacked=True,
            ),
        ),
        (
            graph(
                "Member CPU usage",
                {MEMBER: rate("process_cpu_seconds_total", "member_name", 'job="apiserver"')},
                panels.CORES,
            ),
            graph("Member memory usage", {MEMBER: 'process_resident_memory_bytes{job="apiserver"}'}, panels.BYTES),
        ),
    ),
)


def _unscheduled_table() -> Panel:
    unscheduled = 'group by (namespace, pod) (kube_pod_status_scheduled{condition="false"} == 1)'
    columns: list[Label | Value] = [pods.NAMESPACE_COLUMN, pods.POD_COLUMN]
    for resource, (name, unit) in pods.RESOURCES.items():
        columns.append(Value(f"{name} request", queries.requested(resource, unscheduled, "namespace, pod"), unit))
    return table("Pods without a node", unscheduled, columns, empty="All pods have a node.", height=5)


SCHEDULING: Final = Board(
    "scheduling",
    "Scheduling",
    rows=(
        (
            number("Unschedulable pods", otherwise("sum(kube_pod_status_unschedulable)", STATE), panels.ANY_IS_BAD),
            number(
                "Pods bound in the last hour",
                otherwise("count(time() - kube_pod_start_time < 3600)", STATE),
                panels.INFORMATION,
                description="Pods that have been deleted since do not count.",
            ),
        ),
        (_unscheduled_table(),),
        (
            graph(
                "Unschedulable reasons",
                {"{{reason}}": or_zero_line(f"sum by (reason) ({RECENT_REFUSALS}) > 0", "reason", MEMBERS)},
                counted("attempts"),
                "Failed scheduling attempts in the 10 minutes before each point. `steer why` explains one pod.",
            ),
            graph(
                "Pending pods by queue",
                {"{{queue}}": "sum by (queue) (steersman_scheduler_pending_pods)"},
                counted("pods"),
                "Unschedulable pods are retried when the cluster changes.",
            ),
        ),
        (
            graph(
                "CPU requests / allocatable",
                {"{{node}}": 'node:container_requests:ratio{resource="cpu"}'},
                panels.RATIO,
                empty="No pod requests CPU",
            ),
            graph(
                "Memory requests / allocatable",
                {"{{node}}": 'node:container_requests:ratio{resource="memory"}'},
                panels.RATIO,
                empty="No pod requests memory",
            ),
        ),
        (
            graph(
                "Scheduling attempts",
                {"{{result}}": or_zero_line(rate("steersman_scheduler_attempts_total", "result"), "result", MEMBERS)},
                counted("attempts/s"),
                stacked=True,
            ),
            graph(
                "Scheduling latency, p99",
                {
                    "until the pod is bound": p99("steersman_scheduler_pod_seconds"),
                    "one attempt": p99("steersman_scheduler_decision_seconds"),
                },
                panels.SECONDS,
                empty=NO_SCHEDULING,
            ),
        ),
    ),
)
