"""The steps between an application's metric and its autoscaler, each of which can fail.

Kubernetes' condition ScalingActive has one reason for all of them. So an autoscaler that lacks a metric from Prometheus
also gets the condition `CONDITION`, whose reason is the step. `steer why` chooses its remedy by that reason.
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final

from control.autoscale.replicas import UnusableMetricError

CONDITION: Final = "PrometheusMetricsAvailable"


class Step(StrEnum):
    """Why Prometheus gave no value for a metric."""

    NOT_CONNECTED = "PrometheusNotConnected"
    INVALID_CONNECTION = "InvalidPrometheusURL"
    UNREACHABLE = "PrometheusUnreachable"
    QUERY_FAILED = "QueryFailed"
    NOT_SCRAPED = "PodNotScraped"
    SCRAPE_FAILS = "ScrapeFailed"
    PROXY_NOT_SCRAPED = "ProxyNotScraped"
    NO_SUCH_NAME = "MetricNotFound"
    NO_MATCH = "SelectorMatchesNothing"
    NO_VALUE = "NoValueYet"
    EMPTY_RULE = "RuleReturnsNothing"
    EMPTY_QUERY = "QueryReturnsNothing"


class StepError(UnusableMetricError):
    """Prometheus gave no value for a metric."""

    def __init__(self, step: Step, message: str) -> None:
        super().__init__(message)
        self.step = step
