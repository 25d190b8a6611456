"""Decides what a container gets for the source of a bind mount, outside a lab.

A container gets the node's own path. Only the project's files, when `steer` runs elsewhere, are brought there:

| source | `steer` runs on a node | `steer` runs elsewhere |
|---|---|---|
| a small file, unless a claim in place has it | copied | copied |
| a writable directory of the project | a claim, in place | an ordinary claim, filled once |
| a read-only directory of the project | a claim, in place | copied |
| a writable directory outside it | a claim, in place | a claim, in place |
| a system path, or anything else | hostPath | hostPath |

Data never changes its place: a hostPath that a workload mounts wins, then an existing claim, then the table. A source
inside a claim's directory is a subPath of that claim. The project's paths and those outside it never share a claim,
because they are on different machines when `steer` runs elsewhere.

A file inside a claim in place is that very file, and no copy. A missing directory is created, unless `create_host_path`
is false. With `mode: global`, each node's own directory is a hostPath instead of a claim in place.

`convert --for machines` follows the column "elsewhere", fills no claim, and prints a hostPath for a claim in place.
"""

from __future__ import annotations

import os
import posixpath
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final, NamedTuple

from steersman.document import Document
from steersman_cli.compose.conversion import _binds, _copies, _nodechoice
from steersman_cli.compose.conversion._claims import Claims, project_of
from steersman_cli.compose.conversion._tree import Tree
from steersman_cli.compose.conversion.origins import Current, InPlace, LocalDirectory, Site

_CHANGING: Final = ("/dev", "/proc", "/sys", "/var/log")  # a copy of their files would be out of date at once


class Use(NamedTuple):
    """One bind mount of a service. It `is_per_node` if that service, or the one that declares it, runs on every node."""

    service: str
    definition: Document
    mount: Document
    source: Path  # canonical
    is_per_node: bool

    @property
    def path(self) -> str:
        """The source as Docker would mount it. A link in it may lead to another release of the project later."""
        return Path(os.path.normpath(self.mount["source"])).as_posix()

    @property
    def is_writable(self) -> bool:
        return not self.mount.get("read_only")

    @property
    def creates(self) -> bool:
        """Whether a missing source is created."""
        return bool(self.mount.get("bind", {"create_host_path": False}).get("create_host_path", True))


@dataclass(frozen=True, slots=True)
class Directory:
    """A directory that has a claim, or gets one.

    Attributes:
        path: where this checkout of the project names it.
        portable: the path as its claim records it.
        origin: None if the claim has no files of this directory, or no node can be chosen for it.
        existing: its claim, if the cluster has it.
    """

    path: Path
    portable: str
    origin: InPlace | LocalDirectory | None
    existing: Document | None = None

    @property
    def is_adopted(self) -> bool:
        """Whether its claim is in place, or was so before a restore."""
        return isinstance(self.origin, InPlace) or bool(self.existing and _binds.place_of(self.existing))


class NodePath(NamedTuple):
    """A hostPath. With `ties`, only one node has its files. `node` is that node, if it is known already."""

    path: str
    ties: bool
    node: str | None = None


