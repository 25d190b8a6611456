"""Ties a release's pods to its own images, files and variables, so that preparing the next one changes none. Pure.

- An image in the cluster's registry is named by its digest.
- Each config, secret, login, copied file and environment is an immutable object, whose name ends with a hash of its content.
- The config hash then covers only the template, because the names in it stand for all contents.

Whoever reads a template could test guesses of a password against such a name. The hash of a Secret therefore covers a
random salt. Each of the project's Secrets stores that salt, and the next release takes it from there.
"""

from __future__ import annotations

import base64
import copy
import hashlib
import json
from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Final

from steersman.clock import Entropy
from steersman.document import Document
from steersman_cli.compose.conversion import _ingresses
from steersman_cli.compose.conversion._claims import PROJECT, SERVICE, object_name
from steersman_cli.compose.conversion._names import is_version, without_version
from steersman_cli.compose.conversion.convert import Conversion
from steersman_cli.compose.loading.project import Project
from steersman_cli.compose.releases import _environment
from steersman_common.pods import compose

SALT_KEY: Final = "salt"  # in a Secret's `data`
SALT_LENGTH: Final = 32  # characters
_SOURCES: Final = (("ConfigMap", "configMap", "name"), ("Secret", "secret", "secretName"))
_CONTENT_FIELDS: Final = ("type", "data", "binaryData")
_OWNER_FIELDS: Final = ("namespace", "labels")

FileKey = tuple[str, str]  # kind and name


def key_of(document: Document) -> FileKey:
    return document["kind"], document["metadata"]["name"]


def mounted_files(spec: Document) -> set[FileKey]:
    """Return the ConfigMaps and Secrets that a pod's spec mounts, or takes variables from."""
    return {(kind, source[field]) for kind, source, field in (*_volume_sources(spec), *_variable_sources(spec))}


def has_other_files(running: Document, converted: Document) -> bool:
    """Whether a pod's spec mounts another content of a file than the pinned spec `converted` does."""
    latest = {
        (kind, without_version(source[field])): source[field] for kind, source, field in _volume_sources(converted)
    }
    for kind, source, field in _volume_sources(running):
        name = source[field]
        if is_version(name) and latest.get((kind, without_version(name)), name) != name:
            return True
    return False


def built_images(project: Project) -> set[str]:
    """Return the images that the project builds. Other services may use them too."""
    services = project.all_services.items()
    return {service.get("image") or f"{project.name}-{name}" for name, service in services if service.get("build")}


def salt_of(secrets: Iterable[Document], entropy: Entropy) -> str:
    """Return the salt in the newest of a project's Secrets, or a new one. It is in base64."""
    salted = [each for each in secrets if is_version(each["metadata"]["name"]) and SALT_KEY in (each.get("data") or {})]
    if not salted:
        return base64.b64encode(entropy.token(SALT_LENGTH).encode()).decode()
    newest = max(
        salted, key=lambda secret: (secret["metadata"].get("creationTimestamp", ""), secret["metadata"]["name"])
    )
    return str(newest["data"][SALT_KEY])


def pinned(conversion: Conversion, salt: str, *, stand_ins: Collection[str] = ()) -> Conversion:
    """Pin all services. The files that none of them uses are left out.

    The images of the services in `stand_ins` keep their tags, because a node prefers the real image to a stand-in.
    """
    files = [document for document in conversion.shared if document["kind"] in ("ConfigMap", "Secret")]
    others = [document for document in conversion.shared if document["kind"] not in ("ConfigMap", "Secret")]
    versions: dict[FileKey, Document] = {}
    services = {}
    for name, (*parts, workload) in conversion.services.items():
        annotations = workload["spec"]["template"]["metadata"]["annotations"]
        digest = None if name in stand_ins else annotations.get(compose.IMAGE_DIGEST)
        pinned_workload, used = pinned_service(workload, files, salt, digest)
        for index, part in enumerate(parts):
            for key in _ingresses.login_secrets([part]):
                login = next(file for file in files if key_of(file) == key)
                used.append(_version(key, login, {field: login["metadata"][field] for field in _OWNER_FIELDS}, salt))
                restrictions = _ingresses.restrictions_of(part)._replace(login=used[-1]["metadata"]["name"])
                parts[index] = _ingresses.restricted(part, restrictions)
        services[name] = (*parts, pinned_workload)
        versions |= {key_of(document): document for document in used}
    return replace(conversion, shared=(*others, *versions.values()), services=services)


def pinned_service(
    workload: Document, files: Iterable[Document], salt: str, digest: str | None
) -> tuple[Document, list[Document]]:
    """Return a pinned copy of a workload, and the immutable objects that it names.

    `files` are the project's ConfigMaps and Secrets. Any other that the workload names is external, and keeps its name.
    """
    workload = copy.deepcopy(workload)
    template = workload["spec"]["template"]
    spec, labels = template["spec"], template["metadata"]["labels"]
    contents = {key_of(document): document for document in files}
    sources = list(_volume_sources(spec))

    environment = object_name(labels[SERVICE]) + compose.ENVIRONMENT_SUFFIX
    if data := _environment.move_out(spec["containers"][0], environment):
        contents["Secret", environment] = {"type": "Opaque", "data": data}
        sources += [source for source in _variable_sources(spec) if source[1]["name"] == environment]

    owner = {"namespace": workload["metadata"]["namespace"], "labels": {PROJECT: labels[PROJECT]}}
    versions: dict[FileKey, Document] = {}
    for kind, source, field in sources:
        key = (kind, source[field])
        if key in contents:
            if key not in versions:
                versions[key] = _version(key, contents[key], owner, salt)
            source[field] = versions[key]["metadata"]["name"]

    annotations = template["metadata"].setdefault("annotations", {})
    image, written_digest = compose.image_of(template)
    if digest and not written_digest:
        spec["containers"][0]["image"] = f"{image}@{digest}"
        annotations[compose.IMAGE_DIGEST] = digest
    annotations.pop(compose.CONFIG_HASH, None)
    annotations[compose.CONFIG_HASH] = _hash(template)[:16]
    return workload, list(versions.values())


def _version(key: FileKey, file: Document, owner: Document, salt: str) -> Document:
    """Return the immutable object for one content of a file. `owner` has its namespace and labels."""
    kind, name = key
    content = {field: file[field] for field in _CONTENT_FIELDS if file.get(field)}
    if kind == "Secret":
        content["data"] = content.get("data", {}) | {SALT_KEY: salt}
    suffix = _hash([owner["labels"], content])[:10]  # projects that share a namespace share no file
    metadata = {"name": f"{without_version(name)}.{suffix}", **copy.deepcopy(owner)}
    return {"apiVersion": "v1", "kind": kind, "metadata": metadata, "immutable": True, **content}


def _hash(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()


def _volume_sources(spec: Document) -> Iterator[tuple[str, Document, str]]:
    """Yield the kind of each mounted file, its volume source, and the field of the source that has its name."""
    for volume in spec.get("volumes") or ():
        for kind, source, field in _SOURCES:
            if source in volume:
                yield kind, volume[source], field


def _variable_sources(spec: Document) -> Iterator[tuple[str, Document, str]]:
    """Like `_volume_sources`, for each variable that comes from a Secret."""
    for container in spec.get("containers") or ():
        for variable in container.get("env") or ():
            if source := (variable.get("valueFrom") or {}).get("secretKeyRef"):
                yield "Secret", source, "name"
