"""Converts a service's named volumes, bind mounts, configs and secrets."""

from __future__ import annotations

import base64
import os
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from steersman.compose import _binds
from steersman.compose.notes import Notes
from steersman.compose.project import ProjectError
from steersman.compose.scheduling import replicas
from steersman.deprecation import renamed_names

Document = dict[str, Any]

DEFAULT_CLAIM_SIZE: Final = "10Gi"  # of a named volume whose driver_opts name none
MAX_COPIED_FILE_BYTES: Final = 1 << 20  # bytes of a file that fits into a ConfigMap


class Storage:
    """Collects the claims, ConfigMaps and Secrets that a project's services mount.

    Args:
        local: whether nodes see this machine's files, as a lab's do.
        labelled: makes an object of the project.
        directory: the project's directory.
    """

    def __init__(
        self,
        project: Document,
        labelled: Callable[[str, str, str], Document],
        *,
        local: bool,
        directory: Path | None = None,
    ) -> None:
        self._directory = directory or Path.cwd()
        self._bind_claims: dict[str, str] = {}  # by source directory
        self._project = project
        self._labelled = labelled
        self._local = local
        self.objects: list[Document] = []

    # --- what belongs to the project ---

    def claims(self) -> None:
        """A claim for each named volume that is not external, and for each data directory that nodes can't see."""
        for key, volume in (self._project.get("volumes") or {}).items():
            if (volume or {}).get("external"):
                continue
            options = (volume or {}).get("driver_opts") or {}
            self._claim(object_name(key), str(options.get("size") or DEFAULT_CLAIM_SIZE))
        if self._local:
            return
        for service in (self._project.get("services") or {}).values():
            for mount in service.get("volumes") or ():
                if mount["type"] == "bind" and not _is_global(service) and _binds.holds_data(mount):
                    self._claim_for_bind(mount["source"])

    def _claim(self, name: str, size: str = DEFAULT_CLAIM_SIZE) -> Document:
        claim = self._labelled("v1", "PersistentVolumeClaim", name)
        claim["spec"] = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": size}}}
        self.objects.append(claim)
        return claim

    def _claim_for_bind(self, source: str) -> None:
        if source not in self._bind_claims:
            portable = _binds.portable_source(source, self._directory)
            name = self._bind_claims[source] = _unique_name("bind", portable)
            self._claim(name)["metadata"]["annotations"] = {_binds.BIND_SOURCE: portable}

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

        for number in range(len(service.get("volumes") or ())):
            self._volume(name, service, number, add, notes)
        for place in service.get("tmpfs") or ():
            add(object_name(f"tmpfs-{len(mounts)}"), {"emptyDir": {"medium": "Memory"}}, place.partition(":")[0])
        if service.get("shm_size"):
            memory = {"medium": "Memory", "sizeLimit": str(int(service["shm_size"]))}
            add("shm", {"emptyDir": memory}, "/dev/shm")  # noqa: S108 - inside the container
        for part in ("configs", "secrets"):
            for used in service.get(part) or ():
                self._file(part, used, add)
        return [*volumes.values()], mounts

    def _volume(self, name: str, service: Document, number: int, add: Callable[..., None], notes: Notes) -> None:
        volume = service["volumes"][number]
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
            case "volume" if _binds.is_data_path(at) and not _is_global(service) and replicas(service) <= 1:
                # Docker hands an anonymous volume on to the container that replaces the old one.
                claim = _unique_name(name, at)
                self._claim(claim)["metadata"]["annotations"] = {_binds.ANONYMOUS: at}
                add(f"volume-{number}", {"persistentVolumeClaim": {"claimName": claim}}, at)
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
            case "bind" if volume["source"] in self._bind_claims and not _is_global(service):
                claim = self._bind_claims[volume["source"]]
                add(claim, {"persistentVolumeClaim": {"claimName": claim}}, at, readOnly=read_only)
                copied = "; the existing local files are not copied" if _binds.has_files(Path(volume["source"])) else ""
                notes.change(
                    f"nodes cannot access {volume['source']} on this machine, so {at} is stored in the claim "
                    f"{claim}{copied}",
                    "volumes",
                )
            case "bind":
                self._copied(name, number, volume, add, notes)
            case other:
                notes.leave_out(f"volumes of type {other} are not supported", "volumes")

    def _copied(self, name: str, number: int, volume: Document, add: Callable[..., None], notes: Notes) -> None:
        """A small file of this machine, for nodes that don't see it."""
        path = Path(volume["source"])
        if not path.is_file() or path.stat().st_size > MAX_COPIED_FILE_BYTES or not os.access(path, os.R_OK):
            lost = "" if volume.get("read_only") else f". Data written to {volume['target']} is lost with the container"
            notes.leave_out(
                f"nodes cannot access {path} on this machine, and only files up to 1 MiB are copied to the cluster; "
                f"put other files into the image or a named volume{lost}",
                "volumes",
            )
            return
        held = self._labelled("v1", "ConfigMap", object_name(f"{name}-bind-{number}"))
        held |= _data("ConfigMap", path.read_bytes())
        self.objects.append(held)
        add(f"bind-{number}", {"configMap": {"name": held["metadata"]["name"]}}, volume["target"], subPath=FILE_KEY)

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
        add(object_name(f"{part[:-1]}-{key}"), source, target, subPath=FILE_KEY)


FILE_KEY: Final = "content"  # the key under which a ConfigMap or Secret has a file


def _is_global(service: Document) -> bool:
    """Whether a service runs on every node, so that one node's claim can't serve it."""
    return str((service.get("deploy") or {}).get("mode", "")).startswith("global")


def _unique_name(prefix: str, path: str) -> str:
    return f"{object_name(f'{prefix}-{object_name(path)}')[:50].rstrip('-')}-{_binds.digest(f'{prefix}:{path}')}"


def _contents(source: Document) -> bytes:
    if "content" in source:
        return str(source["content"]).encode()
    if "environment" in source:
        raise ProjectError(
            f"a secret or config uses the environment variable {source['environment']}, which is not set"
        )
    return Path(source["file"]).read_bytes()


def _data(kind: str, data: bytes) -> Document:
    encoded = base64.b64encode(data).decode()
    if kind == "Secret":
        return {"type": "Opaque", "data": {FILE_KEY: encoded}}
    try:
        return {"data": {FILE_KEY: data.decode()}}
    except UnicodeDecodeError:
        return {"binaryData": {FILE_KEY: encoded}}


def object_name(text: str) -> str:
    """A Compose name as a Kubernetes name: my_data becomes my-data."""
    name = "".join(letter if letter.isascii() and letter.isalnum() else "-" for letter in text.lower()).strip("-")
    return name[:63].rstrip("-") or "x"


__getattr__ = renamed_names(__name__, SMALL="MAX_COPIED_FILE_BYTES", SIZE="DEFAULT_CLAIM_SIZE", FILE="FILE_KEY")
