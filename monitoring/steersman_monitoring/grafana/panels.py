"""The three kinds of panels, and their style.

Numbers and tables show the present, with instant queries. A range query would show the last value before an outage.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from string import ascii_uppercase
from typing import Final

from grafana_foundation_sdk.builders import common as options
from grafana_foundation_sdk.builders import dashboard, prometheus, stat, timeseries
from grafana_foundation_sdk.builders import table as tables
from grafana_foundation_sdk.models import common
from grafana_foundation_sdk.models import dashboard as model
from grafana_foundation_sdk.models.prometheus import PromQueryFormat

from steersman_monitoring.grafana import queries

SOURCE: Final = model.DataSourceRef(type_val="prometheus", uid="prometheus")  # as provisioning/datasources names it
Panel = stat.Panel | timeseries.Panel | tables.Panel

# Units, as Grafana names them.
BYTES: Final = "bytes"
BYTES_PER_SECOND: Final = "Bps"
CORES: Final = "suffix:cores"
COUNT: Final = "none"
PACKETS_PER_SECOND: Final = "pps"
RATIO: Final = "percentunit"
REQUESTS_PER_SECOND: Final = "reqps"
SECONDS: Final = "s"
DECIMALS: Final = {COUNT: 0, RATIO: 1, CORES: 3}  # in numbers and tables

GOOD: Final = "green"
WARNING: Final = "orange"
BAD: Final = "red"
NEUTRAL: Final = "blue"  # for a value that is neither good nor bad
PLAIN: Final = "text"
UNKNOWN: Final = "Unknown"

# The lines that are compared with usage, by the end of their legend.
REFERENCE_LINES: Final = {"requested": WARNING, "limit|allocatable|maximum": BAD}


@dataclass(frozen=True, slots=True)
class Colors:
    """A value's color: `base`, or that of the highest step that the value reaches."""

    base: str
    steps: Mapping[float, str] = field(default_factory=dict)

    def thresholds(self) -> dashboard.ThresholdsConfig:
        """Return the colors as Grafana's thresholds."""
        steps = [model.Threshold(value=None, color=self.base)]
        steps += [model.Threshold(value=value, color=color) for value, color in self.steps.items()]
        return dashboard.ThresholdsConfig().mode(model.ThresholdsMode.ABSOLUTE).steps(steps)


INFORMATION: Final = Colors(NEUTRAL)
NEEDS_ONE: Final = Colors(BAD, {1: GOOD})
ANY_IS_BAD: Final = Colors(GOOD, {1: BAD})
ANY_IS_SUSPECT: Final = Colors(GOOD, {1: WARNING})
FULLNESS: Final = Colors(GOOD, {0.8: WARNING, 0.9: BAD})
DISK_FULLNESS: Final = Colors(GOOD, {0.8: WARNING, 0.85: BAD})  # nodes evict pods before their disk is full
ERROR_RATE: Final = Colors(GOOD, {0.01: WARNING, 0.05: BAD})

Words = Mapping[int | str, tuple[str, str]]  # a value -> the text and the color that show it


@dataclass(frozen=True, slots=True)
class Label:
    """A table column that shows a label of the rows' query. A hidden column is only for links."""

    title: str
    name: str
    link: str = ""
    width: int | None = None
    words: Words | None = None
    colors: Colors | None = None
    hidden: bool = False


@dataclass(frozen=True, slots=True)
class Value:
    """A table column with a query of its own, which is matched to the rows by its labels."""

    title: str
    query: str
    unit: str = COUNT
    words: Words | None = None
    colors: Colors | None = None


@dataclass(frozen=True, slots=True)
class Board:
    """A dashboard. Its name is part of its address, and never changes. The panels of a row share its width.

    `variables` has each variable's query. With `single`, the user chooses one value of each, and otherwise any or all.
    """

    name: str
    title: str
    rows: Sequence[Sequence[Panel]]
    variables: Mapping[str, str] = field(default_factory=dict)
    single: bool = False


def counted(things: str) -> str:
    """Return the unit for a number of things, such as "pods" or "writes/s"."""
    return f"suffix:{things}"


def link(board: str, **columns: str) -> str:
    """Return a dashboard's address, with its variables set from these columns of a table's row."""
    variables = [f"var-{variable}=${{__data.fields.{column}}}" for variable, column in columns.items()]
    return f"/d/steersman-{board}?{'&'.join((*variables, '${__url_time_range}'))}"


def number(
    title: str,
    query: str,
    colors: Colors,
    unit: str = COUNT,
    description: str = "",
    *,
    words: Words | None = None,
    details: str = "",
) -> Panel:
    """Build a panel with one current value, or "Unknown" in red. A click opens the dashboard `details`."""
    missing = model.DashboardSpecialValueMapOptions(
        model.SpecialValueMatch.NULL_AND_NAN, model.ValueMappingResult(UNKNOWN, BAD)
    )
    panel = (
        stat.Panel()
        .title(title)
        .datasource(SOURCE)
        .height(3)
        .unit(unit)
        .no_value(UNKNOWN)
        .mappings([model.SpecialValueMap(missing), *_mappings(words)])
        .thresholds(colors.thresholds())
        .graph_mode(common.BigValueGraphMode.NONE)
        .reduce_options(options.ReduceDataOptions().calcs(["last"]))
        .with_target(_instant_query(query, "A"))
    )
    if unit in DECIMALS:
        panel.decimals(DECIMALS[unit])
    if description:
        panel.description(description)
    if details:
        panel.data_links([dashboard.DashboardLink("Show details").url(link(details))])
    return panel


