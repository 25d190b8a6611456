"""The storage of one service's pod."""

from __future__ import annotations

from dataclasses import dataclass, field
from typing import Any

from steersman.document import Document
from steersman_cli.compose.conversion._copies import Copy
from steersman_cli.compose.conversion._names import FILE_KEY
from steersman_common.pods.containeroptions import FileAccess


@dataclass(slots=True)
class PodStorage:
    """The volumes of a pod, and the mounts of its container.

    Attributes:
        fill: the mount paths of volumes that get the image's files while they are empty.
        tmpfs: mount options by path.
        files: the modes and owners of copied files, by path.
        sources: the paths of this machine that are mounted, and whether a missing one is created.
        node: the node that has the pod's hostPaths and devices. A claim ties the pod through its volume instead.
        obstacles: why the service cannot start.
    """

    volumes: dict[str, Document] = field(default_factory=dict)
    mounts: list[Document] = field(default_factory=list)
    fill: list[str] = field(default_factory=list)
    tmpfs: dict[str, tuple[str, ...]] = field(default_factory=dict)
    files: dict[str, FileAccess] = field(default_factory=dict)
    sources: dict[str, bool] = field(default_factory=dict)
    node: str | None = None
    obstacles: list[str] = field(default_factory=list)

    def add(self, name: str, source: Document, target: str, **options: Any) -> None:
        """Mount a volume. Options without a value are left out."""
        self.volumes.setdefault(name, {"name": name, **source})
        self.mounts.append(
            {"name": name, "mountPath": target} | {key: value for key, value in options.items() if value}
        )

    def add_claim(self, name: str, claim: str, target: str, **options: Any) -> None:
        self.add(name, {"persistentVolumeClaim": {"claimName": claim}}, target, **options)

    def add_copy(self, prefix: str, copy: Copy, kind: str, name: str, target: str) -> None:
        """Mount a copy from the ConfigMap or Secret `name`. A node makes an empty directory for a missing subPath."""
        volume, source = f"{prefix}-{len(self.mounts)}", copy.volume_source(kind, name)
        self.add(volume, source, target, subPath=FILE_KEY)
        for path in copy.empty_directories:
            self.add(volume, source, f"{target.rstrip('/')}/{path}", subPath=f"{FILE_KEY}/{path}")
        self.files |= copy.owned(target)
