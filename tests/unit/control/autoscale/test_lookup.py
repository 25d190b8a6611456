"""The decisions of a lookup that need no Prometheus. tests/integration/autoscale has the values."""

import datetime as dt

import pytest

from steersman_control.autoscale.prometheus import names
from steersman_control.autoscale.prometheus.duplicates import Targets
from steersman_control.autoscale.prometheus.lookup import Scope
from steersman_control.autoscale.prometheus.server import Series


def series(value, **labels):
    return Series({"job": "pods", "instance": "a:80", "pod": "web-0", **labels}, value, dt.datetime.now(dt.UTC))


@pytest.mark.parametrize(
    ("metric", "existing", "reading"),
    [
        ("jobs", {"jobs", "jobs_total"}, ("jobs", False)),
        ("jobs", {"jobs_total"}, ("jobs_total", True)),
        ("jobs_per_second", {"jobs", "jobs_total"}, ("jobs_total", True)),
        ("jobs_per_second", {"jobs"}, None),
        ("jobs_total", {"jobs_total"}, None),
        ("jobs_count", {"jobs_count"}, ("jobs_count", False)),
        ("jobs_count", {"jobs_count", "jobs_sum"}, None),
    ],
)
def test_metric_is_a_gauge_or_the_rate_of_a_counter(metric, existing, reading):
    assert names.choose(metric, existing) == reading


@pytest.mark.parametrize(
    ("other", "is_target", "total"),
    [
        pytest.param({"job": "services"}, True, 7, id="second job"),
        pytest.param({"container": "sidecar"}, True, 7, id="second target for the port"),
        pytest.param({"instance": "b:80"}, False, 7, id="replaced pod"),
        pytest.param({"instance": "a:81"}, True, 14, id="second port"),
        pytest.param({"service": "billing"}, False, 14, id="label of the application"),
        pytest.param({"pod": "web-1", "instance": "b:80"}, True, 14, id="second pod"),
    ],
)
def test_only_copies_are_dropped(other, is_target, total):
    targets = Targets([series(1), series(1, **other)] if is_target else [series(1)])
    assert sum(entry.value for entry in targets.once([series(7), series(7, **other)])) == total


def test_name_that_resembles_none_is_offered_the_applications_own():
    scraped = {"up", "scrape_duration_seconds", "orders_total"}
    existing = {*scraped, "container_cpu_usage_seconds_total", "namespace_pod:memory:sum"}
    assert names.nearest("zzz", existing, scraped) == ["orders_per_second"]
    assert names.nearest("cpu_usage_seconds", existing, scraped) == ["container_cpu_usage_seconds_per_second"]


def test_query_for_very_many_pods_stays_short():
    scope = Scope("shop", "pods", "pod", [f"web-{number}" for number in range(5000)])
    assert len(scope.select()) < 100
