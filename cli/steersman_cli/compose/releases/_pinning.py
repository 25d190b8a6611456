"""Ties a release's pods to its own images, configs and secrets, so that building or preparing the next one changes none. Pure.

- An image that the project builds is named by its digest.
- A config or secret with new content gets a new object, whose name ends with a hash of the content.

This happens after the conversion, so it changes no config hash. An unchanged service keeps the names that it has.
"""

from __future__ import annotations

import copy
import hashlib
import json
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_cli.compose.conversion._claims import project_of
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _states
from steersman_common.pods import compose
from steersman_common.pods.compose import IMAGE_DIGEST

_SUFFIX: Final = re.compile(r"\.[0-9a-f]{10}\Z")  # no name from a Compose file has a dot
_SOURCES: Final = (("ConfigMap", "configMap", "name"), ("Secret", "secret", "secretName"))

FileKey = tuple[str, str]  # kind and name


class Pinned(NamedTuple):
    conversion: Conversion
    warnings: list[str]


def is_version(name: str) -> bool:
    """Whether a ConfigMap or Secret has a later content of a file."""
    return bool(_SUFFIX.search(name))


def key_of(document: Document) -> FileKey:
    return document["kind"], document["metadata"]["name"]


def mounted_files(spec: Document) -> set[FileKey]:
    """Return the ConfigMaps and Secrets that a pod's spec mounts."""
    return {(kind, source[field]) for kind, source, field in _references(spec)}


def built_images(project: Project) -> set[str]:
    """Return the images that the project builds. Other services may use them too."""
    services = project.all_services.items()
    return {service.get("image") or f"{project.name}-{name}" for name, service in services if service.get("build")}


def with_digests(
    conversion: Conversion, images: Collection[str], existing: Mapping[str, _states.Service]
) -> Conversion:
    """Name these images by their digests."""
    services = copy.deepcopy(conversion.services)
    for name, documents in services.items():
        template = documents[-1]["spec"]["template"]
        image, written_digest = compose.image_of(template)
        digest = template["metadata"]["annotations"].get(IMAGE_DIGEST)
        if written_digest or not digest:
            continue
        is_pinned = image in images
        if (old := existing.get(name)) is not None and _is_unchanged(old, documents[-1]):
            has_strayed = is_pinned and old.image_digest != old.converted_digest  # it restarted while the tag had moved
            is_pinned = has_strayed or bool(compose.image_of(old.workload["spec"]["template"])[1])
        if is_pinned:
            compose.pin(template, digest)
    return replace(conversion, services=services)


def with_files(
    conversion: Conversion,
    stored: Iterable[Document],
    existing: Mapping[str, _states.Service],
    *,
    released: Collection[str],
    restarted: Collection[str],
) -> Pinned:
    """Choose the object of each config and secret. The result has only those that may be written.

    Args:
        conversion: the project, with each file under its plain name.
        stored: the namespace's ConfigMaps and Secrets.
        existing: the project's services in the cluster.
        released: the services that get the conversion's pods.
        restarted: the services that keep their template. As with Docker, they read their files again.
    """
    files = _Files(conversion.shared, stored)
    services = copy.deepcopy(conversion.services)
    unused, warnings = set(files.converted), []
    for name, documents in services.items():
        old = existing.get(name)
        mounted = mounted_files(old.workload["spec"]["template"]["spec"]) if old else set()
        for kind, source, field in _references(documents[-1]["spec"]["template"]["spec"]):
            key = (kind, source[field])
            unused.discard(key)
            if key not in files.converted:  # it is external
                continue
            own = next((each for each in sorted(mounted) if (each[0], _SUFFIX.sub("", each[1])) == key), None)
            if name in released:
                keeps = own is not None and old is not None and _is_unchanged(old, documents[-1])
                source[field] = files.write(key, own[1] if own and keeps else files.name_for(key))
            elif name in restarted and own is not None:
                if files.is_held_back(key, own):
                    warnings.append(
                        f"service {name} keeps its earlier {key[1]}, because the present one belongs to another release. "
                        "To release it, run `steer compose up`"
                    )
                else:
                    files.write(key, own[1])
    for service in existing.values():
        unused -= mounted_files(service.workload["spec"]["template"]["spec"])
    for key in sorted(unused):
        files.write(key, key[1])
    others = [document for document in conversion.shared if key_of(document) not in files.converted]
    return Pinned(replace(conversion, shared=(*others, *files.written.values()), services=services), warnings)


class _Files:
    """A project's ConfigMaps and Secrets: those of the conversion, those in the cluster, and those to write."""

    def __init__(self, shared: Iterable[Document], stored: Iterable[Document]) -> None:
        self.converted = {key_of(each): each for each in shared if each["kind"] in ("ConfigMap", "Secret")}
        self.written: dict[FileKey, Document] = {}
        self._stored = {key_of(document): document for document in stored}

    def name_for(self, key: FileKey) -> str:
        """Return the plain name, unless that object has other content or another owner."""
        return key[1] if key not in self._stored or self._has(key, key) else self._version(key)[1]

    def is_held_back(self, key: FileKey, mounted: FileKey) -> bool:
        """Whether an `up` has stored a file's present content, which a service nevertheless does not mount."""
        return not self._has(mounted, key) and (self._has(key, key) or self._has(self._version(key), key))

    def write(self, key: FileKey, name: str) -> str:
        document = self.converted[key]
        self.written[key[0], name] = document | {"metadata": document["metadata"] | {"name": name}}
        return name

    def _version(self, key: FileKey) -> FileKey:
        digest = hashlib.sha256(json.dumps(_content(self.converted[key])).encode()).hexdigest()
        return key[0], f"{key[1]}.{digest[:10]}"

    def _has(self, stored_key: FileKey, key: FileKey) -> bool:
        stored, file = self._stored.get(stored_key), self.converted[key]
        return stored is not None and project_of(stored) == project_of(file) and _content(stored) == _content(file)


def _content(document: Document) -> list[Document]:
    return [document.get("data") or {}, document.get("binaryData") or {}]


def _references(spec: Document) -> Iterator[tuple[str, Document, str]]:
    """Yield the kind of each mounted file, its volume source, and the field of the source that has its name."""
    for volume in spec.get("volumes") or ():
        for kind, source, field in _SOURCES:
            if source in volume:
                yield kind, volume[source], field


def _is_unchanged(old: _states.Service, workload: Document) -> bool:
    """Whether a service keeps its pods. A Job runs again at every `up`."""
    return _states.config_hash(old.workload) == _states.config_hash(workload) and old.kind != "jobs"
