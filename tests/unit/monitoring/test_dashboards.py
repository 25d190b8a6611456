"""The dashboards are those that the code says, and Grafana's own schema has a place for everything in them."""

from __future__ import annotations

import enum
import json
import re
import types
import typing
from itertools import combinations
from pathlib import Path
from typing import Any

import pytest
import yaml
from grafana_foundation_sdk.cog import plugins
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models.dashboard import Dashboard

from steersman_monitoring.grafana import dashboards

GRAFANA = Path(dashboards.__file__).parent
FILES = sorted((GRAFANA / "dashboards").iterdir())


def misfits(value: Any, hint: Any, where: str) -> list[str]:
    """Where a decoded value is not what Grafana's schema says."""
    origin, arguments = typing.get_origin(hint), typing.get_args(hint)
    if hint in (Any, object):
        return []
    if origin in (typing.Union, types.UnionType):
        tried = [misfits(value, one, where) for one in arguments if value is None or one is not types.NoneType]
        return min(tried, key=len)
    if origin is typing.Literal:
        return [] if value in arguments else [f"{where}: {value!r} is none of {arguments}"]
    if origin in (list, dict) and not isinstance(value, origin):
        return [f"{where}: {value!r} is no {origin.__name__}"]
    if origin is list:
        return [one for place, item in enumerate(value) for one in misfits(item, arguments[0], f"{where}[{place}]")]
    if origin is dict:
        return [one for name, item in value.items() for one in misfits(item, arguments[1], f"{where}.{name}")]
    if issubclass(hint, enum.Enum):
        return [] if value in [one.value for one in hint] else [f"{where}: {value!r} is no {hint.__name__}"]
    if isinstance(value, dict) and hasattr(hint, "from_json"):  # the SDK leaves some lists' items undecoded
        value = hint.from_json(value)
    if not isinstance(value, (int, float) if hint is float else hint):
        return [f"{where}: {value!r} is no {hint.__name__}"]
    hints = typing.get_type_hints(hint) if hasattr(value, "to_json") else {}
    return [one for name, inner in hints.items() for one in misfits(getattr(value, name), inner, f"{where}.{name}")]


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_grafanas_schema_knows_every_field_and_value(file: Path) -> None:
    plugins.register_default_plugins()
    document = json.loads(file.read_text())
    decoded = Dashboard.from_json(document)
    assert misfits(decoded, Dashboard, file.stem) == []
    assert json.loads(json.dumps(decoded, cls=JSONEncoder)) == document


def test_a_field_or_value_that_grafana_does_not_know_is_found() -> None:
    document = json.loads(FILES[0].read_text())
    document["panels"][0]["repeatDirection"] = "sideways"
    document["refresh"] = 5
    found = misfits(Dashboard.from_json(document), Dashboard, "x")
    assert [one.split(":")[0] for one in found] == ["x.refresh", "x.panels[0].repeat_direction"]


def test_the_files_are_what_the_code_says() -> None:
    written = {file.name: file.read_text() for file in FILES}
    assert written == dashboards.files(), "run python monitoring/steersman_monitoring/grafana/dashboards.py"


@pytest.mark.parametrize("file", FILES, ids=lambda file: file.stem)
def test_panels_have_ids_of_their_own_and_do_not_overlap(file: Path) -> None:
    panels = json.loads(file.read_text())["panels"]
    assert len({panel["id"] for panel in panels}) == len(panels)
    places = [panel["gridPos"] for panel in panels]
    assert all(place["x"] + place["w"] <= 24 for place in places)
    for a, b in combinations(places, 2):
        apart = (
            a["x"] + a["w"] <= b["x"]
            or b["x"] + b["w"] <= a["x"]
            or a["y"] + a["h"] <= b["y"]
            or b["y"] + b["h"] <= a["y"]
        )
        assert apart, (a, b)


def test_grafana_is_provisioned_with_the_source_that_the_dashboards_name() -> None:
    (source,) = yaml.safe_load((GRAFANA / "provisioning/datasources/steersman.yaml").read_text())["datasources"]
    assert (source["uid"], source["type"]) == (dashboards.SOURCE.uid, dashboards.SOURCE.type_val)


def panels_of(kind: str) -> list[dict[str, Any]]:
    return [panel for file in FILES for panel in json.loads(file.read_text())["panels"] if panel["type"] == kind]


def test_released_dashboards_keep_their_addresses() -> None:
    released = ("cluster", "control-plane", "scheduling", "nodes", "workloads", "network", "routes", "autoscaling")
    assert {json.loads(file.read_text())["uid"] for file in FILES} >= {f"steersman-{name}" for name in released}


def test_numbers_and_tables_use_instant_queries() -> None:
    targets = [target for panel in (*panels_of("stat"), *panels_of("table")) for target in panel["targets"]]
    assert {(target["instant"], target["range"]) for target in targets} == {(True, False)}


def test_every_axis_has_a_unit() -> None:
    units = {panel["title"]: panel["fieldConfig"]["defaults"]["unit"] for panel in panels_of("timeseries")}
    assert [title for title, unit in units.items() if unit in ("none", "short", "ops")] == []


def test_links_set_variables_that_their_dashboards_have() -> None:
    variables = {board.name: board.variables.keys() for board in dashboards.BOARDS}
    links = [link for file in FILES for link in re.findall(r'"/d/steersman-([a-z-]+)\?([^"]*)"', file.read_text())]
    assert {board for board, _ in links} >= {"workloads", "workload", "pod", "nodes", "storage"}
    for board, query in links:
        assert set(re.findall(r"var-(\w+)=", query)) <= variables[board], (board, query)


def test_links_read_columns_that_their_table_has() -> None:
    for panel in panels_of("table"):
        columns = panel["transformations"][-1]["options"]["renameByName"].values()
        assert set(re.findall(r"__data\.fields\.(\w+)", json.dumps(panel))) <= set(columns), panel["title"]
