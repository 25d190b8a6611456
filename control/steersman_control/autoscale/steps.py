"""The steps between an application's metric and its autoscaler, each of which can fail.

Kubernetes' condition ScalingActive has one reason for all of them. So an autoscaler that lacks a metric from Prometheus
or from the agents' request counts also gets the condition `CONDITION`, whose reason is the step. `steer why` chooses
its remedy by that reason.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final, NamedTuple

CONDITION: Final = "PrometheusMetricsAvailable"


class Step(StrEnum):
    """Why a metric has no value, or why an autoscaler does not follow it."""

    NOT_CONNECTED = "PrometheusNotConnected"
    INVALID_CONNECTION = "InvalidPrometheusURL"
    UNREACHABLE = "PrometheusUnreachable"
    QUERY_FAILED = "QueryFailed"
    NOT_SCRAPED = "PodNotScraped"
    SCRAPE_FAILS = "ScrapeFailed"
    PROXY_NOT_SCRAPED = "ProxyNotScraped"
    NODE_SILENT = "NodeSilent"
    NO_SUCH_NAME = "MetricNotFound"
    NO_MATCH = "SelectorMatchesNothing"
    NO_VALUE = "NoValueYet"
    EMPTY_RULE = "RuleReturnsNothing"
    EMPTY_QUERY = "QueryReturnsNothing"
    NOT_SERVED = "RouteNotServed"
    NO_COUNTS_YET = "NoRequestCountsYet"
    OPEN_REQUESTS = "OpenRequests"


PENDING: Final = (Step.NO_VALUE, Step.NO_COUNTS_YET)  # a new source has a value after its next report


class Gap(NamedTuple):
    """Why a metric lacks the share of one of its sources. See `gaps`."""

    step: Step
    message: str


class UnusableMetricError(ValueError):
    """A metric is unavailable, or cannot give a replica count. The message says why."""


class StepError(UnusableMetricError):
    """Prometheus or the agents gave no value for a metric."""

    def __init__(self, step: Step, message: str) -> None:
        super().__init__(message)
        self.step = step


class PartialValueError(StepError):
    """A total has a gap. `value` is that of the other sources, in thousandths."""

    def __init__(self, gap: Gap, value: int) -> None:
        super().__init__(*gap)
        self.gap = gap
        self.value = value
