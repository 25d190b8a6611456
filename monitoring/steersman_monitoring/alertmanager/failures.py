"""The scrape job from which the rules learn that a receiver has stopped working.

It keeps Alertmanager's counters of failed messages, and labels each with the `receiver` that a user knows. There is a
series for each receiver in use and for no other, so none works if all series rise.

Before 0.27, or without its flag, Alertmanager counts by kind of integration only. Receivers of one kind then share a
series, and fail together as far as the rules can tell. That errs towards stopping the heartbeat.

In that count by kind, the heartbeat is a webhook, and ntfy counts as Discord.

Alertmanager repeats a message that is refused or throttled. About 3 minutes after the first failure,
`SteersmanReceiverFailing` goes to every receiver in use, unless a user's route names that alert.
"""

from __future__ import annotations

import re
from collections import defaultdict
from typing import Final

from steersman_monitoring.alertmanager import configuration
from steersman_monitoring.alertmanager.configuration import Config, Notifications

JOB: Final = "steersman-alertmanager"  # a user's own job may have the plain name
METRIC: Final = "alertmanager_notifications_failed_total"
INTERVAL: Final = "10s"


def scrape_jobs(notifications: Notifications, address: str = configuration.ADDRESS) -> list[Config]:
    """Return the job for the Alertmanager at this address, or none if there is no receiver."""
    if not notifications.has_receivers:
        return []
    descriptions: dict[tuple[str, str], list[str]] = defaultdict(list)
    for destination in configuration.destinations(notifications):
        kind = destination.integration.kind
        if destination.is_routed:
            descriptions[kind, destination.receiver].append(destination.description)
            descriptions[kind, ""].append(destination.description)
        elif destination.is_heartbeat and (kind, "") in descriptions:
            descriptions[kind, ""].append(destination.title)
    labelling = [
        {
            "source_labels": ["integration", "receiver_name"],
            "regex": f"{kind};{re.sub(r'[][(){}^$.*+?|]', '.', name)}",
            "target_label": "receiver",
            "replacement": " or ".join(names).replace("$", "$$"),
        }
        for (kind, name), names in descriptions.items()
    ]
    keep = {"source_labels": ["__name__", "receiver"], "regex": f"{METRIC};.+", "action": "keep"}
    return [
        {
            "job_name": JOB,
            "scrape_interval": INTERVAL,
            "static_configs": [{"targets": [address]}],
            "metric_relabel_configs": [*labelling, keep],
        }
    ]
