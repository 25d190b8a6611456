"""Alerts and dashboards tell the truth: while the cluster is healthy, during a fault, and after its repair.

A real Prometheus 3 runs with the intervals and rules that users get. The time to each alert is printed. It is taken
from Prometheus' own record of the alert, and is mostly the rule's waiting time, so it hardly depends on the machine.
"""

from __future__ import annotations

import shlex
import time
from collections import Counter
from collections.abc import Callable, Iterator

import pytest

from tests.e2e.monitored import faults
from tests.e2e.monitored.applications import BLOG, SHOP, host_of, replicated
from tests.e2e.monitored.cluster import Monitored, monitored
from tests.e2e.monitored.dashboards import HOME, legend, panels_of
from tests.e2e.monitored.facts import Facts
from tests.e2e.monitored.faults import Fault
from tests.e2e.raised import eventually
from tests.support.patience import PATIENCE_S

pytestmark = [pytest.mark.release, pytest.mark.needs("prometheus3"), pytest.mark.timeout(1800)]

FAULTS = [fault if fault in faults.SAMPLE else pytest.param(fault, marks=pytest.mark.unbounded) for fault in faults.ALL]
PAGE = 5  # the most alerts that one cause may have
SELECTIONS = {  # the variables of the dashboards that show a part of the cluster
    "workloads": {"namespace": SHOP},
    "workload": {"namespace": SHOP, "type": "statefulset", "workload": "db"},
    "pod": {"namespace": SHOP, "pod": "db-0"},
}
# The tables that list problems.
EMPTY_WHEN_HEALTHY = (
    "Firing alerts",
    "Pods that are not ready",
    "Pods without a node",
    "Restarts in the last 10 minutes",
    # No route of this cluster holds requests.
    "Refused instead of waiting",
    "Requests waiting for a pod",
    "Wait for a pod, p99",
)


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Monitored]:
    with monitored(tmp_path_factory.mktemp("monitored")) as running:
        yield running


def soon(check: Callable[[], None], what: str) -> None:
    """Wait until the assertions hold, because Prometheus is a scrape behind."""
    eventually(lambda: check() is None, what, every=3)


def assert_true_numbers(cluster: Monitored, dashboard: str, facts: Facts, *ignored: str, **variables: str) -> None:
    numbers = cluster.dashboards.numbers(dashboard, **variables)
    shown = {title: number.value for title, number in numbers.items() if title not in ignored}
    assert shown == {title: facts.number(title) for title in shown}, dashboard


def assert_true_reservations(cluster: Monitored) -> None:
    facts = Facts(cluster)
    for title, resource in (("CPU", "cpu"), ("Memory", "memory")):
        lines = cluster.dashboards.lines(HOME, title)
        assert (lines["requested"], lines["allocatable"]) == (facts.requested(resource), facts.allocatable(resource))


def assert_true_list_of_pods(cluster: Monitored) -> None:
    listed = {(row["namespace"], row["pod"]) for row in cluster.dashboards.rows(HOME, "Pods that are not ready")}
    assert listed == {(pod.namespace, pod.name) for pod in Facts(cluster).active_pods() if not pod.ready}


# --- healthy ---


def test_no_alert_is_pending_or_firing(cluster: Monitored) -> None:
    assert cluster.prometheus.range('ALERTS{alertname!="Watchdog"}', 45) == []


def test_every_rule_evaluates(cluster: Monitored) -> None:
    assert {rule["name"]: rule.get("lastError") for rule in cluster.prometheus.rules() if rule["health"] != "ok"} == {}


@pytest.fixture
def replicated_claim(cluster: Monitored) -> Iterator[None]:
    """The claim exists for one test only, because its first copy and the faults of either node raise its alert."""
    cluster.lab.apply(*replicated(), namespace=BLOG)
    yield
    cluster.lab.steer("delete", "-n", BLOG, "pod/ledger", "pvc/ledger")
    cluster.wait_until_quiet()


@pytest.mark.usefixtures("replicated_claim")
def test_every_query_has_data(cluster: Monitored) -> None:
    def check() -> None:
        missing = [
            f"{name}: {title}: {query}"
            for name in cluster.dashboards.documents
            for title, query in cluster.dashboards.without_data(name, **SELECTIONS.get(name, {}))
            if title not in EMPTY_WHEN_HEALTHY and "last_terminated" not in query
        ]
        assert missing == []

    soon(check, "every query has data")


def test_no_number_shows_a_problem(cluster: Monitored) -> None:
    assert {name: alarms for name in cluster.dashboards.documents if (alarms := cluster.dashboards.alarms(name))} == {}


def test_every_number_is_what_the_api_or_the_client_reports(cluster: Monitored) -> None:
    for name in sorted(cluster.dashboards.documents.keys() - {"workload"}):  # the next test selects a workload
        soon(lambda name=name: assert_true_numbers(cluster, name, Facts(cluster)), f"the numbers of {name} are true")


def test_a_workloads_numbers_leave_out_its_namesake(cluster: Monitored) -> None:
    facts = Facts(cluster, BLOG, "app=db")
    assert_true_numbers(cluster, "workload", facts, namespace=BLOG, type="statefulset", workload="db")


def test_finished_pods_reserve_nothing(cluster: Monitored) -> None:
    assert_true_reservations(cluster)


