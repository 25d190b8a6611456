"""An on-disk cache of ConfigMaps, Secrets, Services and other objects, for an agent that starts without a control plane.

Each object is a file of its own, so that a change costs as much as the object, whatever the cluster's size. They are written by a
thread, a moment after they changed. Secrets are kept in a memory file system and never on the disk: they outlive the
agent, not the host.

    <data>/objects/<kind>/<namespace>/<name>     the JSON document; "-" for the namespace of what has none
    <data>/objects/complete                      there is a whole state to go on from, and it is up to date
    <data>/secrets/…                             the same for Secrets

Pods are not among them: their records are (`checkpoint`). What cannot be written is tried again; what cannot be read is left out.

What the network is made of counts only as a whole. While a full disk keeps some of it from its file, the next agent
leaves Services and names as they are until the control plane sends everything.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from node.host import mounts
from node.host.isolation import InThread, Sleep, in_thread
from steersman._files import open_atomically

log = logging.getLogger(__name__)

BATCH_WINDOW_S: Final = 0.5  # between a change and its writing: what changes often is written once
RETRY_S: Final = 10.0  # after a disk refused
SECRET: Final = "Secret"  # noqa: S105 - a kind
NO_NAMESPACE: Final = "-"
NETWORK: Final = ("Node", "Namespace", "Service", "EndpointSlice", "NetworkPolicy", "PodPeer")
Key = tuple[str, str]  # kind, "namespace/name"


class ObjectFiles:
    """`changed` takes note, `run` writes, `load` is for the next agent."""

    def __init__(self, data_dir: Path, sleep: Sleep = asyncio.sleep, run_in_thread: InThread = in_thread) -> None:
        self._objects, self._secrets = data_dir / "objects", data_dir / "secrets"
        self._complete = self._objects / "complete"
        self._sleep = sleep
        self._in_thread = run_in_thread
        self._waiting: dict[Key, bytes | None] = {}
        self._whole = False
        self._ready = asyncio.Event()

    def prepare(self) -> None:
        """Make the directories, that of Secrets in memory; without one no Secret is kept. Raises OSError."""
        for folder in (self._objects, self._secrets):
            folder.mkdir(exist_ok=True)
            folder.chmod(0o700)
        if not self._secrets.is_mount():
            try:
                mounts.mount_tmpfs(self._secrets, "mode=0700")
            except OSError as error:
                log.warning("cannot mount a tmpfs for Secrets, so they are not cached across agent restarts: %s", error)
        for namespace in (*self._objects.glob("*/*/"), *self._secrets.glob("*/*/")):
            with suppress(OSError):  # only empty ones go, which earlier versions left behind
                namespace.rmdir()

    def load(self) -> Iterator[tuple[str, str, bytes]]:
        """Kind, "namespace/name" and document of each object; those of the network all or none."""
        whole = self._complete.exists()
        for folder in (*self._objects.glob("*/"), self._secrets / SECRET):
            if folder.name in NETWORK and not whole:
                continue
            for file in folder.glob("*/*"):
                with suppress(OSError):
                    namespace = file.parent.name
                    key = file.name if namespace == NO_NAMESPACE else f"{namespace}/{file.name}"
                    yield folder.name, key, file.read_bytes()

    def changed(self, kind: str, key: str, document: bytes | None) -> None:
        """Record an object's new document; None: it is gone."""
        self._waiting[kind, key] = document
        self._ready.set()

    def synced(self) -> None:
        """The objects received so far are the complete state."""
        self._whole = True
        self._ready.set()

    async def run(self) -> None:
        """Write what changes, until cancelled."""
        while True:
            await self._ready.wait()
            await self._sleep(BATCH_WINDOW_S)
            self._ready.clear()
            changes, self._waiting = self._waiting, {}
            try:
                await self._in_thread(self._write, changes, self._whole)
            except OSError as error:
                log.warning("cannot write the on-disk cache of API objects, will retry: %s", error)
                self._waiting = {**changes, **self._waiting}
                with suppress(OSError):
                    await self._in_thread(self._complete.unlink)
                await self._sleep(RETRY_S)
                self._ready.set()

    def _write(self, changes: dict[Key, bytes | None], whole: bool) -> None:
        """Write changed objects to disk. Raises OSError."""
        for (kind, key), document in changes.items():
            if kind == SECRET and not self._secrets.is_mount():
                continue
            path = self._path(kind, key)
            if document is None:
                path.unlink(missing_ok=True)
                with suppress(OSError):  # its namespace has other objects of the kind
                    path.parent.rmdir()
                continue
            path.parent.mkdir(parents=True, exist_ok=True)
            temporary = (
                self._secrets if kind == SECRET else self._objects
            ) / ".new"  # outside the directories that are loaded
            with open_atomically(path, temporary=temporary) as file:
                file.write(document)
        if whole:
            self._complete.touch()

    def _path(self, kind: str, key: str) -> Path:
        namespace, _, name = key.rpartition("/")
        return (self._secrets if kind == SECRET else self._objects) / kind / (namespace or NO_NAMESPACE) / name
