"""The query behind the dashboard's traffic graph, evaluated by promtool."""

from __future__ import annotations

from pathlib import Path

import pytest

from steersman_common.network.proxymetrics import REQUESTS_METRIC
from steersman_control.api.metrics.traffic import rate_query
from tests.integration.monitoring.promtool import Series, check, expect, scenario

pytestmark = pytest.mark.release

ONE_A_SECOND = "0+15x40"


def requests(node: str, values: str, namespace: str = "shop", job: str = "envoy") -> Series:
    labels = f'job="{job}",instance="{node}",node="{node}",namespace="{namespace}",ingress="web"'
    return {f"{REQUESTS_METRIC}{{{labels}}}": values}


FIRST = requests("a", ONE_A_SECOND)
NOT_SCRAPED = requests("b", "0+15x20 stale") | {'up{job="envoy",instance="b",node="b"}': "1x20 0x20"}
NODE_FAILED = {'kube_node_status_condition{condition="Ready",status="true",node="b"}': "0x40"}


@pytest.mark.parametrize(
    ("series", "rate"),
    [
        pytest.param(FIRST | requests("b", ONE_A_SECOND), 2, id="two proxies add up"),
        pytest.param(FIRST | requests("a", ONE_A_SECOND, job="again"), 1, id="a second job adds nothing"),
        pytest.param(FIRST | requests("b", ONE_A_SECOND, namespace="other"), 1, id="another namespace adds nothing"),
        pytest.param(requests("a", "7x40"), 0, id="idle"),
        pytest.param(requests("a", "0+15x36 stale"), None, id="no longer reported"),
        pytest.param(FIRST | NOT_SCRAPED, None, id="a proxy is not scraped"),
        pytest.param(FIRST | NOT_SCRAPED | NODE_FAILED, None, id="a silent node may still serve"),
    ],
)
def test_rate_is_complete_or_absent(tmp_path: Path, series: Series, rate: float | None) -> None:
    samples = {} if rate is None else {"{}": rate}
    query = f"round({rate_query('shop', 'web')}, 0.001)"
    check(tmp_path, scenario(series, expect(query, "10m", samples)), files=())
