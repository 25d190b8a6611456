"""A volume's `driver` and `driver_opts`: the class and size of its claim, or else a bind mount, NFS or a tmpfs."""

from __future__ import annotations

import re
from collections.abc import Collection
from contextlib import suppress
from typing import Final

from steersman import quantity
from steersman.document import Document
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.loading.project import ProjectError
from steersman_common.volumes import failover
from steersman_common.volumes.classes import class_name
from steersman_common.volumes.local import UNLIMITED

NOMINAL_SIZE: Final = "10Gi"  # Kubernetes requires a size, also of a claim that has no limit
MIN_SIZE_BYTES: Final = 1_000_000  # a smaller number is meant as gigabytes, as some plug-ins take it
_DOCKER_SIZE: Final = re.compile(r"([0-9.]+)([mgt]|[kKmMgGtT]i?[bB])")
_CLASS_NAME: Final = re.compile(r"[a-z0-9]([-.a-z0-9]*[a-z0-9])?")

# NFS options that only tune a mount. Others, such as sec, noexec and port, restrict it or are needed for it to work.
_NFS_TUNING: Final = frozenset(
    [
        "ac",
        "actimeo",
        "async",
        "bg",
        "hard",
        "intr",
        "lock",
        "nconnect",
        "nfsvers",
        "noatime",
        "nodiratime",
        "nointr",
        "nolock",
        "proto",
        "relatime",
        "retrans",
        "rsize",
        "soft",
        "tcp",
        "timeo",
        "vers",
        "wsize",
    ]
)


def set_storage(claim: Document, volume: Document | None, existing: Document | None) -> None:
    """Give a claim's manifest its spec, and the annotations that go with it. Raises ProjectError.

    `volume` is the entry of the file's `volumes`, or None for an anonymous volume or a bind mount. A claim cannot
    shrink within its class.
    """
    name, storage_class = claim["metadata"]["name"], _class_of(volume or {})
    stated_size = _size_of(volume or {}, name)
    if storage_class and not stated_size:
        raise ProjectError(
            f"the volume {name} has `driver: {storage_class}`, which needs a size: add `driver_opts: {{size: 20Gi}}`"
        )
    size = stated_size or NOMINAL_SIZE
    if existing is not None and storage_class in (None, class_name(existing)):
        size = max(size, str(existing["spec"]["resources"]["requests"]["storage"]), key=quantity.units)
    claim["metadata"].setdefault("annotations", {})[UNLIMITED] = "false" if stated_size else "true"
    claim["spec"] = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
    if storage_class:
        claim["spec"]["storageClassName"] = storage_class


def _size_of(volume: Document, name: str) -> str | None:
    """Return a volume's stated size as a quantity. Docker's 500m would be half a byte. Raises ProjectError."""
    stated = (volume.get("driver_opts") or {}).get("size")
    if stated is None or stated == "":
        return None
    size = str(stated)
    if match := _DOCKER_SIZE.fullmatch(size):
        size = f"{match[1]}{match[2][0].upper()}i"
    with suppress(ValueError):
        if quantity.parse(size) >= MIN_SIZE_BYTES:
            return size
    raise ProjectError(
        f"the volume {name} has the size {stated}: write one of at least 1Mi with its unit, such as 20Gi"
    )


def _class_of(volume: Document) -> str | None:
    """Return the storage class that a volume's driver names. None stands for the cluster's default class."""
    driver = str(volume.get("driver") or "local")
    options = set(volume.get("driver_opts") or ())
    if driver == "local" or not _CLASS_NAME.fullmatch(driver) or options - {"size"}:
        return None
    return driver if options or driver == failover.CLASS else None  # any other name without a size is a plug-in's


def mount_of(volume: Document, notes: Notes, claim: str, existing: Collection[str]) -> Document | None:
    """Translate a volume's `driver_opts` to keys that override a service's mount. Returns None for an ordinary claim."""
    if (volume.get("driver") or "local") != "local" and not _class_of(volume):
        reason = (
            "volume plug-ins are not supported, so the data is stored in an ordinary claim. A driver can name a storage "
            "class, with a size as its only option"
        )
        notes.leave_out(reason, "driver", unsafe=True)
        return None
    options = {key: str(value) for key, value in (volume.get("driver_opts") or {}).items() if key != "size"}
    if not options:
        return None
    if claim in existing:  # as with Docker, options apply only when a volume is created
        reason = (
            f"the volume already exists as the claim {claim}. To apply the options, save its data and delete the claim"
        )
        notes.leave_out(reason, "driver_opts")
        return None
    kind, device = options.get("type", ""), options.get("device", "")
    flags = dict(flag.partition("=")[::2] for flag in options.get("o", "").replace(",", " ").split())
    read_only = {"read_only": True} if "ro" in flags else {}
    if flags.keys() & {"bind", "rbind"} and device:
        if ignored := sorted(flags.keys() - {"bind", "rbind", "ro", "rw", "defaults"}):
            notes.change(f"the directory is mounted without {', '.join(ignored)}", "driver_opts", unsafe=True)
        return {"type": "bind", "source": device, "bind": {"create_host_path": False}} | read_only
    host, _, export = device.rpartition(":")
    if kind in ("nfs", "nfs4") and (server := flags.get("addr") or host):
        if ignored := sorted(flags.keys() - {"addr", "ro", "rw"}):
            difference = f"the export is mounted with the node's defaults, without {', '.join(ignored)}"
            notes.change(difference, "driver_opts", unsafe=not _NFS_TUNING.issuperset(ignored))
        return {"type": "nfs", "nfs": {"server": server, "path": export}} | read_only
    if kind == "tmpfs":
        return {"type": "tmpfs", "options": options.get("o", "").replace(",", " ").split()} | read_only
    reason = "only bind, nfs and tmpfs are supported, so the data is stored in an ordinary claim"
    notes.leave_out(reason, "driver_opts", unsafe=True)
    return None
