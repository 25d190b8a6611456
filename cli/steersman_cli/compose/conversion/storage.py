"""Converts a service's named volumes, bind mounts, configs and secrets."""

from __future__ import annotations

import base64
import os
import posixpath
import re
import stat
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from steersman.document import Document
from steersman_cli.compose.conversion import _binds, _claims, _drivers, _imagevolumes, _privileges
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.conversion.origins import LocalDirectory, NamedVolume, Origin
from steersman_cli.compose.conversion.scheduling import replicas
from steersman_cli.compose.loading.project import ProjectError
from steersman_common.pods.containeroptions import TMPFS_OPTION

DEFAULT_CLAIM_SIZE: Final = "10Gi"  # for a named volume without a size in its driver_opts
MAX_COPIED_FILE_BYTES: Final = 1 << 20  # the largest file that fits into a ConfigMap
FILE_KEY: Final = "content"  # the key under which a ConfigMap or Secret has a file
_TMPFS_DEFAULTS: Final = ("noexec", "nosuid", "nodev")  # Docker's; later options override them


@dataclass(slots=True)
class PodStorage:
    """The storage of one service.

    Attributes:
        fill: the mount paths of volumes that get the image's files while they are empty.
        tmpfs: mount options by path.
        sources: the paths of this machine that are mounted, and whether a missing one is created.
    """

    volumes: dict[str, Document] = field(default_factory=dict)
    mounts: list[Document] = field(default_factory=list)
    fill: list[str] = field(default_factory=list)
    tmpfs: dict[str, tuple[str, ...]] = field(default_factory=dict)
    sources: dict[str, bool] = field(default_factory=dict)

    def add(self, name: str, source: Document, target: str, **options: Any) -> None:
        """Mount a volume. Options without a value are left out."""
        self.volumes.setdefault(name, {"name": name, **source})
        self.mounts.append(
            {"name": name, "mountPath": target} | {key: value for key, value in options.items() if value}
        )