def test_memory_usage_is_what_the_agents_report(cluster: Monitored) -> None:
    def check() -> None:
        assert cluster.dashboards.lines(HOME, "Memory")["used"] == Facts(cluster).node_memory()
        assert cluster.dashboards.lines("workloads", "Memory by pod") == Facts(cluster).pod_memory()

    soon(check, "the memory usage is true")


def test_each_route_has_the_clients_request_rate(cluster: Monitored) -> None:
    def check() -> None:
        sent = Counter(request.host for request in cluster.traffic.recent(60))
        rates = {f"ingress/{name}/web": pytest.approx(sent[host_of(name)] / 60, rel=0.1) for name in (SHOP, BLOG)}
        assert cluster.dashboards.lines("routes", "Requests") == rates

    soon(check, "the request rates are true")


def test_the_lines_of_a_graph_have_different_names(cluster: Monitored) -> None:
    repeated = []
    for name, document in cluster.dashboards.documents.items():
        variables = SELECTIONS[name] if name in ("workload", "pod") else {}
        graphs = [panel for panel in panels_of(document) if panel["type"] == "timeseries"]
        for panel in graphs:
            legends = Counter(
                legend(target, series["metric"])
                for target in panel["targets"]
                for series in cluster.dashboards.series(target | {"instant": True}, **variables)
            )
            repeated += [
                f"{name}: {panel['title']}: {text!r}" for text, count in legends.items() if count > 1 or not text
            ]
    assert repeated == []


# --- faults ---


@pytest.mark.parametrize("fault", FAULTS, ids=lambda fault: fault.name.replace(" ", "-"))
def test_a_fault_is_reported_with_its_cause_first_until_it_is_repaired(
    cluster: Monitored, fault: Fault, capsys: pytest.CaptureFixture[str]
) -> None:
    with fault.prepare(cluster):
        cluster.wait_until_quiet()
        began = time.time()
        with fault.cause(cluster) as culprit:
            delay_s = fired_at(cluster, fault, began) - began
            with capsys.disabled():
                print(f"\n{fault.name}: {fault.alert} fired after {delay_s:.0f} s")
            assert delay_s <= fault.within_s
            soon(lambda: assert_one_page(cluster, fault, culprit), "the alerts are one page with the cause first")
            assert cluster.dashboards.alarms()
            if fault.survivors is None:
                assert_the_home_dashboard_is_true(cluster)
                assert_the_command_works(cluster, fault)
            else:
                assert_the_dashboards_show_lost_quorum(cluster, fault.survivors)
        cluster.wait_until_quiet()


def fired_at(cluster: Monitored, fault: Fault, began: float) -> float:
    """Wait for the alert, and return the time of the evaluation at which it first fired."""
    query = f'ALERTS{{alertname="{fault.alert}", alertstate="firing"}}'
    eventually(lambda: cluster.prometheus.instant(query), fault.alert, within=fault.within_s + PATIENCE_S, every=2)
    history = cluster.prometheus.get("query", query=f"{query}[{int(time.time() - began)}s]")["result"]
    return min(series["values"][0][0] for series in history)


def assert_one_page(cluster: Monitored, fault: Fault, culprit: str) -> None:
    """Pending alerts count too, because they would fire if the fault lasted."""
    alerts = cluster.prometheus.listed_alerts()
    unexpected = [alert for alert in alerts if alert["alertname"] not in (fault.alert, *fault.symptoms)]
    assert not unexpected, [f"{alert['alertname']} {alert.get('object')}" for alert in unexpected]
    assert len(alerts) <= PAGE
    rows = cluster.dashboards.rows(HOME, "Firing alerts")
    first = [row for row in rows if row["rank"] == min(alert["rank"] for alert in alerts)]
    assert fault.alert in [row["alertname"] for row in first]
    assert all(row["object"].startswith(culprit) for row in first)


def assert_the_home_dashboard_is_true(cluster: Monitored) -> None:
    ignored = "Containers restarted"  # the API does not say how many restarts were in the last ten minutes
    soon(lambda: assert_true_numbers(cluster, HOME, Facts(cluster), ignored), "the numbers are true")
    soon(lambda: assert_true_reservations(cluster), "the reservations are true")
    soon(lambda: assert_true_list_of_pods(cluster), "the table lists the pods that are not ready")


def assert_the_dashboards_show_lost_quorum(cluster: Monitored, survivors: int) -> None:
    numbers = cluster.dashboards.numbers("control-plane")
    assert not numbers["Leaders"].value
    assert numbers["Members down"].value == len(cluster.lab.members) - survivors
    assert survivors or "green" not in {number.color for number in numbers.values()}
    assert {numbers[title].color for title in ("Leaders", "Members reachable", "Members down")} == {"red"}
    assert cluster.dashboards.numbers(HOME)["Pods ready"].value is None, "without a leader, nobody knows"


def assert_the_command_works(cluster: Monitored, fault: Fault) -> None:
    alert = next(alert for alert in cluster.prometheus.alerts("firing") if alert["alertname"] == fault.alert)
    done = cluster.lab.run(*shlex.split(alert["command"])[1:])
    name = alert["object"].rpartition("/")[2].removesuffix("s")
    assert name in done.stdout.lower(), done.stdout + done.stderr
