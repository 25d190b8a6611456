"""Reaches the source cluster through kubectl, which supports every kind of kubeconfig and every streaming protocol."""

from __future__ import annotations

import asyncio
import json
import shutil
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

from steersman.document import Document
from steersman_cli.migration.inventory import Inventory
from steersman_common.backups.savedobjects import group_and_kind

FIELD_MANAGER: Final = "steer-migrate"
TIMEOUT_S: Final = 600.0  # timeout of one kubectl command, and of a transfer that receives no data
NOT_READ: Final = (
    "events",
    "events.events.k8s.io",
    "leases.coordination.k8s.io",
    "trashedvolumes.storage.steersman.io",
)


class MigrationError(Exception):
    """The migration cannot continue. The message says why, and what to do."""


class Source:
    """The cluster to migrate from. The constructor and all methods raise MigrationError."""

    def __init__(self, kubeconfig: Path, context: str = "") -> None:
        program = shutil.which("kubectl") or shutil.which("microk8s.kubectl")
        if program is None:
            raise MigrationError("kubectl is needed to read the source cluster: install it, and put it on the PATH")
        self._command = [program, f"--kubeconfig={kubeconfig}", *([f"--context={context}"] if context else [])]

    @asynccontextmanager
    async def process(self, *arguments: str) -> AsyncIterator[asyncio.subprocess.Process]:
        """Run kubectl with pipes, and kill it at the end of the block."""
        pipe = asyncio.subprocess.PIPE
        child = await asyncio.create_subprocess_exec(
            *self._command, *arguments, stdin=pipe, stdout=pipe, stderr=pipe, limit=1 << 20
        )
        try:
            yield child
        except TimeoutError:
            raise MigrationError(f"source cluster: `kubectl {arguments[0]}` timed out") from None
        finally:
            if child.returncode is None:
                with suppress(ProcessLookupError):
                    child.kill()
                assert child.stdout is not None
                await child.stdout.read()  # `wait` does not return while a pipe is full
                await child.wait()

    async def run(self, *arguments: str, stdin: str = "", timeout_s: float | None = TIMEOUT_S) -> str:
        """Run kubectl, and return its output."""
        async with self.process(*arguments) as child, asyncio.timeout(timeout_s):
            output, errors = await child.communicate(stdin.encode())
        if child.returncode:
            raise kubectl_error(errors)
        return output.decode(errors="replace")

    async def check_kubeconfig(self) -> None:
        """Check that the kubeconfig's context names a server.

        Without a usable context, kubectl would fall back to localhost, or to the cluster in which it runs.
        """
        advice = "--from and --from-context must name a kubeconfig's context that has a server"
        try:
            server = await self.run("config", "view", "--minify", "--output=jsonpath={.clusters[0].cluster.server}")
        except MigrationError as error:
            raise MigrationError(f"{advice} ({error})") from None
        if not server:
            raise MigrationError(advice)

    async def get(self, resources: str, *flags: str) -> list[Document]:
        """List the objects of comma-separated resources in all namespaces."""
        output = await self.run("get", resources, "--all-namespaces", "--output=json", "--show-managed-fields", *flags)
        return list(json.loads(output)["items"])

    async def read(self, warn: Callable[[str], None]) -> Inventory:
        """Read all objects."""
        async with (
            self.process("api-resources", "--verbs=list,create", "--output=name") as child,
            asyncio.timeout(TIMEOUT_S),
        ):
            output, errors = await child.communicate()
        resources = [name for name in output.decode().split() if name not in NOT_READ]
        if child.returncode:
            if not resources or b"complete list of server APIs" not in errors:
                raise kubectl_error(errors)
            warn(f"the objects of unavailable APIs are not migrated: {kubectl_error(errors)}")
        return Inventory(await self.get(",".join(resources)))

    async def patch(self, document: Document, patch: Document) -> None:
        """Apply a merge patch to an object, unless the object has been replaced."""
        metadata, (group, kind) = document["metadata"], group_and_kind(document)
        patch = patch | {"metadata": {**patch.get("metadata", {}), "uid": metadata["uid"]}}
        await self.run(
            *("patch", f"{kind}.{group}".rstrip("."), metadata["name"]),
            f"--namespace={metadata['namespace']}",
            "--type=merge",
            f"--field-manager={FIELD_MANAGER}",
            f"--patch={json.dumps(patch)}",
        )


def kubectl_error(stderr: bytes) -> MigrationError:
    """An error with kubectl's last messages, without its log lines."""
    lines = [line for line in stderr.decode(errors="replace").splitlines() if not line[1:5].isdigit()]
    return MigrationError(f"source cluster: {' '.join(lines[-3:]) or 'kubectl ended unexpectedly'}")
