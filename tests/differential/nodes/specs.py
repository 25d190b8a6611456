"""Reduces an OCI spec to named values. The node's own paths, and orders that mean nothing to runc, are left out."""

from __future__ import annotations

import posixpath

from tests.differential.engine.documents import Json
from tests.differential.nodes.cases import DIRECTORY

UNORDERED = (
    "process.capabilities.",
    "process.user.additionalGids",
    "linux.maskedPaths",
    "linux.readonlyPaths",
)


def facts(spec: Json) -> dict[str, Json]:
    """Return every field of a spec by its path. Empty and zero values are left out, as Go's encoder does."""
    process = spec["process"]
    linux = spec["linux"]
    normal_process = process | {
        "env": {name: [value] for name, _, value in (pair.partition("=") for pair in process["env"])},
        "rlimits": {limit["type"]: [limit["soft"], limit["hard"]] for limit in process.get("rlimits", ())},
    }
    normal_linux = linux | {
        "cgroupsPath": bool(linux.get("cgroupsPath")),
        "namespaces": {item["type"]: "joined" if item.get("path") else "new" for item in linux["namespaces"]},
        "devices": {
            device["path"]: [device["type"], device["major"], device["minor"]] for device in linux.get("devices", ())
        },
        "seccomp": _seccomp(linux.get("seccomp")),
        "uidMappings": _mappings(linux.get("uidMappings")),
        "gidMappings": _mappings(linux.get("gidMappings")),
    }
    mounts = {posixpath.join("/", posixpath.normpath(mount["destination"])): _mount(mount) for mount in spec["mounts"]}
    return _flattened(spec | {"process": normal_process, "linux": normal_linux, "mounts": mounts})


def _flattened(value: Json, path: str = "") -> dict[str, Json]:
    if isinstance(value, dict):
        found = {}
        for key, child in value.items():
            found |= _flattened(child, f"{path}.{key}" if path else key)
        return found
    if not value:
        return {}
    return {path: sorted(set(value)) if path.startswith(UNORDERED) else value}


def _mount(mount: Json) -> Json:
    source = mount.get("source", "")
    is_nodes_choice = source.startswith("/") and not source.startswith(DIRECTORY)
    return mount | {
        "destination": "",
        "source": "PATH" if is_nodes_choice else source,
        "options": " ".join(sorted(mount.get("options", ()))),
        "uidMappings": _mappings(mount.get("uidMappings")),
        "gidMappings": _mappings(mount.get("gidMappings")),
    }


def _mappings(mappings: list[Json] | None) -> list[Json]:
    """Return the ranges of IDs in the container. Each node allocates the host's IDs in its own way."""
    return [[mapping["containerID"], mapping["size"]] for mapping in mappings or ()]


def _seccomp(profile: Json) -> Json:
    """Return the profile with its rules listed by system call, so that a difference names the call."""
    if not profile:
        return {}
    calls: dict[str, list[Json]] = {}
    for rule in profile.get("syscalls", ()):
        for name in rule["names"]:
            calls.setdefault(name, []).append({key: value for key, value in rule.items() if key != "names"})
    return profile | {"syscalls": calls}