class Sources:
    """The sources of all bind mounts of a project.

    Args:
        uses: those of all profiles, so that enabling one moves no data.
        current: what the project's workloads mount, by service.
    """

    def __init__(
        self, uses: Sequence[Use], site: Site, tree: Tree, known: Claims, current: Mapping[str, Current]
    ) -> None:
        self._site = site
        self._tree = tree
        self._current = current
        existing = list(self._existing(known))
        self._stored = [each.path for each in existing if not isinstance(each.origin, InPlace)]
        self._kept: dict[Path, NodePath] = {}
        for use in uses:
            if not use.is_per_node and (kept := self._mounted_path(use)):
                self._kept[use.source] = kept
        claimable = [use for use in uses if self._may_have_claim(use)]
        self.directories = {each.path: each for each in existing if self._stays(each, claimable)}
        homeless = [use for use in claimable if self._needs_claim(use) and self.containing(use.source) is None]
        for source in sorted({use.source for use in homeless}):  # outer directories come first
            if self.containing(source) is None:
                self.directories[source] = self._new(source, [use for use in homeless if self._has(source, use.source)])

    def in_project(self, source: Path) -> bool:
        """Whether a source is one of the project's files."""
        return self._tree.has(source)

    def is_small_file(self, use: Use) -> bool:
        """Whether a mount gets the copy of a file."""
        is_changing = not self.in_project(use.source) and any(map(use.source.is_relative_to, _CHANGING))
        return not is_changing and _copies.is_small_file(use.source) and self._mounted_path(use) is None

    def directory_of(self, use: Use) -> Directory | None:
        """Return the directory whose claim serves a mount."""
        directory = self.containing(use.source)
        if directory is None or use.is_per_node or self._kept_path(use):
            return None
        # Only a directory in place is certain to have a file. An ordinary claim may be older than the file.
        return directory if directory.is_adopted or _may_be_directory(use.source) else None

    def is_here(self, source: Path, path: str, node: str | None) -> bool:
        """Whether a path of a node is this machine's `source`."""
        is_node = self._site.node is not None and node == self._site.node
        return is_node and os.path.realpath(path) == os.path.realpath(source)

    def inside(self, source: Path) -> list[Directory]:
        """Return the directories with claims that are below a source."""
        return [each for path, each in sorted(self.directories.items()) if path != source and self._has(source, path)]

    def node_path(self, use: Use) -> NodePath | None:
        """Return the hostPath of a mount that has no claim, or None if the project's files must be copied."""
        if kept := self._kept_path(use):
            return kept
        if not self.in_project(use.source):
            return NodePath(use.path, ties=not self._tree.is_system(use.source))
        return NodePath(use.path, ties=True, node=self._site.node) if self._site.node else None

    def volume_of(self, source: Path) -> str:
        """Return the name of a pod's volume for a hostPath. By it, another checkout recognizes the project's files."""
        return f"path-{_binds.digest(self._tree.portable(source))}"

    def _mounted_path(self, use: Use) -> NodePath | None:
        """Return the hostPath that a mount has in its service's workload, if its data must stay there."""
        current = self._current.get(use.service)
        old = current.mounts.get(use.mount["target"]) if current else None
        if current is None or old is None or self._tree.is_system(use.source):
            return None
        if self._is_adoptable(use, old.path, current.node):
            return None
        is_same, has_data = self._tree.canonical(old.path) == use.source, old.is_writable
        if self.in_project(use.source):  # the workload may come from another checkout
            is_same = is_same or old.volume == self.volume_of(use.source)
            if current.directory is not None:
                in_checkout = posixpath.join(current.directory, self._tree.portable(use.source))
                is_same = is_same or old.path == posixpath.normpath(in_checkout)
            has_data = has_data or (self._site.node is None and not _copies.is_small_file(use.source))
        return NodePath(old.path, ties=True, node=current.node) if is_same and has_data else None

    def _is_adoptable(self, use: Use, path: str, node: str | None) -> bool:
        """Whether a claim in place would be the very directory that a hostPath is. Backups then include it."""
        if use.is_per_node or not self.is_here(use.source, path, node) or not _may_be_directory(use.source):
            return False
        return not any(self._has(stored, use.source) for stored in self._stored)

    def _kept_path(self, use: Use) -> NodePath | None:
        """Like `_mounted_path`, also for what is inside the hostPath of any service."""
        if own := self._mounted_path(use):
            return own
        for path in (use.source, *use.source.parents):
            if path in self._kept and self._has(path, use.source):
                kept = self._kept[path]
                return kept._replace(path=(kept.path / use.source.relative_to(path)).as_posix())
        return None

    def _may_have_claim(self, use: Use) -> bool:
        return not use.is_per_node and _may_be_directory(use.source) and self._kept_path(use) is None

    def _needs_claim(self, use: Use) -> bool:
        if self.in_project(use.source):
            return use.is_writable or self._site.node is not None
        return use.is_writable and not self._tree.is_system(use.source)

    def _has(self, outer: Path, inner: Path) -> bool:
        """Whether a subPath of `outer` can serve `inner`. A node does not follow a link out of a volume."""
        if not inner.is_relative_to(outer) or self.in_project(outer) != self.in_project(inner):
            return False
        return self._site.node is None or Path(os.path.realpath(inner)).is_relative_to(os.path.realpath(outer))

    def containing(self, source: Path) -> Directory | None:
        """Return the innermost directory with a claim. Only earlier versions and later outer mounts nest them."""
        paths = (path for path in (source, *source.parents) if path in self.directories and self._has(path, source))
        return next((self.directories[path] for path in paths), None)

    def _existing(self, known: Claims) -> Iterable[Directory]:
        for name, claim in sorted(known.existing.items(), key=lambda item: item[0] in known.mounted):
            annotations = claim["metadata"].get("annotations", {})
            portable = annotations.get(_binds.BIND_SOURCE)
            # Each project has its own ./data, but projects in one namespace share an absolute path.
            if portable is None or (project_of(claim) != known.project and not Path(portable).anchor):
                continue
            path = self._tree.canonical(portable)
            origin: InPlace | LocalDirectory | None = None
            if place := _binds.place_of(claim):
                origin = None if name in known.relocated else place
            elif self._site.node is None and self.in_project(path):
                origin = LocalDirectory(path)
            yield Directory(path, portable, origin, claim)

    def _stays(self, directory: Directory, uses: Iterable[Use]) -> bool:
        """Whether an existing claim still serves its directory. With `:ro`, the user asks for copies instead of a fill."""
        if not isinstance(directory.origin, LocalDirectory) or not _binds.has_files(directory.path):
            return True
        return any(use.is_writable for use in uses if self._has(directory.path, use.source))

    def _new(self, source: Path, uses: Sequence[Use]) -> Directory:
        """`uses` are the mounts that the new claim serves."""
        node = self._site.node
        if not self.in_project(source):
            nodes = (self._current[use.service].node_of([use.path]) for use in uses if use.service in self._current)
            node = _nodechoice.choose(self._site, (use.definition for use in uses), next(filter(None, nodes), None))
        elif node is None:
            return Directory(source, self._tree.portable(source), LocalDirectory(source))
        whole = [use for use in uses if use.source == source]
        origin = InPlace(node, whole[0].path, all(use.creates for use in whole)) if node else None
        return Directory(source, self._tree.portable(source), origin)


def _may_be_directory(path: Path) -> bool:
    """A path that is missing, or that this user cannot see, counts as a directory."""
    return os.path.isdir(path) or not os.path.exists(path)  # noqa: PTH110, PTH112 - these never raise
