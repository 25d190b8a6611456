"""The checks of a rollback: which objects depend on a feature that the previous release lacks."""

from __future__ import annotations

from collections.abc import AsyncIterator, Callable, Collection
from typing import Final, NamedTuple

from steersman.client import AsyncClient
from steersman.errors import ApiError
from steersman.version import VERSION
from steersman_common.checks.findings import Status
from steersman_common.cluster.versions import Build
from steersman_installer.upgradecheck import compose, settings, storage
from steersman_installer.upgradecheck.report import Finding, Report, predates_release


class Loss(NamedTuple):
    """A feature that the release which this check `serves` lacks. `find` describes the objects that depend on it.

    A rollback is an emergency path, so findings that may be harmless are only warnings.
    """

    find: Callable[[AsyncClient], AsyncIterator[str]]
    fix: str
    status: Status
    serves: str


# By the name for --ignore-check.
CHECKS: Final = {
    "compose-addresses": Loss(
        compose.virtual_addresses,
        "when all nodes have gone back, run each command in its project's directory, with the files of its current "
        "release. Until then, a program that has looked up a service's name, such as nginx, cannot reach it. The older "
        "version has no resolver at 127.0.0.11",
        Status.WARNING,
        serves="0.9.0",
    ),
    "compose-stopped": Loss(
        compose.stopped_services,
        "start these services with `steer compose start`, or run these commands, which delete their containers' logs "
        "and their files outside volumes. The older version would start them",
        Status.ERROR,
        serves="0.9.0",
    ),
    "container-options": Loss(
        compose.container_options,
        "remove these keys from the Compose files, and run `steer compose up`. The older version does not start a "
        "container that has them",
        Status.ERROR,
        serves="0.9.0",
    ),
    "missing-settings": Loss(
        settings.missing_settings,
        "run these commands. The older version turns off a feature whose annotation is missing, such as the trash",
        Status.ERROR,
        serves="0.9.0",
    ),
    "restored-live-copies": Loss(
        storage.restored_live_copies,
        "check the files of these claims, and release or delete them",
        Status.WARNING,
        serves="0.9.0",
    ),
    "shrunk-volumes": Loss(
        storage.shrunk_volumes,
        "free space on their disks until `df` shows their whole size again, or their writes will fail early. To go "
        "back anyway, run `sudo btrfs filesystem resize max PATH` on each node afterwards",
        Status.ERROR,
        serves="0.9.0",
    ),
}


def lost_features(current: str, target: str) -> list[str]:
    """Return the names of the checks whose feature version `current` may have, and version `target` may lack."""
    older = Build.parse(target)
    return list(CHECKS) if older < Build.parse(current) and predates_release(older) else []


async def examine(client: AsyncClient, names: list[str], ignored: Collection[str]) -> Report:
    """Run the named checks. An unreadable cluster is no error, because the rollback may be what repairs it."""
    report = Report()
    for index, name in enumerate(names):
        check = CHECKS[name]
        objects = []
        try:
            async for item in check.find(client):
                objects.append(item)  # what was found before a node's error still counts
        except ConnectionError as error:
            report.not_checked[str(error)] = [name]
        except ApiError as error:
            report.not_checked[f"cannot read the cluster: {error}"] = names[index:]
            break
        if objects:
            status = Status.WARNING if name in ignored else check.status
            report.findings.append(Finding(name, status, f"This needs version {VERSION}", objects, check.fix))
    return report
