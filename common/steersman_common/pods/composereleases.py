"""The stored form of a Compose project's releases, which `steer compose`, `why` and the dashboard read. Pure.

A release is one ConfigMap in the project's namespace. Its summary is plain JSON, and its rendered objects are
compressed beside it. It only names Secrets, so the role `view` may read it. A rollback is a release of its own.

| State | Meaning | Next |
|---|---|---|
| pending | A command is applying it. | any other |
| succeeded | It was applied as a whole. The newest of these is the current release. | |
| failed | It was refused, or a service failed. Unless it is `withdrawn`, some services may run it. | rolled back |
| rolled back | It failed, and a rollback has taken it back. | |
| interrupted | Its command was killed or lost the lock. Some services may run it. | rolled back |

A killed command cannot write `interrupted`, so readers call `state_of`.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable
from datetime import datetime, timedelta
from enum import StrEnum
from typing import Final

import msgspec

from steersman.document import Document
from steersman_common.pods.compose import COMPOSE_PROJECT

RELEASE: Final = "compose.steersman.io/release"  # label of a record: its number
SUMMARY_KEY: Final = "release.json"  # in `data`
OBJECTS_KEY: Final = "objects.json.gz"  # in `binaryData`


class State(StrEnum):
    PENDING = "pending"
    SUCCEEDED = "succeeded"
    FAILED = "failed"
    ROLLED_BACK = "rolled back"
    INTERRUPTED = "interrupted"


class Image(msgspec.Struct, frozen=True, omit_defaults=True):
    """The image of one service in a release.

    Attributes:
        name: as in the Compose file, without a digest that `up` has added.
        digest: None until a container has run an image that nodes pull from elsewhere.
        stored: the image is in the cluster's registry.
        built: the project builds it.
    """

    name: str
    digest: str | None = None
    stored: bool = False
    built: bool = False


class Release(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The summary of a release.

    Attributes:
        number: counts from 1. Release 0 is what an earlier version of `steer` had started.
        time: when its command began to apply it.
        holder: the `holderIdentity` with which that command held the project's lock.
        commit: of the Git work tree with the Compose file. `dirty` means that it had uncommitted changes.
        images: by service.
        restores: for a rollback, the number of the release that it goes back to.
        error: why it failed. `failed_service` is set if one service was to blame.
        withdrawn: it failed before it had replaced or added a long-running service.
    """

    project: str
    number: int
    state: State
    time: datetime
    user: str | None = None
    holder: str | None = None
    commit: str | None = None
    dirty: bool = False
    images: dict[str, Image] = {}
    restores: int | None = None
    error: str | None = None
    failed_service: str | None = None
    withdrawn: bool = False


def record_name(project: str, number: int) -> str:
    """Return the name of a release's ConfigMap."""
    return f"compose-release.{_name_part(project)}.{number}"


def lock_name(project: str) -> str:
    """Return the name of the Lease that a command holds while it changes a project."""
    return f"compose-lock.{_name_part(project)}"


def selector(project: str) -> str:
    """Return the label selector for a project's records."""
    return f"{COMPOSE_PROJECT}={project},{RELEASE}"


def summary_of(config_map: Document) -> Release | None:
    """Return the release that a ConfigMap records, or None if it is no readable record."""
    try:
        release = msgspec.json.decode((config_map.get("data") or {})[SUMMARY_KEY], type=Release)
    except (KeyError, msgspec.DecodeError):
        return None
    return release if config_map["metadata"]["name"] == record_name(release.project, release.number) else None


def summaries(config_maps: Iterable[Document]) -> list[Release]:
    """Return the releases among some ConfigMaps, oldest first."""
    releases = [release for release in map(summary_of, config_maps) if release is not None]
    return sorted(releases, key=lambda release: release.number)


def current(releases: Iterable[Release]) -> Release | None:
    """Return the newest of a project's releases that has succeeded."""
    succeeded = [release for release in releases if release.state is State.SUCCEEDED]
    return max(succeeded, key=lambda release: release.number, default=None)


def state_of(release: Release, lock: Document | None, now: datetime) -> State:
    """Return a release's state. A pending one is interrupted unless its command still holds `lock`, the Lease."""
    if release.state is not State.PENDING:
        return release.state
    spec = (lock or {}).get("spec") or {}
    if not spec.get("renewTime") or spec.get("holderIdentity") != release.holder:
        return State.INTERRUPTED
    expiry = datetime.fromisoformat(spec["renewTime"]) + timedelta(seconds=spec.get("leaseDurationSeconds") or 0)
    return State.PENDING if now < expiry else State.INTERRUPTED


def _name_part(project: str) -> str:
    """Object names have no underscores. The hash keeps the projects a_b and a-b apart."""
    if "_" not in project:
        return project
    return f"{project.replace('_', '-')}.{hashlib.sha256(project.encode()).hexdigest()[:8]}"
