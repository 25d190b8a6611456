"""The list of metrics, generated from their definitions.

Many metrics exist only while a server runs, or only after their first sample. They are therefore found in the source:
every call of a metric's constructor is evaluated with the constants of its module.
"""

from __future__ import annotations

import ast
from collections import ChainMap
from collections.abc import Iterator, Mapping
from importlib import import_module
from itertools import product
from pathlib import Path
from typing import Any, NamedTuple

from tests.reference.markdown import code_list, prose, table

ROOT = Path(__file__).resolve().parents[2]
GENERIC_HISTOGRAM = "steersman_common.process.histogram"  # defines a metric class, but no metric
CLAIM_LABELS = ("namespace", "persistentvolumeclaim")
CONSTRUCTORS = {
    name: kind.lower()
    for kind in ("Counter", "Gauge", "Histogram", "Summary")
    for name in (kind, f"{kind}MetricFamily")
}


class Metric(NamedTuple):
    name: str
    type: str
    help: str
    labels: tuple[str, ...] = ()


def blocks() -> Iterator[str]:
    from steersman_control.insight.state import health
    from steersman_control.insight.state.collector import ALL_KINDS
    from steersman_net.dns import metrics as dns
    from steersman_node.envoy import statistics, waiting
    from steersman_node.metrics import cadvisor, claims, resource, storage

    state = [Metric(family.name, family.type, family.help) for kind in ALL_KINDS for family in kind.families]
    state += [Metric(name, "gauge", text) for name, text in health.HELP.items()]
    reconciliation = list(_defined_in("sdk/steersman/_reconciliation"))
    sections = {
        "Member metrics": [*_defined_in("control/steersman_control"), *reconciliation],
        "Agent metrics": [
            *_defined_in("node/steersman_node"),
            *_defined_in("net/steersman_net"),
            *_listed_in(claims.FAMILIES, CLAIM_LABELS),
            *_listed_in(storage.DISK_FAMILIES | storage.TRASH_DISK_FAMILIES, ("path",)),
            *_listed_in(storage.TRASH_FAMILIES, (*CLAIM_LABELS, "volume")),
            Metric(dns.QUERIES, *dns.FAMILIES[dns.QUERIES], ("rcode",)),
            Metric(dns.SECONDS, *dns.FAMILIES[dns.SECONDS]),
        ],
        "Container metrics (/metrics/cadvisor)": _listed_in(cadvisor.FAMILIES),
        "Resource metrics (/metrics/resource)": _listed_in(resource.FAMILIES),
        "Proxy metrics (/metrics/envoy)": _listed_in({**statistics.FAMILIES, **waiting.FAMILIES}),
        "Object state metrics (/metrics/state)": state,
        "Metrics of your own controllers": [*reconciliation, *_defined_in("sdk/steersman/controller")],
    }
    for heading, metrics in sections.items():
        yield f"## {heading}"
        yield _table(sorted(set(metrics)))


def _table(metrics: list[Metric]) -> str:
    if any(metric.labels for metric in metrics):
        rows = ((f"`{name}`", kind, code_list(labels), prose(text)) for name, kind, text, labels in metrics)
        return table(("Name", "Type", "Labels", "Description"), rows)
    return table(("Name", "Type", "Description"), ((f"`{name}`", kind, prose(text)) for name, kind, text, _ in metrics))


def _listed_in(families: Mapping[str, tuple[str, str]], labels: tuple[str, ...] = ()) -> list[Metric]:
    return [Metric(name, kind, text, labels) for name, (kind, text) in families.items()]


def _defined_in(package: str) -> Iterator[Metric]:
    for path in (ROOT / package).rglob("*.py"):
        source = path.read_text()
        name = ".".join(path.relative_to(ROOT).with_suffix("").parts[1:])
        if name != GENERIC_HISTOGRAM and ("prometheus_client" in source or GENERIC_HISTOGRAM in source):
            yield from find_metrics(ast.parse(source), {**vars(import_module(name)), "__file__": str(path)})


def find_metrics(node: ast.AST, names: dict[str, Any]) -> Iterator[Metric]:
    """The metrics that are constructed below a node. `names` has the values of the variables in scope."""
    match node:
        case ast.FunctionDef() | ast.AsyncFunctionDef():
            names = dict(names)
        case ast.Assign([target], value):
            names.update(_constants(target, value))
        case ast.For(target, ast.Tuple(items)) | ast.GeneratorExp(_, [ast.comprehension(target, ast.Tuple(items))]):
            for item, child in product(items, ast.iter_child_nodes(node)):
                yield from find_metrics(child, names | _constants(target, item))
            return
        case ast.Call(ast.Name(name)) if _is_constructor(name, names):
            yield _metric(name, node, names)
    for child in ast.iter_child_nodes(node):
        yield from find_metrics(child, names)


def _is_constructor(name: str, names: Mapping[str, Any]) -> bool:
    origin = getattr(names.get(name), "__module__", "")
    return name in (*CONSTRUCTORS, "Metric") and origin.startswith(("prometheus_client", GENERIC_HISTOGRAM))


def _constants(target: ast.expr, value: ast.expr) -> dict[str, Any]:
    """The variables that get a literal value when `value` is assigned to `target`."""
    match target, value:
        case ast.Name(name), ast.Constant(constant):
            return {name: constant}
        case ast.Tuple(targets), ast.Tuple(values):
            return dict(ChainMap(*map(_constants, targets, values)))
    return {}


def _metric(constructor: str, call: ast.Call, names: dict[str, Any]) -> Metric:
    name, text = (_evaluate(argument, names) for argument in call.args[:2])
    if constructor == "Metric":
        return Metric(name, _evaluate(call.args[2], names), text)
    kind = CONSTRUCTORS[constructor]
    labels = [*call.args[2:3], *(keyword.value for keyword in call.keywords if keyword.arg in ("labels", "labelnames"))]
    name = f"{name.removesuffix('_total')}_total" if kind == "counter" else name
    return Metric(name, kind, text, tuple(_evaluate(labels[0], names)) if labels else ())


def _evaluate(expression: ast.expr, names: dict[str, Any]) -> Any:
    try:
        return eval(ast.unparse(expression), names)
    except NameError as error:
        place = f"{names['__file__']}:{expression.lineno}"
        raise ValueError(f"{place}: define a metric with literals or module-level constants ({error})") from None
