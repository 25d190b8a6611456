"""After the last step, the cluster must be healthy without help, and its disks must hold no leftovers."""

from __future__ import annotations

import time
from pathlib import Path
from typing import Final

from steersman.clock import parse_time
from tests.e2e.journey import messages
from tests.e2e.journey.excuses import BOOT_S
from tests.e2e.journey.owner import Owner
from tests.e2e.journey.record import APPLICATIONS, REPORTS
from tests.e2e.journey.steps.data import erase_spare_copies, volumes

HEALTHY_S: Final = 300 + 30  # a failed backup is repeated at the next scheduled time
CRON_S: Final = 120 + 15
RESOLVED_S: Final = 300 + 90  # the longest memory of an alert that is not about the past, and Alertmanager's interval
CLEANUP_S: Final = 120  # a released copy is listed within two minutes


def read_rows(owner: Owner) -> None:
    for visitor in owner.journey.visitors.values():
        if visitor.app.has_volume:
            owner.expect(f"{visitor.app.name} lists its rows", visitor.read_rows, BOOT_S)


def expect_health(owner: Owner) -> None:
    for app in APPLICATIONS.values():
        owner.expect_served(app, BOOT_S)
    owner.expect("the cluster is healthy", lambda: _is_healthy(owner), HEALTHY_S)
    owner.expect("the CronJob runs", lambda: _has_recent_report(owner), CRON_S)
    owner.expect("all alerts are resolved", lambda: _is_all_resolved(owner), RESOLVED_S)
    owner.expect("the disks have no leftovers", lambda: _disks_are_clean(owner), CLEANUP_S)
    read_rows(owner)


def _is_healthy(owner: Owner) -> bool:
    ill = [member.name for member in owner.client.cluster_status().members if not member.reachable or member.problem]
    assert not ill, f"these members are not well: {ill}"
    pods = [pod for pod in owner.cluster.pods("") if pod.status.phase not in ("Succeeded", "Failed")]
    unready = [pod.name for pod in pods if pod.deleting or not pod.ready]
    assert not unready, f"these pods are not ready: {unready}"
    problems = [f"{each.object.name}: {each.problem}: {each.cause}" for each in owner.client.problems().problems]
    assert not problems, problems
    return True


def _has_recent_report(owner: Owner) -> bool:
    succeeded = owner.client.get("cronjobs", REPORTS, REPORTS).get("status", {}).get("lastSuccessfulTime")
    return bool(succeeded) and parse_time(succeeded).timestamp() > time.time() - CRON_S


def _is_all_resolved(owner: Owner) -> bool:
    unresolved = [str(notice) for notice in messages.unresolved(owner.record, time.time())]
    assert not unresolved, unresolved
    return True


def _disks_are_clean(owner: Owner) -> bool:
    """Whether each node has only the files of its own pods, volumes and failover copies."""
    erase_spare_copies(owner)
    listed = volumes(owner)
    pods = owner.cluster.pods("")
    leftovers = []
    for node, disk in owner.cluster.disks.items():
        names = [pod.uid for pod in pods if pod.spec.node_name == node]
        for volume in listed:
            if node in (volume["node"], volume.get("failoverCopy", {}).get("node")):
                names.append(volume["path"].rpartition("/")[2])
        for pattern in ("volumes/*", "pods/*", "node/pods/*"):
            paths = [path for path in disk.directory.glob(pattern) if not any(name in path.name for name in names)]
            leftovers += [f"{node}: {path.relative_to(disk.directory)}" for path in paths if not _is_empty(path)]
    assert not leftovers, leftovers
    return True


def _is_empty(path: Path) -> bool:
    return path.is_dir() and not any(path.iterdir())
