"""Converts a service's bind mounts as `_sources` has decided, says where they differ from Docker, and ties it to a node."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path, PurePosixPath
from typing import Final

from steersman.document import Document
from steersman_cli.compose.conversion import _binds, _copies, _devices, _nodechoice
from steersman_cli.compose.conversion._podstorage import PodStorage
from steersman_cli.compose.conversion._sources import Directory, NodePath, Sources, Use
from steersman_cli.compose.conversion.notes import Notes
from steersman_cli.compose.conversion.origins import Current, InPlace, LocalDirectory, Site

NO_DOCKER: Final = (
    "docker.sock is not mounted: no Docker Engine runs these containers, so programs such as Traefik, Portainer or "
    "Watchtower cannot see them"
)
_CHANGE_PLACEMENT: Final = "change `deploy.placement.constraints`, or label the node with `steer label node`"
_NAME_THE_NODE: Final = "name its node with `deploy: {placement: {constraints: [node.hostname == NAME]}}`"


def is_docker_socket(mount: Document) -> bool:
    return mount["type"] == "bind" and PurePosixPath(mount["source"]).name == "docker.sock"


class BindMounts:
    """Converts the bind mounts of one service.

    Args:
        claim_of: adds the claim of a directory to the project, and returns its name.
    """

    def __init__(
        self, pod: PodStorage, notes: Notes, site: Site, sources: Sources, claim_of: Callable[[Directory], str]
    ) -> None:
        self._pod = pod
        self._notes = notes
        self._site = site
        self._sources = sources
        self._claim_of = claim_of
        self._tying: list[NodePath] = []

    def add(self, use: Use, store: Callable[[_copies.Copy], str]) -> None:
        """Mount one source. `store` adds a copy to the project, and returns its name."""
        source, target = use.source, use.mount["target"]
        if (use.mount.get("bind") or {}).get("recursive") == "disabled":
            reason = f"the mounts below {source} are mounted too"
            self._notes.leave_out(reason, "volumes", "bind", "recursive", unsafe=True)
        if self._site.is_lab:  # all its nodes see the user's own files
            self._pod.sources[use.mount["source"]] = use.creates
            _add_host_path(self._pod, use, {"path": use.mount["source"]})
        elif directory := self._sources.directory_of(use):
            self._add_directory(use, directory)
        elif self._sources.is_small_file(use):
            copy = _copies.of_file(source, keeps_owner=self._site.node is not None)
            self._pod.add_copy("bind", copy, copy.kind, store(copy), target)
            if use.is_writable or self._sources.containing(source):  # a service may write to the original
                self._notes.change(f"{target} is a read-only copy of {source}", "volumes")
        elif path := self._sources.node_path(use):
            self._add_node_path(use, path)
        else:
            self._add_copied_directory(use, store)

    def tie(self, service: Document, current: Current | None) -> None:
        """Keep the service on the node that has its hostPaths and devices. Call it after the last `add`."""
        paths = [*self._tying, *(NodePath(path, ties=True) for path in _devices.tying_paths(service))]
        if not paths or self._site.is_lab or _nodechoice.is_global(service):
            return
        if known := next((path for path in paths if path.node is not None), None):
            self._require(service, known.path, known.node)
            self._pod.node = known.node
            return
        earlier = current.node_of(path.path for path in paths) if current else None
        self._pod.node = _nodechoice.choose(self._site, [service], earlier)
        if self._pod.node is None and not _nodechoice.is_constrained(service):
            self._lack_node(service, paths[0].path)

    def _lack_node(self, service: Document, path: str) -> None:
        if not _nodechoice.is_constrained(service):
            self._pod.obstacles.append(f"{path} is a path of one node: {_NAME_THE_NODE}, or run `steer` on that node")
        elif any(_nodechoice.allows(self._site, service, node) for node in self._site.nodes or ()):
            self._pod.obstacles.append(
                f"its directories are on one node, but its placement allows several: {_NAME_THE_NODE}"
            )
        else:
            self._pod.obstacles.append(f"no node matches its placement constraints: {_CHANGE_PLACEMENT}")

    def _require(self, service: Document, path: str, node: str | None) -> None:
        if node is None or _nodechoice.allows(self._site, service, node):
            return
        if node in (self._site.nodes or ()):
            obstacle = f"its files are on node {node}, where the service may not run: {_CHANGE_PLACEMENT}"
        else:
            obstacle = (
                f"{path} is on node {node}, which has left the cluster: join it again, restore the data from a backup, "
                "or mount another path"
            )
        self._pod.obstacles.append(obstacle)

    def _add_directory(self, use: Use, directory: Directory) -> None:
        origin = directory.origin
        if origin is None and directory.existing is None:
            _add_host_path(self._pod, use, {"path": use.path})  # for `convert`, which only warns
            if self._site.nodes is not None:
                self._lack_node(use.definition, use.path)
            else:
                self._pod.obstacles.append(
                    f"{use.source} needs a PersistentVolume on its node: {_binds.ONLY_ADMINISTRATORS}"
                )
            return
        claim = self._claim_of(directory)
        self._add_claim(claim, use.mount["target"], use.source.relative_to(directory.path), use.mount)
        if isinstance(origin, InPlace):
            self._require(use.definition, origin.path, origin.node)
        is_here = isinstance(origin, InPlace) and self._sources.is_here(directory.path, origin.path, origin.node)
        if is_here or (isinstance(origin, LocalDirectory) and directory.existing is None and not use.creates):
            self._pod.sources[use.path] = use.creates
        if not is_here and (difference := self._difference(directory, claim)):
            self._notes.change(difference, "volumes")
        for inner in self._sources.inside(use.source):
            if not (isinstance(origin, InPlace) and isinstance(inner.origin, InPlace)):
                separate = f"{inner.path} has a claim of its own, so its files do not appear in {use.mount['target']}"
                self._notes.change(separate, "volumes")

    def _difference(self, directory: Directory, claim: str) -> str | None:
        """Say why a directory of this machine is not the one that the container gets."""
        origin = directory.origin
        if isinstance(origin, LocalDirectory):
            return f"{directory.path} is stored in the claim {claim}, which gets its files only once"
        if isinstance(origin, InPlace):
            if self._site.node is None and not self._sources.in_project(directory.path):
                return None
            return f"{directory.portable} stays {origin.path} on node {origin.node}. This machine's files are not used"
        if directory.existing is not None and (place := _binds.place_of(directory.existing)):
            return (
                f"{place.path} on node {place.node} is no longer in use: since a restore, a move or a recovery, its "
                f"data is in the claim {claim}"
            )
        return f"{directory.path} is not in use: its data stays in the claim {claim}"

    def _add_claim(self, claim: str, target: str, below: Path, mount: Document) -> None:
        sub_path = below.as_posix() if below.parts else None
        self._pod.add_claim(claim, claim, target, subPath=sub_path, **_read_only_options(mount))

    def _add_node_path(self, use: Use, path: NodePath) -> None:
        source: Document = {"path": path.path}
        is_of_project = self._sources.in_project(use.source)
        if is_of_project and not use.is_writable and use.is_per_node:
            source["type"] = "File" if use.source.is_file() else "Directory"  # no node starts without these files
        self._pod.add(
            self._sources.volume_of(use.source),
            {"hostPath": source},
            use.mount["target"],
            **_read_only_options(use.mount),
        )
        is_here = self._sources.is_here(use.source, path.path, path.node or self._site.node)
        if is_here and _nodechoice.allows(self._site, use.definition, self._site.node or ""):
            self._pod.sources[path.path] = use.creates
        elif is_of_project:
            self._notes.change(f"{use.mount['target']} stays {path.path}. This machine's files are not used", "volumes")
        if path.ties:
            self._tying.append(path)
            if use.is_writable:  # a file, a global service's directory, or what a workload mounts already
                self._notes.change(f"{path.path} is a hostPath, so backups do not have it", "volumes")

    def _add_copied_directory(self, use: Use, store: Callable[[_copies.Copy], str]) -> None:
        source, target = use.source, use.mount["target"]
        inner = [] if use.is_per_node else self._sources.inside(source)
        inner = [each for each in inner if not any(other.path in each.path.parents for other in inner)]
        try:
            if use.is_writable and use.is_per_node and not source.is_file():
                raise _copies.NotCopyableError("a service with `mode: global` writes to it")
            copy = _copies.of_directory(source, without=[each.path for each in inner])
        except _copies.NotCopyableError as error:
            reason = (
                f"{source} cannot be copied to the cluster, because {error}. Run `steer` on a node that has these "
                "files, or put them into the image or a named volume"
            )
            self._notes.leave_out(reason, "volumes", unsafe=True)
            return
        if not use.creates:
            self._pod.sources[str(source)] = False
        self._pod.add_copy("bind", copy, copy.kind, store(copy), target)
        taken = {mount["target"] for mount in use.definition.get("volumes") or ()}
        for directory in inner:
            inner_target = str(PurePosixPath(target, *directory.path.relative_to(source).parts))
            if inner_target not in taken:
                self._add_claim(self._claim_of(directory), inner_target, Path(), use.mount)


def _add_host_path(pod: PodStorage, use: Use, source: Document) -> None:
    pod.add(f"bind-{len(pod.mounts)}", {"hostPath": source}, use.mount["target"], **_read_only_options(use.mount))


def _read_only_options(mount: Document) -> Document:
    recursive = (mount.get("bind") or {}).get("recursive", "")
    depth = {"readonly": "Enabled", "writable": ""}.get(recursive, "IfPossible")
    return {"readOnly": True, "recursiveReadOnly": depth} if mount.get("read_only") else {}
