"""Reads custom and external metrics from metrics adapters that are registered with an APIService.

Where there is one it is asked, and the queries of `--autoscaler-metrics` are not: a client that asks the API for a
metric gets the number that the autoscaler decides by. An adapter that is dead, or says that it has no such metric, is a
metric without a value. Source: k8s.io/metrics.
"""

from __future__ import annotations

import datetime as dt
from collections.abc import Awaitable, Callable, Mapping, Sequence
from typing import Any, Final
from urllib.parse import quote, urlencode

import msgspec

from control.autoscale.replicas import Sample, UnusableMetricError
from steersman import quantity
from steersman.clock import parse_time
from steersman.selectors import Selector

CUSTOM: Final = "custom.metrics.k8s.io"
EXTERNAL: Final = "external.metrics.k8s.io"
# The versions of each group, the best first.
VERSIONS: Final[Mapping[str, tuple[str, ...]]] = {CUSTOM: ("v1beta2", "v1beta1"), EXTERNAL: ("v1beta1",)}
WINDOW: Final = dt.timedelta(minutes=1)  # where an adapter reports none

# Group, versions, and what follows them in the path -> HTTP's status and the body; None: no other server has the group.
# Raises OSError, TimeoutError.
Ask = Callable[[str, Sequence[str], str], Awaitable[tuple[int, bytes] | None]]


class Adapters:
    """The adapters that are currently registered."""

    def __init__(self, ask: Ask) -> None:
        self._ask = ask

    async def of_objects(
        self, place: str, metric: str, objects: Selector | None, labels: Selector | None
    ) -> Mapping[str, Sample] | None:
        """A metric of the objects at a place ("namespaces/shop/pods/*"), by name; None: there is no adapter.

        Raises:
            UnusableMetricError: the adapter has no answer.
        """
        parameters = {"labelSelector": str(objects or ""), "metricLabelSelector": str(labels or "")}
        items = await self._items(CUSTOM, f"{place}/{metric}", parameters)
        return None if items is None else {one["describedObject"]["name"]: _sample(one) for one in items}

    async def external(self, namespace: str, metric: str, labels: Selector | None) -> Sequence[int] | None:
        """The values of an external metric's series; None: there is no adapter. Raises UnusableMetricError."""
        items = await self._items(EXTERNAL, f"namespaces/{namespace}/{metric}", {"labelSelector": str(labels or "")})
        return None if items is None else [_sample(one).value for one in items]

    async def _items(self, group: str, path: str, parameters: Mapping[str, str]) -> list[dict[str, Any]] | None:
        path = quote(path, safe="/*")
        query = urlencode({name: value for name, value in parameters.items() if value})
        what = f"unable to fetch metrics from {group.partition('.')[0]} metrics API"
        try:
            answer = await self._ask(group, VERSIONS[group], f"{path}?{query}" if query else path)
            if answer is None:
                return None
            status, body = answer
            document = msgspec.json.decode(body)
            if status != 200:
                raise UnusableMetricError(f"{what}: {document['message']}")
            items: list[dict[str, Any]] = document["items"]
            for one in items:
                _sample(one)
        except (OSError, TimeoutError) as error:
            raise UnusableMetricError(f"{what}: {error or 'timed out'}") from None
        except (msgspec.DecodeError, KeyError, TypeError, ValueError) as error:
            if isinstance(error, UnusableMetricError):
                raise
            raise UnusableMetricError(f"{what}: invalid response: {error!r}") from None
        return items


def _sample(item: Mapping[str, Any]) -> Sample:
    """A value of either group."""
    seconds = item.get("windowSeconds", item.get("window"))
    window = dt.timedelta(seconds=seconds) if seconds else WINDOW
    return Sample(quantity.millis(item["value"]), parse_time(item["timestamp"]), window)
