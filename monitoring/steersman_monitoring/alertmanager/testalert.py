"""Sends the test alert through one Alertmanager, and reads from its log what each receiver answered.

Alertmanager's API does not report deliveries, and its metrics name neither the receiver nor the error.
"""

from __future__ import annotations

import asyncio
import http.client
import json
from collections.abc import Awaitable, Callable, Iterable
from contextlib import closing
from dataclasses import dataclass
from typing import Any, Final

from steersman.clock import SystemEntropy
from steersman_monitoring.alertmanager import configuration, secrecy
from steersman_monitoring.alertmanager.configuration import Notifications

POLL_S: Final = 0.5
RETRY_S: Final = 8.0  # how long Alertmanager may retry a failed delivery
ANSWER_S: Final = 40.0  # longer than Alertmanager waits for a receiver
PAST: Final = "2000-01-01T00:00:00Z"
NO_ANSWER: Final = f"no answer in {ANSWER_S:.0f} seconds. The server hangs, or a silence matches the test alert"
# What to change in a URL of `--notify`, by a part of Alertmanager's error.
HINTS: Final = {
    "does not advertise the STARTTLS": "To send without TLS, add &starttls=false to the URL",
    "unencrypted connection": "A password is sent only over TLS. Remove &starttls=false from the URL, or the login",
}

ReadLog = Callable[[], Awaitable[list[str]]]


@dataclass(frozen=True, slots=True)
class Delivery:
    """What became of the test message for one receiver. `error` is "" if it was delivered, and has no credentials."""

    receiver: str
    error: str


async def send(port: int, read_log: ReadLog, notifications: Notifications, sender: str) -> list[Delivery]:
    """Test the Alertmanager on this local port. `read_log` returns the recent lines of its log."""
    destinations = configuration.destinations(notifications)
    alert = _alert(sender)
    earlier = set(await read_log())
    if error := await asyncio.to_thread(_post, port, alert):
        return [Delivery(destination.title, error) for destination in destinations]
    now = asyncio.get_running_loop().time
    began = now()
    names = {destination.test_receiver for destination in destinations}
    results: dict[str, str] = {}
    try:
        while now() - began < ANSWER_S:
            await asyncio.sleep(POLL_S)
            results = _results((line for line in await read_log() if line not in earlier), alert["labels"]["test"])
            if names <= results.keys() and (not any(results.values()) or now() - began > RETRY_S):
                break
    finally:
        await asyncio.to_thread(_post, port, {**alert, "endsAt": PAST})
    deliveries = []
    for destination in destinations:
        error = secrecy.redact(results.get(destination.test_receiver, NO_ANSWER), notifications)
        if notifications.urls:
            error += "".join(f". {hint}" for cause, hint in HINTS.items() if cause in error)
        deliveries.append(Delivery(destination.title, error))
    return deliveries


def _alert(sender: str) -> dict[str, Any]:
    return {
        "labels": {
            "alertname": configuration.TEST_ALERT,
            "severity": "none",
            "object": "cluster",
            "test": SystemEntropy().token(12),
        },
        "annotations": {
            "summary": f"Test message from {sender}",
            "description": "Somebody ran `steer monitoring test`. Nothing is wrong.",
        },
    }


def _results(lines: Iterable[str], test: str) -> dict[str, str]:
    """Return the last error of each receiver in these lines of the log, or "" if a delivery succeeded."""
    results: dict[str, str] = {}
    for line in lines:
        try:
            entry = json.loads(line)
        except ValueError:
            continue
        if not isinstance(entry, dict) or test not in str(entry.get("aggrGroup", test)):
            continue
        error = str(entry.get("err", ""))
        if entry.get("msg") == "Notify success":
            results[entry["receiver"]] = ""
            continue
        if entry.get("msg") == "Notify for alerts failed":  # RECEIVER/INTEGRATION: notify retry canceled ...: CAUSE
            receiver, error = error.partition("/")[0], error.partition(" attempts: ")[2] or error
        else:
            receiver = entry.get("receiver", "")
        if receiver and error and results.get(receiver) != "":
            results[receiver] = error.strip().rstrip(":")
    return results


def _post(port: int, alert: dict[str, Any]) -> str:
    """Give Alertmanager an alert, and return the error or ""."""
    try:
        with closing(http.client.HTTPConnection("127.0.0.1", port, timeout=ANSWER_S)) as connection:
            connection.request("POST", "/api/v2/alerts", json.dumps([alert]), {"Content-Type": "application/json"})
            response = connection.getresponse()
            answer = response.read().decode(errors="replace").strip()
    except (OSError, http.client.HTTPException) as error:
        return f"Alertmanager does not answer: {error}"
    return "" if response.status == 200 else f"Alertmanager refused the test alert: {answer}"