def graph(
    title: str,
    lines: Mapping[str, str],
    unit: str,
    description: str = "",
    *,
    stacked: bool = False,
    empty: str = "",
) -> Panel:
    """Build a time series panel from queries keyed by legend. `empty` is its text if it can rightly have no lines."""
    legend = (
        options.VizLegendOptions()
        .show_legend(True)
        .display_mode(common.LegendDisplayMode.TABLE)
        .placement(common.LegendPlacement.RIGHT)
        .calcs(["max"])
        .sort_by("Max")
        .sort_desc(True)
    )
    panel = (
        timeseries.Panel()
        .title(title)
        .datasource(SOURCE)
        .height(7)
        .unit(unit)
        .min(0)
        .draw_style(common.GraphDrawStyle.LINE)
        .show_points(common.VisibilityMode.AUTO)
        .point_size(3)
        .fill_opacity(40 if stacked else 5)
        .legend(legend)
        .tooltip(options.VizTooltipOptions().mode(common.TooltipDisplayMode.MULTI).sort(common.SortOrder.DESCENDING))
    )
    if description:
        panel.description(description)
    if empty:
        panel.no_value(empty)
    if stacked:
        panel.stacking(options.StackingConfig().mode(common.StackingMode.NORMAL))
    if unit.startswith("suffix:") and unit != CORES and not unit.endswith("/s"):
        panel.decimals(0).axis_soft_max(5)  # whole things, on an axis without fractions
    elif unit not in (BYTES, CORES, SECONDS):
        panel.axis_soft_max(1)  # the axis of a line at zero would go up to 100
    for ending, color in REFERENCE_LINES.items():
        if any(name.endswith(tuple(ending.split("|"))) for name in lines):
            style = {
                "color": {"mode": "fixed", "fixedColor": color},
                "custom.lineStyle": {"fill": "dash", "dash": [10, 10]},
                "custom.fillOpacity": 0,
            }
            panel.override_by_regexp(f"/^(.*: )?({ending})$/", _properties(style))
    for letter, (name, query) in zip(ascii_uppercase, lines.items(), strict=False):
        panel.with_target(_query(query, letter).legend_format(name).range())
    return panel


def table(
    title: str,
    rows: str,
    columns: Sequence[Label | Value],
    description: str = "",
    *,
    empty: str,
    source: str = queries.scraped(queries.STATE),
    sort: str = "",
    height: int = 7,
) -> Panel:
    """Build a table with a row for each series of `rows`, sorted by the label `sort` and the first two columns.

    Without rows, it shows the text `empty` if the query `source` has a result, and otherwise "Unknown".
    """
    labels = [column.name for column in columns if isinstance(column, Label)]
    sort = sort or labels[0]
    targets = [
        f"group by ({', '.join(dict.fromkeys((*labels, sort)))}) ({rows})",
        queries.labelled(f"{source} unless on () ({rows})", "note", empty),
    ]
    titles: dict[str, str] = {}  # by the name that Grafana gives the field
    for column in columns:
        if isinstance(column, Label):
            titles[column.name] = column.title
        else:
            titles[f"Value #{ascii_uppercase[len(targets)]}"] = column.title
            targets.append(column.query)
    titles = {"note": "Note", **titles}
    organize = {
        "excludeByName": {name: True for name in ("Time", "Value", "Value #A", "Value #B", sort) if name not in titles},
        "indexByName": {name: position for position, name in enumerate(titles)},
        "renameByName": titles,
    }
    panel = (
        tables.Panel()
        .title(title)
        .datasource(SOURCE)
        .height(height)
        .no_value(UNKNOWN)
        .min_width(90)
        .with_transformation(model.DataTransformerConfig("merge", options={}))
    )
    for label in dict.fromkeys((*reversed(labels[:2]), sort)):  # a transformation sorts by one field, and is stable
        panel.with_transformation(model.DataTransformerConfig("sortBy", options={"sort": [{"field": label}]}))
    panel.with_transformation(model.DataTransformerConfig("organize", options=organize))
    if description:
        panel.description(description)
    for column in columns:
        panel.override_by_name(column.title, _properties(_column_style(column)))
    for letter, query in zip(ascii_uppercase, targets, strict=False):
        panel.with_target(_instant_query(query, letter).format(PromQueryFormat.TABLE))
    return panel


def _column_style(column: Label | Value) -> dict[str, object]:
    style: dict[str, object] = {"noValue": "-"}
    if column.words:
        style["mappings"] = _mappings(column.words)
    if column.words or column.colors:
        style["thresholds"] = (column.colors or Colors(PLAIN)).thresholds().build()
        style["custom.cellOptions"] = {"type": "color-text"}
    if isinstance(column, Value):
        style["unit"] = column.unit
        if column.unit in DECIMALS:
            style["decimals"] = DECIMALS[column.unit]
        return style
    if column.link:
        style["links"] = [{"title": "Show details", "url": column.link}]
    if column.width:
        style["custom.width"] = column.width
    if column.hidden:
        style["custom.hidden"] = True  # until Grafana 12.1
        style["custom.hideFrom.viz"] = True
    return style


def _properties(style: Mapping[str, object]) -> list[model.DynamicConfigValue]:
    return [model.DynamicConfigValue(name, value) for name, value in style.items()]


def _mappings(words: Words | None) -> list[model.ValueMapping]:
    if not words:
        return []
    return [model.ValueMap({str(value): model.ValueMappingResult(*shown) for value, shown in words.items()})]


def _instant_query(query: str, letter: str) -> prometheus.Dataquery:
    return _query(query, letter).legend_format("").instant()


def _query(query: str, letter: str) -> prometheus.Dataquery:
    expression = queries.from_own_jobs(queries.unless_outdated(query))
    return prometheus.Dataquery().datasource(SOURCE).expr(expression).ref_id(letter)
