"""The metric of the nodes' proxies that agents export and autoscalers read."""

from __future__ import annotations

from typing import Final

REQUESTS_METRIC: Final = "steersman_ingress_requests_total"
