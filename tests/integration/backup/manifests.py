"""The contents of small backups."""

from __future__ import annotations

import datetime as dt
from unittest.mock import Mock

from steersman.clock import SystemClock, rfc3339
from steersman_storage.backup.contents import catalog

PROGRESS = Mock()
NOW = SystemClock().now()
OBJECTS = b'[{"apiVersion": "v1", "kind": "Namespace", "metadata": {"name": "kube-system", "uid": "first"}}]'


def manifest_of(number: int) -> catalog.Manifest:
    """Backups with higher numbers are newer. All are less than a day old."""
    time = NOW + dt.timedelta(hours=number - 10)
    return catalog.Manifest(f"{time.strftime(catalog.ID_TIME)}-abcd", "prod", rfc3339(time), "0")
