"""Validates the queries in a HorizontalPodAutoscaler's annotations."""

from __future__ import annotations

from typing import Final

from steersman.document import Document
from steersman_control.promql.annotations import PREFIX, queries_in
from steersman_control.promql.confinement import confine
from steersman_control.promql.literals import QueryError
from steersman_control.promql.printer import experimental
from steersman_control.registry.fielderrors import ErrorList, at, keyed

MAX_QUERIES: Final = 5  # of one autoscaler; each is parsed during the request, and runs in every round
EXPERIMENTAL_FUNCTIONS: Final = frozenset({"first_over_time"})  # in Prometheus 3.13, but not for the parser


def validate_queries(autoscaler: Document, errors: ErrorList) -> None:
    """Refuse a query that cannot run, or that has no effect."""
    metadata = autoscaler.get("metadata", {})
    queries = queries_in(metadata.get("annotations") or {})
    if len(queries) > MAX_QUERIES:
        errors.forbidden("metadata.annotations", f"an autoscaler may have at most {MAX_QUERIES} queries")
        return
    used = set()
    for index, metric in enumerate(autoscaler["spec"]["metrics"]):
        for source in ("pods", "object", "external"):
            identifier = metric.get(source, {}).get("metric", {})
            used.add(identifier.get("name"))
            if identifier.get("name") in queries and identifier.get("selector"):
                path = f"{at('spec.metrics', index)}.{source}.metric.selector"
                errors.forbidden(path, "has no effect on a metric with a query: put the labels into the query")
    for name, query in queries.items():
        path = keyed("metadata.annotations", PREFIX + name)
        if name not in used:
            errors.forbidden(path, f"no metric in spec.metrics is named {name}: add one, or remove the annotation")
        try:
            confined = confine(query, metadata.get("namespace", ""))
        except QueryError as error:
            errors.invalid(path, query, str(error))
            continue
        with errors.stricter():
            for function in sorted(confined.functions & EXPERIMENTAL_FUNCTIONS):
                errors.invalid(path, query, str(experimental(function)))
