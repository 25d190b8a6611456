"""The Container Device Interface (CDI): applies vendors' descriptions of devices to a container's OCI spec.

A device has a name such as `nvidia.com/gpu=0`. A JSON or YAML file in one of the spec directories says which device
files, mounts, variables, hooks and groups it needs. containerd reads these files only in its CRI service, which the
agent does not use. The files are read for every container that has CDI devices, because plug-ins rewrite them.

The spec directories are /etc/cdi and /var/run/cdi. Definitions with `netDevices` or `intelRdt` are refused.
"""

from __future__ import annotations

from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, Literal, NamedTuple

import msgspec
from msgspec import Struct

from steersman import goyaml
from steersman.document import Document
from steersman_node.runtime.interface import absolute
from steersman_node.runtime.oci import devices

SPEC_DIRECTORIES: Final = (Path("/etc/cdi"), Path("/var/run/cdi"))  # a later directory overrides an earlier one


class CdiError(Exception):
    """A CDI device cannot be added to a container."""


class _DeviceNode(Struct, rename="camel"):
    path: str
    host_path: str = ""
    type: str = ""
    major: int = 0
    minor: int = 0
    file_mode: int | None = None
    permissions: str = ""
    uid: int | None = None
    gid: int | None = None


class _Mount(Struct, rename="camel"):
    host_path: str
    container_path: str
    options: tuple[str, ...] = ()
    type: str = ""


class _Hook(Struct, rename="camel", omit_defaults=True):
    hook_name: Literal["prestart", "createRuntime", "createContainer", "startContainer", "poststart", "poststop"]
    path: str
    args: tuple[str, ...] = ()
    env: tuple[str, ...] = ()
    timeout: int | None = None


class Edits(Struct, rename="camel", frozen=True):
    """Changes to an OCI spec."""

    env: tuple[str, ...] = ()
    device_nodes: tuple[_DeviceNode, ...] = ()
    mounts: tuple[_Mount, ...] = ()
    hooks: tuple[_Hook, ...] = ()
    additional_gids: tuple[int, ...] = ()
    intel_rdt: Document | None = None
    net_devices: tuple[Document, ...] = ()


class _Device(Struct, rename="camel"):
    name: str | int  # YAML files often leave a GPU's index unquoted
    container_edits: Edits = Edits()


class _Spec(Struct, rename="camel"):
    kind: str
    devices: tuple[_Device, ...]
    container_edits: Edits = Edits()  # applies to every container that has any of these devices


class _Definition(NamedTuple):
    file: Path
    shared: Edits
    own: Edits


def resolve(names: Sequence[str], directories: Sequence[Path] = SPEC_DIRECTORIES) -> list[Edits]:
    """Read the spec files, and return the edits for these devices. Raises CdiError."""
    definitions: dict[str, list[_Definition]] = {}
    problems: list[str] = []
    for directory in directories:
        definitions |= _read_directory(directory, problems)
    if missing := [name for name in names if name not in definitions]:
        searched = f"no spec file in {' or '.join(map(str, directories))} defines them"
        raise CdiError(f"unresolvable CDI devices {', '.join(missing)}: {'; '.join((searched, *problems))}")
    edits, files = [], set()
    for name in names:
        definition, *duplicates = definitions[name]
        if duplicates:
            raise CdiError(f"CDI device {name} is defined in {definition.file} and {duplicates[0].file}: remove one")
        if definition.file not in files:
            files.add(definition.file)
            edits.append(definition.shared)
        edits.append(definition.own)
    return edits


def _read_directory(directory: Path, problems: list[str]) -> dict[str, list[_Definition]]:
    """The devices that a directory defines. An invalid file is added to `problems`, and affects only its own devices."""
    definitions: dict[str, list[_Definition]] = {}
    for file in sorted((*directory.glob("*.json"), *directory.glob("*.yaml"))):
        try:
            text = file.read_text(encoding="utf-8")
            content = msgspec.json.decode(text) if file.suffix == ".json" else goyaml.load(text)
            spec = msgspec.convert(_without_nulls(content), _Spec)
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            problems.append(f"cannot read {file}: {error}")
            continue
        for device in spec.devices:
            definition = _Definition(file, spec.container_edits, device.container_edits)
            definitions.setdefault(f"{spec.kind}={device.name}", []).append(definition)
    return definitions


def _without_nulls(value: Any) -> Any:
    """Remove null fields recursively, because Go encodes an empty list as null."""
    if isinstance(value, dict):
        return {key: _without_nulls(item) for key, item in value.items() if item is not None}
    return [_without_nulls(item) for item in value] if isinstance(value, list) else value


def apply(edits: Edits, document: Document) -> None:
    """Change an OCI spec in place. Raises CdiError, or OSError if a device file is missing."""
    if edits.net_devices or edits.intel_rdt:
        raise CdiError("CDI devices with netDevices or intelRdt are not supported")
    process = document["process"]
    variables = {pair.partition("=")[0]: pair for pair in (*process["env"], *edits.env)}
    process["env"] = list(variables.values())
    groups = process["user"]["additionalGids"]
    groups += [gid for gid in dict.fromkeys(edits.additional_gids) if gid != 0 and gid not in groups]
    for node in edits.device_nodes:
        _add_device(node, document)
    if edits.mounts:
        _add_mounts(edits.mounts, document)
    for hook in edits.hooks:
        entry = msgspec.to_builtins(hook)
        document.setdefault("hooks", {}).setdefault(entry.pop("hookName"), []).append(entry)


def _add_device(node: _DeviceNode, document: Document) -> None:
    """Add a device file. The host's file supplies what the spec leaves out, and the container's user owns it."""
    is_complete = bool(node.type) and (node.major != 0 or node.type == "p")
    device: Document = {"path": node.path}
    try:
        device = devices.describe(node.host_path or node.path, node.path)
    except OSError:
        if not is_complete:
            raise
    if is_complete:
        device |= {"type": node.type, "major": node.major, "minor": node.minor}
    if node.file_mode is not None:
        device["fileMode"] = node.file_mode
    user = document["process"]["user"]
    device["uid"] = user["uid"] if node.uid is None else node.uid
    device["gid"] = user["gid"] if node.gid is None else node.gid
    linux = document["linux"]
    linux["devices"] = [*(other for other in linux.get("devices", ()) if other["path"] != node.path), device]
    if device["type"] in ("b", "c") and node.permissions != "none":
        linux["resources"]["devices"].append(devices.access_rule(device, node.permissions or "rwm"))


def _add_mounts(mounts: Sequence[_Mount], document: Document) -> None:
    """Add mounts. They replace others at the same paths, and parents stay before what is mounted below them."""
    by_path = {absolute(mount["destination"]): mount for mount in document["mounts"]}
    for mount in mounts:
        by_path[absolute(mount.container_path)] = {
            "destination": mount.container_path,
            "source": mount.host_path,
            "options": list(mount.options),
            **({"type": mount.type} if mount.type else {}),
        }
    document["mounts"] = [by_path[path] for path in sorted(by_path, key=lambda path: path.count("/"))]
