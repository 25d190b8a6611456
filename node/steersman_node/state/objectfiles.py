"""An on-disk cache of ConfigMaps, Secrets, Services and other objects, for an agent that starts without a control plane.

Each object has its own file, so the cost of a change does not depend on the cluster's size. A thread writes changes
after a short delay. Secrets are kept on a tmpfs and never on disk: they survive an agent restart, but not a reboot.

    <data>/objects/<kind>/<namespace>/<name>     the JSON document; the namespace is "-" for cluster-scoped objects
    <data>/objects/complete                      exists while the cache is complete and up to date
    <data>/secrets/…                             the same for Secrets

Pods are stored separately (`checkpoint`). Failed writes are retried, and unreadable files are skipped.

The network's objects are loaded only from a complete cache. If a full disk has prevented a write, the next agent leaves
Service rules and DNS unchanged until the control plane has sent everything.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from steersman._files import open_atomically
from steersman_node.host import mounts
from steersman_node.host.isolation import InThread, Sleep, in_thread

log = logging.getLogger(__name__)

BATCH_WINDOW_S: Final = 0.5  # delay before writing, so that rapid changes are written once
RETRY_S: Final = 10.0  # the delay after a failed write
STOP_S: Final = 2.0  # the longest that the last write may delay the agent's exit
SECRET: Final = "Secret"  # noqa: S105 - a kind
NO_NAMESPACE: Final = "-"
NETWORK: Final = ("Node", "Namespace", "Service", "EndpointSlice", "NetworkPolicy", "PodPeer")
Key = tuple[str, str]  # kind, "namespace/name"


class ObjectFiles:
    """The cache. `changed` queues a change, `run` writes the queue, and `load` reads the cache at startup."""

    def __init__(self, data_dir: Path, sleep: Sleep = asyncio.sleep, run_in_thread: InThread = in_thread) -> None:
        self._objects, self._secrets = data_dir / "objects", data_dir / "secrets"
        self._complete = self._objects / "complete"
        self._sleep = sleep
        self._in_thread = run_in_thread
        self._pending: dict[Key, bytes | None] = {}
        self._whole = False
        self._ready = asyncio.Event()

    def prepare(self) -> None:
        """Create the directories and mount the tmpfs, without which Secrets are not cached. Raises OSError."""
        for directory in (self._objects, self._secrets):
            directory.mkdir(exist_ok=True)
            directory.chmod(0o700)
        if not self._secrets.is_mount():
            try:
                mounts.mount_tmpfs(self._secrets, "mode=0700")
            except OSError as error:
                log.warning("cannot mount a tmpfs for Secrets, so they are not cached across agent restarts: %s", error)
        for namespace in (*self._objects.glob("*/*/"), *self._secrets.glob("*/*/")):
            with suppress(OSError):  # removes only the empty directories that earlier versions left behind
                namespace.rmdir()

    def load(self) -> Iterator[tuple[str, str, bytes]]:
        """Yield each object's kind, key and document. Network objects are skipped unless the cache is complete."""
        is_complete = self._complete.exists()
        for directory in (*self._objects.glob("*/"), self._secrets / SECRET):
            if directory.name in NETWORK and not is_complete:
                continue
            for file in directory.glob("*/*"):
                with suppress(OSError):
                    namespace = file.parent.name
                    key = file.name if namespace == NO_NAMESPACE else f"{namespace}/{file.name}"
                    yield directory.name, key, file.read_bytes()

    def changed(self, kind: str, key: str, document: bytes | None) -> None:
        """Record an object's new document; None: it is gone."""
        self._pending[kind, key] = document
        self._ready.set()

    def synced(self) -> None:
        """Mark the objects received so far as the complete state."""
        self._whole = True
        self._ready.set()

    async def run(self) -> None:
        """Write changed objects in batches until cancelled, and then once more."""
        writing: asyncio.Task[bool] | None = None
        try:
            while True:
                await self._ready.wait()
                await self._sleep(BATCH_WINDOW_S)
                self._ready.clear()
                writing = asyncio.create_task(self._write_pending())
                if not await asyncio.shield(writing):
                    await self._sleep(RETRY_S)
                    self._ready.set()
        except asyncio.CancelledError:
            # Without the last changes, the next agent would revert the Services' rules until its session is up.
            try:
                async with asyncio.timeout(STOP_S):
                    if writing is not None:
                        await writing
                    if self._pending:
                        await self._write_pending()
            except TimeoutError:
                log.warning("the disk is too slow to save the last changes to the cache of API objects")
            raise

    async def _write_pending(self) -> bool:
        """Write the queue, and return whether that succeeded."""
        changes, self._pending = self._pending, {}
        try:
            await self._in_thread(self._write, changes, self._whole)
        except OSError as error:
            log.warning("cannot write the on-disk cache of API objects, will retry: %s", error)
            self._pending = {**changes, **self._pending}
            with suppress(OSError):
                await self._in_thread(self._complete.unlink)
            return False
        return True

    def _write(self, changes: dict[Key, bytes | None], is_complete: bool) -> None:
        """Write changed objects to disk. Raises OSError."""
        for (kind, key), document in changes.items():
            if kind == SECRET and not self._secrets.is_mount():
                continue
            path = self._path(kind, key)
            if document is None:
                path.unlink(missing_ok=True)
                with suppress(OSError):  # the directory still has other objects
                    path.parent.rmdir()
                continue
            path.parent.mkdir(parents=True, exist_ok=True)
            # The temporary file must be outside the directories that are loaded.
            temporary = (self._secrets if kind == SECRET else self._objects) / ".new"
            with open_atomically(path, temporary=temporary) as file:
                file.write(document)
        if is_complete:
            self._complete.touch()

    def _path(self, kind: str, key: str) -> Path:
        namespace, _, name = key.rpartition("/")
        return (self._secrets if kind == SECRET else self._objects) / kind / (namespace or NO_NAMESPACE) / name
