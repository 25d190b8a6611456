"""Reads custom and external metrics from metrics adapters that are registered with an APIService.

A registered adapter takes precedence over Prometheus, so API clients see the same values as
the autoscaler. If the adapter is down or does not know a metric, the metric is unavailable. Source: k8s.io/metrics.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgspec

from steersman import quantity
from steersman.clock import parse_time
from steersman.selectors import Selector
from steersman_control.autoscale.replicas import Sample
from steersman_control.autoscale.steps import UnusableMetricError

CUSTOM: Final = "custom.metrics.k8s.io"
EXTERNAL: Final = "external.metrics.k8s.io"
# The versions of each group, in order of preference.
VERSIONS: Final[Mapping[str, tuple[str, ...]]] = {CUSTOM: ("v1beta2", "v1beta1"), EXTERNAL: ("v1beta1",)}
WINDOW: Final = dt.timedelta(minutes=1)  # the default if an adapter reports no window

# (group, versions, path) -> (HTTP status, body), or None if no adapter serves the group. Raises OSError or
# TimeoutError.
Ask = Callable[[str, Sequence[str], str], Awaitable[tuple[int, bytes] | None]]


class Adapters:
    """The adapters that are currently registered."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask

    async def of_objects(
        self, path: str, metric: str, objects: Selector | None, labels: Selector | None
    ) -> Mapping[str, Sample] | None:
        """Query a custom metric for a path such as "namespaces/shop/pods/*".

        Returns the samples by object name, or None if there is no adapter.

        Raises:
            UnusableMetricError: the query failed.
        """
        parameters = {"labelSelector": str(objects or ""), "metricLabelSelector": str(labels or "")}
        items = await self._items(CUSTOM, f"{path}/{metric}", parameters)
        return None if items is None else {item["describedObject"]["name"]: _sample(item) for item in items}

    async def external(self, namespace: str, metric: str, labels: Selector | None) -> Sequence[int] | None:
        """Return an external metric's values, or None if there is no adapter. Raise UnusableMetricError on failure."""
        items = await self._items(EXTERNAL, f"namespaces/{namespace}/{metric}", {"labelSelector": str(labels or "")})
        return None if items is None else [_sample(item).value for item in items]

    async def _items(self, group: str, path: str, parameters: Mapping[str, str]) -> list[dict[str, Any]] | None:
        path = quote(path, safe="/*")
        query = urlencode({name: value for name, value in parameters.items() if value})
        error_prefix = f"unable to fetch metrics from {group.partition('.')[0]} metrics API"
        try:
            response = await self._ask(group, VERSIONS[group], f"{path}?{query}" if query else path)
            if response is None:
                return None
            status, body = response
            document = msgspec.json.decode(body)
            if status != 200:
                raise UnusableMetricError(f"{error_prefix}: {document['message']}")
            items: list[dict[str, Any]] = document["items"]
            for item in items:
                _sample(item)
        except (OSError, TimeoutError) as error:
            raise UnusableMetricError(f"{error_prefix}: {str(error) or 'timed out'}") from None
        except (msgspec.DecodeError, KeyError, TypeError, ValueError) as error:
            if isinstance(error, UnusableMetricError):
                raise
            raise UnusableMetricError(f"{error_prefix}: invalid response: {error!r}") from None
        return items


def _sample(item: Mapping[str, Any]) -> Sample:
    """Parse an item of the custom or the external metrics API."""
    seconds = item.get("windowSeconds", item.get("window"))
    window = dt.timedelta(seconds=seconds) if seconds else WINDOW
    return Sample(quantity.millis(item["value"]), parse_time(item["timestamp"]), window)
