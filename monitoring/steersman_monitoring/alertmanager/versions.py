"""What depends on Alertmanager's version. Pure functions."""

from __future__ import annotations

import re
from typing import Final

from steersman_monitoring.alertmanager import configuration
from steersman_monitoring.alertmanager.configuration import Notifications
from steersman_monitoring.alertmanager.integration import NotificationError

Version = tuple[int, int]

RECEIVERS_IN_METRICS: Final = (0, 27)
REPORTS_REJECTED_MAIL: Final = (0, 28)
# The fields that `--notify` can produce and that 0.25 lacks: their first version, and what they are for.
NEW_FIELDS: Final = {
    "msteamsv2_configs": ((0, 28), "Teams"),
    "message_thread_id": ((0, 28), "a topic in Telegram"),
}
REFUSED_FLAG: Final = "unknown long flag '--enable-feature'"
IMAGE_REMEDY: Final = "Give a newer image with --alertmanager-image"
HOST_REMEDY: Final = (
    "Use a host with Debian 13 or newer, or run monitoring in the cluster with `steer monitoring install`"
)


def parse(text: str) -> Version | None:
    """Return the version in an image's tag, or in the output of `--version`."""
    found = re.search(r"(?:^|version )v?0\.(\d+)", text)
    return (0, int(found[1])) if found else None


def flags(version: Version | None) -> tuple[str, ...]:
    """Return Alertmanager's flags. It does not start with one that it does not know."""
    if version and version >= RECEIVERS_IN_METRICS:
        return (*configuration.FLAGS, "--enable-feature=receiver-name-in-metrics")
    return configuration.FLAGS


def require(notifications: Notifications, version: Version | None, remedy: str) -> None:
    """Raise NotificationError if this version is known to be too old for a receiver."""
    for destination in configuration.destinations(notifications):
        for field in (destination.integration.key, *destination.integration.config):
            if version and field in NEW_FIELDS and version < NEW_FIELDS[field][0]:
                raise NotificationError(f"{_need(field)}, but the version is {_text(version)}. {remedy}")


def explain(error: str) -> str:
    """Translate the error of an Alertmanager whose image does not show that it is too old."""
    for field in NEW_FIELDS:
        if f"field {field} not found" in error:
            return f"{_need(field)}. {IMAGE_REMEDY}"
    return error


def warnings(notifications: Notifications, version: Version | None) -> list[str]:
    kinds = {destination.integration.kind for destination in configuration.destinations(notifications)}
    if "email" in kinds and version and version < REPORTS_REJECTED_MAIL:
        warning = (
            f"Alertmanager {_text(version)} counts a mail as delivered even if the server rejects its content. "
            f"Check that the test message arrives, or use version {_text(REPORTS_REJECTED_MAIL)} or later"
        )
        return [warning]
    return []


def _need(field: str) -> str:
    version, purpose = NEW_FIELDS[field]
    return f"{purpose} needs Alertmanager {_text(version)} or later"


def _text(version: Version) -> str:
    return ".".join(map(str, version))
