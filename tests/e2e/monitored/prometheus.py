"""A client for Prometheus' HTTP API."""

from __future__ import annotations

import http.client
import json
import time
from typing import Any
from urllib.error import HTTPError
from urllib.parse import urlencode
from urllib.request import ProxyHandler, build_opener

STEP_S = 15
Labels = dict[str, str]
SUMMARY_ALERT = "SteersmanApplicationFailing"


class Prometheus:
    """Its methods raise AssertionError if Prometheus does not answer, or refuses the request."""

    def __init__(self, url: str) -> None:
        self.url = url
        self._opener = build_opener(ProxyHandler({}))

    def get(self, path: str, **parameters: Any) -> Any:
        try:
            with self._opener.open(f"{self.url}/api/v1/{path}?{urlencode(parameters)}", timeout=10) as answer:
                return json.load(answer)["data"]
        except HTTPError as error:
            raise AssertionError(f"{path} {parameters}: {error.read().decode()}") from None
        except (OSError, http.client.HTTPException) as error:
            raise AssertionError(f"{path} {parameters}: {error}") from None

    def instant(self, query: str) -> list[dict[str, Any]]:
        """The series of a query, each with `metric` and one sample in `values`."""
        answer = self.get("query", query=query)
        if answer["resultType"] == "scalar":
            return [{"metric": {}, "values": [answer["result"]]}]
        return [{"metric": series["metric"], "values": [series["value"]]} for series in answer["result"]]

    def range(self, query: str, seconds: float) -> list[dict[str, Any]]:
        """The series of a query over the last `seconds`, each with `metric` and `values`."""
        now = time.time()
        return self.get("query_range", query=query, start=now - seconds, end=now, step=STEP_S)["result"]

    def listed_alerts(self, state: str = "") -> list[Labels]:
        """Those that count on the dashboards, which leave out information and an application's summary."""
        alerts = self.alerts(state)
        return [each for each in alerts if each["severity"] != "info" and each["alertname"] != SUMMARY_ALERT]

    def alerts(self, state: str = "") -> list[Labels]:
        """The labels of the alerts in a state, or of all that are pending or firing, without Watchdog."""
        alerts = [alert["labels"] for alert in self.get("alerts")["alerts"] if state in ("", alert["state"])]
        return [alert for alert in alerts if alert["alertname"] != "Watchdog"]

    def rules(self) -> list[dict[str, Any]]:
        return [rule for group in self.get("rules")["groups"] for rule in group["rules"]]


def has_data(series: list[dict[str, Any]]) -> bool:
    """Whether Grafana would draw anything."""
    return any(value != "NaN" for one in series for _, value in one["values"])
