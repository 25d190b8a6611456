"""Loads the seccomp profile that a container's `seccompProfile` names.

`Unconfined` means no filter. `Localhost` is an OCI profile that an administrator has put in the node's profile
directory. `RuntimeDefault` is containerd's profile, which depends on the container's capabilities. Only containerd's
client can generate it, so `ctr` creates a container that is never run, and the profile is read from its record. This
happens once for each set of capabilities.
"""

from __future__ import annotations

import asyncio
from collections.abc import Iterable
from pathlib import Path
from typing import Any

import grpc
import grpc.aio
import msgspec

from steersman.clock import Entropy
from steersman_common.kubelet.capabilities import DEFAULT_CAPABILITIES
from steersman_node.host import commands
from steersman_node.host.isolation import in_thread
from steersman_node.runtime.client import CALL_S, Containerd
from steersman_node.runtime.containerd import containers_pb2
from steersman_node.runtime.interface import CREATE_CONTAINER_ERROR, RuntimeFailure

RUNTIME_DEFAULT, LOCALHOST = "RuntimeDefault", "Localhost"
NAMESPACE = "steersman-seccomp"  # a containerd namespace, separate from the pods' containers
CTR_DEFAULTS = frozenset(DEFAULT_CAPABILITIES)  # the capabilities that `ctr` gives a container
CTR = "ctr"

Profile = dict[str, Any]


class SeccompProfiles:
    """The seccomp profiles of one node. `directory` contains the Localhost profiles."""

    def __init__(self, client: Containerd, directory: Path, entropy: Entropy) -> None:
        self._client = client
        self._directory = directory
        self._entropy = entropy
        self._defaults: dict[frozenset[str], Profile] = {}
        self._lock = asyncio.Lock()

    async def get(self, kind: str, file: str, capabilities: Iterable[str]) -> Profile | None:
        """Return the filter for a container with these capabilities, or None if the container is unconfined.

        Raises:
            RuntimeFailure: CreateContainerError: there is no such profile on this node.
        """
        if kind == LOCALHOST:
            return await in_thread(self._read, file)
        if kind != RUNTIME_DEFAULT:
            return None
        key = frozenset(capabilities)
        async with self._lock:
            if key not in self._defaults:
                self._defaults[key] = await self._default(key)
            return self._defaults[key]

    def _read(self, file: str) -> Profile:
        path = self._directory / file
        try:
            return msgspec.json.decode(path.read_bytes(), type=Profile)
        except (OSError, msgspec.MsgspecError) as error:
            reason = error.strerror if isinstance(error, OSError) else error
            raise RuntimeFailure(
                CREATE_CONTAINER_ERROR, f'cannot load seccomp profile "localhost/{file}" from {path}: {reason}'
            ) from error

    async def _default(self, capabilities: frozenset[str]) -> Profile:
        name = f"profile-{self._entropy.token(8)}"
        arguments = ["--address", self._client.socket, "--namespace", NAMESPACE, "containers", "create", "--seccomp"]
        for capability in sorted(CTR_DEFAULTS - capabilities):
            arguments += ["--cap-drop", capability]
        for capability in sorted(capabilities - CTR_DEFAULTS):
            arguments += ["--cap-add", capability]
        try:
            process = await commands.run_in_thread(CTR, *arguments, "--rootfs", "/", name, "true")
        except OSError as error:
            raise _default_profile_error(f"cannot run containerd's client {CTR}: {error}") from error
        if process.returncode:
            raise _default_profile_error(process.stdout.decode("utf-8", "replace").strip())
        metadata = (("containerd-namespace", NAMESPACE),)
        request = containers_pb2.GetContainerRequest(id=name)
        try:
            record = await self._client.containers.Get(request, metadata=metadata, timeout=CALL_S)
            await self._client.containers.Delete(
                containers_pb2.DeleteContainerRequest(id=name), metadata=metadata, timeout=CALL_S
            )
        except grpc.aio.AioRpcError as error:
            raise _default_profile_error(error.details() or error.code().name) from error
        profile: Profile = msgspec.json.decode(record.container.spec.value)["linux"]["seccomp"]
        return profile


def _default_profile_error(reason: str) -> RuntimeFailure:
    return RuntimeFailure(
        CREATE_CONTAINER_ERROR, f"cannot get the seccomp profile {RUNTIME_DEFAULT} from containerd: {reason}"
    )
