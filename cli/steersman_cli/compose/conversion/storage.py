"""Converts a service's named volumes, bind mounts, configs and secrets."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import (
    _bindmounts,
    _binds,
    _claims,
    _copies,
    _drivers,
    _imagevolumes,
    _nodechoice,
    _privileges,
)
from steersman_cli.compose.conversion._claims import object_name
from steersman_cli.compose.conversion._podstorage import PodStorage
from steersman_cli.compose.conversion._sources import Directory, Sources, Use
from steersman_cli.compose.conversion._tree import Tree
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.conversion.origins import Current, InPlace, NamedVolume, Origin, Site
from steersman_cli.compose.conversion.scheduling import replicas
from steersman_cli.compose.loading.project import Project
from steersman_common.pods.containeroptions import TMPFS_OPTION

_FILE_KINDS: Final = {"configs": "ConfigMap", "secrets": "Secret"}
_TMPFS_DEFAULTS: Final = ("noexec", "nosuid", "nodev")  # Docker's; later options override them


class Storage:
    """Collects the claims, ConfigMaps and Secrets that a project's services mount.

    Args:
        labelled: builds an object of the project from an API version, a kind and a name.
        existing: the claims that the namespace already has.
        known: decides which claim each volume gets.
        image_volumes: the VOLUME directories of the images, by service.
        current: what the project's workloads mount, by service.
    """

    def __init__(
        self,
        project: Project,
        labelled: Callable[[str, str, str], Document],
        *,
        site: Site,
        existing: Collection[str],
        known: _claims.Claims,
        image_volumes: Mapping[str, Sequence[str]],
        current: Mapping[str, Current],
    ) -> None:
        self._image_volumes = image_volumes
        self._known = known
        self._added_claims: set[str] = set()
        self._project = project.document
        self._services = project.all_services
        self._temporary = _imagevolumes.with_temporary_volumes(project)
        self._tree = Tree(project)
        self._labelled = labelled
        self._site = site
        self._current = current
        self._files: dict[tuple[str, str], _copies.Copy] = {}  # by section and key
        self.objects: list[Document] = []
        self.notes: list[Notes] = []
        self.origins: dict[str, Origin] = {}  # by claim
        self._driver_mounts: dict[str, Document] = {}  # named volumes that need no claim, as mounts without a target
        for key, volume in (self._project.get("volumes") or {}).items():
            self.notes.append(Notes(key, section="volumes"))
            if mount := _drivers.mount_of(volume or {}, self.notes[-1], self.claim_of(key), existing):
                self._driver_mounts[key] = mount
                if mount["type"] == "tmpfs" and _containers_with(self._project, key) > 1:
                    self.notes[-1].change("each container gets a tmpfs of its own", "driver_opts", unsafe=True)
        uses = [] if site.is_lab else list(self._uses())
        self._sources = Sources(uses, site, self._tree, known, current)

    def _use(self, name: str, owner: str, mount: Document) -> Use:
        is_per_node = any(_nodechoice.is_global(self._services[each]) for each in (name, owner))
        return Use(name, self._services[name], mount, self._tree.canonical(mount["source"]), is_per_node)

    def _uses(self) -> Iterator[Use]:
        for name, service in self._services.items():
            for owner, mount in self._mounts(name, service):
                if (
                    mount["type"] == "bind"
                    and not _privileges.is_tun(mount)
                    and not _bindmounts.is_docker_socket(mount)
                ):
                    yield self._use(name, owner, mount)

    # --- the project's objects ---

    def claims(self) -> None:
        """Add a claim for each named volume that is not external."""
        for key, volume in (self._project.get("volumes") or {}).items():
            if not (volume or {}).get("external") and key not in self._driver_mounts:
                name = self._known.volume_name(key, volume)
                self._claim(name, object_name(key), {}, volume)
                if warning := self._known.warning(name, object_name(key)):
                    self.notes.append(Notes(key, section="volumes"))
                    self.notes[-1].change(warning)
            if key not in self._driver_mounts:
                is_external = bool((volume or {}).get("external"))
                self.origins[self.claim_of(key)] = NamedVolume(self._known.volume_name(key, volume), is_external)

    def _claim(self, volume: str, preferred: str, annotations: Document, declared: Document | None = None) -> str:
        """Add the claim of a volume, and return its name."""
        name = self._known.choose(volume, preferred)
        claim = self._labelled("v1", "PersistentVolumeClaim", name)
        if name not in self._added_claims and not self._known.is_handmade(name):
            self._added_claims.add(name)
            self._known.complete(claim, volume)
            claim["metadata"]["annotations"] |= annotations
            _drivers.set_storage(claim, declared, self._known.existing.get(name))
            self.objects.append(claim)
        return name

    def _claim_of_directory(self, directory: Directory) -> str:
        """Add the claim of a bind mount's directory, and return its name."""
        preferred = _unique_name("bind", directory.portable)
        # Each project has its own ./data.
        volume = preferred if Path(directory.portable).anchor else self._known.volume_name(preferred)
        annotations = {_binds.BIND_SOURCE: directory.portable}
        place = _binds.place_of(directory.existing) if directory.existing else directory.origin
        if isinstance(place, InPlace):
            annotations[_binds.IN_PLACE] = f"{place.node}:{place.path}"
        name = self._claim(volume, preferred, annotations)
        if directory.origin is not None and not self._known.is_handmade(name):
            self.origins[name] = directory.origin
        return name

    def _store(self, name: str, copy: _copies.Copy) -> str:
        """Add the copy of a bind mount's source, and return its name."""
        self.objects.append(self._labelled("v1", copy.kind, name) | copy.data(copy.kind))
        return name

    def files(self) -> None:
        """Add a ConfigMap for each config and a Secret for each secret. Raises OSError."""
        for section, kind in _FILE_KINDS.items():
            for key, definition in (self._project.get(section) or {}).items():
                copy = _copies.of_definition(definition, keeps_owner=self._site.node is not None)
                self._files[section, key] = copy
                if not definition.get("external"):
                    self.objects.append(self._labelled("v1", kind, object_name(key)) | copy.data(kind))

    # --- a service's mounts ---

    def of_service(self, name: str, service: Document, notes: Notes) -> PodStorage:
        """Convert everything that a service mounts."""
        pod = PodStorage()
        binds = _bindmounts.BindMounts(pod, notes, self._site, self._sources, self._claim_of_directory)
        mounts = {mount["target"]: (owner, mount) for owner, mount in self._mounts(name, service)}
        for number, (owner, mount) in enumerate(mounts.values()):
            match mount["type"]:
                case "volume":
                    self._volume(pod, owner, number, mount, notes)
                case "bind" if _privileges.is_tun(mount):
                    pass  # the container gets it as a device
                case "bind" if _bindmounts.is_docker_socket(mount):
                    notes.leave_out(_bindmounts.NO_DOCKER, "volumes", unsafe=True)
                case "bind":
                    binds.add(self._use(name, owner, mount), partial(self._store, object_name(f"{name}-bind-{number}")))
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
        binds.tie(service, self._current.get(name))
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
            pod.add_claim(object_name(f"volume-{source}"), claim, target, **options)
        elif owner in self._temporary:
            pod.add(f"volume-{number}", {"emptyDir": {}}, target, **options)
        elif _nodechoice.is_global(service) or replicas(service) > 1:
            pod.add(f"volume-{number}", {"emptyDir": {}}, target, **options)
            subject = "the image's VOLUME" if is_of_image else "the anonymous volume"
            remedy = ". Mount a named volume there to keep the data, or a tmpfs if it is not needed" * is_of_image
            notes.change(
                f"with several replicas, {subject} {target} is emptied when its pod is replaced{remedy}",
                "image" if is_of_image else "volumes",
            )
        else:  # Docker hands an anonymous volume on to the container that replaces the old one
            name = _unique_name(owner, target)
            annotations = {_binds.ANONYMOUS: target, _binds.ANONYMOUS_OF: owner}
            if is_of_image:
                annotations[_binds.OF_IMAGE] = "true"
            claim = self._claim(self._known.volume_name(name), name, annotations)
            pod.add_claim(f"volume-{number}", claim, target, **options)

    def _file(self, pod: PodStorage, section: str, reference: Document, notes: Notes) -> None:
        key = reference["source"]
        name = _external_name((self._project.get(section) or {}).get(key) or {}) or object_name(key)
        target = _imagevolumes.file_target(section, reference)
        owner: dict[str, int] = {}
        for field in ("uid", "gid"):
            if (text := str(reference.get(field, ""))).isdecimal():
                owner[field] = int(text)
            elif text:
                notes.leave_out(f"the {field} of {target} must be numeric, not {text!r}", section, unsafe=True)
        mode = int(str(reference["mode"]), 8) if reference.get("mode") else None
        copy = _copies.as_stated(self._files[section, key], mode=mode, user=owner.get("uid"), group=owner.get("gid"))
        pod.add_copy(section[:-1], copy, _FILE_KINDS[section], name, target)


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


def _unique_name(prefix: str, path: str) -> str:
    return f"{object_name(f'{prefix}-{object_name(path)}')[:50].rstrip('-')}-{_binds.digest(f'{prefix}:{path}')}"