class Storage:
    """Collects the claims, ConfigMaps and Secrets that a project's services mount.

    Args:
        local: whether nodes see this machine's files, as a lab's do.
        labelled: builds an object of the project from an API version, a kind and a name.
        directory: the project's directory.
        existing: the claims that the namespace already has.
        known: decides which claim each volume gets.
        image_volumes: the VOLUME directories of the images, by service.
    """

    def __init__(
        self,
        project: Document,
        labelled: Callable[[str, str, str], Document],
        *,
        local: bool,
        directory: Path | None = None,
        existing: Collection[str] = (),
        known: _claims.Claims | None = None,
        image_volumes: Mapping[str, Sequence[str]] | None = None,
    ) -> None:
        self._image_volumes = image_volumes or {}
        self._known = known or _claims.Claims(project.get("name", ""))
        self._directory = directory or Path.cwd()
        self._bind_claims: dict[str, str] = {}  # by source directory
        self._added_claims: set[str] = set()
        self._project = project
        self._labelled = labelled
        self._local = local
        self.objects: list[Document] = []
        self.notes: list[Notes] = []
        self.origins: dict[str, Origin] = {}  # by claim
        self._driver_mounts: dict[str, Document] = {}  # named volumes that need no claim, as mounts without a target
        for key, volume in (project.get("volumes") or {}).items():
            self.notes.append(Notes(key, section="volumes"))
            if mount := _drivers.mount_of(volume or {}, self.notes[-1], self.claim_of(key), existing):
                self._driver_mounts[key] = mount
                if mount["type"] == "tmpfs" and _containers_with(project, key) > 1:
                    self.notes[-1].change("each container gets a tmpfs of its own", "driver_opts", unsafe=True)

    # --- the project's objects ---

    def claims(self) -> None:
        """Add a claim for each named volume that is not external, and for each data directory that nodes cannot access."""
        for key, volume in (self._project.get("volumes") or {}).items():
            if not (volume or {}).get("external") and key not in self._driver_mounts:
                size = str(((volume or {}).get("driver_opts") or {}).get("size") or DEFAULT_CLAIM_SIZE)
                name = self._known.volume_name(key, volume)
                self._claim(name, object_name(key), {}, size)
                if warning := self._known.warning(name, object_name(key)):
                    self.notes.append(Notes(key, section="volumes"))
                    self.notes[-1].change(warning)
            if key not in self._driver_mounts:
                is_external = bool((volume or {}).get("external"))
                self.origins[self.claim_of(key)] = NamedVolume(self._known.volume_name(key, volume), is_external)
        if self._local:
            return
        for name, service in (self._project.get("services") or {}).items():
            for _, mount in self._mounts(name, service):
                if mount["type"] == "bind" and not _is_global(service) and _binds.holds_data(mount):
                    self._claim_for_bind(mount["source"])

    def _claim(self, volume: str, preferred: str, annotations: Document, size: str = DEFAULT_CLAIM_SIZE) -> str:
        """Add the claim of a volume, and return its name."""
        name = self._known.choose(volume, preferred)
        claim = self._labelled("v1", "PersistentVolumeClaim", name)
        if name not in self._added_claims and not self._known.is_handmade(name):
            self._added_claims.add(name)
            self._known.complete(claim, volume, size)
            claim["metadata"]["annotations"] |= annotations
            self.objects.append(claim)
        return name

    def _claim_for_bind(self, source: str) -> None:
        portable = _binds.portable_source(source, self._directory)
        name = _unique_name("bind", portable)
        volume = name if portable == source else self._known.volume_name(name)  # each project has its own ./data
        self._bind_claims[source] = self._claim(volume, name, {_binds.BIND_SOURCE: portable})
        self.origins[self._bind_claims[source]] = LocalDirectory(Path(source))

    def files(self) -> None:
        """Add a ConfigMap for each config and a Secret for each secret. Raises OSError."""
        for kind, section in (("ConfigMap", "configs"), ("Secret", "secrets")):
            for key, source in (self._project.get(section) or {}).items():
                if source.get("external"):
                    continue
                document = self._labelled("v1", kind, object_name(key))
                document |= _data(kind, _contents(source))
                self.objects.append(document)

    # --- a service's mounts ---

    def mount(self, name: str, service: Document, notes: Notes) -> tuple[list[Document], list[Document]]:
        """The volumes of a service's pod, and the mounts of its container."""
        pod = self.of_service(name, service, notes)
        return [*pod.volumes.values()], pod.mounts

    def of_service(self, name: str, service: Document, notes: Notes) -> PodStorage:
        """Convert everything that a service mounts."""
        pod = PodStorage()
        mounts = {mount["target"]: (owner, mount) for owner, mount in self._mounts(name, service)}
        for number, (owner, mount) in enumerate(mounts.values()):
            match mount["type"]:
                case "volume":
                    self._volume(pod, owner, number, mount, notes)
                case "bind" if _privileges.is_tun(mount):
                    pass  # the container gets it as a device
                case "bind":
                    self._bind(pod, f"{name}-bind-{number}", service, mount, notes)
                case "tmpfs":
                    settings = mount.get("tmpfs") or {}
                    options = [*mount.get("options", ())]
                    options += [f"size={settings['size']}"] if settings.get("size") else []
                    options += [f"mode={int(settings['mode']):o}"] if settings.get("mode") else []
                    _tmpfs(pod, mount["target"], options + ["ro"] * bool(mount.get("read_only")), notes)
                case "nfs":
                    pod.add(
                        f"nfs-{number}",
                        {"nfs": mount["nfs"]},
                        mount["target"],
                        readOnly=mount.get("read_only"),
                        subPath=(mount.get("volume") or {}).get("subpath"),
                    )
                case other:
                    notes.leave_out(f"volumes of type {other} are not supported", "volumes", unsafe=True)
        if any(source.startswith("container:") for source in service.get("volumes_from") or ()):
            notes.leave_out("only the volumes of the project's services can be mounted", "volumes_from", unsafe=True)
        for entry in service.get("tmpfs") or ():
            target, _, text = entry.partition(":")
            _tmpfs(pod, target, text.replace(",", " ").split(), notes)
        if service.get("shm_size"):
            memory = {"medium": "Memory", "sizeLimit": str(int(service["shm_size"]))}
            pod.add("shm", {"emptyDir": memory}, "/dev/shm")  # noqa: S108 - inside the container
        for section in ("configs", "secrets"):
            for reference in service.get(section) or ():
                self._file(pod, section, reference, notes)
        return pod

    def _mounts(self, name: str, service: Document) -> list[tuple[str, Document]]:
        """The mounts of `volumes_from`, `volumes` and the image, each with the service that declares it."""
        mounts = list(self._mounts_in_file(name, service))
        return _imagevolumes.with_image_volumes(mounts, name, service, self._image_volumes.get(name, ()))

    def _mounts_in_file(self, name: str, service: Document) -> Iterator[tuple[str, Document]]:
        for entry in service.get("volumes_from") or ():
            other, _, mode = entry.partition(":")
            for owner, mount in self._mounts(other, self._project["services"].get(other, {})):
                if mount["type"] != "tmpfs":
                    yield owner, mount | ({"read_only": True} if mode == "ro" else {})
        for mount in service.get("volumes") or ():
            yield name, self._with_driver(mount)

    def _with_driver(self, mount: Document) -> Document:
        """Apply the `driver_opts` of a mount's volume."""
        if mount["type"] != "volume" or mount.get("source") not in self._driver_mounts:
            return mount
        mount = mount | self._driver_mounts[mount["source"]]
        if mount["type"] == "bind" and (subpath := (mount.get("volume") or {}).get("subpath")):
            # As a path below the root, it cannot lead out of the volume with "..".
            mount["source"] = mount["source"].rstrip("/") + posixpath.normpath(f"/{subpath.lstrip('/')}")
        return mount

    def claim_of(self, volume: str) -> str:
        """The claim of a named volume."""
        return self._known.of_volume(volume, (self._project.get("volumes") or {}).get(volume))

    def _volume(self, pod: PodStorage, owner: str, number: int, mount: Document, notes: Notes) -> None:
        target, settings = mount["target"], mount.get("volume") or {}
        options = {"readOnly": mount.get("read_only"), "subPath": settings.get("subpath")}
        service = self._project["services"][owner]
        is_of_image = _imagevolumes.FROM_IMAGE in mount
        if not settings.get("nocopy"):
            pod.fill.append(target)
        if source := mount.get("source"):
            claim = self.claim_of(source)
            pod.add(object_name(f"volume-{source}"), {"persistentVolumeClaim": {"claimName": claim}}, target, **options)
        elif _is_global(service) or replicas(service) > 1:
            pod.add(f"volume-{number}", {"emptyDir": {}}, target, **options)
            subject = "the image's VOLUME" if is_of_image else "the anonymous volume"
            remedy = ". Mount a named volume there to keep the data, or a tmpfs if it is not needed" * is_of_image
            notes.change(
                f"with several replicas, {subject} {target} is emptied when its pod is replaced{remedy}",
                "image" if is_of_image else "volumes",
                unsafe=_binds.is_data_path(target),
            )
        else:  # Docker hands an anonymous volume on to the container that replaces the old one
            name = _unique_name(owner, target)
            disposable = {} if _binds.is_data_path(target) else {_binds.DISPOSABLE: "true"}
            annotations = {_binds.ANONYMOUS: target, _binds.ANONYMOUS_OF: owner} | disposable
            if is_of_image:
                annotations[_binds.OF_IMAGE] = "true"
            claim = self._claim(self._known.volume_name(name), name, annotations)
            pod.add(f"volume-{number}", {"persistentVolumeClaim": {"claimName": claim}}, target, **options)

    def _bind(self, pod: PodStorage, name: str, service: Document, mount: Document, notes: Notes) -> None:
        source, target, read_only = mount["source"], mount["target"], mount.get("read_only")
        volume, path = f"bind-{len(pod.mounts)}", Path(source)
        recursive = (mount.get("bind") or {}).get("recursive", "")
        if recursive == "disabled":
            notes.leave_out(f"the mounts below {source} are mounted too", "volumes", "bind", "recursive", unsafe=True)
        if path.name == "docker.sock":
            notes.leave_out(
                f"{source} is not mounted: no Docker Engine runs these containers, so programs such as "
                "Traefik, Portainer or Watchtower cannot see them",
                "volumes",
                unsafe=True,
            )
        elif self._local:
            pod.sources[source] = mount.get("bind", {"create_host_path": False}).get("create_host_path", True)
            depth = {"readonly": "Enabled", "writable": ""}.get(recursive, "IfPossible")
            pod.add(
                volume,
                {"hostPath": {"path": source}},
                target,
                readOnly=read_only,
                recursiveReadOnly=read_only and depth,
            )
        elif source in self._bind_claims and not _is_global(service):
            claim = self._bind_claims[source]
            pod.add(claim, {"persistentVolumeClaim": {"claimName": claim}}, target, readOnly=read_only)
            copied = "; the existing local files are not copied" if _binds.has_files(path) else ""
            notes.change(
                f"nodes cannot access {source} on this machine, so {target} is stored in the claim {claim}{copied}",
                "volumes",
            )
        elif path.is_file() and path.stat().st_size <= MAX_COPIED_FILE_BYTES and os.access(path, os.R_OK):
            pod.add(volume, self._copy(path, object_name(name)), target, subPath=FILE_KEY)
            if not read_only:
                notes.change(
                    f"nodes cannot access {source} on this machine, so {target} is a read-only copy", "volumes"
                )
        else:
            lost = "" if read_only else f". Data written to {target} is lost with the container"
            notes.leave_out(
                f"nodes cannot access {path} on this machine, and only files up to 1 MiB are copied to the cluster; "
                f"put other files into the image or a named volume{lost}",
                "volumes",
                unsafe=True,
            )

    def _copy(self, path: Path, name: str) -> Document:
        """Copy a file to the cluster, and return its volume source. A file that others cannot read becomes a Secret."""
        permissions = path.stat().st_mode
        kind = "ConfigMap" if permissions & stat.S_IROTH else "Secret"
        self.objects.append(self._labelled("v1", kind, name) | _data(kind, path.read_bytes()))
        mode = {"defaultMode": 0o755} if permissions & stat.S_IXUSR else {}
        return {"secret": {"secretName": name, **mode}} if kind == "Secret" else {"configMap": {"name": name, **mode}}

    def _file(self, pod: PodStorage, section: str, reference: Document, notes: Notes) -> None:
        key = reference["source"]
        name = _external_name((self._project.get(section) or {}).get(key) or {}) or object_name(key)
        target = _imagevolumes.file_target(section, reference)
        permissions = int(str(reference["mode"]), 8) if reference.get("mode") else None
        if any(str(reference.get(key) or 0) != "0" for key in ("uid", "gid")):
            is_private = permissions is not None and not permissions & stat.S_IROTH
            difference = f"{target} belongs to root and is readable by all: uid and gid are not supported"
            notes.change(difference, section, unsafe=is_private)
            permissions = permissions and permissions | 0o444
        mode = {} if permissions is None else {"defaultMode": permissions}
        source = (
            {"secret": {"secretName": name, **mode}} if section == "secrets" else {"configMap": {"name": name, **mode}}
        )
        pod.add(f"{section[:-1]}-{len(pod.mounts)}", source, target, subPath=FILE_KEY)


def _tmpfs(pod: PodStorage, target: str, options: list[str], notes: Notes) -> None:
    """Mount a tmpfs.

    The emptyDir is a fallback for other Kubernetes distributions, which ignore Steersman's container options.
    """
    supported = [option for option in options if re.fullmatch(TMPFS_OPTION, option)]
    for option in sorted(set(options) - set(supported)):
        notes.leave_out(f"the option {option!r} of {target} is not supported", "tmpfs", unsafe=True)
    pod.tmpfs[target] = (*_TMPFS_DEFAULTS, *supported)
    pod.add(f"tmpfs-{len(pod.mounts)}", {"emptyDir": {"medium": "Memory"}}, target)


def _containers_with(project: Document, volume: str) -> int:
    """How many containers mount a named volume."""
    return sum(
        replicas(service)
        for service in (project.get("services") or {}).values()
        if any(mount.get("source") == volume for mount in service.get("volumes") or ())
    )


def _external_name(declared: Document) -> str:
    """The name of the existing object that an external config or secret stands for; "" for others."""
    return _claims.dotted_name(declared["name"]) if declared.get("external") else ""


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
