"""Writes the override file that removes a project's mounts of docker.sock."""

from __future__ import annotations

import json
from collections.abc import Iterable

from steersman.document import Document
from steersman_cli.compose.conversion import _bindmounts
from steersman_cli.compose.conversion._tree import Tree
from steersman_cli.compose.conversion.notes import Finding
from steersman_cli.compose.loading.project import Project


def remedy(project: Project, findings: Iterable[Finding]) -> list[str]:
    """Return the lines of the advice, if a finding is about docker.sock.

    Compose merges a service's volumes by their targets, and cannot remove one. So the override repeats all others.
    """
    if not any(finding.reason == _bindmounts.NO_DOCKER for finding in findings):
        return []
    tree = Tree(project)
    lines = []
    for name, service in project.all_services.items():
        mounts = service.get("volumes") or ()
        others = [mount for mount in mounts if not _bindmounts.is_docker_socket(mount)]
        if len(others) < len(mounts):
            lines += [f"  {json.dumps(name)}:", f"    volumes: {'!override' if others else '!reset []'}"]
            lines += [f"      - {_entry(mount, tree)}" for mount in others]
    return [f"To run without docker.sock, add this to {_override_file(project)}:", "services:", *lines]


def _entry(mount: Document, tree: Tree) -> str:
    """Return a mount as YAML, with a path of the project as in the file."""
    if mount["type"] == "bind" and tree.has(source := tree.canonical(mount["source"])):
        mount = mount | {"source": f"./{tree.portable(source)}"}
    return json.dumps(mount, ensure_ascii=False).replace("$", "$$")


def _override_file(project: Project) -> str:
    """Docker Compose reads only one override file by itself, and none after -f."""
    for file in project.files:
        if file.stem.endswith(".override"):
            return file.name
    return "compose.override.yaml (with -f, name that file too)"
