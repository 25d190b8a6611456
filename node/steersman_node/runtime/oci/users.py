"""Resolves a container's user and groups, using the image's /etc/passwd and /etc/group.

The image's config.User (`user`, `uid`, `user:group`, …) follows the OCI image specification, and the securityContext
overrides it. A name must have an entry in those files, but a numeric ID need not. The entry supplies the primary group,
the home directory and the supplementary groups. A UID without an entry gets group 0.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from steersman_common.kubelet.security import numeric_id
from steersman_node.runtime.interface import CREATE_CONTAINER_ERROR, RuntimeFailure, Security

MAX_KERNEL_ID: Final = 2**32 - 2  # for setresuid(2), the next one means "stay root"
OWN_HOME: Final = "steersman/own-home"  # an annotation of the OCI spec: the image or the pod sets HOME


@dataclass(frozen=True, slots=True)
class User:
    """A process's user and groups for the OCI spec, and its $HOME."""

    uid: int = 0
    gid: int = 0
    groups: tuple[int, ...] = ()
    home: str = "/"


def look_up(security: Security, passwd: str, group: str) -> User:
    """Return the IDs, groups and home of a container's user.

    Raises:
        RuntimeFailure: CreateContainerError: an unknown name, or an ID that Linux cannot switch to.
    """
    user = security.user or "0"
    uid = numeric_id(user)
    # A passwd row is name:password:uid:gid:comment:home. A group row is name:password:gid:members.
    rows = _entries(passwd, 6)
    entry = next((row for row in rows if (row[0] == user if uid is None else int(row[2]) == uid)), None)
    if entry is not None:
        uid, gid, name, home = int(entry[2]), int(entry[3]), entry[0], entry[5] or "/"
    elif uid is not None:
        gid, name, home = 0, "", "/"
    else:
        raise _create_error(f"unable to find user {user!r}: the image's /etc/passwd has no such entry")
    if security.group:
        gid = _group_id(security.group, group)
    listed = {int(row[2]) for row in _entries(group, 3) if name and len(row) > 3 and name in row[3].split(",")}
    groups = sorted({gid, *(listed if security.image_groups else ()), *security.supplemental_groups})
    if (largest := max(uid, *groups)) > MAX_KERNEL_ID:
        raise _create_error(
            f"user {user!r} has the ID {largest}, which is out of range: fix the image's /etc/passwd or /etc/group"
        )
    return User(uid, gid, tuple(groups), home)


def _group_id(name: str, group: str) -> int:
    if (gid := numeric_id(name)) is not None:
        return gid
    entry = next((row for row in _entries(group, 3) if row[0] == name), None)
    if entry is None:
        raise _create_error(f"unable to find group {name!r}: the image's /etc/group has no such entry")
    return int(entry[2])


def _entries(text: str, fields: int) -> Iterator[list[str]]:
    """Lines with at least `fields` fields whose third one is a number; all others are skipped, as libc does."""
    for line in text.split("\n"):
        parts = line.split(":")
        if len(parts) >= fields and None not in map(numeric_id, parts[2 : min(fields, 4)]):
            yield parts


def _create_error(message: str) -> RuntimeFailure:
    return RuntimeFailure(CREATE_CONTAINER_ERROR, message, retryable=False)
