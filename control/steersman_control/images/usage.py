"""Finds the images that workloads and their revisions name by digest. The registry keeps them after their tag has moved.

It searches the stored bytes, because decoding every pod would take too long. The result is reused until the store changes.
"""

from __future__ import annotations

import re
from collections.abc import Iterable
from typing import Final

from steersman_control.images.names import NamedImage
from steersman_control.store.interface import Store

# The pods of an old revision that still run count as workloads.
WORKLOADS: Final = (
    "/apps/deployments/",
    "/apps/statefulsets/",
    "/apps/daemonsets/",
    "/batch/cronjobs/",
    "/batch/jobs/",
    "/core/replicationcontrollers/",
    "/core/pods/",
)
REVISIONS: Final = ("/apps/replicasets/", "/apps/controllerrevisions/")
_IMAGE: Final = re.compile(rb'"image":"[^"@]*@(sha256:[0-9a-f]{64})"')

Namespaces = dict[str, set[str]]  # by digest, the namespaces that name it


class ImageUsage:
    """Says whether an image is in use, according to this member's copy of the store."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._revision = -1
        self._found: dict[tuple[str, ...], Namespaces] = {}

    def by_workload(self, image: NamedImage) -> bool:
        """Whether a workload or a pod names an image."""
        return self._is_named(image, WORKLOADS)

    def by_workload_or_revision(self, image: NamedImage) -> bool:
        return self.by_workload(image) or self._is_named(image, REVISIONS)

    def _is_named(self, image: NamedImage, prefixes: tuple[str, ...]) -> bool:
        if self._revision != self._store.revision:
            self._revision, self._found = self._store.revision, {}
        if prefixes not in self._found:
            self._found[prefixes] = self._search(prefixes)
        namespaces = self._found[prefixes].get(image.digest, ())
        return image.namespace in namespaces if image.namespace else bool(namespaces)

    def _search(self, prefixes: Iterable[str]) -> Namespaces:
        found: Namespaces = {}
        for prefix in prefixes:
            for kv in self._store.present(prefix).kvs:
                for digest in _IMAGE.findall(kv.value):
                    namespace = kv.key.removeprefix(prefix).partition("/")[0]
                    found.setdefault(digest.decode(), set()).add(namespace)
        return found
