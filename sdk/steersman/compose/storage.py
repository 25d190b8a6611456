"""What a service mounts: named volumes that last, files of this machine, configs and secrets."""

from __future__ import annotations

import base64
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from steersman.compose.notes import Notes
from steersman.compose.project import ProjectError

Document = dict[str, Any]

SIZE: Final = "10Gi"  # of a named volume whose driver_opts name none
SMALL: Final = 1 << 20  # bytes of a file that fits into a ConfigMap


class Storage:
    """What the services of a project mount. Collects the objects that this needs.

    Args:
        local: whether nodes see this machine's files, as a lab's do.
        labelled: makes an object of the project.
    """

    def __init__(self, project: Document, labelled: Callable[[str, str, str], Document], *, local: bool) -> None:
        self._project = project
        self._labelled = labelled
        self._local = local
        self.objects: list[Document] = []

    # --- what belongs to the project ---

    def claims(self) -> None:
        """A claim for each named volume that is not somebody else's."""
        for key, volume in (self._project.get("volumes") or {}).items():
            if (volume or {}).get("external"):
                continue
            claim = self._labelled("v1", "PersistentVolumeClaim", object_name(key))
            options = (volume or {}).get("driver_opts") or {}
            claim["spec"] = {
                "accessModes": ["ReadWriteOnce"],
                "resources": {"requests": {"storage": str(options.get("size") or SIZE)}},
            }
            self.objects.append(claim)

    def files(self) -> None:
        """Configs as ConfigMaps, secrets as Secrets. Raises OSError."""
        for kind, part in (("ConfigMap", "configs"), ("Secret", "secrets")):
            for key, source in (self._project.get(part) or {}).items():
                if source.get("external"):
                    continue
                held = self._labelled("v1", kind, object_name(key))
                held |= _data(kind, _contents(source))
                self.objects.append(held)

    # --- what a service mounts ---

    def mount(self, name: str, service: Document, notes: Notes) -> tuple[list[Document], list[Document]]:
        """The volumes of a service's pod, and the mounts of its container."""
        volumes: dict[str, Document] = {}
        mounts: list[Document] = []

        def add(key: str, source: Document, at: str, **more: Any) -> None:
            volumes.setdefault(key, {"name": key, **source})
            mounts.append({"name": key, "mountPath": at} | {word: value for word, value in more.items() if value})

        for number, volume in enumerate(service.get("volumes") or ()):
            self._volume(name, number, volume, add, notes)
        for place in service.get("tmpfs") or ():
            add(object_name(f"tmpfs-{len(mounts)}"), {"emptyDir": {"medium": "Memory"}}, place.partition(":")[0])
        if service.get("shm_size"):
            memory = {"medium": "Memory", "sizeLimit": str(int(service["shm_size"]))}
            add("shm", {"emptyDir": memory}, "/dev/shm")  # noqa: S108 - inside the container
        for part in ("configs", "secrets"):
            for used in service.get(part) or ():
                self._file(part, used, add)
        return [*volumes.values()], mounts

    def _volume(self, name: str, number: int, volume: Document, add: Callable[..., None], notes: Notes) -> None:
        at, read_only = volume["target"], volume.get("read_only", False)
        match volume["type"]:
            case "volume" if volume.get("source"):
                source = volume["source"]
                declared = (self._project.get("volumes") or {}).get(source) or {}
                claim = declared["name"] if declared.get("external") else object_name(source)
                inside = (volume.get("volume") or {}).get("subpath", "")
                add(
                    object_name(f"volume-{source}"),
                    {"persistentVolumeClaim": {"claimName": claim}},
                    at,
                    readOnly=read_only,
                    subPath=inside,
                )
            case "volume":
                add(f"volume-{number}", {"emptyDir": {}}, at)
            case "tmpfs":
                limit = (volume.get("tmpfs") or {}).get("size")
                memory = {"medium": "Memory"} | ({"sizeLimit": str(int(limit))} if limit else {})
                add(f"tmpfs-{number}", {"emptyDir": memory}, at)
            case "bind" if self._local:
                if (volume.get("bind") or {}).get("create_host_path", True) and not Path(volume["source"]).exists():
                    Path(volume["source"]).mkdir(parents=True)
                add(f"bind-{number}", {"hostPath": {"path": volume["source"]}}, at, readOnly=read_only)
            case "bind":
                self._copied(name, number, volume, add, notes)
            case other:
                notes.leave_out(f"volumes of type {other} have no counterpart", "volumes")

    def _copied(self, name: str, number: int, volume: Document, add: Callable[..., None], notes: Notes) -> None:
        """A small file of this machine, for nodes that don't see it."""
        path = Path(volume["source"])
        if not path.is_file() or path.stat().st_size > SMALL or not os.access(path, os.R_OK):
            notes.leave_out(
                f"nodes don't see {path} of this machine: only files up to 1 MiB are copied to a cluster of machines; "
                "put others into the image or a volume",
                "volumes",
            )
            return
        held = self._labelled("v1", "ConfigMap", object_name(f"{name}-bind-{number}"))
        held |= _data("ConfigMap", path.read_bytes())
        self.objects.append(held)
        add(f"bind-{number}", {"configMap": {"name": held["metadata"]["name"]}}, volume["target"], subPath=FILE)

    def _file(self, part: str, used: Document, add: Callable[..., None]) -> None:
        key = used["source"]
        declared = (self._project.get(part) or {}).get(key) or {}
        name = declared["name"] if declared.get("external") else object_name(key)
        target = used.get("target") or f"/{key}"
        if part == "secrets" and not target.startswith("/"):
            target = f"/run/secrets/{target}"
        mode = {"defaultMode": int(str(used["mode"]), 8)} if used.get("mode") else {}
        source = (
            {"secret": {"secretName": name, **mode}} if part == "secrets" else {"configMap": {"name": name, **mode}}
        )
        add(object_name(f"{part[:-1]}-{key}"), source, target, subPath=FILE)


FILE: Final = "content"  # the key under which a ConfigMap or Secret has a file


def _contents(source: Document) -> bytes:
    if "content" in source:
        return str(source["content"]).encode()
    if "environment" in source:
        raise ProjectError(f"a secret or config is the variable {source['environment']}, which is not set")
    return Path(source["file"]).read_bytes()


def _data(kind: str, data: bytes) -> Document:
    encoded = base64.b64encode(data).decode()
    if kind == "Secret":
        return {"type": "Opaque", "data": {FILE: encoded}}
    try:
        return {"data": {FILE: data.decode()}}
    except UnicodeDecodeError:
        return {"binaryData": {FILE: encoded}}


def object_name(text: str) -> str:
    """A Compose name as a Kubernetes name: my_data becomes my-data."""
    name = "".join(letter if letter.isascii() and letter.isalnum() else "-" for letter in text.lower()).strip("-")
    return name[:63].rstrip("-") or "x"
