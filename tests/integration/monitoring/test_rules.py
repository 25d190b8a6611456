"""Each alert fires when it should and after the stated time, and is quiet otherwise.

This uses the installed promtool, as hosts that Ansible sets up have Debian's Prometheus. The other modules use version 3.
"""

from __future__ import annotations

from pathlib import Path
from typing import Any

import pytest
import yaml

from steersman_common.nodes.recovery import recover_command
from tests.integration.monitoring.cases import CASES, alerts, with_dependencies
from tests.integration.monitoring.promtool import check, expect, scenario

COMMON_LABELS = "alertname, alertstate, severity, rank, object, command, host, job, metrics_path"


def minutes(text: str) -> float:
    return float(text[:-1]) / {"m": 1, "s": 60}[text[-1]]


def test_every_alert_has_a_case() -> None:
    assert [rule["alert"] for rule in alerts()] == list(CASES)


@pytest.mark.parametrize("rule", alerts(), ids=lambda rule: rule["alert"])
def test_every_alert_says_how_urgent_it_is_what_happened_and_what_to_do(rule: dict[str, Any]) -> None:
    assert rule["labels"]["severity"] in ("critical", "warning", "info")
    assert set(rule["annotations"]) == {"summary", "description"}
    assert len(rule["annotations"]["description"]) > 50


@pytest.mark.parametrize("rule", alerts(), ids=lambda rule: rule["alert"])
def test_every_alert_has_the_labels_of_the_home_dashboard(rule: dict[str, Any]) -> None:
    assert rule["labels"]["rank"] in tuple("123456")
    assert rule["labels"]["object"]
    assert rule["labels"]["command"].startswith("steer ")


@pytest.mark.sample(8)
@pytest.mark.parametrize("rule", alerts(), ids=lambda rule: rule["alert"])
def test_an_alert_fires_when_it_should_and_only_then(tmp_path: Path, rule: dict[str, Any]) -> None:
    name = f'alertname="{rule["alert"]}"'
    case, query = CASES[rule["alert"]], f'count without ({COMMON_LABELS}) (ALERTS{{alertstate="firing", {name}}})'
    expectations = [expect(query, seconds(case.after), {f"{{{case.labels}}}": 1})]
    if "for" in rule:
        expectations.append(expect(query, seconds(minutes(rule["for"]) - 0.25), {}))
    quiet = scenario(case.quiet, expect(query, seconds(case.after + 1), {}))
    alone = tmp_path / "alert.yml"
    alone.write_text(yaml.safe_dump({"groups": [{"name": "alert", "rules": with_dependencies(rule)}]}))
    check(tmp_path, scenario(case.firing, *expectations), quiet, files=(alone,), program="promtool")


def seconds(after_minutes: float) -> str:
    return f"{round(after_minutes * 60)}s"


def test_a_dead_nodes_alert_has_the_remedy_of_steer_why() -> None:
    (rule,) = (rule for rule in alerts() if rule["alert"] == "KubeNodeNotReady")
    assert f"`{recover_command('NODE')}`" in rule["annotations"]["description"].replace("{{ $labels.node }}", "NODE")
