"""A volume's `driver` and `driver_opts`: the class and size of its claim, or else a bind mount, NFS or a tmpfs."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

from steersman import quantity
from steersman.document import Document
from steersman_cli.compose.conversion.notes import Notes
from steersman_common.volumes.local import UNLIMITED

NOMINAL_SIZE: Final = "10Gi"  # Kubernetes requires a size, also of a claim that has no limit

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
    """Give a claim's manifest its spec, and the annotations that go with it. An existing claim cannot shrink.

    `volume` is the entry of the file's `volumes`, or None for an anonymous volume or a bind mount.
    """
    stated_size = ((volume or {}).get("driver_opts") or {}).get("size")
    size = str(stated_size or NOMINAL_SIZE)
    if existing is not None:
        size = max(size, str(existing["spec"]["resources"]["requests"]["storage"]), key=quantity.units)
    if not stated_size:
        claim["metadata"].setdefault("annotations", {})[UNLIMITED] = "true"
    claim["spec"] = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}


def mount_of(volume: Document, notes: Notes, claim: str, existing: Collection[str]) -> Document | None:
    """Translate a volume's `driver_opts` to keys that override a service's mount. Returns None for an ordinary claim."""
    if volume.get("driver", "local") != "local":
        notes.leave_out(
            "volume plug-ins are not supported, so the data is stored in an ordinary claim", "driver", unsafe=True
        )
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
