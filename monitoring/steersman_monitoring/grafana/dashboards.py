"""Grafana's dashboards as code. The build runs this to write dashboards/*.json, which Grafana reads (`provisioning/`).

`boards/` has the dashboards' contents, `panels.py` their style, and `queries.py` the PromQL that they share.

    python monitoring/steersman_monitoring/grafana/dashboards.py

On the dashboards, red and orange numbers need attention, yellow shows recent restarts, and blue is only information. A
claim's fullness includes the file system's reserve, so it can be higher than in `steer get pvc`.
"""

from __future__ import annotations

import json
from pathlib import Path
from typing import Any, Final

from grafana_foundation_sdk.builders import dashboard
from grafana_foundation_sdk.cog.encoder import JSONEncoder
from grafana_foundation_sdk.models.dashboard import (
    DashboardCursorSync,
    DashboardLinkType,
    VariableOption,
    VariableRefresh,
    VariableSort,
)

from steersman_monitoring.grafana.boards import cluster, controlplane, network, nodes, pods, storage, workloads
from steersman_monitoring.grafana.panels import SOURCE, Board
from steersman_monitoring.grafana.queries import from_own_jobs

DIRECTORY: Final = Path(__file__).with_name("dashboards")
GRID_WIDTH: Final = 24
BOARDS: Final = (
    cluster.CLUSTER,
    controlplane.CONTROL_PLANE,
    controlplane.SCHEDULING,
    nodes.NODES,
    workloads.WORKLOADS,
    workloads.WORKLOAD,
    workloads.AUTOSCALING,
    pods.POD,
    storage.STORAGE,
    network.NETWORK,
    network.ROUTES,
)


def document(board: Board) -> dict[str, Any]:
    """Build the JSON model of a dashboard."""
    menu = (
        dashboard.DashboardLink("Steersman")
        .type(DashboardLinkType.DASHBOARDS)
        .tags(["steersman"])
        .as_dropdown(True)
        .keep_time(True)
    )
    builder = (
        dashboard.Dashboard(f"Steersman / {board.title}")
        .uid(f"steersman-{board.name}")
        .tags(["steersman"])
        .timezone("browser")
        .refresh("10s")
        .time("now-30m", "now")
        .tooltip(DashboardCursorSync.CROSSHAIR)
        .link(menu)
    )
    for name, query in board.variables.items():
        builder.with_variable(_variable(name, query, single=board.single))
    panel_id = 0
    for row in board.rows:
        width, remainder = divmod(GRID_WIDTH, len(row))
        for position, panel in enumerate(row):
            panel_id += 1
            builder.with_panel(panel.id(panel_id).span(width + 1 if position < remainder else width))
    return json.loads(json.dumps(builder.build(), cls=JSONEncoder))


def _variable(name: str, query: str, *, single: bool) -> dashboard.QueryVariable:
    variable = (
        dashboard.QueryVariable(name)
        .datasource(SOURCE)
        .query(from_own_jobs(query))
        .sort(VariableSort.ALPHABETICAL_ASC)
        .refresh(VariableRefresh.ON_TIME_RANGE_CHANGED)
    )
    if single:
        return variable
    everything = VariableOption(text="All", value="$__all", selected=True)
    return variable.include_all(True).multi(True).all_value(".*").current(everything)


def files() -> dict[str, str]:
    """File name -> content of every dashboard. The JSON is compact, because all files share one ConfigMap."""
    return {f"{board.name}.json": json.dumps(document(board), separators=(",", ":")) + "\n" for board in BOARDS}


def main() -> None:
    DIRECTORY.mkdir(exist_ok=True)
    for name, content in files().items():
        (DIRECTORY / name).write_text(content, encoding="utf-8")


if __name__ == "__main__":
    main()
