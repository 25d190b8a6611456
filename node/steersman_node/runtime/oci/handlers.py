"""Resolves a RuntimeClass's handler to the OCI runtime that runs the pod's containers.

Handlers need no configuration, because they are found by name. A handler is either a containerd shim (`runsc` is
containerd-shim-runsc-v1), or a replacement for runc that uses runc's shim (`crun`, `youki`). NVIDIA's runtimes have the
handler names that NVIDIA's documentation uses.
"""

from __future__ import annotations

import shutil
from pathlib import Path
from typing import Final

from google.protobuf import any_pb2

from steersman_node.host.isolation import in_thread
from steersman_node.runtime.client import RUNTIME, wrap
from steersman_node.runtime.containerd import runc_options_pb2
from steersman_node.runtime.interface import CREATE_SANDBOX_ERROR, RuntimeFailure

_NVIDIA_PROGRAMS: Final = {
    "nvidia": "nvidia-container-runtime",
    "nvidia-cdi": "nvidia-container-runtime.cdi",
    "nvidia-legacy": "nvidia-container-runtime.legacy",
}


def find_program(handler: str) -> str | None:
    """The path of the program that replaces runc for a handler, if it is installed."""
    return shutil.which(_NVIDIA_PROGRAMS.get(handler, handler))


class Handlers:
    """The runtimes of a node. `default` is the program for pods without a RuntimeClass, or "" for runc."""

    def __init__(self, state: Path, default: str) -> None:
        self._root = str(state / "runc")
        self._default = default

    async def get(self, handler: str, root_id: int = 0) -> tuple[str, any_pb2.Any | None]:
        """Containerd's name for a runtime, and its options.

        `root_id` is the host's ID of the pod's root user, which must own the output pipes to open /dev/stdout.

        Raises:
            RuntimeFailure: CreatePodSandboxError: this node has none of that name.
        """
        if handler in ("", "runc"):
            return self._runc(self._default if not handler else "", root_id)
        for version in ("v2", "v1"):
            if await in_thread(shutil.which, f"containerd-shim-{handler}-{version}"):
                return f"io.containerd.{handler}.{version}", None
        if program := await in_thread(find_program, handler):
            return self._runc(program, root_id)
        raise RuntimeFailure(CREATE_SANDBOX_ERROR, f'no runtime for "{handler}" is configured')

    def _runc(self, program: str, root_id: int) -> tuple[str, any_pb2.Any]:
        options = runc_options_pb2.Options(binary_name=program, root=self._root, io_uid=root_id, io_gid=root_id)
        return RUNTIME, wrap("containerd.runc.v1.Options", options.SerializeToString())
